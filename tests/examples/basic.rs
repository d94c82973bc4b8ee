//! `examples/basic.rs` on masters that have just started.

use std::time::Duration;

use redquorum::{Builder, Redlock};
use tokio::time::{Instant, sleep};

use crate::masters::Masters;
use crate::program::{Log, Program, example};
use crate::support::server::Server;
use crate::support::wait::{LONG_TTL, eventually};
use crate::textbook::KEY;

#[tokio::test]
async fn basic_with_a_comma_in_the_password() {
    let masters = Masters::start(&["--requirepass", "se,cret"]).await;
    let log = Log::new();
    let mut basic = Program::start(&mut masters.example("basic"), &log);
    assert!(basic.exit().await.success());
    assert_eq!(log.count("the stock is updated"), 1);
    assert_eq!(log.count("so it grants no locks for"), 3);
    assert_eq!(
        log.count("in a test, and only there, add ?restart_quarantine=false"),
        3
    );
    assert_eq!(log.count("with `redis_clients`"), 3);
}

#[tokio::test]
async fn it_waits_for_the_holder() {
    let server = Server::start().await;
    let holder = server.builder().connect().await.unwrap();
    let guard = holder.lock(KEY).ttl(LONG_TTL).await.unwrap();
    let url = format!("{}?restart_quarantine=false", server.url());
    let log = Log::new();
    let mut basic = Program::start(example("basic").env("REDQUORUM_MASTERS", url), &log);
    eventually("it has joined the queue", async || {
        let keys = server.keys().await;
        keys.iter().any(|key| key.ends_with(b":queue"))
    })
    .await;
    assert_eq!(log.count("the stock is updated"), 0);
    guard.release().await.unwrap();
    assert!(basic.exit().await.success());
    assert_eq!(log.count("the stock is updated"), 1);
}

#[tokio::test]
async fn without_the_variable_it_fails_and_names_it() {
    let mut command = example("basic");
    command.env_remove("REDQUORUM_MASTERS");
    let log = Log::new();
    let mut basic = Program::start(command.env_remove("REDQUORUM_CONFIG"), &log);
    assert_eq!(basic.exit().await.code(), Some(1));
    assert_contains!(log.lines()[0], "REDQUORUM_MASTERS: no masters are named");
    assert_eq!(log.count("the stock is updated"), 0);
}

/// The example's `main`, with other work.
async fn program(builder: Builder, work: impl Future<Output = ()>) -> anyhow::Result<()> {
    let redlock = builder.key_prefix("lock:").connect().await?;

    let updating = redlock.lock("stock:42").run(async |_lease| {
        work.await;
        anyhow::Ok(())
    });
    updating.await
}

#[test]
fn the_program_here_differs_from_the_example_only_in_its_work() {
    let example = include_str!("../../examples/basic.rs");
    let (_set_up, code) = example.split_once("let redlock").unwrap();
    let work = code.lines().find(|line| line.contains("// your work"));
    let code = code.replace(work.unwrap().trim(), "work.await;");
    assert_contains!(include_str!("basic.rs"), code.as_str());
}

#[tokio::test]
async fn the_lock_is_kept_through_30_s_of_work() {
    let server = Server::start().await;
    let rival = Redlock::builder().masters([server.url()]).build().unwrap();
    let mut has_worked = false;
    let work = async {
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(30) {
            sleep(Duration::from_millis(250)).await;
            let refusal = rival.lock(KEY).fail_if_busy().await.unwrap_err();
            assert!(refusal.is_busy(), "{refusal}");
        }
        has_worked = true;
    };
    let builder = Redlock::builder().masters([server.url()]);
    program(builder, work).await.unwrap();
    assert!(has_worked);
    assert_eq!(server.get(KEY).await, None);
}
