//! The applications of `tests/hosts`, which have their own dependencies. `make test-hosts` builds
//! them against the packaged crate, and runs these tests.

mod checkout;
mod pool;

mod metrics;
mod telemetry;
mod tls;

use std::path::Path;
use std::process::Command;

/// A program that `scripts/build-hosts` has built.
pub(crate) fn host(name: &str) -> Command {
    let programs = Path::new(crate::ROOT).join("target/hosts/bin");
    let path = programs.join(name);
    assert!(path.exists(), "first run `scripts/build-hosts`");
    let mut command = Command::new(path);
    // Its HTTP calls go to the test's own servers.
    command.env("NO_PROXY", "127.0.0.1");
    command
}
