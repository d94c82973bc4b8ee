//! The true time of a run. It advances in ticks.

use std::cell::Cell;
use std::time::Duration;

pub(crate) const TICK: Duration = ms(1);

thread_local! {
    static NOW: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

pub(crate) fn now() -> Duration {
    NOW.get()
}

pub(crate) fn set(time: Duration) {
    NOW.set(time);
}

pub(crate) const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}
