//! How long a lock that was just taken may be relied on (S2), and which TTLs leave it any time.

use std::time::Duration;

use redquorum::{LeaseTooShort, LockError, Wait};
use tokio::time::{Instant, sleep};

use crate::config::settings::TOO_LONG;
use crate::helpers::*;
use crate::support::kind::Kind;

#[tokio::test(start_paused = true)]
async fn s02_validity_runs_from_the_winning_round_not_from_the_first() {
    let masters = masters::<3>();
    take_elsewhere(&masters, Some(ms(3000)));
    let lock = redlock(&masters).lock(KEY).ttl(ms(1000)).await.unwrap();
    assert_eq!(lock.remaining(), ms(1000 - 12));
}

#[tokio::test(start_paused = true)]
async fn s02_the_ttl_counts_in_the_whole_milliseconds_that_are_sent() {
    let masters = masters::<3>();
    let ttl = Duration::from_micros(1_000_999);
    let lock = redlock(&masters).lock(KEY).ttl(ttl).await.unwrap();
    assert_eq!(masters[0].expires_in(KEY), Some(ms(1000)));
    assert_eq!(lock.remaining(), ms(1000 - 12));
}

#[tokio::test(start_paused = true)]
async fn s02_the_drift_is_a_share_of_the_ttl_and_a_floor() {
    let masters = masters::<3>();
    let redlock = builder(&masters)
        .drift_factor(0.05)
        .drift_floor(ms(7))
        .build()
        .unwrap();
    let lock = redlock.lock(KEY).ttl(ms(1000)).await.unwrap();
    assert_eq!(lock.remaining(), ms(1000 - 50 - 7));
}

#[tokio::test(start_paused = true)]
async fn s02_no_success_with_the_smallest_validity_or_less() {
    // The drift is 4 ms, so that 96 ms are left for the round.
    for (each_way, wins) in [(47, true), (48, false), (49, false)] {
        let masters = masters::<3>();
        delay(&masters, &[each_way; 3]);
        let redlock = builder(&masters)
            .min_validity(ms(100))
            .master_timeout(ms(1000))
            .build()
            .unwrap();
        match redlock.lock(KEY).ttl(ms(200)).try_once().await {
            Ok(lock) => {
                assert!(wins, "held for {:?}", lock.remaining());
                assert!(lock.remaining() > ms(100));
            }
            Err(error) => assert!(!wins, "{error}"),
        }
    }
}

