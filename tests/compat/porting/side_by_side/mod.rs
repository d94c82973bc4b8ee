//! Runs a hand-written `SET NX EX` lock, rslock and each port of `docs/migrating.md` through the
//! same situations on real servers, and compares the outcomes with `outcomes.txt`. That page and
//! the README show some of its rows.
//!
//! The exact times, and leases that last for a day, are checked on virtual time: in
//! `tests/simulation/scenarios/one_server.rs` and `tests/memory/one_server/`.

mod client;
#[path = "../../../../docs/samples/ports/mod.rs"]
#[expect(dead_code, reason = "`renew` and `settled` are tested on virtual time")]
mod ports;
mod situations;

use futures::FutureExt;
use futures::future::join_all;

use self::client::Lock;
use self::situations::*;

const HEAD: &str = "\
| situation | `SET NX EX 900` | rslock | the recipe | with `hold` | with the old TTL |
|---|---|---|---|---|---|
";

/// The table's column for one lock, with the name of each row. The situations mostly wait, so they
/// run at the same time.
async fn column(lock: Lock) -> Vec<(&'static str, String)> {
    let (start, short_stall, long_stall, empty, kept, cut_off, crash_or_hang, scriptless, mixed) = tokio::join!(
        three_start_with_their_server(lock).boxed_local(),
        stall(lock, 12).boxed_local(),
        stall(lock, 60).boxed_local(),
        restart(lock, false).boxed_local(),
        restart(lock, true).boxed_local(),
        restart_while_cut_off(lock).boxed_local(),
        crash_or_hang(lock).boxed_local(),
        without_scripts(lock).boxed_local(),
        beside_old_clients(lock).boxed_local(),
    );
    let [held_in_stall, request_in_short_stall] = short_stall;
    let [held_in_long_stall, request_in_long_stall] = long_stall;
    assert_eq!(held_in_stall, held_in_long_stall, "{lock:?}");
    let [held_in_restart, request_after_restart] = empty;
    let [held_with_data, request_with_data] = kept;
    let [crash, hang] = crash_or_hang;
    vec![
        (
            "three processes ask for one lock as the server starts",
            start,
        ),
        (
            "the server hangs for 12 or 60 s while you hold a lock",
            held_in_stall,
        ),
        (
            "you ask for a free lock while the server hangs for 12 s",
            request_in_short_stall,
        ),
        (
            "you ask for a free lock while the server hangs for 60 s",
            request_in_long_stall,
        ),
        (
            "the server restarts from a snapshot while you hold a lock",
            held_with_data,
        ),
        (
            "you ask for a free lock just after a restart from a snapshot",
            request_with_data,
        ),
        (
            "the server restarts empty while you hold a lock",
            held_in_restart,
        ),
        (
            "the server restarts empty while the holder is frozen or cut off",
            cut_off,
        ),
        (
            "you ask for a free lock just after the server restarts empty",
            request_after_restart,
        ),
        ("how long a crashed holder blocks others", crash),
        (
            "how long a live holder blocks others if it never releases",
            hang,
        ),
        ("the server forbids Lua scripts", scriptless),
        ("your old `SET NX` code uses the same lock", mixed),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn the_manuals_table_shows_what_each_lock_does() {
    use Lock::*;
    let mut columns =
        join_all([ByHand, Rslock, Guard, Stoppable, Unstoppable, ByName, Lease].map(column)).await;
    // The page has one column for the last three. A lease differs only in that it has no end, but its
    // first extension comes too late for this test.
    for same in columns.split_off(5) {
        assert_eq!(same, columns[4]);
    }

    let mut table = HEAD.to_owned();
    for (row, (name, _)) in columns[0].iter().enumerate() {
        let cells: Vec<&str> = columns.iter().map(|column| &*column[row].1).collect();
        table += &format!("| {name} | {} |\n", cells.join(" | "));
    }
    assert_eq!(table, include_str!("outcomes.txt"));

    // The page has some of these rows. So has the README, with the first three locks.
    let page = include_str!("../../../../docs/migrating.md");
    assert!(page.contains(HEAD));
    for text in [page, include_str!("../../../../README.md")] {
        let (_, excerpt) = text.split_once("| situation |").unwrap();
        for row in excerpt.lines().skip(2).take_while(|row| !row.is_empty()) {
            assert!(table.lines().any(|line| line.starts_with(row)), "{row}");
        }
    }
}
