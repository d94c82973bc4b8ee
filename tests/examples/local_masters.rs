//! `scripts/masters`, behind `make masters` and `make stop-masters`.

use std::fs;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::ROOT;
use crate::program::{Log, Program};
use crate::support::port::Port;
use crate::support::process::is_running;
use crate::support::server::Server;
use crate::support::wait::eventually;

/// A clone of its own, with ports of its own. Dropping it stops its masters.
struct Checkout {
    directory: TempDir,
    ports: [Port; 5],
}

impl Checkout {
    fn new() -> Self {
        let directory = TempDir::with_prefix("with space").unwrap();
        fs::create_dir(directory.path().join("scripts")).unwrap();
        for file in ["Makefile", "scripts/masters", "scripts/need"] {
            symlink(format!("{ROOT}/{file}"), directory.path().join(file)).unwrap();
        }
        let ports = [(); 5].map(|()| Port::reserve());
        Self { directory, ports }
    }

    fn make(&self, target: &str) -> Command {
        let mut make = Command::new("make");
        make.args(["--no-print-directory", target]);
        make.current_dir(&self.directory).env_remove("MAKEFLAGS");
        for (number, port) in (1..).zip(&self.ports) {
            let variable = format!("RQ_PORT_{number}");
            make.env(variable, port.number().to_string());
        }
        make
    }

    fn listening(&self) -> usize {
        let connect = |port: &Port| TcpStream::connect((Ipv4Addr::LOCALHOST, port.number()));
        self.ports.iter().flat_map(connect).count()
    }

    fn pid_file(&self, master: usize) -> PathBuf {
        let port = self.ports[master].number();
        self.directory.path().join(format!(".masters/{port}.pid"))
    }

    fn pid(&self, master: usize) -> Pid {
        let text = fs::read_to_string(self.pid_file(master)).unwrap();
        Pid::from_raw(text.trim().parse().unwrap()).unwrap()
    }
}

impl Drop for Checkout {
    fn drop(&mut self) {
        let _ = self.make("stop-masters").output();
    }
}

/// Returns the standard output. This also shows that no server keeps the caller's pipes open.
#[track_caller]
fn succeeds(command: &mut Command, message: &str) -> String {
    let output = command.output().unwrap();
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{errors}");
    assert_contains!(errors, message);
    String::from_utf8(output.stdout).unwrap()
}

#[track_caller]
fn fails(command: &mut Command, message: &str) {
    let output = command.output().unwrap();
    assert!(!output.status.success() && output.stdout.is_empty());
    assert_contains!(String::from_utf8(output.stderr).unwrap(), message);
}

#[test]
fn it_starts_five_masters_once_and_prints_the_line_of_the_readme() {
    let clone = Checkout::new();
    let printed = succeeds(&mut clone.make("masters"), "Five masters are running");
    assert_eq!(clone.listening(), 5);
    let mut lines = include_str!("../../README.md").lines();
    let line = lines.find(|line| line.starts_with("export ")).unwrap();
    let mut line = format!("{line}\n");
    for (number, port) in (1..).zip(&clone.ports) {
        let default = format!("${{RQ_PORT_{number}:-710{number}}}");
        assert_contains!(include_str!("../../scripts/masters"), &default);
        line = line.replace(&format!(":710{number}"), &format!(":{}", port.number()));
    }
    assert_eq!(printed, line);

    fails(&mut clone.make("masters"), "Masters are already running");
    assert_eq!(clone.listening(), 5);
    succeeds(&mut clone.make("stop-masters"), "Masters stopped: 5");
    assert_eq!(clone.listening(), 0);
    succeeds(&mut clone.make("stop-masters"), "Masters stopped: 0");
}

#[tokio::test]
async fn masters_that_are_dead_or_frozen_are_replaced() {
    let clone = Checkout::new();
    succeeds(&mut clone.make("masters"), "running");
    let (dead, frozen) = (clone.pid(0), clone.pid(1));
    kill_process(dead, Signal::KILL).unwrap();
    kill_process(frozen, Signal::STOP).unwrap();
    eventually("the master has died", async || !is_running(dead)).await;
    let mut restart = clone.make("stop-masters");
    succeeds(restart.arg("masters"), "Masters stopped: 4");
    assert!(!is_running(frozen));
    assert_eq!(clone.listening(), 5);
}

#[test]
fn if_a_port_is_taken_no_master_is_left() {
    let clone = Checkout::new();
    let port = clone.ports[2].number();
    let _listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
    let message =
        format!("Port {port} is taken. Stop the program that listens there, or set RQ_PORT_3");
    fails(&mut clone.make("masters"), &message);
    assert_eq!(clone.listening(), 1);
}

#[test]
fn unusable_ports_are_refused() {
    let clone = Checkout::new();
    let first = clone.ports[0].number().to_string();
    for (port, message) in [
        ("0", "'0' is not a port"),
        ("../a", "'../a' is not a port"),
        ("65536", "The master on port 65536 did not start"),
        (&first, "is given twice"),
    ] {
        fails(clone.make("masters").env("RQ_PORT_2", port), message);
        assert_eq!(clone.listening(), 0);
    }
}

/// After a reboot, the files remain, and other processes have the ids in them.
#[tokio::test]
async fn other_processes_with_the_recorded_ids_are_left_alone() {
    let clone = Checkout::new();
    let server = Server::start().await;
    let mut other = Program::start_interactive(&mut Command::new("cat"), &Log::new());
    for (target, message) in [("stop-masters", "stopped: 0"), ("masters", "Five masters")] {
        fs::create_dir(clone.directory.path().join(".masters")).unwrap();
        fs::write(clone.pid_file(0), server.pid().to_string()).unwrap();
        fs::write(clone.pid_file(1), other.id().to_string()).unwrap();
        succeeds(&mut clone.make(target), message);
        assert_eq!(server.ask::<String>("PING").await, "PONG");
        assert!(other.is_running());
    }
}
