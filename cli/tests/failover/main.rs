//! The library and the command with default settings, on real servers that fail over.
//!
//! Each test holds locks of all kinds and a `run` through an incident, beside a contender. It
//! checks that there are never two holders. A `Trial` also checks that `status` has predicted
//! whether the locks are kept. A `Maintenance` measures for how long new locks pause.
//!
//! The set-ups are Sentinel groups, clusters, a moving address and haproxy. CI runs one of each;
//! haproxy is in `make test-samples`.
//!
//! After a switchover, no request or new process may take over 3 s, also beside the last release. A
//! promotion that lost one write must have the full pause, and so must a new primary whose clock is
//! 30 s ahead (Linux only). With a `max_pause` of 3 s, a request for a free lock may take 6 s.
//!
//! `runbook/` takes each procedure's commands from the runbook, and runs them with one and three
//! replicas. It also gives the Sentinel script passwords, unhealthy groups, signals and 30 runs in
//! a row.
//!
//! `make test-long` checks these limits, and installs Valkey with micromamba. It needs an idle
//! machine. CI runs the procedure for one address with three replicas, and checks only that the
//! full pause is skipped and nothing is lost.

#[macro_use]
extern crate redquorum_test_support as support;

mod cluster;
mod endpoint;
mod haproxy;
mod helpers;
mod max_pause;
mod runbook;
mod sentinel;
mod switchover_pause;

use support::time::SECOND;

use helpers::{contender, holder, load, maintenance, switchover, target, trial};
use std::time::Duration;

/// The limit against hangs for a whole recovery. Detecting a crash and the pause after it can take
/// most of the usual limit.
const RECOVERY: Duration = Duration::from_secs(150);
