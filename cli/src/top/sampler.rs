//! Lists the locks, and limits the load that this puts on the masters.

use std::pin::pin;
use std::time::Duration;

use redquorum::overview::{Markers, MissingMaster};
use redquorum::{AdminError, Redlock};
use tokio::time::{Instant, sleep, timeout};

use super::history::{Row, SampleHistory, StatusRules};
use super::sample::{Lock, SampleSpan};

/// A pause lasts at least this many times as long as the listing before it.
const PAUSE_TO_LISTING_RATIO: u32 = 4;

/// If the process has not run for this long, it is assumed to have been suspended.
const SUSPENSION_THRESHOLD: Duration = Duration::from_millis(500);

pub struct Table {
    pub rows: Vec<Row>,
    pub missing: Vec<MissingMaster>,
    pub sampled_at: Instant,
    /// The time from the start of this sample to the start of the next sample.
    pub period: Duration,
}

pub struct Sampler<'a> {
    redlock: &'a Redlock,
    prefix: &'a [u8],
    pace: ListingPacer,
    history: SampleHistory,
}

impl<'a> Sampler<'a> {
    pub fn new(
        redlock: &'a Redlock,
        prefix: &'a [u8],
        interval: Duration,
        rules: StatusRules,
    ) -> Self {
        Self {
            redlock,
            prefix,
            pace: ListingPacer::new(interval, rules.stuck_after),
            history: SampleHistory::new(rules),
        }
    }

    pub fn interval(&self) -> Duration {
        self.pace.interval
    }

    pub async fn until_due(&self) {
        self.pace.until_due().await;
    }

    /// Takes a sample. A failure leaves the history unchanged, so that ages survive an outage.
    pub async fn sample(&mut self) -> Result<Table, AdminError> {
        let start = Instant::now();
        let listing = self
            .redlock
            .overview(self.prefix, Markers::CountedByName, |_| {});
        let overview = self.pace.measure(listing).await?;
        self.pace.discount(overview.waited_for_minority);
        let end = Instant::now();
        let locks = overview.locks.into_iter().map(Lock::from);
        Ok(Table {
            rows: self.history.record(SampleSpan { start, end }, locks),
            missing: overview.missing,
            sampled_at: end,
            period: self.pace.period(),
        })
    }
}

/// Decides when the next listing may start.
struct ListingPacer {
    interval: Duration,
    /// Caps the pause after the first sample, because it takes two samples to show a stuck lock.
    longest_first_pause: Duration,
    last_end: Option<Instant>,
    last_duration: Duration,
    pause: Duration,
}

impl ListingPacer {
    fn new(interval: Duration, longest_first_pause: Duration) -> Self {
        Self {
            interval,
            longest_first_pause,
            last_end: None,
            last_duration: Duration::ZERO,
            pause: Duration::ZERO,
        }
    }

    fn period(&self) -> Duration {
        self.last_duration + self.pause
    }

    async fn until_due(&self) {
        if let Some(end) = self.last_end {
            sleep(self.pause.saturating_sub(end.elapsed())).await;
        }
    }

    async fn measure<T>(&mut self, listing: impl Future<Output = T>) -> T {
        let (output, duration) = timed(listing).await;
        let mut pause = duration * PAUSE_TO_LISTING_RATIO;
        if self.last_end.is_none() {
            pause = pause.min(self.longest_first_pause);
        }
        self.pause = pause.max(self.interval.saturating_sub(duration));
        self.last_duration = duration;
        self.last_end = Some(Instant::now());
        output
    }

    /// Shortens the pause after a listing that was `idle` for a part of its time, as when it waited
    /// for a slow master. The other masters had no load then.
    fn discount(&mut self, idle: Duration) {
        let busy = self.last_duration.saturating_sub(idle);
        let least = self.interval.saturating_sub(self.last_duration);
        self.pause = self.pause.min(busy * PAUSE_TO_LISTING_RATIO).max(least);
    }
}

/// Measures how long the listing takes, leaving out suspensions of the process. Otherwise an hour
/// under Ctrl-Z would be followed by a pause of four hours.
async fn timed<T>(listing: impl Future<Output = T>) -> (T, Duration) {
    let mut listing = pin!(listing);
    let mut duration = Duration::ZERO;
    loop {
        let start = Instant::now();
        let step = timeout(SUSPENSION_THRESHOLD / 5, &mut listing).await;
        duration += start.elapsed().min(SUSPENSION_THRESHOLD);
        if let Ok(output) = step {
            return (output, duration);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn listings_keep_the_interval_and_take_a_fifth_of_the_time_at_most() {
        let mut pace = ListingPacer::new(SECOND, 5 * SECOND);
        let origin = Instant::now();
        let mut starts = Vec::new();
        for millis in [10, 200, 300, 60_000, 10, 10] {
            pace.until_due().await;
            starts.push(origin.elapsed().as_millis());
            pace.measure(sleep(Duration::from_millis(millis))).await;
        }
        assert_eq!(starts, [0, 1_000, 2_000, 3_500, 303_500, 304_500]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_second_listing_may_come_early() {
        let mut pace = ListingPacer::new(SECOND, 5 * SECOND);
        for period in [7, 10, 10] {
            pace.measure(sleep(2 * SECOND)).await;
            assert_eq!(pace.period(), period * SECOND);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_for_a_slow_master_does_not_count_as_load() {
        let mut pace = ListingPacer::new(SECOND, 5 * SECOND);
        pace.measure(sleep(Duration::from_millis(1_100))).await;
        pace.discount(SECOND);
        assert_eq!(pace.period(), Duration::from_millis(1_500));
    }

    #[tokio::test(start_paused = true)]
    async fn a_suspension_does_not_count_as_load() {
        let mut pace = ListingPacer::new(SECOND, 5 * SECOND);
        pace.measure(tokio::time::advance(3_600 * SECOND)).await;
        assert_eq!(pace.period(), Duration::from_millis(2_500));
    }
}
