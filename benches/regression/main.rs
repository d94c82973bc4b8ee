//! The working tree beside the last release, with default settings. Each is a process of
//! `client.rs`. `busy.rs` has the rows in which several processes want one lock.
//!
//! `make bench-regression`. Single rows, quickly: `make bench-regression ARGS="hung --turns 5"`
//!
//! With 21 turns, the machine's noise spreads the ratios by about 10 %. For a closer comparison,
//! use many short turns, such as 151 of 40 ms.
//!
//! In the rows `hangs-*`, processes take turns with a lock while each of five masters hangs for
//! 1.2 s. That lengthens the longest wait by at most 0.14 s with 4 processes, and 0.40 s with 64.
//! These rows' bars are not ratios, so if `--check` fails there on a slow machine, compare the two
//! versions' figures.

mod busy;

use std::process::ExitCode;

use redquorum_benches::Subject::{Redquorum, Released};
use redquorum_benches::program::{self, Row};
use redquorum_benches::support::fleet::Fleet;
use redquorum_benches::support::process::Process;
use redquorum_benches::{Bar, Counts, Figure, Options, Reading, Subject, take_turns};

const ROWS: [Row; 13] = [
    ("cycle", "acquire and release"),
    ("hung", "the same while one master is stopped"),
    ("refused", "try_once for a lock that another client holds"),
    ("refused-hung", "the same while one master is stopped"),
    ("hold", "hold with a section that yields once"),
    ("hold-hung", "the same while one master is stopped"),
    ("one-master", "acquire and release on one master"),
    ("hand-over", "processes take turns on one lock"),
    ("hangs-lock", "they do so while each master hangs in turn"),
    ("hangs-permit", "the same with two permits"),
    ("hangs-read", "the same with as many readers as writers"),
    (
        "hangs-lock-all",
        "the same with lock_all of three resources",
    ),
    ("wait", "1 000 tasks wait for one lock for a minute"),
];

/// A client's operations a second and longest wait in milliseconds, or its first error.
type Answer = Result<[f64; 2], String>;

const MOST_TASKS: usize = 64;

/// Seconds for a client to connect, or to notice a hung master.
const WARM_UP: f64 = 0.3;

#[tokio::main]
async fn main() -> ExitCode {
    program::run(
        "regression",
        &ROWS,
        ["55", "0.1"],
        async |row, options| match row {
            "hung" => measure("cycle", 5, 1, options).await,
            "refused-hung" => measure("refused", 5, 1, options).await,
            "hold-hung" => measure("hold", 5, 1, options).await,
            "one-master" => measure("cycle", 1, 0, options).await,
            "hand-over" => busy::hand_overs(options).await,
            "hangs-lock" => busy::beside_hung_masters(&["lock"], options).await,
            "hangs-permit" => busy::beside_hung_masters(&["permit"], options).await,
            "hangs-read" => busy::beside_hung_masters(&["read", "lock"], options).await,
            "hangs-lock-all" => busy::beside_hung_masters(&["lock-all"], options).await,
            "wait" => busy::long_wait(options).await,
            operation => measure(operation, 5, 0, options).await,
        },
    )
    .await
}

async fn measure(operation: &str, masters: usize, hung: usize, options: &Options) -> Vec<Figure> {
    let mut fleet = Fleet::start(masters).await;
    if operation == "refused" {
        leave_locks(&fleet).await;
    }
    let mut clients = [Released, Redquorum].map(|subject| start(subject, &fleet));
    warm_up(&mut clients, operation).await;
    fleet.iter_mut().take(hung).for_each(|master| master.stop());
    warm_up(&mut clients, operation).await;
    let mut figures = Vec::new();
    // With one master, the client's own work shows best.
    let counts: &[usize] = match masters {
        1 => &[1, 8, 64, 512],
        _ => &[1, MOST_TASKS],
    };
    for tasks in counts {
        let turns = take_turns(&[Released, Redquorum], options, async |subject| {
            let client = &mut clients[usize::from(subject == Redquorum)];
            client.tell(&(operation, tasks, options.seconds)).await;
            let rate = client.answer::<Answer>().await.map(|[rate, _]| rate);
            let reading = Reading::new(format!("{tasks} at once"), Counts::More("ops/s"), rate);
            vec![reading.bar(Bar::Ratio(0.95))]
        });
        figures.extend(turns.await);
    }
    figures
}

fn start(subject: Subject, fleet: &Fleet) -> Process {
    let version = match subject {
        Released => "released",
        _ => "current",
    };
    let profile = if cfg!(debug_assertions) {
        "debug"
    } else {
        "release"
    };
    let program = format!(
        "{}/../target/{profile}/load-{version}",
        env!("CARGO_MANIFEST_DIR")
    );
    assert!(
        std::fs::exists(&program).unwrap(),
        "run scripts/build-released --bench first"
    );
    Process::start(program, fleet.urls())
}

async fn warm_up(clients: &mut [Process], operation: &str) {
    for client in clients.iter_mut() {
        client.tell(&(operation, 1, WARM_UP)).await;
    }
    for client in clients {
        let _: Answer = client.answer().await;
    }
}

/// Takes a lock for each task for an hour. No holder stays connected, so none works during the
/// turns.
async fn leave_locks(fleet: &Fleet) {
    for task in 0..MOST_TASKS {
        // The format of a token: 12 digits for the process, and 32 for the holder.
        let token = format!("{:012x}{}", 1, uuid::Uuid::new_v4().simple());
        for master in fleet.iter() {
            master
                .run(&format!("SET taken:{task} {token} EX 3600"))
                .await;
        }
    }
}
