//! An example as a child process, and what it prints.

use std::fs::File;
use std::io::Write;
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::NamedTempFile;

use crate::support::wait::{LIMIT, eventually, until_some};

/// Where cargo has put the example.
pub(crate) fn example(name: &str) -> Command {
    let own = std::env::current_exe().unwrap();
    let build = own.parent().and_then(|deps| deps.parent()).unwrap();
    let path = build.join("examples").join(name);
    assert!(path.exists(), "first run `cargo build --examples`");
    let mut command = Command::new(path);
    // Its HTTP calls go to the test's own servers.
    command.env("NO_PROXY", "127.0.0.1");
    command
}

/// Dropping it kills the process.
pub(crate) struct Program(Child);

impl Program {
    pub(crate) fn start(command: &mut Command, log: &Log) -> Self {
        Self::start_with(Stdio::null(), command, log)
    }

    /// Starts a program whose input comes from [`press_enter`](Self::press_enter).
    pub(crate) fn start_interactive(command: &mut Command, log: &Log) -> Self {
        Self::start_with(Stdio::piped(), command, log)
    }

    fn start_with(input: Stdio, command: &mut Command, log: &Log) -> Self {
        let file = || File::options().append(true).open(&log.0).unwrap();
        let command = command.stdin(input).stdout(file()).stderr(file());
        Self(command.spawn().unwrap())
    }

    pub(crate) fn press_enter(&mut self) {
        self.0.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
    }

    pub(crate) fn id(&self) -> u32 {
        self.0.id()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.0.try_wait().unwrap().is_none()
    }

    pub(crate) async fn exit(&mut self) -> ExitStatus {
        let exited = until_some(LIMIT, async || self.0.try_wait().unwrap());
        exited.await.expect("the program exits")
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Programs append their lines to one file, which therefore has them in the order in which they
/// were printed.
pub(crate) struct Log(NamedTempFile);

impl Log {
    pub(crate) fn new() -> Self {
        Self(NamedTempFile::new().unwrap())
    }

    /// The lines that are complete.
    pub(crate) fn lines(&self) -> Vec<String> {
        let text = std::fs::read_to_string(&self.0).unwrap();
        let lines = text.split_inclusive('\n');
        lines
            .filter_map(|line| line.strip_suffix('\n').map(String::from))
            .collect()
    }

    pub(crate) fn count(&self, text: &str) -> usize {
        let lines = self.lines().into_iter();
        lines.filter(|line| line.contains(text)).count()
    }

    /// Waits for the first line with this text.
    pub(crate) async fn line_with(&self, text: &str) -> String {
        eventually(text, async || self.count(text) > 0).await;
        let mut lines = self.lines().into_iter();
        lines.find(|line| line.contains(text)).unwrap()
    }

    /// The URL of the server that writes this log.
    pub(crate) async fn url(&self) -> String {
        let line = self.line_with("listening on ").await;
        line.replace("listening on ", "http://")
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let lines = self.lines();
            eprintln!("{}", lines[lines.len().saturating_sub(60)..].join("\n"));
        }
    }
}
