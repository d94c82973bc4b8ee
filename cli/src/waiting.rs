//! Tells the user what `run` is waiting for, and detects a deadlock with an enclosing `run`.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use redquorum::environment::job::HELD;
use redquorum::{Fault, Holder, HolderInfo, Inspection, LockKind, Redlock};
use tokio::time::{sleep, timeout};

use crate::events;
use crate::exit::names_cause_of_quarantine;
use crate::locks::{FOREIGN, holder_names, master_faults};
use crate::name::Name;
use crate::once::OnceJob;
use crate::output::Output;

/// The end of the notice that masters are in quarantine.
const QUARANTINE_REMEDY: &str = "; the quarantine follows a start, failover or loss of data, and ends by itself; \
    in a test, and only there, pass --no-quarantine";

/// How long `run` waits for the lock before it prints what it is waiting for.
const FIRST_NOTICE_DELAY: Duration = Duration::from_millis(600);

/// Together with `FIRST_NOTICE_DELAY`, ensures a first notice within 2 s, even if masters hang.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1200);

const PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// The value of [`HELD`], by which a nested `run` recognises this lock and those around it.
pub fn held_tokens(token: &str) -> String {
    let outer = std::env::var(HELD).unwrap_or_default();
    let tokens = format!("{outer} {}", without_label(token));
    tokens.trim().to_owned()
}

fn without_label(token: &str) -> &str {
    token.rsplit(':').next().unwrap_or(token)
}

/// Strips the numbers from a message, so that it is not printed again just because a countdown or a
/// latency has changed.
fn without_numbers(text: &str) -> String {
    let words = text.split(|c: char| !c.is_alphanumeric());
    words
        .filter(|word| word.starts_with(char::is_alphabetic))
        .collect()
}

pub struct WantedLock<'a> {
    pub redlock: &'a Redlock,
    pub name: &'a str,
    pub kind: LockKind,
    /// How many holders it takes to block the request.
    pub capacity: usize,
    pub once: Option<&'a OnceJob<'a>>,
}

enum Obstacle {
    Holders(String),
    Masters(String),
}

