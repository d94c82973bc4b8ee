//! On the servers that people rent, each feature works or fails at once with its remedy, and
//! `status` says which.
//!
//! The servers are imitations of those in `docs/servers.md`. `troubleshooting.rs` compares real
//! messages with `docs/troubleshooting.md`.

#[macro_use]
extern crate redquorum_test_support as support;

mod helpers;
mod hosted_servers;
mod permanent_faults;
#[allow(dead_code, reason = "the other suites use the rest")]
#[path = "../commands/helpers/shell.rs"]
mod shell;
#[cfg(feature = "tls")]
mod troubleshooting;
#[cfg(feature = "tls")]
mod untrusted_certificates;

use helpers::{feature, profile, site};
