//! The progress rules (P1 to P4) with default settings: a working quorum is enough.

mod keeping;
mod kind;
mod outages;
mod repairing;
mod requests;
mod stalls;
mod ties;

use std::time::Duration;

use redquorum::{Builder, Redlock};
use tokio::time::sleep;

use crate::support::wait::eventually;

pub const MS: Duration = Duration::from_millis(1);
pub const SOON: Duration = Duration::from_secs(30);

/// The default TTL.
pub const TTL: Duration = Duration::from_secs(10);

/// Default settings, except that masters vote as soon as they have started.
pub fn builder() -> Builder {
    Redlock::builder().restart_quarantine(false)
}

/// A client that has not been used yet.
pub fn new_client(urls: &[String]) -> Redlock {
    builder().masters(urls).build().unwrap()
}

/// A client that is connected to all masters.
pub async fn old_client(urls: &[String]) -> Redlock {
    let redlock = new_client(urls);
    until_voting(&redlock, urls.len()).await;
    redlock
}

pub async fn until_voting(redlock: &Redlock, masters: usize) {
    eventually("the masters vote", SOON, async || {
        sleep(20 * MS).await;
        redlock.masters().await.voting() >= masters
    })
    .await;
}

/// Reports how many failed, and the first few errors.
#[track_caller]
pub fn assert_all_ok(results: impl IntoIterator<Item = Result<(), String>>) {
    let results: Vec<_> = results.into_iter().collect();
    let total = results.len();
    let errors: Vec<_> = results.into_iter().filter_map(Result::err).collect();
    let first = errors[..errors.len().min(8)].join("\n");
    assert!(total > 0, "nothing was checked");
    assert!(
        errors.is_empty(),
        "{} of {total} failed:\n{first}",
        errors.len()
    );
}
