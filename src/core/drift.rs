use std::time::Duration;

use thiserror::Error;

use super::Ttl;

const BILLION: u128 = 1_000_000_000;

/// The allowance for the clocks of masters and client that run at different rates: a fraction of
/// the TTL, plus a fixed floor for the granularity of expiry.
///
/// The default follows the Redlock specification: 1 % and 2 ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Drift {
    /// The share of the TTL, in parts per billion.
    billionths: u32,
    floor: Duration,
}

impl Drift {
    /// A drift of `factor` of the TTL plus `floor`. The factor is rounded up to whole billionths.
    /// The imprecision of `f64` does not count, so 0.01 is exactly a hundredth.
    ///
    /// # Errors
    ///
    /// [`InvalidDrift`] unless `0 <= factor < 1`.
    pub(crate) fn new(factor: f64, floor: Duration) -> Result<Self, InvalidDrift> {
        if !(0.0..1.0).contains(&factor) {
            return Err(InvalidDrift { factor });
        }
        Ok(Self {
            billionths: (factor * BILLION as f64).ceil() as u32,
            floor,
        })
    }

    /// The share of the TTL.
    pub(crate) fn factor(self) -> f64 {
        f64::from(self.billionths) / BILLION as f64
    }

    /// The time that is subtracted from the validity of a lock with this TTL. The time is rounded
    /// up to a nanosecond, so it is never too short.
    pub(crate) fn of(self, ttl: Ttl) -> Duration {
        let nanos = ttl.as_duration().as_nanos() * u128::from(self.billionths);
        duration_from_nanos(nanos.div_ceil(BILLION)).saturating_add(self.floor)
    }

    /// Suppose that keys expire `early`, because a new primary's clock is ahead. Returns the TTL
    /// below which that uses up more than half of a lock's allowance for clock rates (S27). The
    /// factor is capped at the default, because the lock may belong to a client with default
    /// settings.
    pub(super) fn longest_ttl_endangered_by(self, early: Duration) -> Duration {
        let billionths = u128::from(self.billionths.min(Self::default().billionths));
        let nanos = (2 * early.as_nanos() * BILLION).checked_div(billionths);
        nanos.map_or(Duration::MAX, duration_from_nanos)
    }
}

impl Default for Drift {
    fn default() -> Self {
        Self {
            billionths: 10_000_000,
            floor: Duration::from_millis(2),
        }
    }
}

fn duration_from_nanos(nanos: u128) -> Duration {
    let seconds = u64::try_from(nanos / BILLION).unwrap_or(u64::MAX);
    Duration::new(seconds, (nanos % BILLION) as u32)
}

/// The drift factor is negative, one or more, or not a number.
#[derive(Clone, Copy, Debug, PartialEq, Error)]
#[error("a drift factor must be at least 0 and less than 1, not {factor}")]
pub struct InvalidDrift {
    /// The factor that was given.
    pub factor: f64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_factor_is_the_one_that_was_given() {
        let drift = Drift::new(0.25, Duration::from_millis(2)).unwrap();
        assert_eq!(drift.factor(), 0.25);
    }
}
