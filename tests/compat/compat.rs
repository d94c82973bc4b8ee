//! Compatibility with the last release and other libraries, and the manual's ways to port a service.
//! `make interop` builds the release, installs the libraries and runs these tests.

mod frameworks;
mod other_libraries {
    mod python;
    mod rslock;
}
mod porting {
    mod rollout;
    mod rslock_calls;
    mod side_by_side;
}
#[path = "../../docs/samples/ports/mod.rs"]
mod ports;
// `command/` needs the command's binary, so it is part of the suite in `cli/tests/commands/`.
mod releases {
    mod mixed_versions;
}

use redquorum_test_support as support;

const TARGET: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target");
