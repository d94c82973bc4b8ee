//! Real masters are broken while worker processes use the library, and a checker looks whether two
//! ever had one lock at once.
//!
//! `cargo test` runs it for 10 s. `make chaos SECONDS=30`, or
//! `cargo test --test chaos -- --seconds 30`, runs it for as long as one likes; `--break RULE`
//! switches a rule of the library off and expects that it is found out; `--help` lists the options.
//!
//! | file | what it has |
//! |---|---|
//! | `options.rs` | the arguments |
//! | `run.rs` | one run, from the start of the masters to the last key |
//! | `nemesis.rs`, `master.rs`, `fault.rs` | what is broken when; how; the record of it |
//! | `pool.rs`, `protocol.rs` | worker processes as their parent sees them; what is said |
//! | `log_pipe.rs` | a worker's log, and its faults |
//! | `worker.rs`, `workload.rs` | a worker process: this program, executed again; what its tasks do |
//! | `locks.rs`, `hold.rs`, `section.rs` | the locks that a task wants and has; how they are told; what is done under them |
//! | `application.rs` | a cache and jobs on the masters that evict |
//! | `history.rs`, `checker.rs` | what happened; who had which lock when: the checker |
//! | `summary.rs`, `timeline.rs` | what is printed; what is drawn |
//! | `broken_rule.rs` | the rules that can be switched off |
//! | `clock.rs` | a clock that processes share |
//!
//! Four processes of six tasks compete for locks of all kinds on five masters behind proxies, with
//! TTLs of 0.5 to 2 s. Masters are killed or stopped, their clocks run ahead within the drift,
//! connections fail, and workers are killed or paused past their leases. At most two masters lack a
//! vote at once, except when all restart together. The printed seed fixes the choices, but not the
//! machine's timing.
//!
//! Three masters have little memory, and evict keys. An application keeps them full with its cache,
//! and keeps requesting new jobs. A run fails if one of its writes is refused for lack of memory.
//!
//! Each worker logs to its standard error, with an ordinary subscriber. That log stalls, or fails
//! like a full disk. A run begins with both faults, unless it has `--healthy-logs`.
//!
//! A run fails if two conflicting holds overlap on a clock that all processes share, if fencing
//! tokens are out of order, if a counter on a sixth server loses an update, or if a wait overruns
//! its limit by 2 s. So does any panic in a worker, except the subscriber's on the library's thread
//! for logs. After the faults every lock must be granted again, every worker must log again, and a
//! released or dropped lock must leave no key after 1 s. `target/chaos/timeline.svg` shows the
//! holders and faults of the last 30 s.
//!
//! `make chaos SEED=7` repeats a seed. `make chaos BREAK=quarantine` must find a violation within
//! 60 s. The other rules to break are `quorum`, `fresh-tokens`, `drift` and `check`.

#![allow(unreachable_pub)]

mod application;
mod broken_rule;
mod checker;
mod clock;
mod fault;
mod history;
mod hold;
mod locks;
mod log_pipe;
mod master;
mod nemesis;
mod options;
mod pool;
mod protocol;
mod run;
mod section;
mod summary;
mod timeline;
mod worker;
mod workload;

use std::process::ExitCode;
use std::time::Duration;

use crate::history::Kind;
use crate::options::{Command, Options};
use redquorum_test_support as support;

/// The argument that makes this program a worker.
const WORKER: &str = "worker";

/// What the names of all locks begin with.
const PREFIX: &str = "chaos:";

/// How far back the checker remembers: longer than any worker is stopped, or a lock is held.
const HORIZON: Duration = Duration::from_secs(60);

#[tokio::main(worker_threads = 2)]
async fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    if args == [WORKER] {
        worker::run().await;
        return ExitCode::SUCCESS;
    }
    match Command::parse(&args) {
        Command::Run(options) => chaos(&options).await,
        Command::List => {
            println!("chaos: test");
            ExitCode::SUCCESS
        }
        Command::Nothing => ExitCode::SUCCESS,
        Command::Usage(usage) => {
            eprintln!("{usage}");
            ExitCode::from(2)
        }
    }
}

async fn chaos(options: &Options) -> ExitCode {
    summary::announce(options);
    let outcome = run::run(options).await;
    summary::print(options, &outcome);
    timeline::save(options, &outcome.history);
    let violations = &outcome.history.violations;
    let passed = match options.broken {
        None => violations.is_empty(),
        Some(_) => violations.iter().any(|found| found.kind != Kind::Other),
    };
    ExitCode::from(u8::from(!passed))
}
