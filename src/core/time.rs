use std::fmt;
use std::time::Duration;

use thiserror::Error;

/// A point in time on the clock that measures leases, stored as the time since an origin. All
/// moments of one process have the same origin, and a moment means nothing in another process.
///
/// Arithmetic on moments never overflows, but saturates at the limits of [`Duration`].
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
// Packed into 12 bytes, where a `Duration` takes 16, because a held lock stores five moments for
// each master.
#[repr(Rust, packed(4))]
pub(crate) struct Moment {
    seconds: u64,
    nanos: u32,
}

impl Moment {
    /// The moment at this distance from the origin.
    pub(crate) const fn from_origin(distance: Duration) -> Self {
        Self {
            seconds: distance.as_secs(),
            nanos: distance.subsec_nanos(),
        }
    }

    /// The time from `earlier` to this moment, or zero if `earlier` is later.
    pub(crate) const fn since(self, earlier: Moment) -> Duration {
        self.distance().saturating_sub(earlier.distance())
    }

    /// The moment `delay` after this one.
    pub(crate) const fn after(self, delay: Duration) -> Moment {
        Self::from_origin(self.distance().saturating_add(delay))
    }

    const fn distance(self) -> Duration {
        Duration::new(self.seconds, self.nanos)
    }
}

impl fmt::Debug for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Moment").field(&self.distance()).finish()
    }
}

/// A time to live as Redis accepts it: a whole number of milliseconds, from 1 to [`Ttl::MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Ttl {
    millis: u64,
}

impl Ttl {
    /// The shortest TTL, a millisecond.
    pub(crate) const MIN: Ttl = Ttl { millis: 1 };

    /// The longest TTL, about 146 million years. Redis adds the TTL to its clock and refuses a sum
    /// that does not fit into 63 bits. This limit leaves room for the clock.
    pub(crate) const MAX: Ttl = Ttl {
        millis: (i64::MAX / 2) as u64,
    };

    /// Converts a duration to a TTL, rounded down to whole milliseconds.
    ///
    /// # Errors
    ///
    /// [`InvalidTtl`] if the duration is more than [`Ttl::MAX`], or less than a millisecond. Redis
    /// would refuse a TTL of zero, or delete the key at once.
    pub(crate) fn new(duration: Duration) -> Result<Self, InvalidTtl> {
        let millis = duration.as_millis();
        if millis == 0 {
            return Err(InvalidTtl::TooShort { asked: duration });
        }
        if millis > u128::from(Self::MAX.millis) {
            return Err(InvalidTtl::TooLong { asked: duration });
        }
        Ok(Self {
            millis: millis as u64,
        })
    }

    /// The number that is sent to Redis.
    pub(crate) const fn as_millis(self) -> u64 {
        self.millis
    }

    /// The TTL as a duration.
    pub(crate) const fn as_duration(self) -> Duration {
        Duration::from_millis(self.millis)
    }
}

/// Why a duration can't be a TTL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum InvalidTtl {
    /// The duration is less than a millisecond.
    #[error("a TTL of {asked:?} has no whole millisecond; ask for at least 1 ms")]
    TooShort {
        /// The duration that was asked for.
        asked: Duration,
    },
    /// The duration is longer than Redis accepts.
    #[error("a TTL of {asked:?} is more than Redis takes")]
    TooLong {
        /// The duration that was asked for.
        asked: Duration,
    },
}
