//! A waiter makes no attempts while the lock is held, however the holder came by it.

use std::time::Duration;

use redquorum::{Redlock, Wait};

use crate::support::crowd::{LONG, connected};
use crate::support::fleet::Fleet;

/// Waits in vain for the lock, on the holder's runtime and on another. Each wait begins and ends with an attempt.
async fn assert_waits_idly(fleet: &Fleet, holder: &Redlock, resource: &str) {
    let wait = Wait::For(Duration::from_millis(300));
    let other = connected(fleet).await;
    let before = fleet[0].commandstats("set").await;
    other.lock(resource).wait(wait).await.unwrap_err();
    let attempts = fleet[0].commandstats("set").await - before;
    assert!(attempts <= 2, "{attempts} attempts of another process");

    let request = holder.lock(resource).wait(wait);
    let before = fleet[0].commandstats("set").await;
    let on_another_runtime = move || {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        runtime.block_on(async { request.await.unwrap_err() });
    };
    tokio::task::spawn_blocking(on_another_runtime)
        .await
        .unwrap();
    let attempts = fleet[0].commandstats("set").await - before;
    // A new connection also wakes its waiters.
    assert!(attempts <= 4, "{attempts} attempts of another runtime");
}

#[tokio::test]
async fn behind_a_resumed_lock() {
    let fleet = Fleet::start(1).await;
    let holder = connected(&fleet).await;
    let ticket = holder.lock("a").await.unwrap().detach(LONG).await.unwrap();
    let _lock = holder.resume(&ticket).await.unwrap();
    assert_waits_idly(&fleet, &holder, "a").await;
}

#[tokio::test]
async fn behind_a_resumed_permit() {
    let fleet = Fleet::start(1).await;
    let holder = connected(&fleet).await;
    let permit = holder.lock("a").one_of(1).await.unwrap();
    let ticket = permit.detach(LONG).await.unwrap();
    let _permit = holder.resume(&ticket).await.unwrap();
    assert_waits_idly(&fleet, &holder, "{a}:permit:0").await;
}

#[tokio::test]
async fn behind_the_leftover_of_a_live_process() {
    let fleet = Fleet::start(1).await;
    let holder = connected(&fleet).await;
    let lock = holder.lock("a").await.unwrap();
    let token: String = fleet[0].ask("GET a").await;
    lock.release().await.unwrap();
    fleet[0].run(&format!("SET a {token} PX 60000")).await;
    assert_waits_idly(&fleet, &holder, "a").await;
}

#[tokio::test]
async fn behind_a_read_lock() {
    let fleet = Fleet::start(1).await;
    let holder = connected(&fleet).await;
    let _lock = holder.lock("a").shared().await.unwrap();
    assert_waits_idly(&fleet, &holder, "a").await;
}
