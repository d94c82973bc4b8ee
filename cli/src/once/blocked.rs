//! Tells a job that another host has just started from one that is blocked, which `--quiet` must not hide.
//!
//! Both find the lock held and no marker. But the winner of a simultaneous start commits its marker within a few round trips, or
//! with `--until-success` has a [`label`] for this run. Everything here only reads.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use redquorum::{AdminError, HolderInfo, HolderState, LockError, Redlock};
use tokio::time::{Instant, sleep};

use super::{OnceJob, label};
use crate::exit::{BLOCKED, Exit};
use crate::locks::holder_names;
use crate::output::Output;

/// How long the winner of a start may take to commit its marker. Beside a hung master it needs about a second.
const COMMIT_TIME: Duration = Duration::from_secs(3);

const POLL_INTERVAL: Duration = Duration::from_millis(200);

enum State {
    AlreadyRan,
    /// A host that started with this one is running the job until it succeeds.
    Running(String),
    /// The holders of a marker that is not committed.
    Pending(Vec<HolderInfo>),
    /// The holders of the job's lock.
    Held(Vec<HolderInfo>),
    Free,
}

/// Whether another client's lock or marker has refused the request.
pub fn is_refusal(error: &LockError) -> bool {
    error.is_busy() || matches!(error.cause(), LockError::HalfWritten { .. })
}

impl OnceJob<'_> {
    /// Finds out why the lock or the marker was taken.
    pub async fn explain(&self, redlock: &Redlock, error: LockError) -> Exit {
        let deadline = Instant::now() + COMMIT_TIME;
        // The run that refused this one may have failed by the time of a query.
        let refuser = match error.cause() {
            LockError::Taken {
                resource,
                holder: Some(holder),
                ..
            } if resource == self.lock => self.running_on(holder),
            _ => None,
        };
        let state = loop {
            let is_last = Instant::now() >= deadline;
            let state = match (self.state(redlock).await, &refuser) {
                // The holder may be a waiter that a half-written marker refuses too.
                (state @ Ok(State::AlreadyRan | State::Pending(_)), _) | (state, None) => state,
                (_, Some(owner)) => Ok(State::Running(owner.clone())),
            };
            match state {
                Ok(State::AlreadyRan) => return self.already_ran(),
                Ok(State::Running(owner)) => {
                    return Exit::Running(self.lock.to_owned(), self.scope(), owner);
                }
                _ if !is_last => sleep(POLL_INTERVAL).await,
                state => break state,
            }
        };
        let cause = match state.as_ref().map(|state| (state, self.obstacle(state))) {
            // The library's error says the same, but can't give the whole command.
            Ok((State::Pending(_), Some(obstacle))) => obstacle,
            Ok((_, Some(obstacle))) => format!("{error}; {obstacle}"),
            Ok((_, None)) => error.to_string(),
            Err(unread) => format!("{error}; can't tell by what: {unread}"),
        };
        let (lock, scope) = (self.lock, self.scope());
        Exit::Blocked(format!(
            "{lock:?} is blocked, and did not start {scope}: {cause}"
        ))
    }

    /// For a wait without a limit, which never ends in an error: says once that the job is blocked.
    pub async fn report_blocked(&self, redlock: &Redlock, output: Output) -> Infallible {
        let mut earlier = Vec::new();
        sleep(POLL_INTERVAL).await;
        loop {
            // `Wanted::report` reports masters that don't answer.
            let state = self.state(redlock).await.unwrap_or(State::Free);
            let tokens = match &state {
                State::Pending(holders) | State::Held(holders) => {
                    holders.iter().map(|holder| holder.token.clone()).collect()
                }
                _ => Vec::new(),
            };
            if tokens.iter().any(|token| earlier.contains(token))
                && let Some(obstacle) = self.obstacle(&state)
            {
                let (lock, scope) = (self.lock, self.scope());
                let text = format!("{lock:?} is blocked, and waits to run {scope}; {obstacle}");
                output.message_with_reason("notice", text, Some(BLOCKED));
                return pending().await;
            }
            earlier = tokens;
            sleep(COMMIT_TIME).await;
        }
    }

    async fn state(&self, redlock: &Redlock) -> Result<State, AdminError> {
        let holders = async |name: &[u8]| -> Result<Vec<_>, AdminError> {
            let locks = redlock.find_without_permits(name).await?.into_iter();
            Ok(locks.flat_map(|lock| lock.holders).collect())
        };
        let name = self.marker();
        let (lock, marker) = tokio::try_join!(holders(self.lock.as_bytes()), holders(&name))?;
        let is_committed = |holder: &HolderInfo| holder.state == HolderState::MinHold;
        let mut owners = lock.iter().filter_map(|holder| holder.owner.as_deref());
        Ok(if marker.iter().any(is_committed) {
            State::AlreadyRan
        } else if !marker.is_empty() {
            State::Pending(marker)
        } else if let Some(owner) = owners.find_map(|owner| self.running_on(owner)) {
            State::Running(owner)
        } else if !lock.is_empty() {
            State::Held(lock)
        } else {
            State::Free
        })
    }

    fn running_on(&self, holder: &str) -> Option<String> {
        label::is_same_start(holder, &self.marker(), self.requested)
            .then(|| label::untagged(holder).to_owned())
    }

    fn obstacle(&self, state: &State) -> Option<String> {
        match state {
            State::Pending(holders) => Some(format!(
                "{} left its marker half-written, so check whether the job ran there; to remove that: {}",
                holder_names(holders),
                self.settings.unlock_command(&self.marker())
            )),
            State::Held(holders) => Some(format!(
                "an earlier run on {} still holds the lock; stop it if it hangs",
                holder_names(holders)
            )),
            _ => None,
        }
    }
}
