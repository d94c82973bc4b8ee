//! The command on real masters.
//!
//! Among other things, no job may outlive its lock. The forecast for markers is checked by
//! restarting the servers.

#[macro_use]
extern crate redquorum_test_support as support;

#[cfg(target_os = "linux")]
mod background;
mod config;
mod credentials;
#[cfg(target_os = "linux")]
mod endings;
mod fail_if_busy;
mod flock;
mod foreign;
mod health;
mod help;
mod helpers;
#[cfg(target_os = "linux")]
mod inherited_signals;
mod launch;
mod listing;
mod minimum_hold;
mod once;
mod outage;
#[cfg(target_os = "linux")]
mod preloaded_threads;
#[cfg(target_os = "linux")]
mod process_list;
mod quarantine;
#[path = "../../../tests/compat/releases/command/mod.rs"]
mod released;
mod single_child;
#[cfg(target_os = "linux")]
mod stderr_faults;
mod stdout_faults;
mod supervision;
#[cfg(target_os = "linux")]
mod system_limits;
mod terminal;
mod time_limit;
#[cfg(feature = "tls")]
mod tls;
mod top;
mod waiting;

use helpers::{pty, session, shell};
