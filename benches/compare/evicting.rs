//! A master that may evict keys, beside a lock by hand, which has no ledger: what the ledger costs.

use std::time::{Duration, Instant};

use redis::cmd;
use redquorum_benches::Counts::Less;
use redquorum_benches::Subject::{Baseline, Redquorum};
use redquorum_benches::support::inspect::ask;
use redquorum_benches::support::server::Server;
use redquorum_benches::{Bar, Client, Figure, Masters, Options, Reading, take_turns};

use crate::clients::{self, USUAL};
use crate::sample::Sample;

const LEDGER: &str = "{ledger-0}:since";
const HOUR: Duration = Duration::from_secs(3600);

/// Stores the copies of the markers `ARGV[1]` to `ARGV[2] - 1`, which expire in `ARGV[3]` ms.
const STORE_COPIES: &str = "
local expiry = string.format('%016.0f', redis.call('TIME')[1] * 1000 + ARGV[3])
for n = ARGV[1], ARGV[2] - 1 do
    local key = string.format('{order:%07d}:once:charge:run', n)
    local value = '0123456789ab0f8fad5bd9cb469fa16570867728950e-kept'
    local copy = 'k' .. #key .. ':' .. key .. 'x' .. value .. expiry
    redis.call('ZADD', KEYS[1], 0, copy, 0, 't' .. expiry .. copy)
end";

async fn start() -> (Server, Client) {
    let server =
        Server::start_with(&["--maxmemory", "2gb", "--maxmemory-policy", "volatile-lru"]).await;
    let urls = [server.url()];
    let client = Redquorum.connect(&urls, Masters::Healthy, USUAL).await;
    (server, client)
}

pub async fn rates(options: &Options) -> Vec<Figure> {
    let (server, _) = start().await;
    let subjects = [Baseline, Redquorum];
    let clients = clients::connect(&subjects, &[server.url()], Masters::Healthy, USUAL).await;
    let mut figures = Vec::new();
    for (tasks, bar) in [(1, 0.6), (8, 0.6), (64, 0.7), (512, 0.7)] {
        let turns = take_turns(&subjects, options, async |subject| {
            let sample = Sample::of(&clients[&subject], tasks, options.length()).await;
            vec![sample.rate(format!("{tasks} at once")).bar(Bar::Ratio(bar))]
        });
        figures.extend(turns.await);
    }
    figures
}

/// A free lock beside many markers, and how soon the ledger is rid of expired ones.
pub async fn ledger(options: &Options) -> Vec<Figure> {
    let mut cases = Vec::new();
    for markers in [0, 100_000, 1_000_000] {
        let (server, client) = start().await;
        let before = used_memory(&server).await;
        store_copies(&server, markers, HOUR).await;
        let bytes = (used_memory(&server).await - before) / markers as f64;
        cases.push((markers, bytes, server, client));
    }
    let mut figures = take_turns(&[Redquorum], options, async |_| {
        let mut readings: Vec<Reading> = Vec::new();
        for (markers, bytes, _, client) in &cases {
            let sample = Sample::of(client, 1, options.length()).await;
            let mut time = sample.median(format!("{markers} markers: a free lock"));
            if *markers == 0 {
                readings.push(time);
                continue;
            }
            time.compare("none", &readings[0]);
            let name = format!("{markers} markers: memory for a copy");
            let memory = Reading::new(name, Less("B"), Ok(*bytes));
            readings.extend([time.bar(Bar::Ratio(1.25)), memory]);
        }
        readings
    })
    .await;
    let once = options.with_turns(1);
    figures.extend(take_turns(&[Redquorum], &once, async |_| vec![shrink(options).await]).await);
    figures
}

async fn shrink(options: &Options) -> Reading {
    let (server, client) = start().await;
    store_copies(&server, 100_000, Duration::ZERO).await;
    let began = Instant::now();
    while server.ask::<usize>(&format!("ZCARD {LEDGER}")).await > 1 {
        Sample::of(&client, 1, options.length()).await;
    }
    let name = "100000 expired copies: time until one task has swept them";
    Reading::new(name, Less("s"), Ok(began.elapsed().as_secs_f64()))
}

async fn store_copies(server: &Server, count: usize, life: Duration) {
    for first in (0..count).step_by(10_000) {
        let range = (first, count.min(first + 10_000));
        let arguments = (STORE_COPIES, 1, LEDGER, range, life.as_millis() as u64);
        let () = ask(&server.url(), cmd("EVAL").arg(arguments)).await;
    }
}

async fn used_memory(server: &Server) -> f64 {
    let bytes = server.info("memory", "used_memory").await;
    bytes
        .and_then(|bytes| bytes.parse().ok())
        .expect("a number")
}
