//! Which run a request is for: the name of its marker, and how long that lives.

use std::sync::Arc;
use std::time::Duration;

use crate::InvalidRequest;
use crate::core::Ttl;
use crate::format::key;
use crate::timing::{LONGEST_PERIOD, PERIOD_SKEW, SHORTEST_PERIOD};

/// Wall-clock times here are durations since the Unix epoch.
#[derive(Clone, Debug)]
pub(super) enum Schedule {
    Named {
        name: Arc<[u8]>,
        remember_for: Duration,
    },
    Periodic {
        period: Duration,
        skew: Duration,
    },
}

impl Schedule {
    pub(super) fn named(name: &[u8], remember_for: Duration) -> Self {
        let name = name.into();
        Self::Named { name, remember_for }
    }

    pub(super) fn periodic(period: Duration) -> Self {
        let fraction = Duration::from_nanos((period.subsec_nanos() % 1_000_000).into());
        Self::Periodic {
            period: period - fraction,
            skew: PERIOD_SKEW.min(period / 2),
        }
    }

    pub(super) fn set_skew(&mut self, chosen: Duration) {
        if let Self::Periodic { skew, .. } = self {
            *skew = chosen;
        }
    }

    pub(super) fn check(&self) -> Result<(), InvalidRequest> {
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
            _ => Ok(()),
        }
    }

    /// The nominal start of the period that a request competes for: its own, for as long as that period's marker is sure to exist.
    pub(super) fn due(&self, requested: Duration, now: Duration) -> Option<Duration> {
        let Self::Periodic { period, skew } = *self else {
            return None;
        };
        let [own, current] = [requested, now].map(|time| {
            let millis = (time + skew).as_millis();
            Duration::from_millis((millis - millis % period.as_millis()) as u64)
        });
        Some(if current > own + period { current } else { own })
    }

    pub(super) fn marker(&self, job: &[u8], start: Option<Duration>) -> Vec<u8> {
        match self {
            Self::Named { name, .. } => key::named_marker(job, name),
            Self::Periodic { period, .. } => key::marker(job, *period, start.unwrap_or_default()),
        }
    }

    /// A period's marker outlives it by two more: one for requests that had to wait, and one for hosts whose clocks are behind.
    pub(super) fn marker_life(&self, start: Option<Duration>, now: Duration) -> Duration {
        match *self {
            Self::Named { remember_for, .. } => remember_for,
            Self::Periodic { period, skew } => {
                (start.unwrap_or_default() + 3 * period).saturating_sub(now + skew)
            }
        }
    }

    /// How long a run keeps others from repeating it, at least.
    pub(super) fn span(&self) -> Duration {
        match *self {
            Self::Named { remember_for, .. } => remember_for,
            Self::Periodic { period, .. } => period,
        }
    }
}
