//! Servers that evict keys, or are flushed. The exact times are in the simulation's `eviction/`.

mod all_keys;
mod batches;
mod bound;
mod cost;
mod expiry;
mod flush;
mod ledger;
mod other_servers;
mod volatile;

use std::ops::Range;
use std::time::Duration;

use redquorum::{Builder, Wait};

use crate::support::client::{connect, patient};
use crate::support::kind::Kind;
use crate::support::server::Server;
use crate::support::wait::{LIMIT, LONG_TTL, eventually};

const LEDGER: &str = "{ledger-0}:since";

/// The arguments of a server with this policy, which has room until [`squeeze`].
fn cache(policy: &str) -> [&str; 4] {
    ["--maxmemory", "100mb", "--maxmemory-policy", policy]
}

/// Makes the server evict all that it can, as one full moment does.
async fn squeeze(server: &Server) {
    server.run("CONFIG SET maxmemory 1").await;
    // A policy that samples keys needs several rounds, of which each command starts one.
    eventually("it has evicted", async || {
        let keyspace = server.info("keyspace", "db0").await;
        keyspace.is_none_or(|keys| keys.contains("expires=0,"))
    })
    .await;
    server.run("CONFIG SET maxmemory 100mb").await;
}

async fn members(server: &Server) -> usize {
    server.ask(&format!("ZCARD {LEDGER}")).await
}

/// Stores the copies of the markers with these numbers, as clients would.
async fn store_copies(server: &Server, numbers: Range<usize>, life: Duration) {
    const SCRIPT: &str = "
        local expiry = string.format('%016.0f', redis.call('TIME')[1] * 1000 + ARGV[3])
        for n = ARGV[1], ARGV[2] - 1 do
            local key = string.format('{order:%07d}:once:charge:run', n)
            local copy = 'k' .. #key .. ':' .. key .. 'x0123456789ab0f8fad5bd9cb469fa16570867728950e-kept' .. expiry
            redis.call('ZADD', KEYS[1], 0, copy, 0, 't' .. expiry .. copy)
        end";
    let mut store = redis::cmd("EVAL");
    store.arg((
        SCRIPT,
        1,
        LEDGER,
        numbers.start,
        numbers.end,
        life.as_millis() as u64,
    ));
    let () = crate::support::inspect::ask(&server.url(), &store).await;
}

async fn squeeze_all(servers: &[Server]) {
    for server in servers {
        squeeze(server).await;
    }
}

/// Checks that each kind of lock keeps its one holder through an eviction, and is then released for
/// good. The builder's quarantine must be off, so that only the ledger protects the locks.
async fn assert_nothing_is_lost(builder: Builder, servers: &[Server], kinds: &[Kind]) {
    let builder = patient(builder).ttl(LONG_TTL);
    let (holder, rival) = tokio::join!(connect(builder.clone()), connect(builder));
    for &kind in kinds {
        let name = format!("{kind:?}");
        let held = kind.call(&holder, &name).acquire(LIMIT).await.unwrap();
        squeeze_all(servers).await;
        let asking = || kind.rival().call(&rival, &name);
        let Err(refused) = asking().acquire(Wait::No).await else {
            panic!("{kind:?} has a second holder");
        };
        assert!(refused.is_busy(), "{kind:?}: {refused}");
        squeeze_all(servers).await;
        held.release().await.unwrap();
        squeeze_all(servers).await;
        if kind != Kind::MinHold {
            let next = asking().acquire(LIMIT).await.unwrap();
            next.release().await.unwrap();
        }
        if kind.is_once() {
            let again = kind.call(&rival, &name).acquire_or_skip(LIMIT.into());
            assert!(again.await.unwrap().is_none(), "{kind:?} ran again");
        }
    }
}
