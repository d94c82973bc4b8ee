//! `max_pause`: what it shortens, and what it leaves alone.

use std::time::Duration;

use redquorum::{Builder, ConfigError, MemoryMaster, Redlock};
use tokio::time::Instant;

use crate::helpers::*;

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
async fn s24_a_holder_without_the_limit_gives_way_too() {
    let masters = masters::<3>();
    let redlock = builder(&masters).build().unwrap();
    let late = redlock.lock(KEY).ttl(QUARANTINE).await.unwrap();
    restart_all(&masters);
    let newer = limited(&masters).lock(KEY).await.unwrap();
    late.extend(QUARANTINE).await.unwrap_err();
    assert_eq!(having(&masters, newer.token()), 3);
}
