//! Waiting for a busy lock on five real masters, beside rslock.
//!
//! | file | what it has |
//! |---|---|
//! | `contest.rs` | the rows in which processes contend |
//! | `contender.rs`, `timeline.rs` | one of these processes; who had the lock when |
//! | `flash_sale.rs`, `distance.rs` | many tasks in a few processes, beside PostgreSQL; a relay that delays |
//! | `waiting.rs` | idle waiters, a hand-over and a dead holder |
//! | `kinds.rs` | permits, several resources, a mixed fleet |
//!
//! It leaves out distributed-lock-redis, which leaves keys behind that block everybody until they
//! expire.

mod contender;
mod contest;
mod distance;
mod flash_sale;
mod kinds;
mod timeline;
mod waiting;

use std::process::ExitCode;

use redquorum_benches::Subject;
use redquorum_benches::program::{self, Row};

use crate::contest::Contest;

/// There is no baseline for waiting: redquorum is compared with rslock.
const SUBJECTS: [Subject; 2] = [Subject::Rslock, Subject::Redquorum];

/// What is done with the lock is a *section*. What is done without it is a *pause*. A row
/// has one process, or one task in each process, unless it gives their number.
const ROWS: [Row; 28] = [
    (
        "flash-sale",
        "4 processes of 16 tasks on three masters, by distance and section",
    ),
    ("flash-sale-one-master", "the same on one master"),
    (
        "flash-sale-others",
        "other fleets and kinds of lock; section 0.9 ms",
    ),
    ("one-process", "16 tasks; section 1 ms, pause 20 ms"),
    (
        "small-fleet",
        "4 processes of 4 tasks; section 1 ms, pause 20 ms",
    ),
    ("large-fleet", "64 processes; section 1 ms, pause 20 ms"),
    ("tight-loop", "8 processes; no section, no pause"),
    ("tight-loop-crowded", "32 processes; no section, no pause"),
    ("tight-loop-local", "16 tasks; no section, no pause"),
    (
        "failed-masters",
        "tight-loop with one master hung and one killed",
    ),
    (
        "slow-master",
        "8 processes; section 20 ms; one master slows by 30 ms",
    ),
    ("slow-master-brief", "the same with a section of 2 ms"),
    ("fairness-2x2", "2 processes of 2 tasks; section 5 ms"),
    ("fairness-2x3", "2 processes of 3 tasks; section 5 ms"),
    ("fairness-3x2", "3 processes of 2 tasks; section 5 ms"),
    (
        "fairness-uneven",
        "processes of 2 tasks and of 1; section 5 ms",
    ),
    ("fair-processes", "fair(): 8 processes; section 1 ms"),
    ("fair-fleet", "fair(): 4 processes of 4 tasks; section 1 ms"),
    ("fair-local", "fair(): 16 tasks; section 1 ms"),
    ("idle-waiters", "1 000 tasks wait for one lock"),
    ("idle-waiters-own-locks", "3 000 tasks wait for a lock each"),
    ("hand-over", "a process waits for another's release"),
    ("dead-holder", "the holder has died, and its TTL was 1 s"),
    (
        "permits-2",
        "2 permits, by number of processes; section 80 ms",
    ),
    (
        "permits-8",
        "8 permits, by number of processes; section 80 ms",
    ),
    (
        "permits-100",
        "100 permits, by number of processes; section 1 s",
    ),
    (
        "lock-all",
        "lock_all of resources that 4 other tasks use; section 20 ms",
    ),
    (
        "beside-rslock",
        "2 processes beside 2 of rslock; section 10 ms, no pause",
    ),
];

#[tokio::main(worker_threads = 2)]
async fn main() -> ExitCode {
    if std::env::args().nth(1).as_deref() == Some(contender::ARGUMENT) {
        contender::run().await;
        return ExitCode::SUCCESS;
    }

    let turns = ["3", "1"];
    program::run("contention", &ROWS, turns, async |row, options| match row {
        "flash-sale" => flash_sale::measure(3, options).await,
        "flash-sale-one-master" => flash_sale::measure(1, options).await,
        "flash-sale-others" => flash_sale::others(options).await,
        "fair-processes" => contest::fair(Contest(&[1; 8], 1, 0), options).await,
        "fair-fleet" => contest::fair(Contest(&[4; 4], 1, 0), options).await,
        "fair-local" => contest::fair(Contest(&[16], 1, 0), options).await,
        "slow-master" => contest::slow_master(20, options).await,
        "slow-master-brief" => contest::slow_master(2, options).await,
        "idle-waiters" => waiting::for_one_lock(options).await,
        "hand-over" => waiting::for_a_release(options).await,
        "dead-holder" => waiting::for_an_expiry(options).await,
        "idle-waiters-own-locks" => waiting::for_many_locks(options).await,
        "permits-2" => kinds::permits(2, options).await,
        "permits-8" => kinds::permits(8, options).await,
        "permits-100" => kinds::permits(100, options).await,
        "lock-all" => kinds::several(options).await,
        "beside-rslock" => kinds::beside_rslock(options).await,
        row => contest::measure(row, options).await,
    })
    .await
}
