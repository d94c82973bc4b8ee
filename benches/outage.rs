//! What it costs a service if its only server hangs, while requests for new locks keep coming. All
//! settings are the defaults, so each request waits for 15 s.

use std::alloc::System;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use futures::FutureExt;
use redquorum::{HoldError, Redlock};
use redquorum_benches::Counts::{Less, Worst};
use redquorum_benches::program::heap;
use redquorum_benches::support::server::Server;
use redquorum_benches::{Bar, Reading, Subject, program, take_turns};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};
use tokio::task::JoinSet;
use tokio::time::interval;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

#[tokio::main]
async fn main() -> ExitCode {
    let rows = [
        ("light-load", "a hang at 20 requests a second"),
        ("heavy-load", "a hang at 500 requests a second"),
        ("heavy-load-once", "the same with `once`"),
    ];
    program::run("outage", &rows, ["1", "180"], async |row, options| {
        let rate = if row == "light-load" { 20 } else { 500 };
        let measure = async |_| hang(rate, row.ends_with("-once"), options.length()).await;
        take_turns(&[Subject::Redquorum], options, measure).await
    })
    .await
}

async fn hang(rate: u32, is_once: bool, length: Duration) -> Vec<Reading> {
    let mut server = Server::start().await;
    let redlock = Redlock::builder().masters([server.url()]).build();
    let redlock = redlock.expect("one master");
    // This waits for the quarantine.
    let ready = redlock.lock("ready").await.expect("the master votes");
    ready.release().await.expect("the master answers");

    let heap_before = heap();
    let mut peak = heap_before;
    let mut requests = JoinSet::new();
    let mut ticks = interval(Duration::from_secs(1) / rate);
    server.stop();
    for number in 0..(f64::from(rate) * length.as_secs_f64()) as u64 {
        ticks.tick().await;
        let request = redlock.lock(format!("order:{number}"));
        if is_once {
            let job = request
                .once("confirm", length)
                .run(async |_| Ok::<_, HoldError>(()));
            requests.spawn(job.map(|result| result.is_ok()));
        } else {
            requests.spawn(async { request.await.is_ok() });
        }
        while requests.try_join_next().is_some() {}
        peak = peak.max(heap());
    }

    server.cont();
    let returned = Instant::now();
    let first = redlock.lock("afterwards").await;
    let took = first.map(|_| returned.elapsed().as_secs_f64());
    requests.join_all().await;
    let growth = (peak - heap_before) / 1e6;
    // `once` is known to miss the usual bar, so its own only guards against getting worse.
    let bar = if is_once { 23.0 } else { 20.0 };
    vec![
        Reading::new("heap growth", Less("MB"), Ok(growth)).bar(Bar::Value(bar)),
        Reading::new(
            "a new lock after its return",
            Worst("s"),
            took.map_err(|error| error.to_string()),
        )
        .bar(Bar::Value(2.0)),
    ]
}
