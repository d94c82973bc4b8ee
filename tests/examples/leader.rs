//! `examples/leader.rs`: three workers whose batches outlast the TTL.

use std::time::Duration;

use rustix::process::Signal;

use crate::masters::Masters;
use crate::program::{Log, Program};
use crate::support::wait::{LIMIT, until_some};

const BEGINS: &str = "a batch begins";
const ENDS: &str = "item 12 of 12 is done";

/// A line that a worker printed during a batch.
#[derive(Clone, Debug)]
struct Work {
    worker: usize,
    term: u64,
    what: String,
}

/// All work so far. Panics if a former leader has worked after its successor had begun.
fn work(log: &Log) -> Vec<Work> {
    let parse = |line: &String| {
        let (worker, rest) = line.strip_prefix("worker-")?.split_once(" in term ")?;
        let (term, what) = rest.split_once(": ").unwrap();
        Some(Work {
            worker: worker.parse().unwrap(),
            term: term.parse().unwrap(),
            what: what.to_owned(),
        })
    };
    let work: Vec<_> = log.lines().iter().filter_map(parse).collect();
    for pair in work.windows(2) {
        let is_same_leader = (pair[0].worker, pair[0].term) == (pair[1].worker, pair[1].term);
        let is_successor = pair[0].term < pair[1].term && pair[1].what == BEGINS;
        assert!(is_same_leader || is_successor, "two are at work: {pair:?}");
    }
    work
}

/// Waits for the first such line of a term after this one.
async fn after(log: &Log, term: u64, what: &str) -> Work {
    let is_it = |work: &Work| work.term > term && work.what == what;
    let found = until_some(LIMIT, async || work(log).into_iter().find(is_it)).await;
    found.unwrap_or_else(|| panic!("never after term {term}: {what}"))
}

/// For each outage, says whether the masters are killed, or only stopped.
async fn three_workers(outages: &[bool]) {
    let mut masters = Masters::start(&[]).await;
    let log = Log::new();
    let mut workers = [0, 1, 2].map(|number| {
        let name = format!("worker-{number}");
        Program::start(masters.example("leader").arg(name), &log)
    });
    let mut leader = after(&log, 0, BEGINS).await;
    for &are_killed in outages {
        let finished = masters.with_faults(after(&log, leader.term - 1, ENDS));
        assert_eq!(finished.await.term, leader.term, "a quorum has worked");
        masters.outage(Duration::from_secs(12), are_killed).await;
        leader = after(&log, leader.term, BEGINS).await;
        assert!(workers.iter_mut().all(Program::is_running));
    }

    let successor = masters.with_faults(async {
        workers[leader.worker].signal(Signal::TERM);
        assert!(workers[leader.worker].exit().await.success());
        after(&log, leader.term, BEGINS).await
    });
    let successor = successor.await;
    let term = work(&log).into_iter().filter(|it| it.term == leader.term);
    let batch: Vec<_> = term.map(|work| work.what).collect();
    assert!(batch.len() == 13 && batch[12] == ENDS, "{batch:?}");

    let candidate = &mut workers[3 - leader.worker - successor.worker];
    candidate.signal(Signal::INT);
    assert!(candidate.exit().await.success());
    let batches = log.count(BEGINS);
    let finished = log.count(ENDS);
    println!(
        "{batches} batches, {finished} finished; {} faults of masters, {} of them outages",
        masters.faults,
        outages.len()
    );
}

#[tokio::test]
async fn one_works_at_a_time_none_exits_in_an_outage_and_sigterm_lets_the_batch_finish() {
    three_workers(&[false]).await;
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_workers_outlast_many_outages() {
    three_workers(&[false, true].repeat(3)).await;
}
