//! Starts a command without the test runner's terminal, and without the signals that a runner in
//! the background ignores.
//!
//! Use it only where that matters. Linux gives each session an equal share of the CPU, so many of
//! them starve the servers.

use std::os::unix::process::CommandExt;

use rustix::process::setsid;
use tokio::signal::unix::{SignalKind, signal};

use crate::shell::{Host, Running};

const COMMAND: &str = "RQ_TEST_COMMAND";

pub fn start(host: &Host, command: &str) -> Running {
    // The test harness prints a heading, so the command's output waits in descriptor 3.
    let script =
        r#"exec "$0" --exact helpers::session::leader --ignored --nocapture 3>&1 >/dev/null"#;
    let mut shell = host.command(script);
    shell.arg(std::env::current_exe().unwrap());
    Running(shell.env(COMMAND, command).spawn().unwrap())
}

/// Becomes the command. Doing this between fork and exec would be unsafe code.
#[tokio::test]
#[ignore = "a child process of other tests"]
async fn leader() {
    use nix::sys::signal::Signal::*;
    let Ok(command) = std::env::var(COMMAND) else {
        return;
    };
    setsid().unwrap();
    // After exec, an ignored signal is still ignored, but a handled one has its default action.
    for each in [
        SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGTTIN, SIGTTOU, SIGUSR1, SIGUSR2,
    ] {
        drop(signal(SignalKind::from_raw(each as i32)).unwrap());
    }
    let error = std::process::Command::new("sh")
        .args(["-c", &format!("exec >&3 3>&-; exec {command}")])
        .env_remove(COMMAND)
        .exec();
    panic!("sh: {error}");
}
