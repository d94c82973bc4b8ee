//! Libraries for `LD_PRELOAD`, which change what the system tells a process. They work only on
//! Linux.

use std::path::Path;
use std::process::Command;

use tempfile::{NamedTempFile, TempPath};

/// Sets the time of day ahead.
pub fn clock_ahead(seconds: u32) -> TempPath {
    compile("clock_ahead.c", &format!("-DAHEAD={seconds}"))
}

/// Replaces the name server: see `name_server.c`.
pub fn name_server() -> TempPath {
    compile("name_server.c", "-ldl")
}

fn compile(source: &str, option: &str) -> TempPath {
    let library = NamedTempFile::new().expect("a file").into_temp_path();
    let compiled = Command::new("cc")
        .args(["-shared", "-fPIC", "-o"])
        .arg(&library)
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join(source))
        .arg(option)
        .output()
        .expect("cc starts (scripts/need cc installs it)");
    assert!(compiled.status.success(), "{compiled:?}");
    library
}
