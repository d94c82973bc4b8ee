//! Child processes, which are told values and answer with values: a line of JSON each.
//!
//! A child is another program, or this one again. In a test program it is an ignored test, which
//! returns at once if it has no [`argument`].

use std::ffi::OsStr;
use std::io::{self, Write};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::timeout;

pub(crate) const ARGUMENT: &str = "RQ_TEST_ARGUMENT";

/// Only a failing test waits this long for an answer.
const PATIENCE: Duration = Duration::from_secs(300);

const WHY: &str = "the process says on standard error why it has ended";

/// Dropping it kills the process (`SIGKILL`).
pub struct Process {
    child: Child,
    input: Option<ChildStdin>,
    answers: Option<Answers>,
    patience: Duration,
}

/// What a process writes.
pub struct Answers(Lines<BufReader<ChildStdout>>);

impl Process {
    /// Starts a program.
    pub fn start<A: AsRef<OsStr>>(
        program: impl AsRef<OsStr>,
        args: impl IntoIterator<Item = A>,
    ) -> Self {
        Self::spawn(Command::new(program).args(args))
    }

    /// Starts the test with this path.
    pub fn test(name: &str, argument: &impl Serialize) -> Self {
        let mut process = Self::spawn(&mut test(name, argument));
        process.patience = PATIENCE;
        process
    }

    /// Starts the current test again.
    pub fn this_test(argument: &impl Serialize) -> Self {
        Self::test(&test_name(), argument)
    }

    /// Starts any command.
    pub fn spawn(command: &mut Command) -> Self {
        let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = piped
            .kill_on_drop(true)
            .spawn()
            .expect("the program is there");
        let output = child.stdout.take().expect("a pipe");
        Self {
            input: child.stdin.take(),
            answers: Some(Answers(BufReader::new(output).lines())),
            patience: Duration::MAX,
            child,
        }
    }

    /// Sends one of its [`requests`]. Panics if it has ended.
    pub async fn tell(&mut self, request: &impl Serialize) {
        self.try_tell(request).await.expect(WHY);
    }

    /// The same for a process that may have ended.
    pub async fn try_tell(&mut self, request: &impl Serialize) -> io::Result<()> {
        let input = self.input.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
        input.write_all((json(request) + "\n").as_bytes()).await
    }

    /// Waits for its next [`answer`]. Panics if it has ended.
    pub async fn answer<T: DeserializeOwned>(&mut self) -> T {
        let answers = self.answers.as_mut().expect("nobody took the answers");
        let answer = timeout(self.patience, answers.next()).await;
        answer.expect("it answers in time").expect(WHY)
    }

    /// For another task to read.
    pub fn take_answers(&mut self) -> Answers {
        self.answers.take().expect("nobody took the answers")
    }

    /// Does nothing if the process has been waited for.
    pub fn signal(&self, signal: Signal) {
        if let Some(pid) = self.child.id().and_then(|id| Pid::from_raw(id as i32)) {
            kill_process(pid, signal).expect("a child of this process");
        }
    }

    /// Closes its input, and waits for its end.
    pub async fn wait(&mut self) -> ExitStatus {
        self.input = None;
        self.child.wait().await.expect("a child of this process")
    }
}

impl Answers {
    /// `None` at the end. Lines that are no JSON are the test harness's, or were cut off by a kill.
    pub async fn next<T: DeserializeOwned>(&mut self) -> Option<T> {
        loop {
            let line = self.0.next_line().await.expect("the pipe works")?;
            if let Ok(answer) = serde_json::from_str::<Value>(&line) {
                return Some(T::deserialize(answer).expect("an answer to what it was told"));
            }
        }
    }
}

/// This program again.
pub fn this_program() -> Command {
    Command::new(std::env::current_exe().expect("this program"))
}

/// The test with this path, in a process of its own.
pub fn test(name: &str, argument: &impl Serialize) -> Command {
    let mut command = this_program();
    command.args(["--exact", name, "--include-ignored", "--nocapture"]);
    command.env(ARGUMENT, json(argument));
    command
}

/// The current test, in a process of its own.
pub fn this_test(argument: &impl Serialize) -> Command {
    test(&test_name(), argument)
}

/// The test harness names each test's thread after the test.
fn test_name() -> String {
    let thread = std::thread::current();
    thread.name().expect("the thread of a test").to_owned()
}

/// Runs such a [`test`] to its end.
pub async fn assert_passes(test: &mut Command) {
    let output = test.output().await.expect("this program starts");
    let [out, err] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(out.contains("ok. 1 passed"), "{out}{err}");
}

/// In a child that is a [`test`]: what it was started with.
pub fn argument<T: DeserializeOwned>() -> Option<T> {
    let argument = std::env::var(ARGUMENT).ok()?;
    Some(serde_json::from_str(&argument).expect("the type that the parent gave"))
}

/// In a child: what its parent tells it. Reading blocks the thread.
pub fn requests<T: DeserializeOwned>() -> impl Iterator<Item = T> {
    let lines = io::stdin().lines().map_while(Result::ok);
    lines.map(|line| serde_json::from_str(&line).expect("the type that the parent sends"))
}

/// In a child: answers in one write, on a line of its own.
pub fn answer(answer: &impl Serialize) {
    let line = format!("\n{}\n", json(answer));
    io::stdout()
        .write_all(line.as_bytes())
        .expect("the parent listens");
}

/// Whether any process has this id, and has not ended.
pub fn is_running(pid: Pid) -> bool {
    if cfg!(target_os = "linux") {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"));
        return stat.is_ok_and(|stat| !stat.contains(") Z "));
    }
    let mut ps = std::process::Command::new("ps");
    let state = ps.args(["-o", "stat=", "-p", &pid.to_string()]).output();
    let state = state.expect("ps starts").stdout;
    state
        .trim_ascii()
        .first()
        .is_some_and(|state| *state != b'Z')
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("it becomes JSON")
}
