//! Finds out why a job did not get its lock. Either another host has just started the same run,
//! which is normal, or an earlier run still holds the lock, which `--quiet` must not hide.
//!
//! At first both cases look alike: the lock is held, and there is no marker. But a host that has
//! just started the run commits its marker within a few round trips, or with `--until-success`
//! names the run in its [`label`]. This module only reads from the masters.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use redquorum::{AdminError, HolderInfo, HolderState, LockError, Redlock};
use tokio::time::{Instant, sleep};

use super::{OnceJob, label};
use crate::exit::{BLOCKED, Exit};
use crate::locks::holder_names;
use crate::output::Output;

/// How long the lock's holder may take to commit its marker. A hung master delays it by about 1 s.
const MAX_COMMIT_TIME: Duration = Duration::from_secs(3);

const POLL_INTERVAL: Duration = Duration::from_millis(200);

enum RunState {
    AlreadyRan,
    /// The host with this label is running the same scheduled run, with `--until-success`.
    Running(String),
    /// These clients have written the marker, but have not committed it.
    Pending(Vec<HolderInfo>),
    /// These clients hold the job's lock, and there is no marker.
    Held(Vec<HolderInfo>),
    Free,
}

/// Whether another client's lock or marker has refused the request.
pub fn is_refusal(error: &LockError) -> bool {
    error.is_busy() || matches!(error.cause(), LockError::HalfWritten { .. })
}

impl OnceJob<'_> {
    pub async fn explain_refusal(&self, redlock: &Redlock, error: LockError) -> Exit {
        let deadline = Instant::now() + MAX_COMMIT_TIME;
        // Remember the holder that the error names: its run may fail and release the lock before
        // the queries below see it.
        let refuser = match error.cause() {
            LockError::Taken {
                resource,
                holder: Some(holder),
                ..
            } if resource == self.lock => self.owner_if_same_run(holder),
            _ => None,
        };
        let state = loop {
            let is_last = Instant::now() >= deadline;
            let state = match (self.state(redlock).await, &refuser) {
                // A marker takes precedence over the lock's holder, which may be just another
                // waiter that a half-written marker blocks.
                (state @ Ok(RunState::AlreadyRan | RunState::Pending(_)), _) | (state, None) => {
                    state
                }
                (_, Some(owner)) => Ok(RunState::Running(owner.clone())),
            };
            match state {
                Ok(RunState::AlreadyRan) => return self.already_ran(),
                Ok(RunState::Running(owner)) => {
                    return Exit::Running(self.name(), self.describe_run(), owner);
                }
                _ if !is_last => sleep(POLL_INTERVAL).await,
                state => break state,
            }
        };
        let cause = match state
            .as_ref()
            .map(|state| (state, self.describe_obstacle(state)))
        {
            // Omit the library's error: it says the same, but lacks the full `unlock` command.
            Ok((RunState::Pending(_), Some(obstacle))) => obstacle,
            Ok((_, Some(obstacle))) => format!("{error}; {obstacle}"),
            Ok((_, None)) => error.to_string(),
            Err(unread) => format!("{error}; can't tell by what: {unread}"),
        };
        let lock = self.name();
        let scope = self.describe_run();
        Exit::Blocked(format!(
            "{lock:?} is blocked, and did not start {scope}: {cause}"
        ))
    }

    /// Prints one notice if the same holder blocks the job in two checks in a row. An unlimited
    /// wait needs this notice, because such a wait never ends in an error that names the cause.
    pub async fn report_blocked(&self, redlock: &Redlock, output: Output) -> Infallible {
        let mut earlier = Vec::new();
        sleep(POLL_INTERVAL).await;
        loop {
            // Ignore errors, because `WantedLock::report_wait` reports masters that don't answer.
            let state = self.state(redlock).await.unwrap_or(RunState::Free);
            let tokens = match &state {
                RunState::Pending(holders) | RunState::Held(holders) => {
                    holders.iter().map(|holder| holder.token.clone()).collect()
                }
                _ => Vec::new(),
            };
            if tokens.iter().any(|token| earlier.contains(token))
                && let Some(obstacle) = self.describe_obstacle(&state)
            {
                let lock = self.name();
                let scope = self.describe_run();
                let text = format!("{lock:?} is blocked, and waits to run {scope}; {obstacle}");
                output.message_with_reason("notice", text, Some(BLOCKED));
                return pending().await;
            }
            earlier = tokens;
            sleep(MAX_COMMIT_TIME).await;
        }
    }

    /// The other clients that have written this run's marker, but not committed it.
    pub async fn marker_writers(&self, redlock: &Redlock) -> Option<String> {
        match self.state(redlock).await {
            Ok(RunState::Pending(holders)) => Some(holder_names(&holders)),
            _ => None,
        }
    }

    async fn state(&self, redlock: &Redlock) -> Result<RunState, AdminError> {
        let holders = async |name: &[u8]| -> Result<Vec<_>, AdminError> {
            let locks = redlock.find_without_permits(name).await?.into_iter();
            let holders = locks.flat_map(|lock| lock.holders);
            Ok(holders.filter(|holder| !redlock.is_own(holder)).collect())
        };
        let name = self.marker();
        let (lock, marker) = tokio::try_join!(holders(self.lock.as_bytes()), holders(&name))?;
        let is_committed = |holder: &HolderInfo| holder.state == HolderState::MinHold;
        let mut owners = lock.iter().filter_map(|holder| holder.owner.as_deref());
        Ok(if marker.iter().any(is_committed) {
            RunState::AlreadyRan
        } else if !marker.is_empty() {
            RunState::Pending(marker)
        } else if let Some(owner) = owners.find_map(|owner| self.owner_if_same_run(owner)) {
            RunState::Running(owner)
        } else if !lock.is_empty() {
            RunState::Held(lock)
        } else {
            RunState::Free
        })
    }

    fn owner_if_same_run(&self, holder: &str) -> Option<String> {
        label::is_same_scheduled_run(holder, &self.marker(), self.requested)
            .then(|| label::untagged(holder).to_owned())
    }

    fn describe_obstacle(&self, state: &RunState) -> Option<String> {
        match state {
            RunState::Pending(holders) => Some(format!(
                "{} left its marker half-written, so check whether the job ran there; to remove that: {}",
                holder_names(holders),
                self.settings.unlock_command(&self.marker())
            )),
            RunState::Held(holders) => Some(format!(
                "an earlier run on {} still holds the lock; stop it if it hangs",
                holder_names(holders)
            )),
            _ => None,
        }
    }
}
