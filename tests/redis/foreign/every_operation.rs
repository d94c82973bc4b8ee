//! Every operation, with every type of data at every key that it touches, also under the ACL lines
//! that releases have documented.
//!
//! A seed decides which cases run side by side, and which masters have the data. `SEED=7` sets
//! another.

use std::panic::AssertUnwindSafe;

use futures::future::join_all;
use futures::{FutureExt, StreamExt, stream};
use redquorum::{Builder, Redlock};
use tokio::time::timeout;
use tracing::level_filters::LevelFilter;
use tracing::subscriber::{NoSubscriber, set_default};

use super::builder;
use super::helpers::case::{Case, Operation};
use super::helpers::data::{Data, assert_hidden};
use super::helpers::key::kinds;
use crate::support::client::connect;
use crate::support::fleet::Fleet;
use crate::support::kind::Kind;
use crate::support::rng::Rng;
use crate::support::server::Server;
use crate::support::wait::LIMIT;

/// Most of the running cases sleep until a waiter polls.
const CONCURRENCY: usize = 24;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s21_no_operation_changes_or_shows_data() {
    let log = tempfile::NamedTempFile::new().unwrap();
    // While there is only one dispatcher, tracing disables the events that another thread reaches
    // first.
    let _second = tracing::Dispatch::new(NoSubscriber::new());
    let subscriber = tracing_subscriber::fmt().with_max_level(LevelFilter::TRACE);
    let _logging = set_default(subscriber.with_writer(log.reopen().unwrap()).finish());

    let fleet = Fleet::start(3).await;
    run(&fleet, &fleet.urls(), true, cases(|_, _| true)).await;

    redquorum::simulation::wait_for_log();
    let log = std::fs::read_to_string(log.path()).unwrap();
    assert!(!log.is_empty());
    log.lines().for_each(|line| assert_hidden(&line));
}

fn seed() -> u64 {
    std::env::var("SEED").map_or(0, |seed| seed.parse().expect("SEED is a number"))
}

/// The selected operations with all data, shuffled.
fn cases(select: impl Fn(Kind, Operation) -> bool) -> Vec<(Kind, Operation, Data)> {
    let mut cases = Vec::new();
    for kind in kinds() {
        for operation in Operation::all(kind) {
            if select(kind, operation) {
                cases.extend(Data::all().map(|data| (kind, operation, data)));
            }
        }
    }
    let mut rng = Rng::of(seed());
    cases.sort_by_cached_key(|_| rng.number());
    cases
}

/// Runs the cases on three masters, which clients reach at `urls`. Panics with a list of all that
/// failed.
async fn run(
    fleet: &Fleet,
    urls: &[String],
    can_classify: bool,
    cases: Vec<(Kind, Operation, Data)>,
) {
    let masters = join_all(fleet.iter().map(Server::connection)).await;
    // Where the masters differ, each answer is needed, so none may be skipped as slow.
    let of_one = clients(builder(&urls[..1]).master_timeout(LIMIT)).await;
    let of_three = clients(builder(urls).master_timeout(LIMIT)).await;
    // A detach tries to repair a minority for a whole master timeout.
    let detaching = clients(builder(urls)).await;
    let run_case = async |(number, (kind, operation, data))| {
        let (layout, clients, occupied, blocks_quorum) =
            match Rng::of(seed() ^ number as u64).index(9) {
                master @ 0..3 if operation == Operation::Detach => {
                    ("1 of 3", &detaching, &masters[master..=master], false)
                }
                master @ 0..3 => ("1 of 3", &of_three, &masters[master..=master], false),
                3..5 => ("2 of 3", &of_three, &masters[1..], true),
                5..7 => ("3 of 3", &of_three, &masters[..], true),
                _ => ("1 of 1", &of_one, &masters[..1], true),
            };
        let name = format!("case-{number:04}");
        let label = format!("{kind:?}, {operation:?}, {data:?} on {layout}");
        let snapshots = Vec::new();
        let mut case = Case {
            name,
            kind,
            data,
            clients,
            masters: &masters[..clients[0].addresses().count()],
            occupied,
            blocks_quorum,
            can_classify,
            snapshots,
        };
        let failure = failure_of(&label, Box::pin(case.run(operation))).await;
        (label, failure, case.snapshots)
    };
    let running = stream::iter(cases.into_iter().enumerate()).map(run_case);
    let outcomes: Vec<_> = running.buffer_unordered(CONCURRENCY).collect().await;
    let all = of_one.iter().chain(&of_three).chain(&detaching);
    join_all(all.map(Redlock::settled)).await;

    let mut failures = Vec::new();
    for (label, failure, snapshots) in outcomes {
        let checks = snapshots
            .into_iter()
            .map(|snapshot| snapshot.assert_unchanged());
        failures.extend(failure);
        failures.extend(failure_of(&label, join_all(checks)).await);
    }
    failures.sort();
    assert!(
        failures.is_empty(),
        "{} failures with SEED={}:\n{}",
        failures.len(),
        seed(),
        failures.join("\n")
    );
}

