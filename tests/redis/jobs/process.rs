//! Runs an ignored test as a child process, and exchanges lines with it.

use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

use super::MINUTE;

const MASTERS: &str = "REDQUORUM_TEST_CHILD_MASTERS";
/// Sets answers apart from the output of the test harness.
const MARK: &str = "answer: ";

/// Dropping it kills the process.
pub struct Process {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Process {
    pub fn start(test: &str, urls: &[String]) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args([
            "--exact",
            &format!("jobs::{test}"),
            "--ignored",
            "--nocapture",
        ]);
        command.env(MASTERS, urls.join(",")).kill_on_drop(true);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let output = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, output }
    }

    pub async fn send(&mut self, line: &str) {
        let input = self.child.stdin.as_mut().unwrap();
        input
            .write_all(format!("{line}\n").as_bytes())
            .await
            .unwrap();
    }

    pub async fn receive(&mut self) -> String {
        loop {
            let line = timeout(5 * MINUTE, self.output.next_line()).await.unwrap();
            if let Some((_, answer)) = line.unwrap().expect("the child runs").split_once(MARK) {
                return answer.to_owned();
            }
        }
    }

    pub fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(self.child.id().unwrap() as i32).unwrap();
        kill_process(pid, signal).unwrap();
    }
}

/// The masters, in a child; `None` if the test was started in another way.
pub fn masters() -> Option<Vec<String>> {
    let urls = std::env::var(MASTERS).ok()?;
    Some(urls.split(',').map(str::to_owned).collect())
}

pub fn answer(line: impl std::fmt::Display) {
    println!("{MARK}{line}");
}

/// The parent's lines, in a child. Reading blocks the thread.
pub fn requests() -> impl Iterator<Item = String> {
    std::io::stdin().lines().map(Result::unwrap)
}
