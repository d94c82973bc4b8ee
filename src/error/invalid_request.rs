//! Mistakes in a request, which are found before anything is sent.

use std::time::Duration;

use thiserror::Error;

use crate::settings::{InvalidRetry, InvalidTime};

/// What is wrong with a request.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum InvalidRequest {
    /// The resource is empty, so the key would be just the prefix.
    #[error("the resource is empty")]
    EmptyResource,
    /// The key, which is the prefix followed by the resource, is too long. All other locks would
    /// have to wait while such a key is sent to the masters.
    #[error(
        "the key has {length} bytes with its prefix, and may have {longest}; use a hash of the \
         resource"
    )]
    KeyTooLong {
        /// The key's length in bytes.
        length: usize,
        /// The maximum length in bytes.
        longest: usize,
    },
    /// The key looks like one of the keys that the library stores beside a lock, such as a fencing
    /// counter; see [`is_helper_key`](crate::core::is_helper_key).
    #[error(
        "the key {key:?} is reserved: it has a hash tag and ends like the keys that are kept \
         beside those of locks; use another name for the resource"
    )]
    ReservedKey {
        /// The key, which is the prefix followed by the resource, as text.
        key: String,
    },
    /// The request's [label](crate::Request::owner) is empty or too long.
    #[error("the request's owner has {length} bytes; give it 1 to 64")]
    #[non_exhaustive]
    Owner {
        /// The label's length in bytes.
        length: usize,
    },
    /// The TTL or the minimum hold can't be used, or the life of a fencing counter is too short.
    #[error(transparent)]
    Time(#[from] InvalidTime),
    /// The retry policy can't be used.
    #[error(transparent)]
    Retry(#[from] InvalidRetry),
    /// A shared lock can't have a minimum hold, because a read lock does not exclude other readers.
    #[error("a shared lock can't have a min_hold")]
    SharedMinHold,
    /// The timeout of the [`heartbeat`](crate::Request::heartbeat) is too short for an extension to
    /// start in time.
    #[error("a heartbeat timeout of {timeout:?} is too short; give it at least {least:?}")]
    #[non_exhaustive]
    Heartbeat {
        /// What was asked for.
        timeout: Duration,
        /// The shortest timeout that is allowed.
        least: Duration,
    },
    /// The period of [`once_every`](crate::Request::once_every), or its skew, is out of range.
    #[error(
        "a period of {period:?} with a skew of {skew:?} can't be used: the period must be 100 ms to 366 days, and longer than the skew"
    )]
    Period {
        /// The period that was asked for.
        period: Duration,
        /// The skew that was asked for.
        skew: Duration,
    },
    /// The period of [`once_every`](crate::Request::once_every) looks like a number of months: it is
    /// 28 to 31 days, 58 to 61 days, and so on up to 358 to 366 days. See
    /// [`Risk::Calendar`](crate::Risk::Calendar).
    #[error(
        "a period of {} days does not follow the calendar, so a monthly or yearly job can be skipped or run twice: \
         pass the month or year to `once` as the name of the run, or accept the risk `calendar`",
        period.as_secs() / (24 * 60 * 60)
    )]
    #[non_exhaustive]
    Calendar {
        /// The period that was asked for.
        period: Duration,
    },
    /// The name for [`once`](crate::Request::once) is empty.
    #[error(
        "the name of the run is empty; pass what must not repeat, such as an order's id or a date"
    )]
    EmptyRunName,
    /// The time for which [`once`](crate::Request::once) remembers a run is out of range.
    #[error(
        "a run can't be remembered for {remember_for:?}: the time must be at least 100 ms, and less than 2^62 ms"
    )]
    RememberFor {
        /// The time that was asked for.
        remember_for: Duration,
    },
    /// There are no permits, or too many.
    #[error("there can't be {permits} permits, but 1 to {most}")]
    Permits {
        /// How many permits were asked for.
        permits: usize,
        /// The maximum number that is allowed.
        most: usize,
    },
    /// [`some_of`](crate::Request::some_of) was asked for no permits, or for more permits than the
    /// semaphore has.
    #[error("a request can't have {wanted} of {permits} permits; ask for 1 to {permits}")]
    WantedPermits {
        /// How many permits were asked for.
        wanted: usize,
        /// How many permits the semaphore has.
        permits: usize,
    },
    /// [`lock_all`](crate::Redlock::lock_all) was given no resources.
    #[error("no resource was named")]
    NoResources,
    /// [`lock_all`](crate::Redlock::lock_all) was given too many different resources.
    #[error("more than {most} resources were named; lock them in groups, or use one lock for many")]
    TooManyResources {
        /// The maximum number that is allowed.
        most: usize,
    },
    /// A [`fair`](crate::Request::fair) request was made into one for a read lock or for permits.
    #[error(
        "only a plain or fenced lock can be fair, not a read lock or a permit; remove `fair()`"
    )]
    Fair,
}
