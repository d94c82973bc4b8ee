//! What a client reports of its masters, and how tests wait for a report.

mod reports;

use std::time::Duration;

use redquorum::{Builder, MasterState, Redlock};

use crate::support::client::until_health;
use crate::support::wait::LIMIT;

pub const SECOND: Duration = Duration::from_secs(1);

/// For tests in which no server hangs, and a timeout would change the result: that of a first
/// report or attempt, or a lock that must reach all masters. Rounds skip a master that was late.
pub fn patient(builder: Builder) -> Builder {
    builder.master_timeout(LIMIT).connect_timeout(LIMIT)
}

pub async fn state(redlock: &Redlock, master: usize) -> MasterState {
    redlock.masters().await.masters()[master].clone()
}

/// Waits until there is no quorum, and the report has all these words.
pub async fn until_unhealthy(redlock: &Redlock, words: &[&str]) {
    until_health(redlock, |states| {
        !states.has_quorum() && words.iter().all(|word| states.to_string().contains(word))
    })
    .await;
}

/// Waits until there is a quorum, and a warning with these words.
pub async fn until_warned(redlock: &Redlock, words: &str) {
    until_health(redlock, |states| {
        states.has_quorum() && states.warnings().concat().contains(words)
    })
    .await;
}

/// Waits until there is a quorum, and no warning.
pub async fn until_healthy(redlock: &Redlock) {
    until_health(redlock, |states| {
        states.has_quorum() && states.warnings().is_empty()
    })
    .await;
}
