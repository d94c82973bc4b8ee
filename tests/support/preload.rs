//! Libraries for `LD_PRELOAD`, which change what the system tells a process. They work only on
//! Linux.

use std::ffi::OsString;
use std::fs::{Permissions, set_permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

const FILE: &str = "libpreloaded.so";

/// A compiled library that every user can load.
pub struct Library(TempDir);

/// Sets the time of day ahead.
pub fn clock_ahead(seconds: u32) -> Library {
    Library::compile("clock_ahead.c", &format!("-DAHEAD={seconds}"))
}

/// Replaces the name server: see `name_server.c`.
pub fn name_server() -> Library {
    Library::compile("name_server.c", "-ldl")
}

/// Starts idle threads before `main`.
pub fn threads(count: usize) -> Library {
    Library::compile("threads.c", &format!("-pthread -DCOUNT={count}"))
}

/// Starts a thread before `main`, which accepts signals that its process has blocked.
pub fn thread_that_unblocks_signals() -> Library {
    Library::compile("threads.c", "-pthread -DCOUNT=1 -DUNBLOCK")
}

impl Library {
    /// The variables that load it. `LD_PRELOAD` can't hold a path with a space, so the directory
    /// goes on the search path.
    pub fn environment(&self) -> [(&'static str, OsString); 2] {
        let mut directories = OsString::from(self.0.path());
        if let Some(others) = std::env::var_os("LD_LIBRARY_PATH").filter(|path| !path.is_empty()) {
            directories.push(":");
            directories.push(others);
        }
        [
            ("LD_LIBRARY_PATH", directories),
            ("LD_PRELOAD", FILE.into()),
        ]
    }

    fn compile(source: &str, options: &str) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let library = directory.path().join(FILE);
        let compiled = Command::new("cc")
            .args(["-shared", "-fPIC", "-o"])
            .arg(&library)
            .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join(source))
            .args(options.split(' '))
            .output()
            .expect("cc starts (scripts/need cc installs it)");
        assert!(compiled.status.success(), "{compiled:?}");
        for path in [directory.path(), &library] {
            set_permissions(path, Permissions::from_mode(0o755)).expect("it is ours");
        }
        Self(directory)
    }
}
