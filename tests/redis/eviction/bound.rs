//! The ledger takes at most about a quarter of a server's memory.

use std::time::Duration;

use futures::future::join_all;
use redquorum::{HoldError, MarkerIncident, Outcome, Redlock, Risk};

use super::*;
use crate::acl::{documented, set_user};
use crate::quarantine::incomplete_info::imitated;
use crate::support;
use crate::support::fleet::Fleet;
use crate::support::imitation::Imitation;
use crate::support::kind::DAY;
use crate::support::shards::{DEFAULTS, Shards};

const MB: u64 = 1 << 20;

/// How many jobs run at a time.
const AT_ONCE: usize = 32;

fn small_cache(size: &str) -> [&str; 4] {
    ["--maxmemory", size, "--maxmemory-policy", "volatile-lru"]
}

/// An application that keeps its cache full.
struct Application {
    connection: redis::aio::MultiplexedConnection,
    written: usize,
}

impl Application {
    async fn fill(server: &Server) -> Self {
        let mut application = Self {
            connection: server.connection().await,
            written: 0,
        };
        while server.info("stats", "evicted_keys").await.unwrap() == "0" {
            application.write().await;
        }
        application
    }

    async fn write(&mut self) {
        let mut writes = redis::pipe();
        for number in self.written..self.written + AT_ONCE {
            writes.set_ex(format!("cached:{number}"), &[0; 1_000][..], 3_600);
        }
        self.written += AT_ONCE;
        let written = writes.exec_async(&mut self.connection).await;
        written.expect("the application's writes succeed");
    }

    /// Not by a script, because from Redis 8 on a script's garbage counts as used memory.
    async fn entries(&self, server: &Server) -> usize {
        server.ask::<Vec<String>>("KEYS cached:*").await.len()
    }
}

/// The jobs of a queue consumer. Every other one counts only if it succeeds.
struct Jobs<'a> {
    redlock: &'a Redlock,
    name_length: usize,
    life: Duration,
}

impl<'a> Jobs<'a> {
    fn of(redlock: &'a Redlock) -> Self {
        Self {
            redlock,
            name_length: 8,
            life: DAY,
        }
    }

    async fn run(&self, number: usize) -> Result<Outcome<()>, HoldError> {
        let name = format!("{number:0width$}", width = self.name_length);
        let job = self.redlock.lock(name).once("apply", self.life);
        let job = [job.clone(), job.until_success()][number % 2].clone();
        job.run(async |_| Ok(())).await
    }

    async fn run_some(&self, first: usize) -> Vec<Result<Outcome<()>, HoldError>> {
        join_all((first..first + AT_ONCE).map(|number| self.run(number))).await
    }

    /// Returns a number below which all jobs have run, and the first refusal.
    async fn run_until_refused(&self, application: &mut Application) -> (usize, HoldError) {
        for first in (0..).step_by(AT_ONCE) {
            application.write().await;
            for outcome in self.run_some(first).await {
                match outcome {
                    Ok(outcome) => assert_eq!(outcome, Outcome::Ran(())),
                    Err(error) => return (first, error),
                }
            }
        }
        unreachable!()
    }
}

async fn size_of_ledger(server: &Server) -> u64 {
    let keys: Vec<String> = server.ask(&format!("KEYS *{LEDGER}")).await;
    server
        .ask(&format!("MEMORY USAGE {} SAMPLES 0", keys[0]))
        .await
}

async fn assert_is_good_guest(server: &Server, memory: u64, builder: Builder, name_length: usize) {
    let mut application = Application::fill(server).await;
    let entries = application.entries(server).await;
    let redlock = connect(patient(builder)).await;
    let jobs = Jobs {
        name_length,
        ..Jobs::of(&redlock)
    };
    let running = Kind::OnceUntilSuccess.call(&redlock, "running");
    let running = running.acquire(LIMIT).await.unwrap();

    let (count, refusal) = jobs.run_until_refused(&mut application).await;
    assert!(refusal.is_permanent(), "{refusal}");
    assert_contains!(
        refusal,
        "ledger",
        "B and is limited to a quarter",
        "risk `eviction`"
    );
    let size = size_of_ledger(server).await;
    let for_data = memory - 2 * MB;
    let about_a_quarter = for_data / 6..for_data * 3 / 8;
    assert!(about_a_quarter.contains(&size), "{size} after {count}");

    running.release().await.unwrap();
    for _ in 0..entries / AT_ONCE {
        application.write().await;
    }
    let left = application.entries(server).await;
    assert!(3 * left >= entries, "{left} of {entries}");
    redlock.lock("a").await.unwrap().release().await.unwrap();
    let again = Kind::OnceUntilSuccess.call(&redlock, "running");
    assert!(again.acquire_or_skip(LIMIT.into()).await.unwrap().is_none());
    for first in (0..count).step_by(AT_ONCE) {
        for outcome in jobs.run_some(first).await {
            assert_eq!(outcome.unwrap(), Outcome::AlreadyRan);
        }
    }
}

