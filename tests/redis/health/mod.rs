//! What a client reports of its masters, and how tests wait for a report.

mod reports;

use std::time::Duration;

use redquorum::{MasterState, Redlock};

use crate::support::client::until_health;

pub const SECOND: Duration = Duration::from_secs(1);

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
