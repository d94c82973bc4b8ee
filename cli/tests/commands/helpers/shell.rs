//! Runs the command as users do: from a shell, with a config file.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::support::fleet::Fleet;
use crate::support::wait::{LIMIT, finished, until};

pub const APPEND_ONLY: &[&str] = &["--appendonly", "yes"];

/// A working directory with `config.toml`, and `idle`: `sh idle NAME` writes its pid to NAME and
/// waits until the file `stop` appears or the directory is removed. `bash detach PROGRAM` becomes
/// the program as a daemon, which has a session of its own and only the standard descriptors.
pub struct Host(TempDir);

#[derive(Debug)]
pub struct Ran {
    pub status: Option<i32>,
    pub out: String,
    pub err: String,
}

pub struct Running(pub Child);

/// A path as one word of a script. The checkout and `TMPDIR` may have spaces in theirs.
pub fn quoted(path: impl AsRef<Path>) -> String {
    let path = path.as_ref().to_str().expect("a path in UTF-8");
    format!("'{}'", path.replace('\'', r"'\''"))
}

/// The words that run a command with this library.
#[cfg(target_os = "linux")]
pub fn preloading(library: &crate::support::preload::Library) -> String {
    let variables = library.environment();
    let variables = variables.map(|(name, value)| format!("{name}={}", quoted(value)));
    format!("env {}", variables.join(" "))
}

/// The word that runs the command of the last release, which `scripts/build-released` builds.
pub fn released_command() -> String {
    let here = env!("CARGO_MANIFEST_DIR");
    let path = format!("{here}/../target/debug/command-released");
    assert!(Path::new(&path).exists(), "run scripts/build-released");
    quoted(path)
}

impl Host {
    pub async fn with_masters(count: usize) -> (Self, Fleet) {
        let fleet = Fleet::start(count).await;
        (Self::new(&fleet.urls()), fleet)
    }

    /// With masters that remember a run, so that `run --once` has nothing to warn of.
    pub async fn with_disks(count: usize) -> (Self, Fleet) {
        let fleet = Fleet::start_with(count, APPEND_ONLY).await;
        (Self::new(&fleet.urls()), fleet)
    }

    pub fn new(urls: &[String]) -> Self {
        let host = Self(tempfile::tempdir().unwrap());
        host.write(
            "config.toml",
            format!("masters = {urls:?}\nrestart-quarantine = false\n"),
        );
        host.write(
            "idle",
            "echo $$ > ${1:-pid}; while [ -e idle -a ! -e stop ]; do sleep 0.1; done",
        );
        host.write(
            "detach",
            r#"for fd in {3..99}; do eval "exec $fd>&-"; done; exec setsid "$@""#,
        );
        host
    }

    /// With this config file.
    pub fn with_config(config: impl AsRef<[u8]>) -> Self {
        let host = Self::new(&[]);
        host.write("config.toml", config);
        host
    }

    pub fn path(&self, file: &str) -> PathBuf {
        self.0.path().join(file)
    }

    pub fn write(&self, file: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.path(file), content).unwrap();
    }

    pub fn read(&self, file: &str) -> String {
        String::from_utf8_lossy(&std::fs::read(self.path(file)).unwrap_or_default()).into_owned()
    }

    pub async fn wait_for(&self, file: &str, text: &str) {
        let found = until(LIMIT, async || self.read(file).contains(text)).await;
        assert!(found, "no {text:?} in {file}: {}", self.read(file));
    }

    pub async fn pid(&self, file: &str) -> Pid {
        self.wait_for(file, "\n").await;
        Pid::from_raw(self.read(file).trim().parse().unwrap()).unwrap()
    }

    /// A shell in this directory, which finds the command and its config file.
    pub fn command(&self, script: &str) -> Command {
        let bin = Path::new(env!("CARGO_BIN_EXE_redquorum")).parent().unwrap();
        let mut command = Command::new("sh");
        command
            .args(["-c", script])
            .current_dir(self.0.path())
            .env_clear()
            .env(
                "PATH",
                format!("{}:{}", bin.display(), std::env::var("PATH").unwrap()),
            )
            .env("REDQUORUM_CONFIG", "config.toml")
            .stdin(Stdio::null())
            .kill_on_drop(true);
        command
    }

    pub fn start(&self, command: &str) -> Running {
        let mut command = self.command(&format!("exec {command}"));
        Running(command.process_group(0).spawn().unwrap())
    }

    pub async fn run(&self, script: &str) -> Ran {
        let mut command = self.command(script);
        let running = Running(
            command
                .process_group(0)
                .stdout(Stdio::piped())
                .stderr(Stdio::piped())
                .spawn()
                .unwrap(),
        );
        let group = running.pid();
        let Ok(output) = timeout(LIMIT, running.0.wait_with_output()).await else {
            let killed = rustix::process::kill_process_group(group, Signal::KILL);
            panic!("{script} did not exit; killed: {killed:?}");
        };
        let output = output.unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Ran {
            status: output.status.code(),
            out: text(output.stdout),
            err: text(output.stderr),
        }
    }
}

impl Ran {
    /// Checks the exit status, and that stdout or stderr contains the text.
    #[track_caller]
    pub fn gave(self, status: i32, text: &str) -> Self {
        let has_text = self.out.contains(text) || self.err.contains(text);
        assert!(
            self.status == Some(status) && has_text,
            "expected {status} and {text:?}: {self:?}"
        );
        self
    }

    #[track_caller]
    pub fn without(self, text: &str) -> Self {
        assert!(
            !self.out.contains(text) && !self.err.contains(text),
            "{self:?}"
        );
        self
    }

    /// Checks that stderr is empty, apart from the notice of a wait, which a slow machine causes.
    #[track_caller]
    pub fn assert_no_warning(&self) {
        let is_wait = |line: &str| line.starts_with("redquorum: waiting for");
        assert!(self.err.lines().all(is_wait), "{self:?}");
    }

    #[track_caller]
    pub fn json(&self) -> Value {
        serde_json::from_str(&format!("{}{}", self.out, self.err))
            .unwrap_or_else(|_| panic!("{self:?}"))
    }
}

impl Running {
    pub fn pid(&self) -> Pid {
        Pid::from_raw(self.0.id().unwrap() as i32).unwrap()
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).unwrap();
    }

    pub async fn status(mut self) -> Option<i32> {
        finished(self.0.wait()).await.unwrap().code()
    }
}
