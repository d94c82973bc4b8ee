//! Works out which run a request is for. The run determines the name and the lifetime of the
//! marker, the key that records the run.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use crate::InvalidRequest;
use crate::core::MasterSet;
use crate::core::Ttl;
use crate::format::marker;
use crate::lease::target::Target;
use crate::round::marker::{Life, Marker};
use crate::settings::Settings;
use crate::settings::risk::Risk;
use crate::settings::timing::{LONGEST_PERIOD, SHORTEST_PERIOD};

/// How often a job may run: once for a name, or once in each period. Wall-clock times in this file
/// are durations since the Unix epoch.
#[derive(Clone, Debug)]
pub(super) enum Schedule {
    Named {
        /// The name of the run, such as `2027-03`. This is not the name of the job's lock.
        name: Arc<[u8]>,
        /// How long the masters remember that the job has run for this name.
        remember_for: Duration,
    },
    Periodic {
        period: Duration,
        /// How much earlier each period begins. With 30 s, the hour from 12:00 begins at 11:59:30.
        skew: Duration,
    },
}

impl Schedule {
    pub(super) fn named(name: &[u8], remember_for: Duration) -> Self {
        let name = name.into();
        Self::Named { name, remember_for }
    }

    pub(super) fn periodic(period: Duration) -> Self {
        // Round the period down to whole milliseconds, because the name of the key that records a
        // run contains the period in milliseconds.
        let sub_millis = Duration::from_nanos((period.subsec_nanos() % 1_000_000).into());
        Self::Periodic {
            period: period - sub_millis,
            skew: marker::default_skew(period),
        }
    }

    /// Sets how much earlier each period begins. Does nothing for a named run.
    pub(super) fn set_skew(&mut self, chosen: Duration) {
        if let Self::Periodic { skew, .. } = self {
            *skew = chosen;
        }
    }

    /// Validates the name and `remember_for`, or the period and the skew.
    pub(super) fn check(&self, settings: &Settings) -> Result<(), InvalidRequest> {
        match *self {
            Self::Named { ref name, .. } if name.is_empty() => Err(InvalidRequest::EmptyRunName),
            Self::Named { remember_for, .. }
                if remember_for < SHORTEST_PERIOD || Ttl::new(remember_for).is_err() =>
            {
                Err(InvalidRequest::RememberFor { remember_for })
            }
            Self::Periodic { period, skew }
                if !(SHORTEST_PERIOD..=LONGEST_PERIOD).contains(&period) || skew >= period =>
            {
                Err(InvalidRequest::Period { period, skew })
            }
            Self::Periodic { period, .. }
                if looks_like_months(period)
                    && !settings.accepted_risks.contains(&Risk::Calendar) =>
            {
                Err(InvalidRequest::Calendar { period })
            }
            _ => Ok(()),
        }
    }

    /// Returns a function that computes the *due* marker, which belongs to the run that the request
    /// would start now. `lock` is the job's lock, and `requested` is when the request began, as
    /// time since the Unix epoch.
    ///
    /// For a named run, the due marker never changes. For a periodic job, the due marker is at
    /// first that of the period in which the request began. If the request waits until the next
    /// period has ended too, the due marker is that of the current period.
    pub(super) fn due_marker_fn(
        &self,
        lock: &Target<'_>,
        requested: Duration,
    ) -> impl Fn() -> Marker + Clone + use<> {
        let schedule = self.clone();
        let coordinator = lock.coordinator.clone();
        let job = lock.resource.clone();
        let terms = lock.terms;
        move || {
            let (name, start, life) = match schedule {
                Self::Named {
                    ref name,
                    remember_for,
                } => (marker::named(&job, name), None, Life::For(remember_for)),
                Self::Periodic { period, skew } => {
                    let start =
                        marker::period_start(period, skew, requested, coordinator.wall_time());
                    // The marker outlives its period by two more periods: one period for requests
                    // that had to wait, and one for hosts whose clocks are behind.
                    let life = Life::Until(start + 3 * period - skew);
                    (
                        marker::periodic(&job, period, start),
                        Some(UNIX_EPOCH + start),
                        life,
                    )
                }
            };
            let name = name.into();
            Marker {
                key: coordinator.key(&name),
                name,
                terms,
                period_start: start,
                life,
                refused_by: MasterSet::EMPTY,
            }
        }
    }

    /// The minimum time for which the record of a run keeps the job from running again.
    pub(super) fn min_repeat_interval(&self) -> Duration {
        match *self {
            Self::Named { remember_for, .. } => remember_for,
            Self::Periodic { period, .. } => period,
        }
    }
}

/// Whether the period is probably meant as 1 to 12 months. Periods count from the Unix epoch, so two
/// monthly starts can fall into one period, and one month can have two periods.
fn looks_like_months(period: Duration) -> bool {
    const DAY: Duration = Duration::from_secs(24 * 60 * 60);

    (1..=12u32).any(|months| {
        let shortest = 30 * months - 2;
        let longest = 30 * months + months.div_ceil(2);
        (shortest * DAY..=longest * DAY).contains(&period)
    })
}
