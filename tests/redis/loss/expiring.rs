//! The expiry warning, which must not depend on the holder's runtime.

use std::time::Duration;

use redquorum::LossReason;

use crate::support::client;
use crate::support::fleet::Fleet;
use crate::support::wait::{LONG_TTL, eventually, finished};

const TTL: Duration = Duration::from_secs(2);

#[tokio::test]
async fn the_warning_needs_no_timer_and_comes_while_masters_hang() {
    let mut fleet = Fleet::start(1).await;
    let request = fleet.client().await.lock("a").ttl(LONG_TTL);
    let guard = request.auto_extend().await.unwrap();
    fleet[0].stop();
    let margin = guard.remaining() - TTL / 4;
    let warning = guard.expiring(margin);
    let without_timer = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    finished(tokio::task::spawn_blocking(move || {
        without_timer.block_on(warning)
    }))
    .await
    .unwrap();
    assert!(guard.is_valid() && guard.remaining() <= margin);
}

#[tokio::test]
async fn s11_the_warning_has_the_lock_watched() {
    let fleet = Fleet::start(1).await;
    let redlock = client::connect(fleet.builder().ttl(LONG_TTL)).await;
    let guard = redlock.lock("a").ttl(LONG_TTL).await.unwrap();
    let warning = tokio::spawn(guard.expiring(TTL));
    let is_tracked = async || fleet[0].tracked_keys().await > 0;
    eventually("the lock is watched", is_tracked).await;
    fleet[0].run("DEL a").await;
    finished(warning).await.unwrap();
    assert_matches!(guard.loss(), Some(LossReason::Gone { .. }));
}
