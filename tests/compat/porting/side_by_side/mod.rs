//! Runs a hand-written `SET NX EX` lock, rslock and each port of `docs/migrating.md` through the
//! same situations on real servers, and compares the outcomes with `outcomes.txt`. The manual shows
//! some of its rows. Each situation with a fault has a lock for each of three TTLs, which the callers
//! pass.
//!
//! The exact times, and leases that last for a day, are checked on virtual time: in
//! `tests/simulation/scenarios/one_server.rs` and `tests/memory/one_server/`.

mod client;
mod situations;

use std::thread::{self, JoinHandle};

use futures::FutureExt;
use futures::future::join_all;
use tokio::runtime::Runtime;

use self::client::Lock;
use self::situations::*;

const OUTCOMES: &str = include_str!("outcomes.txt");

const HEAD: &str = "\
| situation | `SET NX` | rslock 0.10 | the port | `run` |
|---|---|---|---|---|
";

/// The table's column for one lock, with the name of each row. The situations mostly wait, so they
/// run at the same time.
async fn column(lock: Lock) -> Vec<(&'static str, String)> {
    let stalls = [(12, false), (60, false), (12, true)];
    let restarts = [(false, false), (true, false), (false, true), (true, true)];
    let (
        start,
        stalls,
        restarts,
        cut_off,
        silent,
        failover,
        [crash, hang],
        scriptless,
        mixed,
        evicted,
    ) = tokio::join!(
        three_start_with_their_server(lock).boxed_local(),
        join_all(stalls.map(|(seconds, has_replica)| stall(lock, seconds, has_replica))),
        join_all(restarts.map(|(keeps_data, has_replica)| restart(lock, keeps_data, has_replica))),
        restart_while_cut_off(lock).boxed_local(),
        join_all([false, true].map(|keeps_data| restart_in_silence(lock, keeps_data))),
        failover(lock).boxed_local(),
        crash_or_hang(lock).boxed_local(),
        without_scripts(lock).boxed_local(),
        beside_old_clients(lock).boxed_local(),
        eviction(lock).boxed_local(),
    );
    let [short_stall, long_stall, stall_with_replica] = &stalls[..] else {
        unreachable!()
    };
    let [empty, snapshot, empty_with_replica, snapshot_with_replica] = &restarts[..] else {
        unreachable!()
    };
    assert_eq!(short_stall[0], long_stall[0], "{lock:?}");
    let rows = [
        (
            "three processes ask for one lock as the server starts, and one gets it",
            &start,
        ),
        (
            "the server hangs for 12 or 60 s while you hold a lock",
            &short_stall[0],
        ),
        (
            "you ask for a free lock while the server hangs for 12 s",
            &short_stall[1],
        ),
        (
            "you ask for a free lock while the server hangs for 60 s",
            &long_stall[1],
        ),
        (
            "the server restarts from a snapshot while you hold a lock",
            &snapshot[0],
        ),
        (
            "you ask for a free lock just after a restart from a snapshot",
            &snapshot[1],
        ),
        (
            "you wait up to 5 s for a free lock after a restart from a snapshot",
            &snapshot[2],
        ),
        ("the server restarts empty while you hold a lock", &empty[0]),
        (
            "you ask for a free lock just after the server restarts empty",
            &empty[1],
        ),
        (
            "you wait up to 5 s for a free lock after an empty restart",
            &empty[2],
        ),
        (
            "the server restarts empty while the holder is frozen or cut off",
            &cut_off,
        ),
        (
            "the server restarts empty, and the holder's connection dies silently",
            &silent[0],
        ),
        ("the same with a restart from a snapshot", &silent[1]),
        (
            "a server with a replica hangs for 12 s while you hold a lock",
            &stall_with_replica[0],
        ),
        (
            "it restarts empty while you hold a lock",
            &empty_with_replica[0],
        ),
        (
            "you wait up to 5 s for a free lock after that",
            &empty_with_replica[2],
        ),
        (
            "it restarts from a snapshot while you hold a lock",
            &snapshot_with_replica[0],
        ),
        (
            "you wait up to 5 s for a free lock after that",
            &snapshot_with_replica[2],
        ),
        (
            "it crashes while you hold a lock, and its address moves to the replica",
            &failover,
        ),
        ("how long a crashed holder blocks others", &crash),
        (
            "how long a live holder blocks others if it never releases",
            &hang,
        ),
        ("the server forbids Lua scripts", &scriptless),
        ("your old `SET NX` code uses the same lock", &mixed),
        (
            "a full `volatile-lru` cache evicts your lock's key",
            &evicted,
        ),
    ];
    rows.map(|(name, cell)| (name, cell.clone())).into()
}

/// Starting and killing a server blocks, so each column has a thread. It also has its own runtime, as
/// a process would, so that its replies don't wait for the tasks of other columns.
fn spawn_column(lock: Lock) -> JoinHandle<Vec<(&'static str, String)>> {
    let thread = thread::Builder::new().name(format!("{lock:?}"));
    let run = move || Runtime::new().unwrap().block_on(column(lock));
    thread.spawn(run).unwrap()
}

#[test]
fn the_manuals_table_shows_what_each_lock_does() {
    use Lock::*;
    let locks = [ByHand, Rslock, Guard, Section, BehindTrait, ByName, Lease];
    let columns = locks.map(spawn_column).map(JoinHandle::join);
    let mut columns = Vec::from(columns.map(Result::unwrap));
    // The table has one column for all shapes of the port. A lease differs only in that it has no
    // end, but the first extension of the longest TTL comes too late for this test.
    for (same, lock) in columns.split_off(4).iter().zip(&locks[4..]) {
        assert_eq!(*same, columns[2], "{lock:?}");
    }
    for ((name, old), (_, port)) in columns[0].iter().zip(&columns[2]) {
        let is_worse = port.contains(TWO_HOLDERS) && old != TWO_HOLDERS;
        assert!(!is_worse, "only the port has two holders if {name}");
    }

    let mut table = HEAD.to_owned();
    for (row, (name, _)) in columns[0].iter().enumerate() {
        let cells: Vec<&str> = columns.iter().map(|column| &*column[row].1).collect();
        table += &format!("| {name} | {} |\n", cells.join(" | "));
    }
    assert!(table == OUTCOMES, "outcomes.txt differs from:\n{table}");
}

#[test]
fn the_manual_shows_rows_of_that_table() {
    let page = include_str!("../../../../docs/migrating.md");
    let (_, excerpt) = page.split_once(HEAD).unwrap();
    for row in excerpt.lines().take_while(|row| !row.is_empty()) {
        assert!(OUTCOMES.lines().any(|line| line == row), "{row}");
    }
}

/// The README leaves out the column of the port.
#[test]
fn the_readme_shows_rows_of_that_table() {
    let without_port = |row: &str| {
        let mut cells = Vec::from_iter(row.split('|'));
        cells.remove(4);
        cells.join("|")
    };
    let rows = Vec::from_iter(OUTCOMES.lines().map(without_port));
    let page = include_str!("../../../../README.md");
    let head = "| fault | `SET NX` | rslock 0.10 | redquorum |\n";
    let (_, excerpt) = page.split_once(head).unwrap();
    for row in excerpt.lines().take_while(|row| !row.is_empty()) {
        assert!(rows.iter().any(|known| known == row), "{row}");
    }
}
