//! The processes of the host, and what they print.

use std::process::Command;

use rustix::process::Signal;
use tempfile::NamedTempFile;

use crate::hosts::host;
use crate::program::{Log, Program};
use crate::support::wait::eventually;

pub(super) struct Service {
    program: Program,
    log: Log,
}

impl Service {
    pub(super) fn start(mode: &str, url: &str, feed: &str) -> Self {
        Self::of(host("pool").args([mode, url, feed]))
    }

    /// A service that asks for no lock until the file is dropped.
    pub(super) async fn idle(mode: &str, url: &str) -> (Self, NamedTempFile) {
        let idle_while = NamedTempFile::new().unwrap();
        let mut command = host("pool");
        command.env("IDLE_WHILE", idle_while.path());
        let service = Self::of(command.args([mode, url, "idle"]));
        service.has("started").await;
        (service, idle_while)
    }

    fn of(command: &mut Command) -> Self {
        let log = Log::new();
        let program = Program::start(command, &log);
        Self { program, log }
    }

    pub(super) fn count(&self, text: &str) -> usize {
        self.log.count(text)
    }

    /// Waits until it has printed this text.
    pub(super) async fn has(&self, text: &str) {
        self.log.line_with(text).await;
    }

    /// Waits for so many more lines with this text, counted from the call.
    pub(super) fn more(&self, lines: usize, text: &str) -> impl Future<Output = ()> {
        let wanted = self.count(text) + lines;
        eventually(text, async move || self.count(text) >= wanted)
    }

    pub(super) async fn terminate(mut self) -> Log {
        self.program.signal(Signal::TERM);
        assert!(self.program.exit().await.success());
        self.log
    }

    /// Ends a service that must have had no error, and returns the number of its imports.
    pub(super) async fn stop(self) -> usize {
        let log = self.terminate().await;
        assert_eq!(log.count("failed"), 0);
        log.count("imported")
    }
}

/// A service in the middle of a long import.
pub(super) struct Holder {
    pub(super) service: Service,
    slow_while: NamedTempFile,
}

impl Holder {
    pub(super) async fn start(mode: &str, url: &str, feed: &str) -> Self {
        let slow_while = NamedTempFile::new().unwrap();
        let mut command = host("pool");
        command.env("SLOW_WHILE", slow_while.path());
        let service = Service::of(command.args([mode, url, feed]));
        service.has("importing").await;
        Self {
            service,
            slow_while,
        }
    }

    /// Lets the import end, and checks that it had its lock up to the release.
    pub(super) async fn finish(self) {
        drop(self.slow_while);
        let lines = self.service.terminate().await.lines();
        let mut from_start = lines.iter().skip_while(|line| *line != "importing");
        assert_eq!(from_start.nth(1).unwrap(), "imported");
    }
}
