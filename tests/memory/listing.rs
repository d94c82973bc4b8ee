//! Who has a lock, and for how long nobody else gets it.

use redquorum::overview::Markers;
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

#[tokio::test(start_paused = true)]
async fn a_slow_minority_gets_one_grace_for_the_whole_listing_and_is_named() {
    let masters = masters::<3>();
    let redlock = builder(&masters).ttl(ms(3_600_000)).build().unwrap();
    let names = (0..5_000).map(|number| number.to_string());
    let _held = redlock.lock_all(names).await.unwrap();
    delay(&masters, &[5, 5, 5]);
    let list = async || {
        let began = tokio::time::Instant::now();
        let overview = redlock.overview("", Markers::Listed, |_| {}).await.unwrap();
        assert_eq!(overview.locks.len(), 5_000);
        (began.elapsed(), overview.missing)
    };
    let (healthy, missing) = list().await;
    assert_eq!(missing, []);
    masters[2].delay(ms(20));
    assert_eq!(list().await.1, [], "the grace covers a small difference");
    // With the first delay it is left out while the keys are read, and with the second in the scan.
    for each_way in [105, 900] {
        masters[2].delay(ms(each_way));
        let (took, missing) = list().await;
        assert!(took <= 2 * healthy + ms(1_000), "{took:?}");
        assert_eq!(missing.len(), 1);
        assert_eq!((&*missing[0].address, &missing[0].fault), ("m3", &None));
    }
}

#[tokio::test(start_paused = true)]
async fn a_listing_waits_for_a_slow_master_that_its_quorum_needs() {
    let (masters, redlock) = masters_and_client::<3>();
    let _held = redlock.lock(KEY).await.unwrap();
    masters[0].kill();
    masters[1].delay(ms(900));
    assert_eq!(redlock.list("").await.unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_name_that_is_too_long_for_a_lock_is_refused_at_once() {
    let masters = masters::<1>();
    let redlock = builder(&masters).key_prefix("lock:").build().unwrap();
    let longest = "x".repeat(8 * 1024 - 5);
    let _held = redlock.lock(&longest).await.unwrap();
    assert_eq!(redlock.find(&longest).await.unwrap().len(), 1);
    let name = &(longest + "x");
    let (found, listed, markers) = tokio::join!(
        redlock.find(name),
        redlock.list(name),
        redlock.markers(name)
    );
    for error in [found, listed, markers].map(Result::unwrap_err) {
        assert!(error.is_permanent() && error.invalid.is_some());
        assert_contains!(error, "the name has 8193 bytes");
    }
}
