//! What must happen in time on a real clock. These tests run alone.

mod connection;
mod limits;
#[allow(dead_code, reason = "the other suites use the rest")]
#[path = "../commands/shell.rs"]
mod shell;
mod supervision;

use redquorum_test_support as support;
