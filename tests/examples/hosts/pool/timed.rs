//! The three choices for a restart, on a real clock. The simulation's `one_server.rs` has the exact
//! times.

use std::time::{Duration, Instant};

use futures::future::join_all;
use tokio::time::sleep;

use super::service::{Holder, Service};
use crate::support::machine;
use crate::support::server::{DURABLE, Server};
use crate::support::wait::eventually;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Choice {
    Default,
    Flush,
    MaxPause,
}

#[derive(Clone, Copy, Debug)]
enum Stop {
    Killed,
    Clean,
}

/// The cases mostly wait, so they run side by side.
#[tokio::test]
#[ignore = "make test-hosts"]
async fn after_a_restart_locks_return_in_time_and_a_holder_has_no_rival() {
    let _alone = machine::alone().await;
    let mut cases = Vec::new();
    for choice in [Choice::Default, Choice::Flush, Choice::MaxPause] {
        cases.push(restart(choice, Stop::Killed));
        cases.push(restart(choice, Stop::Clean));
    }
    join_all(cases).await;
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn the_times_hold_for_a_service_that_has_not_locked_yet() {
    let _alone = machine::alone().await;
    let refusals = join_all([Choice::Flush, Choice::MaxPause].map(refusals_after_idling)).await;
    assert_eq!(refusals, [0, 0]);
}

async fn refusals_after_idling(choice: Choice) -> usize {
    let (mode, limit) = mode_and_limit(choice);
    let mut server = start_server(choice).await;
    // The first quarantine has to pass without a client, which would leave its mark.
    sleep(Duration::from_secs(12)).await;
    let (service, idling) = Service::idle(mode, &server.url()).await;
    server.restart().await;
    sleep(limit).await;
    drop(idling);
    service.has("imported").await;
    service.count("retrying") + service.count("failed")
}

fn mode_and_limit(choice: Choice) -> (&'static str, Duration) {
    match choice {
        Choice::Default => ("ported", Duration::from_secs(12)),
        Choice::Flush => ("ported", Duration::from_secs(2)),
        Choice::MaxPause => ("max-pause", Duration::from_secs(5)),
    }
}

async fn restart(choice: Choice, stop: Stop) {
    let (mode, limit) = mode_and_limit(choice);
    let mut server = start_server(choice).await;
    let url = server.url();
    let running = Service::start(mode, &url, "running");
    let holder = Holder::start(mode, &url, "held").await;
    let rival = Service::start(mode, &url, "held");
    running.has("imported").await;
    rival.has("skipped").await;

    match stop {
        Stop::Killed => server.kill(),
        Stop::Clean => server.shut_down().await,
    }
    // After this, no line is from the time before the stop.
    tokio::join!(running.more(1, "retrying"), rival.more(1, "retrying"));
    let restarted = Instant::now();
    server.restart().await;
    let new = Service::start(mode, &url, "new");
    let pause_of = async |service: &Service| {
        service.more(1, "importing").await;
        restarted.elapsed()
    };
    let pauses = join_all([pause_of(&running), pause_of(&new)]).await;
    let outcome = format!("{choice:?}, {stop:?}: a running and a new process took {pauses:?}");
    println!("{outcome}");
    assert!(pauses.iter().all(|pause| *pause <= limit), "{outcome}");

    rival.more(5, "skipped").await;
    assert_eq!(rival.count("importing"), 0, "{outcome}");
    holder.finish().await;
    rival.has("imported").await;
}

async fn start_server(choice: Choice) -> Server {
    if choice != Choice::Flush {
        // As by default, it saves a snapshot at a clean stop.
        return Server::start_with(&["--save", "3600 1"]).await;
    }
    // As on the page, persistence is turned on while it runs. The arguments stand for its file.
    let server = Server::start_with(DURABLE).await;
    server.run("CONFIG SET appendonly no").await;
    server.run("CONFIG SET appendonly yes").await;
    eventually("the file is written", async || {
        let info: String = server.ask("INFO persistence").await;
        info.contains("aof_rewrite_in_progress:0") && info.contains("aof_rewrite_scheduled:0")
    })
    .await;
    server
}
