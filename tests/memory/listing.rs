//! Who has a lock, and for how long nobody else gets it.

use redquorum::{Inspection, LockKind};
use tokio::time::sleep;

use crate::helpers::*;
use crate::outage::while_silent;

#[tokio::test(start_paused = true)]
async fn it_is_said_who_has_a_lock_and_for_how_long_at_least() {
    let masters = masters::<5>();
    let here = owned_by(&masters, "worker-7");
    let there = redlock(&masters);
    assert_eq!(there.inspect(KEY).await, Inspection::Free);
    let lock = here.lock(KEY).ttl(ms(5_000)).await.unwrap();
    sleep(ms(1_000)).await;
    masters[0].kill();
    masters[1].stall();
    let Inspection::Held(holders) = there.inspect(KEY).await else {
        panic!("it is held");
    };
    assert_eq!(holders.len(), 1);
    assert_eq!(holders[0].owner.as_deref(), Some("worker-7"));
    assert_eq!(holders[0].token, lock.token());
    assert!(holders[0].remaining <= ms(4_000) && holders[0].remaining > ms(3_900));
    masters[2].kill();
    assert_eq!(there.inspect(KEY).await, Inspection::Unclear);
}

/// Two of three have it still, and one that has forgotten it is no witness that it is free.
#[tokio::test(start_paused = true)]
async fn s13_a_master_that_came_up_lately_is_not_believed() {
    let (masters, redlock) = masters_and_client::<3>();
    let _lock = redlock.lock(KEY).auto_extend().await.unwrap();
    masters[0].delete(KEY);
    restart(&masters[1]);
    assert_eq!(redlock.inspect(KEY).await, Inspection::Unclear);
}

#[tokio::test(start_paused = true)]
async fn an_inspection_does_not_wait_for_a_slow_minority() {
    let (masters, redlock) = masters_and_client::<5>();
    let _writer = redlock.lock("written").await.unwrap();
    let _reader = redlock.lock("read").shared().await.unwrap();
    masters[0].stall();
    masters[1].delay(ms(20));
    let began = tokio::time::Instant::now();
    for name in ["written", "read"] {
        assert_matches!(redlock.inspect(name).await, Inspection::Held(_));
    }
    assert_eq!(redlock.inspect("free").await, Inspection::Free);
    assert!(began.elapsed() < ms(20));
    // Now the slow master decides.
    masters[2].delete("written");
    assert_matches!(redlock.inspect("written").await, Inspection::Held(_));
}

#[tokio::test(start_paused = true)]
async fn list_and_unlock_need_a_quorum_and_no_more() {
    let masters = masters::<3>();
    let redlock = builder(&masters).ttl(ms(3_600_000)).build().unwrap();
    let _share = redlock.lock("{a}b").shared().await.unwrap();
    let _permit = redlock.lock("{a}b").one_of(1024).await.unwrap();
    masters[0].stall();
    let locks = redlock.list("{a}b").await.unwrap();
    let kinds: Vec<_> = locks.iter().map(|lock| lock.kind).collect();
    assert_eq!(kinds, [LockKind::Shared, LockKind::Permits]);
    assert_eq!(redlock.unlock(&locks[0]).await.unwrap(), 1);
    assert_eq!(redlock.find("{a}b").await.unwrap().len(), 1);
    masters[1].kill();
    let error = redlock.list("").await.unwrap_err();
    assert_contains!(error, "cut off [m2]");
    redlock.unlock(&locks[1]).await.unwrap_err();
}

/// A master that hangs is still sent an unlock, since nobody repeats that command later.
#[tokio::test(start_paused = true)]
async fn an_unlock_reaches_it() {
    let (masters, redlock) = masters_and_client::<3>();
    let _held = redlock.lock(KEY).await.unwrap();
    let found = redlock.find(KEY).await.unwrap();
    while_silent(&redlock, &masters[2], redlock.unlock(&found[0]))
        .await
        .unwrap();
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn all_who_share_a_lock_are_found() {
    let masters = masters::<3>();
    let here = owned_by(&masters, "a");
    let there = owned_by(&masters, "b");
    let _shares = (
        here.lock(KEY).shared().await.unwrap(),
        there.lock(KEY).shared().await.unwrap(),
    );
    let Inspection::Held(holders) = here.inspect(KEY).await else {
        panic!("it is held");
    };
    let mut owners: Vec<_> = holders
        .into_iter()
        .filter_map(|holder| holder.owner)
        .collect();
    owners.sort();
    assert_eq!(owners, ["a", "b"]);
}
