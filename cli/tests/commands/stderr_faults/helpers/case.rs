//! One `run` whose stderr has a fault, and the table of all such cases.

use std::os::fd::OwnedFd;
use std::panic::AssertUnwindSafe;

use futures::FutureExt;
use futures::future::join_all;

use super::fault::Fault;
use crate::shell::{Host, Running};
use crate::support::fleet::Fleet;

/// Makes `run` write even without `--verbose`: it warns of persistence while the job runs. Before
/// the job starts, each case warns of its owner's label.
pub const WARNS: &str = "--once-per 1d";

pub struct Case<'a> {
    pub host: Host,
    pub fleet: &'a Fleet,
    /// The lock's name, which also names the case.
    pub lock: String,
    /// See [`BrokenOutput::reader`](super::fault::BrokenOutput::reader).
    pub reader: Option<OwnedFd>,
    fault: Fault,
    verbosity: &'static str,
}

/// Runs the check for each fault, with and without `--verbose`, all at once.
pub async fn for_each_fault(check: impl AsyncFn(&mut Case<'_>)) {
    let fleet = Fleet::start(1).await;
    let mut cases = Vec::new();
    for fault in Fault::ALL {
        for verbosity in ["", "--verbose"] {
            cases.push(Case::new(&fleet, fault, verbosity));
        }
    }
    let failures = join_all(cases.iter_mut().map(async |case| {
        let outcome = AssertUnwindSafe(check(case)).catch_unwind().await;
        outcome.is_err().then(|| case.lock.clone())
    }));
    let failures = Vec::from_iter(failures.await.into_iter().flatten());
    assert!(failures.is_empty(), "failed cases: {failures:?}");
}

impl<'a> Case<'a> {
    pub fn new(fleet: &'a Fleet, fault: Fault, verbosity: &'static str) -> Self {
        let host = Host::new(&fleet.urls());
        // Unlike `idle`, this costs no CPU while dozens of cases wait.
        host.write("sleeper", "echo $$ >${1:-pid}; exec sleep 100");
        Self {
            host,
            fleet,
            lock: format!("{fault:?}{verbosity}"),
            reader: None,
            fault,
            verbosity,
        }
    }

    /// Runs a shell script as the job. The script's own stderr works, so that only `run` can block.
    pub async fn start(&mut self, flags: &str, script: &str) -> Running {
        self.host
            .write("job", format!("exec 2>/dev/null; {script}"));
        self.start_program(flags, "sh job").await
    }

    pub async fn start_program(&mut self, flags: &str, program: &str) -> Running {
        let output = self.fault.open(&self.host).await;
        self.reader = output.reader;
        // A test runner in the background ignores some signals, and the job would inherit that.
        let mut command = self.host.command(&format!(
            "{} exec env --default-signal redquorum run {} {} {flags} -- {program}",
            self.fault.preamble(),
            self.lock,
            self.verbosity,
        ));
        command.env("REDQUORUM_OWNER", "'quoted'");
        let child = command.process_group(0).stderr(output.stderr).spawn();
        Running(child.unwrap())
    }

    pub async fn is_locked(&self) -> bool {
        self.fleet[0].get(&self.lock).await.is_some()
    }

    pub async fn delete_lock(&self) {
        self.fleet[0].run(&format!("DEL {}", self.lock)).await;
    }
}
