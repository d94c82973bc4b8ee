//! The library's timing constants, and how they depend on each other. The core has its own few, because it builds alone.

use std::time::Duration;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

// Rounds

/// After this time a round goes on without a slow master, if it can.
pub(crate) const SHORT_TIMEOUT: Duration = ms(50);

/// The longest that a round waits for a master that its verdict needs.
pub(crate) const LONGEST_TIMEOUT: Duration = secs(1);

/// How long a round waits for a master that its verdict needs.
pub(crate) fn verdict_timeout(ttl: Duration) -> Duration {
    (ttl / 10).clamp(SHORT_TIMEOUT, LONGEST_TIMEOUT)
}

// Connections

/// After this long a silent connection is compared with a new one, or sooner if a round has less time.
pub(crate) const REPLACE_AFTER: Duration = LONGEST_TIMEOUT.checked_div(2).unwrap();

/// The longest pause before reconnecting to a master that a verdict needs.
pub(crate) const NEEDED_RECONNECT: Duration = LONGEST_TIMEOUT.checked_div(10).unwrap();

// Held locks

/// The first pause between two early repairs of one lock. It doubles while the same masters lack the key.
pub(crate) const REPAIR_PAUSE: Duration = ms(10);
