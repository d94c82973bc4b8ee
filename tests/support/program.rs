//! The program that a server runs: Redis, Valkey, or one whose clock is wrong.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use crate::preload::{self, Library};

const HERE: &str = env!("CARGO_MANIFEST_DIR");

#[derive(Clone)]
pub struct Program {
    path: PathBuf,
    preload: Option<Arc<Library>>,
}

impl Program {
    /// The `redis-server` on the path.
    pub fn redis() -> Self {
        Self {
            path: "redis-server".into(),
            preload: None,
        }
    }

    /// Valkey 9.1, which `make test-long` installs.
    pub fn valkey() -> Self {
        let path = Path::new(HERE).join("../../target/servers/valkey-server-9.1/bin/valkey-server");
        assert!(
            path.exists(),
            "run scripts/install-server valkey-server=9.1"
        );
        Self {
            path,
            preload: None,
        }
    }

    /// Sets its time of day ahead, with a preloaded library. This works only on Linux.
    pub fn with_clock_ahead(self, seconds: u32) -> Self {
        Self {
            preload: Some(Arc::new(preload::clock_ahead(seconds))),
            ..self
        }
    }

    /// Where its server and its `redis-cli` are. Empty for a program on the path.
    pub fn directory(&self) -> &Path {
        self.path.parent().expect("the path names a file")
    }

    /// Whether it has this option of `yes` or `no`. The value is invalid, so no server stays up.
    pub fn has_switch(&self, option: &str) -> bool {
        let output = self
            .command()
            .args(["--port", "0", option, "maybe"])
            .output();
        output.is_ok_and(|output| {
            String::from_utf8_lossy(&output.stderr).contains("must be 'yes' or 'no'")
        })
    }

    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        if let Some(library) = &self.preload {
            command.envs(library.environment());
        }
        command
    }
}
