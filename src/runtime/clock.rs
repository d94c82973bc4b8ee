//! The clock that measures leases. It keeps counting while the machine is suspended (S3).

use std::time::{Duration, UNIX_EPOCH};

use crate::core::Moment;

/// The source of the time with which deadlines are compared. Sleeps and timeouts use tokio's clock.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Clock {
    /// The system's monotonic clock that counts suspended time: `CLOCK_BOOTTIME` on Linux, and
    /// `CLOCK_MONOTONIC` on Apple's systems. Other systems use the standard library's `Instant`.
    System,
    /// tokio's clock, which tests can pause and advance.
    #[cfg(feature = "testing")]
    Tokio {
        origin: tokio::time::Instant,
        /// A simulation supplies its own runtime in place of the library's thread.
        is_simulated: bool,
    },
}

#[cfg(feature = "testing")]
thread_local! {
    static WALL_TIME: std::cell::Cell<Option<Duration>> = const { std::cell::Cell::new(None) };
}

/// Sets the time since the Unix epoch that clients of simulated masters read on this thread. `None`
/// restores the real time.
#[cfg(feature = "testing")]
pub fn set_wall_time(time: Option<Duration>) {
    WALL_TIME.set(time);
}

impl Clock {
    pub(crate) fn now(self) -> Moment {
        Moment::from_origin(match self {
            Clock::System => since_boot(),
            #[cfg(feature = "testing")]
            Clock::Tokio { origin, .. } => tokio::time::Instant::now() - origin,
        })
    }

    /// Whether the masters are in memory, and not on a real or simulated network.
    #[cfg(feature = "testing")]
    pub(crate) fn has_memory_masters(self) -> bool {
        matches!(
            self,
            Clock::Tokio {
                is_simulated: false,
                ..
            }
        )
    }

    /// Whether this clock belongs to a simulation. A simulation must be repeatable, so the metrics
    /// thread must not touch its locks.
    pub(crate) fn is_simulated(self) -> bool {
        match self {
            Clock::System => false,
            #[cfg(feature = "testing")]
            Clock::Tokio { is_simulated, .. } => is_simulated,
        }
    }

    /// Whether the masters are real, but the caller's timers are paused, as with `start_paused`.
    pub(crate) fn is_tokio_paused(self) -> bool {
        if !matches!(self, Clock::System) || tokio::runtime::Handle::try_current().is_err() {
            return false;
        }
        // tokio can't be asked whether it is paused, so check whether its clock stands still while
        // real time advances. The loop is bounded, because the system's clock may be coarse.
        let before = tokio::time::Instant::now();
        let real = std::time::Instant::now();
        let has_time_passed = (0..100).any(|_| !real.elapsed().is_zero());
        has_time_passed && before.elapsed().is_zero()
    }

    /// The wall-clock time since the Unix epoch. It is never used to compute a lease's validity.
    pub(crate) fn wall_time(self) -> Duration {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        match self {
            Clock::System => now,
            // Unless a test has set the time, add the offset of tokio's clock from real time.
            #[cfg(feature = "testing")]
            Clock::Tokio { .. } => WALL_TIME.get().unwrap_or_else(|| {
                let real = std::time::Instant::now();
                let paused = tokio::time::Instant::now().into_std();
                (now + (paused - real)).saturating_sub(real - paused)
            }),
        }
    }
}

/// Whether this runtime's clock shows real time, which means that no test has paused it.
#[cfg(feature = "testing")]
pub(crate) fn is_real_time(runtime: &tokio::runtime::Handle) -> bool {
    use std::time::Instant;

    // No runtime can be entered in the destructor of a thread-local.
    if tokio::runtime::Handle::try_current().is_err_and(|error| error.is_thread_local_destroyed()) {
        return true;
    }
    let _entered = runtime.enter();
    // Check that tokio's time lies between two readings of the real clock. A paused clock can pass
    // this check once by chance, but not twice.
    (0..2).all(|_| {
        let before = Instant::now();
        let read = tokio::time::Instant::now();
        let after = Instant::now();
        while Instant::now() == after {
            std::hint::spin_loop();
        }
        (before..=after).contains(&read.into_std())
    })
}

#[cfg(any(target_os = "linux", target_os = "android", target_vendor = "apple"))]
fn since_boot() -> Duration {
    use std::sync::atomic::{AtomicU64, Ordering};

    use rustix::time::{ClockId, clock_gettime};

    #[cfg(not(target_vendor = "apple"))]
    const COUNTS_SLEEP: ClockId = ClockId::Boottime;
    #[cfg(target_vendor = "apple")]
    const COUNTS_SLEEP: ClockId = ClockId::Monotonic;

    let time = clock_gettime(COUNTS_SLEEP);
    let time = Duration::new(time.tv_sec as u64, time.tv_nsec as u32);
    if cfg!(target_vendor = "apple") {
        // Apple derives this clock from the wall clock, and it can step back by microseconds. An
        // expired lease must stay expired.
        static LATEST: AtomicU64 = AtomicU64::new(0);
        let latest = LATEST.fetch_max(time.as_nanos() as u64, Ordering::Relaxed);
        return time.max(Duration::from_nanos(latest));
    }
    time
}

#[cfg(not(any(target_os = "linux", target_os = "android", target_vendor = "apple")))]
fn since_boot() -> Duration {
    use std::sync::OnceLock;
    use std::time::Instant;

    static ORIGIN: OnceLock<Instant> = OnceLock::new();
    ORIGIN.get_or_init(Instant::now).elapsed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn s03_the_system_clock_is_the_one_that_counts_suspended_time() {
        let now = || Clock::System.now().since(Moment::default()).as_secs_f64();
        let before = now();
        let uptime = std::fs::read_to_string("/proc/uptime").unwrap();
        let uptime: f64 = uptime.split(' ').next().unwrap().parse().unwrap();
        // The uptime is rounded down to 10 ms.
        assert!(
            (before - 0.02..=now()).contains(&uptime),
            "{before} is not the uptime {uptime}"
        );
    }

    #[test]
    fn it_never_goes_back() {
        let mut last = Clock::System.now();
        for _ in 0..10_000 {
            let now = Clock::System.now();
            assert!(now >= last);
            last = now;
        }
    }
}
