//! Acquire and release on real masters: redquorum beside the baseline (the redis crate alone) and
//! beside other libraries. Nobody else wants the locks.

mod clients;
mod evicting;
mod failing;
mod healthy;
mod recovery;
mod sample;

use std::process::ExitCode;

use redquorum_benches::Subject::{
    Baseline, Fenced, Hold, Once, OnceUntilSuccess, Redquorum, Shared,
};
use redquorum_benches::program::{self, Row};
use redquorum_benches::support::server::Server;

use crate::clients::ALL;

const ROWS: [Row; 13] = [
    ("cycle", "one task takes and releases a lock"),
    ("tasks", "so do several, each on a resource of its own"),
    (
        "one-master",
        "the same on one master, where the client's work shows",
    ),
    (
        "kinds",
        "`hold`, a fenced lock and a read lock beside a plain lock, on three masters",
    ),
    ("once", "`once` beside a plain lock, on three masters"),
    ("evicting", "several tasks on one master that may evict"),
    ("ledger", "the same master with up to a million markers"),
    (
        "hung",
        "none, one, two and three of five masters are stopped",
    ),
    (
        "killed",
        "none, one, two and three of five masters are killed",
    ),
    ("cancelled", "requests and guards are dropped"),
    ("restarted", "all masters restart under a client"),
    ("masters", "one task, by the number of masters"),
    ("delay", "one task, with 2 ms more on the way to masters"),
];

#[tokio::main]
async fn main() -> ExitCode {
    let turns = ["41", "0.1"];
    program::run("compare", &ROWS, turns, async |row, options| match row {
        // Subjects are closer to each other here than turns are, so that it takes more turns.
        "cycle" => healthy::tasks(5, &ALL, &[1], &options.with_turns(3 * options.turns)).await,
        "tasks" => healthy::tasks(5, &ALL, &[1, 8, 64, 512], options).await,
        "one-master" => healthy::tasks(1, &[Baseline, Redquorum], &[1, 8, 64, 512], options).await,
        "kinds" => healthy::tasks(3, &[Redquorum, Hold, Fenced, Shared], &[1, 64], options).await,
        "once" => healthy::tasks(3, &[Redquorum, OnceUntilSuccess, Once], &[1, 64], options).await,
        "evicting" => evicting::rates(options).await,
        "ledger" => evicting::ledger(options).await,
        "hung" => failing::measure(Server::stop, options).await,
        "killed" => failing::measure(Server::kill, options).await,
        "cancelled" => recovery::cancelled(options).await,
        "restarted" => recovery::restarted(options).await,
        "masters" => healthy::masters(options).await,
        _ => healthy::delay(options).await,
    })
    .await
}