impl WantedLock<'_> {
    /// Completes only if enclosing `run` commands block the request. Tokens are compared instead of
    /// names, because the same name on other masters or under another key prefix is another lock.
    pub async fn until_deadlocked(&self) {
        if let Ok(outer) = std::env::var(HELD) {
            let is_outer = |holder: &&HolderInfo| {
                outer
                    .split(' ')
                    .any(|token| token == without_label(&holder.token))
            };
            loop {
                match self.blockers().await {
                    Ok(holders)
                        if holders.iter().filter(is_outer).count() >= self.capacity.max(1) =>
                    {
                        return;
                    }
                    Ok(_) => break,
                    Err(_) => sleep(FIRST_NOTICE_DELAY).await,
                }
            }
        }
        pending().await
    }

    /// Prints what blocks the request, and prints again whenever the obstacle changes.
    pub async fn report_wait(&self, is_endless: bool, quiet: bool, output: Output) -> Infallible {
        // A limited wait may end in an error, which programs expect to be the only JSON object on
        // stderr.
        if output.json && !output.verbose && !is_endless {
            return pending().await;
        }
        let mut last = String::new();
        let mut print = |text: &str, fingerprint: String| {
            if fingerprint != last {
                last = fingerprint;
                let name = Name::new(self.name.as_bytes());
                output.message("notice", format!("waiting for {name:?}: {text}"));
            }
        };
        sleep(FIRST_NOTICE_DELAY).await;
        let mut is_first = true;
        loop {
            let mut probe = std::pin::pin!(self.obstacle(quiet));
            let obstacle = match timeout(PROBE_TIMEOUT, &mut probe).await {
                Ok(obstacle) => obstacle,
                Err(_) => {
                    if is_first && !quiet {
                        let all = self.redlock.addresses().collect::<Vec<_>>().join(", ");
                        print(&format!("not all masters have answered ({all})"), all);
                    }
                    probe.await
                }
            };
            match obstacle {
                Some(Obstacle::Holders(text)) => print(&text, text.clone()),
                Some(Obstacle::Masters(text)) => print(&text, without_numbers(&text)),
                None => {}
            }
            is_first = false;
            sleep(PROBE_INTERVAL).await;
        }
    }

    async fn obstacle(&self, quiet: bool) -> Option<Obstacle> {
        let states = self.redlock.masters().await;
        // The health check covers only plain locks with the default TTL, so its quorum may not be
        // enough for this request. That case is handled further down.
        if !states.has_quorum() {
            // Use the request's own error only if it names the cause of the quarantine. The
            // request sleeps through a quarantine, so its error lacks any later fault.
            let mut faults = states.masters().iter().flat_map(|master| &master.fault);
            let is_quarantine = faults.any(|fault| matches!(fault, Fault::Quarantined { .. }));
            let error = events::quorum_error()
                .filter(|error| is_quarantine && names_cause_of_quarantine(error));
            let remedy = if is_quarantine { QUARANTINE_REMEDY } else { "" };
            return Some(Obstacle::Masters(
                error.unwrap_or_else(|| master_faults(&states) + remedy),
            ));
        }
        // Check for a foreign value first. If there is one, `blockers` could mistake the keys of
        // this command's own failed attempts for holders.
        if events::take_foreign_value() {
            return Some(Obstacle::Holders(format!("its key holds {FOREIGN}")));
        }
        if quiet && events::quorum_error().is_none() {
            return None;
        }
        let (mut blockers, writers) = tokio::join!(self.blockers(), self.marker_writers());
        // Ignore this request's own attempt, which has the key while it reads a run's marker.
        let mut has_key = false;
        if let Ok(holders) = &mut blockers {
            has_key = holders.iter().any(|holder| self.redlock.is_own(holder));
            holders.retain(|holder| !self.redlock.is_own(holder));
        }
        // A waiter makes no attempts while it is queued behind a holder, so its last error may be
        // outdated.
        if !blockers.as_ref().is_ok_and(|holders| !holders.is_empty())
            && let Some(error) = events::quorum_error()
        {
            return Some(Obstacle::Masters(error));
        }
        if quiet {
            return None;
        }
        // Report a half-written marker first: the lock's holder may just be waiting for it too.
        if let Some(writers) = writers {
            let text = format!("the run's marker from {writers} is half-written");
            return Some(Obstacle::Holders(text));
        }
        let text = match blockers {
            Err(error) => return Some(Obstacle::Masters(error.to_string())),
            Ok(holders) if !holders.is_empty() => format!("held by {}", holder_names(&holders)),
            Ok(_) if has_key || !events::was_refused() => return None,
            Ok(_) => match self.redlock.inspect(self.name).await {
                Inspection::Held(holders)
                    if self.kind != LockKind::Permits && holders.iter().any(Holder::is_foreign) =>
                {
                    format!("its key holds {FOREIGN}")
                }
                _ => "other waiters come first, or the masters started less than one TTL ago"
                    .to_owned(),
            },
        };
        Some(Obstacle::Holders(text))
    }

    async fn marker_writers(&self) -> Option<String> {
        self.once?.marker_writers(self.redlock).await
    }

    async fn blockers(&self) -> Result<Vec<HolderInfo>, redquorum::AdminError> {
        let blocks = |held: LockKind| match self.kind {
            LockKind::Permits => held == LockKind::Permits,
            LockKind::Shared => held == LockKind::Exclusive,
            _ => held != LockKind::Permits,
        };
        let locks = match self.kind {
            LockKind::Permits => self.redlock.find(self.name).await?,
            _ => {
                self.redlock
                    .find_without_permits(self.name.as_bytes())
                    .await?
            }
        };
        Ok(locks
            .into_iter()
            .filter(|lock| blocks(lock.kind))
            .flat_map(|lock| lock.holders)
            .collect())
    }
}
