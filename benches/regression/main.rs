//! The working tree beside the last release, with default settings on five masters. Each is a
//! process of `client.rs`.
//!
//! `make bench-regression`. Single rows, quickly: `make bench-regression ARGS="hung --turns 5"`

use std::process::ExitCode;

use redquorum_benches::Subject::{Redquorum, Released};
use redquorum_benches::program::{self, Row};
use redquorum_benches::support::fleet::Fleet;
use redquorum_benches::support::process::Process;
use redquorum_benches::{Bar, Counts, Figure, Options, Reading, take_turns};

const ROWS: [Row; 6] = [
    ("cycle", "acquire and release"),
    ("hung", "the same while one master is stopped"),
    ("refused", "try_once for a lock that another client holds"),
    ("refused-hung", "the same while one master is stopped"),
    ("hold", "hold with a section that yields once"),
    ("hold-hung", "the same while one master is stopped"),
];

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
            "hung" => measure("cycle", 1, options).await,
            "refused-hung" => measure("refused", 1, options).await,
            "hold-hung" => measure("hold", 1, options).await,
            operation => measure(operation, 0, options).await,
        },
    )
    .await
}

async fn measure(operation: &str, hung: usize, options: &Options) -> Vec<Figure> {
    let mut fleet = Fleet::start(5).await;
    if operation == "refused" {
        leave_locks(&fleet).await;
    }
    let mut clients = ["released", "current"].map(|version| start(version, &fleet));
    warm_up(&mut clients, operation).await;
    fleet.iter_mut().take(hung).for_each(|master| master.stop());
    warm_up(&mut clients, operation).await;
    let mut figures = Vec::new();
    for (name, tasks) in [("1 task", 1), ("64 tasks", MOST_TASKS)] {
        let turns = take_turns(&[Released, Redquorum], options, async |subject| {
            let client = &mut clients[usize::from(subject == Redquorum)];
            client.tell(&(operation, tasks, options.seconds)).await;
            let reading = Reading::new(name, Counts::More("ops/s"), client.answer().await);
            vec![reading.bar(Bar::Ratio(0.95))]
        });
        figures.extend(turns.await);
    }
    figures
}

fn start(version: &str, fleet: &Fleet) -> Process {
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
    for client in clients {
        client.tell(&(operation, 1, WARM_UP)).await;
        let _: Result<f64, String> = client.answer().await;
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
