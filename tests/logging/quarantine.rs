//! A master's quarantine is logged once, and so is a request whose long TTL makes it wait longer.

use std::time::Duration;

use crate::collector::Log;
use crate::helpers::*;
use crate::support::client;
use crate::support::server::Server;
use crate::support::wait::{LONG_TTL, eventually};

#[tokio::test]
async fn the_quarantine_after_an_outage_is_logged_once() {
    let log = Log::of_process();
    let mut server = Server::start().await;
    let address = server.addr();
    server.kill();
    let builder = redquorum::Redlock::builder().masters([server.url()]);
    let redlock = client::cold(builder.ttl(Duration::from_secs(3)));
    redlock.masters().await;
    let count = |words| log.count(address, words);
    eventually("the outage is logged", async || count("no vote") > 0).await;
    server.restart().await;
    eventually("the return is logged", async || count("votes again") > 0).await;
    assert_eq!(count("in quarantine"), 1);
}

#[tokio::test]
async fn an_outage_during_a_quarantine_is_logged() {
    let log = Log::of_process();
    let mut server = Server::start().await;
    let address = server.addr();
    let builder = redquorum::Redlock::builder().masters([server.url()]);
    let redlock = client::cold(builder.ttl(LONG_TTL));
    redlock.masters().await;
    let count = |words| log.count(address, words);
    eventually("the quarantine is logged", async || {
        count("the server has just started, taken over or lost its data, so it grants no locks for")
            > 0
    })
    .await;
    assert_eq!(count("no vote"), 0);
    server.kill();
    eventually("the outage is logged", async || count("no vote") > 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_request_that_waits_because_of_its_long_ttl_says_so() {
    let (log, _logging) = Log::of_thread();
    let masters = masters::<1>();
    restart(&masters[0]);
    let request = redlock(&masters).lock(KEY).ttl(ms(900_000));
    drop(request.wait(Duration::MAX).await.unwrap());
    for part in ["a TTL of 15 min", "because a held lock is extended"] {
        assert_eq!(log.lines_with(part).len(), 1, "{:?}", log.lines());
    }
}
