//! What one acquire and release costs in instructions and allocations: figures that
//! don't depend on how busy the machine is.
//!
//! `make bench-instructions`. Called by itself, this program runs so many cycles in each of so many
//! tasks on one thread, after some to warm up, and prints allocations and bytes a cycle;
//! `scripts/bench-instructions` has valgrind count the instructions of two such runs of different
//! length, and divides the difference.
//!
//! | subject | what it is |
//! |---|---|
//! | `baseline` | the same commands by the redis crate alone, with `nodelay`, on five servers |
//! | `redquorum` | this library on the same servers |
//! | `fenced` | the same, with a fencing token |
//! | `memory` | this library on five masters in its own memory |

use std::alloc::System;

use clap::Parser;
use redquorum::Wait;
use redquorum_benches::{Client, Masters, Subject, TTL};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use tokio::task::JoinSet;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const WARM_UP: usize = 100;

#[derive(Parser)]
struct Args {
    subject: Subject,
    tasks: usize,
    cycles: usize,
    urls: Vec<String>,
}

#[tokio::main(flavor = "multi_thread", worker_threads = 1)]
async fn main() {
    let args = Args::parse();
    // Healthy, since everything is slow under valgrind.
    let connect = args
        .subject
        .connect(&args.urls, Masters::Healthy, Wait::Forever);
    let client = connect.await;
    run(&client, args.tasks, WARM_UP).await;
    let region = Region::new(ALLOCATOR);
    run(&client, args.tasks, args.cycles).await;
    let change = region.change();
    let a_cycle = |total: usize| total as f64 / (args.tasks * args.cycles) as f64;
    println!(
        "{:.1} {:.0}",
        a_cycle(change.allocations + change.reallocations),
        a_cycle(change.bytes_allocated)
    );
}

/// Each task has a resource of its own.
async fn run(client: &Client, tasks: usize, cycles: usize) {
    let tasks = (0..tasks).map(|task| {
        let client = client.clone();
        let resource = format!("bench:instructions:{task}");
        async move {
            for _ in 0..cycles {
                let cycle = client.hold(&resource, TTL, async {}).await;
                cycle.expect("nobody else asks");
            }
        }
    });
    tasks.collect::<JoinSet<_>>().join_all().await;
}
