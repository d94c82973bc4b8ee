//! The locks of several resources: all or none.

use std::cell::Cell;

use futures::FutureExt;
use futures::future::join_all;
use redquorum::{HoldError, InvalidRequest, LeaseHandle, LockError, LossReason, MemoryMaster};
use tokio::time::{Instant, sleep, timeout};

use crate::helpers::*;
use crate::support::time::{HOUR, MINUTE};
use crate::waiting::backoff::retry;

const NAMES: [&str; 3] = ["a", "b", "c"];

#[tokio::test(start_paused = true)]
async fn all_are_held_in_the_order_in_which_they_were_named() {
    let (masters, redlock) = masters_and_client::<3>();
    let held = redlock.lock_all(["b", "a", "b", "c", "a"]).await.unwrap();
    let names: Vec<&[u8]> = held.iter().map(|guard| guard.resource()).collect();
    assert_eq!(names, [b"b", b"a", b"c"], "each once");
    for name in NAMES {
        assert!(redlock.lock(name).try_once().await.is_err());
    }
    held.release().await.unwrap();
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn none_is_kept_during_a_long_wait_for_another() {
    let redlock = redlock(&masters::<3>());
    for taken in NAMES {
        let other = redlock.lock(taken).await.unwrap();
        let refused = redlock.lock_all(NAMES).try_once().await.unwrap_err();
        let LockError::Taken { resource, .. } = &refused else {
            panic!("{refused}");
        };
        assert_eq!(resource, taken, "the error names it");
        let waiting = tokio::spawn(redlock.lock_all(NAMES).into_future());
        sleep(ms(5_000)).await;
        assert!(!waiting.is_finished());
        for free in NAMES.into_iter().filter(|name| *name != taken) {
            redlock
                .lock(free)
                .try_once()
                .await
                .unwrap()
                .release()
                .await
                .unwrap();
        }
        other.release().await.unwrap();
        waiting.await.unwrap().unwrap().release().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn nobody_waits_for_ever_whatever_the_order() {
    let redlock = redlock(&masters::<3>());
    let tasks = (0..12).map(|task: usize| {
        let redlock = redlock.clone();
        tokio::spawn(async move {
            for turn in 0..20 {
                let names = [0, 1].map(|place| NAMES[(task + turn + place * (1 + task % 2)) % 3]);
                let held = redlock.lock_all(names).wait(ms(60_000)).await.unwrap();
                sleep(ms(5)).await;
                held.release().await.unwrap();
            }
        })
    });
    for task in tasks.collect::<Vec<_>>() {
        task.await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_loss_is_the_loss_of_all() {
    let (masters, redlock) = masters_and_client::<3>();
    let held = redlock
        .lock_all(NAMES)
        .ttl(ms(2_000))
        .auto_extend()
        .await
        .unwrap();
    sleep(ms(10_000)).await;
    assert!(held.is_valid());
    held.ensure(ms(1_000)).unwrap();
    masters.iter().for_each(|master| master.delete("b"));
    assert_matches!(held.lost().await, LossReason::Gone { .. });
    assert!(!held.is_valid());
    assert!(held[0].is_valid() && held[2].is_valid());
    held.release().await.unwrap_err();
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn all_are_extended() {
    let masters = masters::<3>();
    let held = redlock(&masters)
        .lock_all(NAMES)
        .ttl(ms(1_000))
        .await
        .unwrap();
    assert!(held.extend(ms(9_000)).await.unwrap() > ms(8_800));
    for name in NAMES {
        assert_eq!(masters[0].expires_in(name), Some(ms(9_000)));
    }
}

#[tokio::test(start_paused = true)]
async fn s02_none_is_over_when_the_last_one_is_had() {
    let masters = masters::<3>();
    delay(&masters, &[20, 20, 20]);
    let redlock = redlock(&masters);
    let other = redlock.lock("a").await.unwrap();
    let waiting = tokio::spawn(redlock.lock_all(["a", "b"]).ttl(ms(75)).into_future());
    sleep(ms(500)).await;
    other.release().await.unwrap();
    // First it has `a` alone, which is over when it has `b`.
    let held = waiting.await.unwrap().unwrap();
    assert!(held.is_valid(), "{held:?}");
}

/// The locks are free, but the request queues behind waiters that are no longer polled.
#[tokio::test(start_paused = true)]
async fn a_request_takes_the_missing_locks_together_when_its_wait_ends() {
    for count in [1, 2, 64] {
        let names = Vec::from_iter((0..count).map(|number| format!("seat:{number}")));
        let masters = masters::<3>();
        delay(&masters, &[20, 20, 20]);
        let taken = redlock(&masters).lock_all(&names).await.unwrap();
        let client = redlock(&masters);
        let mut stopped = join_all(names.iter().map(|name| client.lock(name).into_future()));
        timeout(ms(500), &mut stopped).await.unwrap_err();
        taken.release().await.unwrap();

        let began = Instant::now();
        let guards = client.lock_all(&names).wait(ms(500)).await.unwrap();
        let took = began.elapsed();
        assert!(guards.is_valid());
        assert!(took < ms(1_000), "{count} locks took {took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_wait_ends_on_time_with_masters_and_without() {
    let (masters, redlock) = masters_and_client::<3>();
    let _other = redlock.lock("b").auto_extend().await.unwrap();
    let began = Instant::now();
    let refused = redlock.lock_all(NAMES).wait(ms(3_000)).await.unwrap_err();
    assert_matches!(refused.cause(), LockError::Taken { .. });
    assert_eq!(began.elapsed(), ms(3_000));
    masters.iter().for_each(MemoryMaster::cut_off);
    let began = Instant::now();
    let refused = redlock.lock_all(NAMES).wait(ms(3_000)).await.unwrap_err();
    assert_matches!(refused.cause(), LockError::NoQuorum { .. });
    assert_eq!(began.elapsed(), ms(3_000));
}

#[tokio::test(start_paused = true)]
async fn s17_nothing_is_left_of_a_request_that_is_dropped() {
    let masters = masters::<3>();
    delay(&masters, &[1, 2, 3]);
    let redlock = redlock(&masters);
    let _other = redlock.lock("c").await.unwrap();
    for wait in 0..40 {
        let request = redlock.lock_all(NAMES).into_future();
        assert!(timeout(ms(wait), request).await.is_err());
    }
    redlock.settled().await;
    sleep(ms(100)).await;
    for master in &masters {
        assert_eq!(master.keys(), [b"c"]);
    }
}

#[tokio::test(start_paused = true)]
async fn if_one_name_is_bad_nothing_is_sent() {
    let (masters, redlock) = masters_and_client::<3>();
    let none: [&str; 0] = [];
    let refused = redlock.lock_all(none).await.unwrap_err();
    assert_matches!(refused, LockError::Invalid(InvalidRequest::NoResources));
    let refused = redlock.lock_all(["a", ""]).await.unwrap_err();
    assert_matches!(refused, LockError::Invalid(InvalidRequest::EmptyResource));
    assert_eq!(executed(&masters), [0; 3]);
}

#[tokio::test(start_paused = true)]
async fn too_many_resources_are_refused_at_once() {
    let (masters, redlock) = masters_and_client::<1>();
    let endless = || (0_u64..).map(u64::to_be_bytes);
    let refused = redlock.lock_all(endless()).await.unwrap_err();
    assert_matches!(
        refused,
        LockError::Invalid(InvalidRequest::TooManyResources { most: 10_000 })
    );
    assert_eq!(executed(&masters), [0]);
    let held = redlock
        .lock_all(endless().take(10_000).chain(endless().take(5)))
        .await
        .unwrap();
    assert_eq!(held.len(), 10_000);
    held.release().await.unwrap();
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn a_program_that_locks_singly_in_the_opposite_order_is_not_deadlocked() {
    let masters = masters::<3>();
    let here = redlock(&masters);
    let there = redlock(&masters);
    let b = there.lock("b").auto_extend().await.unwrap();
    let both = tokio::spawn(here.lock_all(["a", "b"]).into_future());
    sleep(ms(100)).await;
    assert!(
        masters[0].get("a").is_some(),
        "it keeps a while it waits for b"
    );
    let a = there.lock("a").wait(ms(1_000)).await.unwrap();
    drop((a, b));
    assert!(both.await.unwrap().unwrap().is_valid());
}

#[tokio::test(start_paused = true)]
async fn the_first_leases_are_renewed_while_later_locks_are_waited_for() {
    let redlock = redlock(&masters::<3>());
    let names = || (0..20_u8).map(|name| [name]);
    let mut others = Vec::new();
    for name in names() {
        others.push(redlock.lock(name).await.unwrap());
    }
    let all = tokio::spawn(redlock.lock_all(names()).ttl(ms(1_000)).into_future());
    for other in others {
        sleep(ms(200)).await;
        redlock.lock([0]).try_once().await.unwrap_err();
        drop(other);
    }
    assert!(all.await.unwrap().unwrap().remaining() > ms(850));
}

#[tokio::test(start_paused = true)]
async fn s16_each_resource_has_a_fencing_token_in_its_own_sequence() {
    let redlock = redlock(&masters::<3>());
    let single = async || redlock.lock("b").fenced().await.unwrap().fencing_token();
    let before = single().await;
    let held = redlock.lock_all(NAMES).fenced().await.unwrap();
    let between = held.fencing_token("b").unwrap();
    assert_eq!(held.fencing_token("z"), None);
    drop(held);
    assert!(before < between && between < single().await);
    assert_eq!(
        redlock.lock_all(NAMES).await.unwrap().fencing_token("b"),
        None
    );
}

#[tokio::test(start_paused = true)]
async fn s11_a_section_keeps_all_locks_and_ends_with_the_loss_of_any() {
    let masters = masters::<3>();
    let request = redlock(&masters).lock_all(NAMES).ttl(ms(1_000));
    let valid = request.clone().hold(async |lease| {
        sleep(ms(5_000)).await;
        lease.each().filter(|lease| lease.is_valid()).count()
    });
    assert_eq!(valid.await.unwrap(), 3);
    for name in NAMES {
        assert_no_keys(&masters);
        let ended = request.clone().finish_on_loss().hold(async |lease| {
            masters.iter().for_each(|master| master.delete(name));
            lease.lost_token().cancelled().await;
            lease.is_valid() || lease.ensure(ms(1)).is_ok()
        });
        assert_matches!(
            ended.await,
            Err(HoldError::Lost {
                reason: LossReason::Gone { .. },
                value: Some(false)
            })
        );
    }
}

/// Nothing awaits the loss here, so only the handle's own look at the clock can find it.
#[tokio::test(start_paused = true)]
async fn s11_a_handle_reports_the_loss_just_before_the_first_deadline() {
    for count in [1, 2, 64] {
        let masters = masters::<3>();
        let names = Vec::from_iter((0..count).map(|number| format!("lock:{number}")));
        let request = redlock(&masters).lock_all(&names).ttl(ms(2_000));
        let guards = request.await.unwrap();
        let first_to_end = guards[count - 1].extend(ms(1_000)).await.unwrap();
        let lease = guards.lease();
        assert_eq!(lease.remaining(), first_to_end);
        sleep(first_to_end - ms(10)).await;
        assert!(lease.loss().is_none());
        sleep(ms(7)).await;
        assert_matches!(lease.loss(), Some(LossReason::Expired));
    }
}

#[tokio::test(start_paused = true)]
async fn sections_longer_than_the_ttl_do_not_starve_it() {
    let redlock = redlock(&masters::<1>());
    for name in ["a", "b", "a", "b"] {
        let request = redlock.lock(name).wait(redquorum::Wait::Forever);
        tokio::spawn(
            async move { while request.clone().hold(|_| sleep(ms(6_000))).await.is_ok() {} },
        );
        sleep(ms(2_500)).await;
    }
    let both = redlock.lock_all(["a", "b"]).ttl(ms(2_000)).wait(ms(90_000));
    assert!(both.await.unwrap().is_valid());
}

#[tokio::test(start_paused = true)]
async fn a_fencing_token_of_several_locks_is_asked_for_by_resource() {
    let redlock = redlock(&masters::<1>());
    // Counters start at the clock, so that of x will be far ahead.
    drop(redlock.lock("y").fenced().await.unwrap());
    sleep(MINUTE).await;
    let both = redlock.lock_all(["x", "y"]).fenced();
    let section = async |lease: LeaseHandle| {
        let own = lease.each().map(|each| each.fencing_token());
        let named = ["x", "y", "z"].map(|name| lease.fencing_token_of(name));
        assert_eq!(Vec::from_iter(own.chain([None])), named);
        assert!(named[0].is_some() && named[0] != named[1]);
        Ok::<_, Error>(lease.fencing_token())
    };
    assert_eq!(both.clone().run(section).await.unwrap(), None);
    assert_eq!(both.hold(section).await.unwrap().unwrap(), None);
}

/// A resource's name that counts how often it is read, which is once for each comparison.
struct CountedName<'a> {
    name: &'a str,
    reads: Cell<usize>,
}

impl AsRef<[u8]> for CountedName<'_> {
    fn as_ref(&self) -> &[u8] {
        self.reads.set(self.reads.get() + 1);
        self.name.as_bytes()
    }
}

#[tokio::test(start_paused = true)]
async fn a_fencing_token_among_many_is_found_in_a_few_comparisons() {
    let redlock = redlock(&masters::<1>());
    let names = Vec::from_iter((0..256).map(|number| number.to_string()));
    // Counters start at the clock, so each gets a value of its own.
    for name in &names {
        drop(redlock.lock(name).fenced().await.unwrap());
        sleep(ms(10)).await;
    }
    let held = redlock.lock_all(&names).fenced().await.unwrap();
    for (name, guard) in names.iter().zip(held.iter()) {
        let reads = Cell::new(0);
        let counted = CountedName { name, reads };
        let own = guard.lease().fencing_token().unwrap();
        assert_eq!(held.fencing_token(&counted), Some(own));
        assert!(counted.reads.get() <= 10, "{name}: {:?}", counted.reads);
    }
}

/// The request gets one lock at once, and then waits for another. The default TTL is 10 s.
#[tokio::test(start_paused = true)]
async fn a_wait_for_further_locks_does_not_use_up_the_smallest_validity() {
    for min_validity in [0, 5_000, 9_600, 9_850].map(ms) {
        for busy_for in [10, 100, 350].map(ms) {
            let masters = masters::<3>();
            let rival = redlock(&masters).lock("b").await.unwrap();
            let redlock = builder(&masters).min_validity(min_validity).build();
            let request = redlock.unwrap().lock_all(["a", "b"]).into_future();
            let release = async {
                sleep(busy_for).await;
                let first_token = masters[0].get("a").unwrap();
                rival.release().await.unwrap();
                first_token
            };
            let (guards, first_token) = tokio::join!(request, release);
            let first = &guards.unwrap()[0];
            let case = format!("{min_validity:?}, busy for {busy_for:?}");
            assert_eq!(first.token(), first_token, "it started again: {case}");
            assert!(first.remaining() > min_validity.max(ms(9_400)), "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_minimum_hold_of_several_resources_counts_from_the_last_too() {
    let (masters, redlock) = masters_and_client::<3>();
    let taken = redlock.lock("b").await.unwrap();
    let request = redlock.lock_all(["a", "b"]).min_hold(ms(200));
    let waiter = tokio::spawn(request.into_future());
    sleep(ms(300)).await;
    drop(taken);
    waiter.await.unwrap().unwrap().release().await.unwrap();
    for key in ["a", "b"] {
        assert!(masters[0].expires_in(key) > Some(ms(190)), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn any_one_of_several_locks_gives_the_warning() {
    for count in [1, 2, 64] {
        let masters = masters::<3>();
        let names: Vec<_> = (0..count).map(|number| format!("k{number}")).collect();
        let request = redlock(&masters).lock_all(&names);
        let guards = request.clone().ttl(ms(10_000)).await.unwrap();
        guards[count - 1].extend(ms(4_000)).await.unwrap();
        guards.expiring(ms(2_500)).await;
        assert_eq!(guards[count - 1].remaining(), ms(2_500));
        guards.release().await.unwrap();

        let masters = &masters;
        let last = &names[count - 1];
        let held = request.finish_on_loss().hold(async |lease| {
            let mut warning = Box::pin(lease.expiring(ms(2_500)));
            timeout(ms(30_500), &mut warning).await.unwrap_err();
            masters.iter().for_each(|master| master.delete(last));
            let loss = lease.lost().await;
            assert_matches!(loss, LossReason::Gone { .. });
            warning.now_or_never()
        });
        assert_eq!(held.await.unwrap_err().into_value(), Some(Some(())));
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_refused_or_cancelled_leaves_no_long_key() {
    let (masters, redlock) = masters_and_client::<3>();
    let both = || redlock.lock_all(["a", KEY]).min_hold(HOUR).try_once();
    take_elsewhere(&masters[..2], Some(ms(100)));
    both().await.unwrap_err();
    heal(&masters).await;
    assert_no_keys(&masters);

    // Acquiring takes 20 ms, and lengthening 20 more.
    for cancelled_at in [5, 15, 25, 35] {
        delay(&masters, &[10; 3]);
        timeout(ms(cancelled_at), both()).await.unwrap_err();
        heal(&masters).await;
        assert_no_keys(&masters);
    }

    delay(&masters, &[10; 3]);
    let cut = sleep(ms(35)).map(|()| masters[..2].iter().for_each(MemoryMaster::cut_off));
    let lose = sleep(ms(15)).map(|()| {
        masters[..2]
            .iter()
            .for_each(|master| master.lose_replies(2))
    });
    let (refused, ..) = tokio::join!(both(), lose, cut);
    assert_matches!(refused, Err(LockError::NoQuorum { .. }));
    heal(&masters).await;
    assert_no_keys(&masters);
}

/// Each request that gives up frees the first lock for the next.
#[tokio::test(start_paused = true)]
async fn getting_one_of_several_locks_does_not_end_a_pause() {
    let redlock = redlock(&masters::<3>());
    let _held = redlock.lock("b").await.unwrap();
    let request = redlock.lock_all(["a", "b"]).retry(retry(2, ms(200)));
    let began = Instant::now();
    let times = join_all((0..64).map(async |_| {
        request.clone().await.unwrap_err();
        began.elapsed()
    }));
    let mut times = times.await;
    times.sort();
    times.dedup();
    assert!(times.len() > 35, "{times:?}");
    assert!((ms(140)..=ms(200)).contains(times.last().unwrap()));
}