/// A minimum hold also waits for the slow masters, and `some_of` for the release of its turnstile.
#[tokio::test(start_paused = true)]
async fn optional_waits_do_not_use_up_the_smallest_validity() {
    // Each case leaves 30 ms after the rounds that the request needs.
    let cases = [
        (Kind::MinHold, [1, 1, 500], ms(9_864)),
        (Kind::SomeOf, [20, 20, 20], ms(9_828)),
    ];
    for (kind, each_way, min_validity) in cases {
        let masters = masters::<3>();
        delay(&masters, &each_way);
        let redlock = builder(&masters).min_validity(min_validity).build();
        let call = kind.call(&redlock.unwrap(), KEY).size(2);
        let held = call.acquire(Wait::No).await;
        let held = held.unwrap_or_else(|error| panic!("{kind:?}: {error}"));
        assert!(held.lease().remaining() > min_validity, "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn s02_slow_replies_never_give_a_lock_that_has_expired() {
    for each_way in 0..130 {
        let masters = masters::<3>();
        delay(&masters, &[0, each_way, each_way]);
        let redlock = builder(&masters).master_timeout(ms(1000)).build().unwrap();
        if let Ok(lock) = redlock.lock(KEY).ttl(ms(200)).try_once().await {
            assert!(each_way < 98, "held after {} ms", 2 * each_way);
            assert_eq!(lock.remaining(), ms(200 - 4 - 2 * each_way));
            assert_backed(&lock, &masters);
        } else {
            assert!(each_way >= 98, "refused after {} ms", 2 * each_way);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn s02_stalls_longer_than_the_ttl_never_give_a_lock_that_has_expired() {
    for stalled in 0..8_u8 {
        let masters = masters::<3>();
        let redlock = builder(&masters).master_timeout(ms(1000)).build().unwrap();
        for (bit, master) in masters.iter().enumerate() {
            if stalled & (1 << bit) != 0 {
                master.stall();
                let master = master.clone();
                tokio::spawn(async move {
                    sleep(ms(300)).await;
                    master.resume();
                });
            }
        }
        let lock = redlock.lock(KEY).ttl(ms(200)).await.unwrap();
        assert!(lock.is_valid());
        assert_backed(&lock, &masters);
    }
}

#[tokio::test(start_paused = true)]
async fn s02_what_is_left_runs_down_to_nothing_and_stays_there() {
    let masters = masters::<3>();
    let lock = redlock(&masters).lock(KEY).ttl(ms(100)).await.unwrap();
    for left in (0..97).rev() {
        sleep(ms(1)).await;
        assert_eq!(lock.remaining(), ms(left));
        assert_eq!(lock.is_valid(), left > 0);
    }
    sleep(ms(1000)).await;
    assert_eq!(lock.remaining(), Duration::ZERO);
    assert!(!lock.is_valid());
}

#[tokio::test(start_paused = true)]
async fn s02_ensure_compares_with_what_is_left() {
    let masters = masters::<3>();
    let lock = redlock(&masters).lock(KEY).ttl(ms(100)).await.unwrap();
    sleep(ms(17)).await;
    assert_eq!(lock.ensure(ms(80)), Ok(()));
    let wanted = Duration::from_micros(80_001);
    let remaining = ms(80);
    assert_eq!(
        lock.ensure(wanted),
        Err(LeaseTooShort { remaining, wanted })
    );
    sleep(ms(80)).await;
    assert!(lock.ensure(Duration::ZERO).is_err(), "it has ended");
}

#[tokio::test(start_paused = true)]
async fn used_up_validity_can_be_waited_through() {
    let masters = masters::<3>();
    delay(&masters, &[60, 60, 60]);
    let redlock = builder(&masters).master_timeout(ms(1000)).build().unwrap();
    let recovering = masters.clone();
    tokio::spawn(async move {
        sleep(ms(500)).await;
        delay(&recovering, &[1, 1, 1]);
    });
    let lock = redlock.lock(KEY).ttl(ms(100)).await.unwrap();
    assert!(lock.is_valid() && lock.remaining() <= ms(95));
    assert_backed(&lock, &masters);
}

#[tokio::test(start_paused = true)]
async fn used_up_validity_is_told_from_no_quorum() {
    let masters = masters::<3>();
    delay(&masters, &[0, 60, 60]);
    let redlock = builder(&masters).master_timeout(ms(1000)).build().unwrap();
    let began = Instant::now();
    let refused = redlock.lock(KEY).ttl(ms(100)).try_once().await.unwrap_err();
    assert_eq!(began.elapsed(), ms(97), "no longer than the validity");
    assert_matches!(
        refused,
        LockError::ValidityUsedUp { ttl, elapsed, .. } if ttl == ms(100) && elapsed == ms(97)
    );
    heal(&masters).await;
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn s02_the_round_is_won_at_the_reply_that_makes_the_quorum() {
    let masters = masters::<5>();
    delay(&masters, &[9, 3, 20, 1, 2]);
    let began = Instant::now();
    let lock = redlock(&masters).lock(KEY).ttl(ms(1000)).await.unwrap();
    assert_eq!(began.elapsed(), ms(6), "the third fastest decides");
    assert_eq!(lock.remaining(), ms(1000 - 12 - 6));
}

#[tokio::test(start_paused = true)]
async fn s15_a_ttl_of_the_smallest_validity_is_refused_before_anything_is_sent() {
    let masters = masters::<3>();
    let redlock = builder(&masters).min_validity(ms(97)).build().unwrap();
    let refused = redlock.lock(KEY).ttl(ms(100)).await.unwrap_err();
    assert_matches!(refused, LockError::Invalid(_));
    assert_eq!(executed(&masters), [0; 3]);
    let longer = redlock.lock(KEY).ttl(ms(101)).wait(Wait::No).await;
    assert!(longer.is_ok());
}

#[tokio::test(start_paused = true)]
async fn s15_the_shortest_and_the_longest_ttl_can_be_had() {
    let redlock = redlock(&masters::<3>());
    for ttl in [ms(3), TOO_LONG - ms(1)] {
        let lock = redlock.lock(KEY).ttl(ttl).try_once().await.unwrap();
        assert!(lock.is_valid());
        lock.release().await.unwrap();
    }
}
