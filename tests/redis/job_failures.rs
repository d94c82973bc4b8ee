//! The record of a job's failures on restricted, sharded and full servers.

use redquorum::{HoldError, Outcome, Redlock};

use crate::acl::{denied, documented, set_user};
use crate::support::client::{cold, connect, patient};
use crate::support::kind::DAY;
use crate::support::server::Server;
use crate::support::shards::Shards;
use crate::support::{self, inspect};

const RECORD: &str = "lock:{job}:once:run:run:since";

/// Runs the job with a section that fails after this work.
async fn fail_after(redlock: &Redlock, work: impl Future<Output = ()>) {
    let job = redlock.lock("job").once("run", DAY).until_success();
    let failing = job.run(async |_| -> anyhow::Result<()> {
        work.await;
        anyhow::bail!("declined")
    });
    assert_eq!(failing.await.unwrap_err().to_string(), "declined");
    redlock.settled().await;
}

async fn assert_counts_two_failures(redlock: &Redlock, operator: &Redlock) {
    fail_after(redlock, async {}).await;
    fail_after(redlock, async {}).await;
    let run = operator.last_runs("job").await.unwrap().failure.unwrap();
    assert_eq!((run.count, run.origin.pid), (2, std::process::id()));
    assert!((DAY / 2..=DAY).contains(&run.remaining), "{run:?}");
}

async fn assert_succeeds(redlock: &Redlock) {
    let job = redlock.lock("job").once("run", DAY).until_success();
    let ran = job.run(async |_| Ok::<_, HoldError>(())).await;
    assert_eq!(ran.unwrap(), Outcome::Ran(()));
}

async fn client(server: &Server) -> Redlock {
    connect(server.builder().key_prefix("lock:")).await
}

#[tokio::test]
async fn the_documented_acl_line_is_enough() {
    let server = Server::start().await;
    set_user(&server, &documented(0)).await;
    let url = format!("redis://redquorum:password@{}", server.addr());
    let redlock = cold(patient(
        support::builder().masters([url]).key_prefix("lock:"),
    ));
    redlock.lock("a").await.unwrap().release().await.unwrap();
    let before = denied(&server).await;
    assert_counts_two_failures(&redlock, &client(&server).await).await;
    assert_eq!(denied(&server).await, before);
}

#[tokio::test]
async fn a_cluster_keeps_the_record() {
    let shards = Shards::start(3, 0).await;
    let builder = support::builder().cluster(shards.urls(), 3);
    let redlock = connect(builder.key_prefix("lock:")).await;
    assert_counts_two_failures(&redlock, &redlock).await;
}

#[tokio::test]
async fn a_small_full_cache_keeps_the_record_without_a_copy() {
    let cache = ["--maxmemory", "4mb", "--maxmemory-policy", "volatile-lru"];
    let server = Server::start_with(&cache).await;
    let redlock = client(&server).await;
    server
        .run(&format!("SET entry {}", "x".repeat(10_000)))
        .await;
    let dump: Vec<u8> = server.ask("DUMP entry").await;
    // The entries have been idle for a minute, so the server evicts them before the record.
    let mut keys = 0..;
    while server.info("stats", "evicted_keys").await.unwrap() == "0" {
        let mut entry = redis::cmd("RESTORE");
        entry.arg((keys.next(), 3_600_000, &dump, "IDLETIME", 60));
        let _: () = inspect::ask(&server.url(), &entry).await;
    }
    assert_counts_two_failures(&redlock, &redlock).await;
    let ledger: Vec<String> = server.ask("ZRANGE lock:{ledger-0}:since 0 -1").await;
    assert_eq!(ledger, [""; 0]);
    assert_succeeds(&redlock).await;
}

#[tokio::test]
async fn a_server_that_fills_up_during_the_run_stores_the_record() {
    let server = Server::start().await;
    let redlock = client(&server).await;
    fail_after(&redlock, server.run("CONFIG SET maxmemory 1")).await;
    let record = String::from_utf8(server.get(RECORD).await.unwrap()).unwrap();
    assert!(record.ends_with("-failed-1"), "{record}");
}

#[tokio::test]
async fn a_server_that_refuses_the_record_changes_no_result() {
    let server = Server::start().await;
    let redlock = client(&server).await;
    fail_after(&redlock, server.run("ACL SETUSER default -set")).await;
    assert_eq!(server.get(RECORD).await, None);
    server.run("ACL SETUSER default +set").await;
    assert_succeeds(&redlock).await;
}

#[tokio::test]
async fn s21_other_data_at_the_key_of_the_record_stays() {
    for (command, value) in [("SET", "import-failed-3"), ("RPUSH", "entry")] {
        let server = Server::start().await;
        server.run(&format!("{command} {RECORD} {value}")).await;
        let dump = format!("DUMP {RECORD}");
        let before: Vec<u8> = server.ask(&dump).await;
        let redlock = client(&server).await;
        fail_after(&redlock, async {}).await;
        assert_eq!(server.ask::<Vec<u8>>(&dump).await, before);
        assert_eq!(server.ask::<i64>(&format!("PTTL {RECORD}")).await, -1);
        assert_succeeds(&redlock).await;
    }
}