/// A client with an owner label also looks up who holds a lock that is taken.
async fn clients(builder: Builder) -> [Redlock; 3] {
    [
        connect(builder.clone()).await,
        connect(builder.clone().owner("holder")).await,
        connect(builder.owner("impatient")).await,
    ]
}

async fn failure_of(label: &str, check: impl Future) -> Option<String> {
    match timeout(LIMIT, AssertUnwindSafe(check).catch_unwind()).await {
        Ok(Ok(_)) => None,
        Ok(Err(panic)) => {
            let message = panic.downcast_ref().map_or("panicked", String::as_str);
            Some(format!("{label}: {message}"))
        }
        Err(_) => Some(format!("{label}: hangs")),
    }
}

const PLAIN_7C263DC: &str = "~lock:* -@all +client|id +client|kill +client|tracking +client|caching +info +ping \
    +set +get +del +pexpire +eval +evalsha +script|load";
const FENCED_7C263DC: &str = "~{lock:* +exists +hgetall +hincrby +time";

/// The line of ca9a13c. That of 9b23a16 lacks `resetchannels`, which is the default from Redis 7
/// on.
const PLAIN: &str = "~lock:* ~{lock:* resetchannels &redquorum:* -@all +client|id +client|kill +client|tracking \
    +client|caching +info +ping +set +get +del +pexpire +pttl +time +eval +evalsha +script|load +subscribe +publish \
    +zadd +zrange +zrem";
const FENCED: &str = "+exists +hgetall +hincrby";
const SHARED: &str = "+exists +type +pexpireat +zscore +zremrangebyscore +zrangebyscore";
const LISTING: &str = "+mget +scan";

/// The most cases for one ACL. The seed selects them.
const SAMPLE: usize = 500;

async fn run_under(lines: &[&str], select: impl Fn(Kind, Operation) -> bool) {
    let fleet = Fleet::start(3).await;
    let rules = lines.join(" ");
    let mut urls = Vec::new();
    for server in fleet.iter() {
        server
            .run(&format!("ACL SETUSER redquorum on >password {rules}"))
            .await;
        urls.push(format!("redis://redquorum:password@{}", server.addr()));
    }
    let mut cases = cases(select);
    cases.truncate(SAMPLE);
    run(&fleet, &urls, rules.contains("+pttl"), cases).await;
}

fn is_in_7c263dc(operation: Operation) -> bool {
    use Operation::*;
    matches!(
        operation,
        Acquire(_) | Wait(_) | KeepWaiting(_) | Extend | Release | Drop
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s21_under_the_first_line_of_7c263dc() {
    run_under(&[PLAIN_7C263DC], |kind, operation| {
        kind == Kind::Plain && is_in_7c263dc(operation)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s21_under_all_lines_of_7c263dc() {
    run_under(&[PLAIN_7C263DC, FENCED_7C263DC], |kind, operation| {
        matches!(kind, Kind::Plain | Kind::Fenced) && is_in_7c263dc(operation)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s21_under_the_first_line_of_9b23a16_and_ca9a13c() {
    run_under(&[PLAIN], |kind, operation| {
        !matches!(kind, Kind::Fenced | Kind::Election | Kind::Shared)
            && operation != Operation::List
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s21_under_all_lines_of_9b23a16() {
    run_under(&[PLAIN, FENCED, SHARED], |_, operation| {
        operation != Operation::List
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s21_under_all_lines_of_ca9a13c() {
    run_under(&[PLAIN, FENCED, SHARED, LISTING], |_, _| true).await;
}
