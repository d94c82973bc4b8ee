//! The library and the command with default settings, on real servers that fail over.
//!
//! Each test holds locks of all kinds and a `run` through an incident, beside a contender. It checks that there are never two
//! holders. A `Trial` also checks that `status` has predicted whether the locks are kept. A `Maintenance` measures for how long
//! new locks pause.

mod cluster;
mod contender;
mod endpoint;
mod holder;
mod load;
mod lossless;
mod lossy;
mod maintenance;
mod max_pause;
mod runbook;
mod sentinel;
mod switchover;
mod target;
mod trial;

use redquorum_test_support as support;

use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

/// The limit against hangs for a whole recovery. Detecting a crash and the pause after it can take
/// most of the usual limit.
const RECOVERY: Duration = Duration::from_secs(150);
