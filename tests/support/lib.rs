//! What the tests stand on: real servers, a proxy that breaks connections, child processes, seeded
//! chance, and waiting.

mod assertions;
pub mod authority;
pub mod bus;
pub mod call;
pub mod client;
pub mod compose;
mod files;
pub mod fleet;
pub mod held;
pub mod imitation;
pub mod inspect;
pub mod kind;
pub mod machine;
pub mod masters;
pub mod order;
pub mod port;
pub mod preload;
pub mod process;
pub mod program;
pub mod proxy;
pub mod relay;
pub mod resp;
pub mod rng;
pub mod runtime;
pub mod sentinels;
pub mod server;
pub mod shards;
pub mod time;
pub mod wait;

use std::time::Duration;

use redquorum::{Builder, Redlock, Retry};

/// A builder for masters that have only just been started, as those of tests are, and on which
/// nobody held a lock before: without the quarantine, they vote at once. (`tests/redis/quarantine/`
/// has it on.)
pub fn builder() -> Builder {
    Redlock::builder().restart_quarantine(false)
}

/// Pins the master timeout to the second that the default TTL has. This is only for tests that
/// would otherwise need a reply within 50 to 200 ms, which a busy machine exceeds: as a rule,
/// because they shorten a TTL or a wait to be quick.
pub fn pin_timeout(builder: Builder) -> Builder {
    builder.master_timeout(Duration::from_secs(1))
}

/// Limits a request that may wait to exactly one round. `try_once` repeats a round that decided
/// nothing.
pub fn single_round() -> Retry {
    Retry::default().attempts(1)
}
