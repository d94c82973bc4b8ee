//! `max_pause`: what it shortens, and what it leaves alone.

use std::time::Duration;

use redquorum::{Builder, ConfigError, LockError, LossReason, MemoryMaster, Redlock, Wait};
use tokio::time::{Instant, sleep};

use crate::helpers::*;
use crate::support::kind::Kind;

pub(crate) const PAUSE: Duration = Duration::from_secs(3);
pub(crate) const QUARANTINE: Duration = Duration::from_secs(10);

pub(crate) fn limited(masters: &[MemoryMaster]) -> Redlock {
    builder(masters).max_pause(PAUSE).build().unwrap()
}

#[tokio::test(start_paused = true)]
async fn the_pause_is_the_shorter_of_the_limit_and_the_quarantine() {
    type Configure = fn(Builder) -> Builder;
    let cases: [(Configure, _); 6] = [
        (|builder| builder.max_pause(PAUSE), PAUSE),
        (|builder| builder.max_pause(ms(1)), ms(1)),
        (
            |builder| builder.max_pause(PAUSE).max_ttl(ms(60_000)),
            PAUSE,
        ),
        (|builder| builder.max_pause(Duration::MAX / 2), QUARANTINE),
        (|builder| builder.max_pause(Duration::MAX), QUARANTINE),
        (
            |builder| builder.max_pause(PAUSE).restart_quarantine(false),
            ms(0),
        ),
    ];
    for (configure, pause) in cases {
        let masters = masters::<3>();
        let redlock = configure(builder(&masters)).build().unwrap();
        restart_all(&masters);
        let began = Instant::now();
        let lock = redlock.lock(KEY).fenced().await.unwrap();
        // The first retry comes within 5 ms.
        let took = began.elapsed();
        assert!((pause..=pause.max(ms(5))).contains(&took), "{took:?}");
        lock.extend(QUARANTINE).await.unwrap();
    }
}

#[test]
fn a_limit_of_zero_is_refused() {
    let built = builder(&masters::<1>()).max_pause(Duration::ZERO).build();
    assert_eq!(built.unwrap_err(), ConfigError::MaxPause);
}

#[tokio::test(start_paused = true)]
async fn s20_plain_guards_of_all_kinds_are_reclaimed_within_the_limit() {
    for pause in [ms(100), PAUSE] {
        let masters = masters::<3>();
        let client = || builder(&masters).max_pause(pause).build().unwrap();
        let holder = client();
        let mut held = Vec::new();
        for kind in Kind::ALL.into_iter().filter(|kind| kind.has_guard()) {
            let call = kind.call(&holder, &format!("{kind:?}"));
            held.push(call.acquire(Wait::No).await.unwrap());
        }
        restart_all(&masters);
        sleep(pause).await;
        for guard in held.iter().flat_map(|lock| lock.guards()) {
            let second = client().lock(guard.resource()).try_once().await;
            assert_matches!(second, Err(LockError::Taken { .. }));
            assert!(guard.is_valid(), "{guard:?}");
        }
    }
}

/// The late holder must not take the new holder's key for a stale one.
#[tokio::test(start_paused = true)]
async fn s24_a_holder_that_comes_too_late_loses_to_the_new_one() {
    let masters = masters::<1>();
    let redlock = limited(&masters);
    let other = redlock.lock("other").await.unwrap();
    let late = redlock.lock(KEY).await.unwrap();
    sleep(PAUSE).await;
    // This is what a holder finds that has missed the restart and the whole pause: its own count of
    // the pause has only begun.
    restart_all(&masters);
    let newer = other.token();
    masters[0].set(KEY, newer, Some(QUARANTINE));
    assert_matches!(late.lost().await, LossReason::Gone { .. });
    assert_eq!(having(&masters, newer), 1);
}

#[tokio::test(start_paused = true)]
async fn s24_a_holder_without_the_limit_gives_way_too() {
    let masters = masters::<3>();
    let redlock = builder(&masters).build().unwrap();
    let late = redlock.lock(KEY).await.unwrap();
    restart_all(&masters);
    let newer = limited(&masters).lock(KEY).await.unwrap();
    late.extend(QUARANTINE).await.unwrap_err();
    assert_eq!(having(&masters, newer.token()), 3);
}

#[tokio::test(start_paused = true)]
async fn s24_a_recent_holder_removes_the_key_of_its_predecessor() {
    let masters = masters::<1>();
    let redlock = limited(&masters);
    let former = redlock.lock(KEY).await.unwrap();
    masters[0].save();
    former.release().await.unwrap();
    let lock = redlock.lock(KEY).await.unwrap();
    restart_all(&masters);
    sleep(PAUSE).await;
    assert_eq!((lock.loss(), having(&masters, lock.token())), (None, 1));
}
