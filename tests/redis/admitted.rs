//! Coordinators with the quarantine on, and what their masters say of themselves.

#![allow(dead_code)] // Each test file uses some of it.

use std::time::Duration;

use redquorum::{Builder, Fault, MasterState, MasterStates, Redlock, RoundReport};

use crate::support::wait::{eventually, until};
use crate::support::{self, inspect};

pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const TTL: Duration = Duration::from_secs(2);
/// What a promotion at a fixed address adds to the quarantine.
pub(crate) const OVERLAP: Duration = Duration::from_secs(15);
pub(crate) const RESOURCE: &str = "orders:42";

/// The quarantine is on, and short enough to wait for.
pub(crate) fn builder<U: AsRef<str>>(urls: impl IntoIterator<Item = U>) -> Builder {
    support::pin_timeout(Redlock::builder().masters(urls).ttl(TTL))
}

/// The quarantine outlasts the test.
pub(crate) fn long_quarantine<U: AsRef<str>>(urls: impl IntoIterator<Item = U>) -> Builder {
    Redlock::builder().masters(urls).ttl(600 * SECOND)
}

pub(crate) fn without_quarantine<U: AsRef<str>>(urls: impl IntoIterator<Item = U>) -> Builder {
    support::builder().masters(urls)
}

/// Waits until all masters have been up for so long that whoever connects to
/// them finds them old enough for [`TTL`].
pub(crate) async fn grow_up(urls: &[String]) {
    let old_enough = TTL + 2 * SECOND;
    for url in urls {
        eventually("it has grown up", 30 * SECOND, async || {
            let uptime = inspect::info(url, "server", "uptime_in_seconds").await;
            uptime.unwrap().parse().unwrap_or(0) >= old_enough.as_secs()
        })
        .await;
    }
}

/// A coordinator that has connected to all masters, and found them to vote.
pub(crate) async fn admitted(builder: Builder) -> Redlock {
    let redlock = builder.build().unwrap();
    until_all_vote(&redlock).await;
    redlock
}

pub(crate) async fn until_all_vote(redlock: &Redlock) {
    until_reported(redlock, |states| states.voting() == states.masters().len()).await;
}

/// Waits until there is no quorum, and the report has all these words.
pub(crate) async fn until_unhealthy(redlock: &Redlock, words: &[&str]) {
    until_reported(redlock, |states| {
        !states.has_quorum() && words.iter().all(|word| states.to_string().contains(word))
    })
    .await;
}

pub(crate) async fn until_warned(redlock: &Redlock, words: &str) {
    until_reported(redlock, |states| {
        states.has_quorum()
            && states
                .warnings()
                .iter()
                .any(|warning| warning.contains(words))
    })
    .await;
}

async fn until_reported(redlock: &Redlock, condition: impl Fn(&MasterStates) -> bool) {
    let holds = until(20 * SECOND, async || {
        let holds = condition(&redlock.masters().await);
        if !holds {
            // All tests share the library's thread, so don't flood it with probes.
            tokio::time::sleep(SECOND / 20).await;
        }
        holds
    })
    .await;
    assert!(holds, "unexpected health:\n{}", redlock.masters().await);
}

pub(crate) async fn state(redlock: &Redlock, master: usize) -> MasterState {
    redlock.masters().await.masters()[master].clone()
}

pub(crate) fn is_quarantined(fault: Option<&Fault>) -> bool {
    matches!(fault, Some(Fault::Quarantined { .. }))
}

/// What the masters say to an attempt that needs all of them and fails.
pub(crate) async fn refusal(redlock: &Redlock) -> Option<RoundReport> {
    let refused = redlock.lock(RESOURCE).try_once().await.err()?;
    Some(refused.report().expect("masters were asked").clone())
}