#[tokio::test]
async fn new_runs_are_refused_before_the_ledger_pushes_out_the_cache() {
    for name_length in [8, 1_000] {
        let server = Server::start_with(&small_cache("4mb")).await;
        assert_is_good_guest(&server, 4 * MB, server.builder(), name_length).await;
    }
}

#[tokio::test]
#[ignore = "runs 40 000 jobs twice"]
async fn long_a_cache_of_64_mb_keeps_its_entries_too() {
    let server = Server::start_with(&small_cache("64mb")).await;
    assert_is_good_guest(&server, 64 * MB, server.builder(), 8).await;
}

#[tokio::test]
async fn the_bound_needs_only_the_documented_acl_line() {
    let server = Server::start_with(&small_cache("4mb")).await;
    set_user(&server, &documented(0)).await;
    let url = format!("redis://redquorum:password@{}", server.addr());
    let builder = support::builder().masters([url]).key_prefix("lock:");
    assert_is_good_guest(&server, 4 * MB, builder, 200).await;
}

#[tokio::test]
async fn a_server_that_hides_its_limit_shows_it_by_evicting() {
    let server = Server::start_with(&small_cache("4mb")).await;
    let url = imitated(&server, Imitation::without(&["maxmemory"])).await;
    assert_is_good_guest(&server, 4 * MB, support::builder().masters([url]), 200).await;
}

/// The sample is random, so this checks only that the refusal comes in time.
#[tokio::test]
async fn the_ledgers_of_all_slots_count_together() {
    let shards = Shards::start_with(1, 0, &[DEFAULTS, &small_cache("16mb")].concat()).await;
    let server = &shards.nodes[0];
    let mut application = Application::fill(server).await;
    let builder = support::builder().masters(shards.urls());
    let redlock = connect(patient(builder).accept_risk(Risk::KeyPrefix)).await;
    let jobs = Jobs {
        name_length: 500,
        ..Jobs::of(&redlock)
    };
    let (count, refusal) = jobs.run_until_refused(&mut application).await;
    assert_contains!(refusal, "ledger", "a quarter");
    assert!(count > 500, "{count}");
    redlock.lock("a").await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn new_runs_start_again_once_markers_have_expired() {
    let server = Server::start_with(&small_cache("4mb")).await;
    let redlock = connect(patient(server.builder())).await;
    let jobs = Jobs::of(&redlock);
    store_copies(&server, 0..3_000, DAY).await;
    assert_contains!(jobs.run(0).await.unwrap_err(), "ledger");
    let states = redlock.masters().await;
    assert_contains!(states.warnings()[0], "new runs are refused from 5");
    let forecast = states.marker_forecast(MarkerIncident::MemoryPressure);
    assert_contains!(forecast.detail, "takes about 1.");

    server.run(&format!("DEL {LEDGER}")).await;
    store_copies(&server, 0..3_000, Duration::from_secs(1)).await;
    eventually("a job runs", async || jobs.run(0).await.is_ok()).await;
}

#[tokio::test]
async fn with_the_risk_accepted_a_run_past_the_bound_gets_no_copy() {
    let server = Server::start_with(&small_cache("4mb")).await;
    let redlock = connect(patient(server.builder()).accept_risk(Risk::Eviction)).await;
    let jobs = Jobs::of(&redlock);
    let run_all = async |first, expected| {
        for outcome in jobs.run_some(first).await {
            assert_eq!(outcome.unwrap(), expected);
        }
        redlock.settled().await;
    };
    run_all(0, Outcome::Ran(())).await;
    assert_eq!(members(&server).await, 2 * AT_ONCE);
    store_copies(&server, 0..3_000, DAY).await;
    let before = members(&server).await;
    run_all(AT_ONCE, Outcome::Ran(())).await;
    run_all(AT_ONCE, Outcome::AlreadyRan).await;
    assert_eq!(members(&server).await, before);
}

#[tokio::test]
async fn a_full_minority_neither_stops_jobs_nor_gets_their_markers() {
    let fleet = Fleet::start_with(3, &small_cache("100mb")).await;
    fleet[0].run("CONFIG SET maxmemory 4mb").await;
    store_copies(&fleet[0], 0..3_000, DAY).await;
    let redlock = connect(patient(fleet.builder())).await;
    for expected in [Outcome::Ran(()), Outcome::AlreadyRan] {
        for outcome in Jobs::of(&redlock).run_some(0).await {
            assert_eq!(outcome.unwrap(), expected);
        }
    }
    redlock.settled().await;
    assert_eq!(members(&fleet[0]).await, 6_000);
}
