//! Data at the keys that belong to no lock: the probes, and the marks of the restart quarantine.

use std::time::Duration;

use futures::{StreamExt, stream};
use redquorum::{Builder, Fault};

use super::builder;
use super::helpers::data::{Data, assert_hidden};
use crate::support::server::{DURABLE, Server};
use crate::support::shards::Shards;
use crate::support::wait::{LIMIT, LONG_TTL, eventually};
use crate::support::{self, client};

const PROBES: &[&str] = &["{none}:since", "{none0}:since", "{none1}:since"];

/// Each type of data has a client and a key prefix of its own. `tag` is what precedes the prefix on
/// the server.
async fn lock_beside(server: &Server, tag: &str, keys: &[&str], builder: impl Fn() -> Builder) {
    let connection = server.connection().await;
    let check = async |(number, data): (usize, Data)| {
        let mut snapshots = Vec::new();
        for key in keys {
            snapshots.push(
                data.write(&connection, &format!("{tag}{number}:{key}"))
                    .await,
            );
        }
        let redlock = client::connect(builder().key_prefix(format!("{number}:"))).await;
        let lock = redlock.lock("a").wait(LIMIT).await;
        drop(lock.unwrap_or_else(|error| panic!("{data:?}: {error}")));
        assert_hidden(&redlock.masters().await);
        for snapshot in snapshots {
            snapshot.assert_unchanged().await;
        }
    };
    stream::iter(Data::all().enumerate())
        .for_each_concurrent(None, check)
        .await;
}

fn quarantined(server: &Server) -> Builder {
    let ttl = Duration::from_secs(1);
    support::pin_timeout(builder(&[server.url()]))
        .restart_quarantine(true)
        .ttl(ttl)
        .max_ttl(ttl)
}

async fn replica_of(primary: &Server) -> Server {
    let replica = Server::start().await;
    replica.follow(primary).await;
    replica
}

/// The only key on the server that ends with `suffix`, while a client holds the lock `a`.
async fn key_ending(server: &Server, builder: Builder, suffix: &str) -> String {
    let redlock = client::connect(builder.key_prefix("")).await;
    let _lock = redlock.lock("a").wait(LIMIT).await.unwrap();
    let [key] = server.ask(&format!("KEYS *{suffix}")).await;
    key
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s21_probes_leave_data_alone() {
    let server = Server::start().await;
    lock_beside(&server, "", PROBES, || builder(&[server.url()])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s21_probes_leave_data_alone_on_a_cluster() {
    let shards = Shards::start(1, 0).await;
    let node = &shards.nodes[0];
    let independent = || builder(&shards.urls()).accept_risk(redquorum::Risk::KeyPrefix);
    lock_beside(node, "", PROBES, independent).await;

    let cluster = || support::builder().cluster(shards.urls(), 1).ttl(LONG_TTL);
    let key = key_ending(node, cluster(), "}a").await;
    for tag in ["", key.strip_suffix('a').unwrap()] {
        lock_beside(node, tag, PROBES, cluster).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s21_the_mark_of_a_durable_master_does_not_replace_data() {
    let server = Server::start_with(DURABLE).await;
    lock_beside(&server, "", &["{data}:since"], || quarantined(&server)).await;
}

/// Clients remove the mark of a durable master that has replicas.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s21_data_is_not_removed_as_a_mark() {
    let server = Server::start_with(DURABLE).await;
    let _replica = replica_of(&server).await;
    lock_beside(&server, "", &["{data}:since"], || quarantined(&server)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s21_the_mark_of_a_promoted_replica_does_not_replace_data() {
    let server = replica_of(&Server::start().await).await;
    server.run("REPLICAOF NO ONE").await;
    // The pattern leaves out the ledger.
    let mark = key_ending(&server, quarantined(&server), "[^-]?}:since").await;
    lock_beside(&server, "", &[&mark], || quarantined(&server)).await;
}

/// Read as a time, a small number would say that the master has had its data since 1970.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s13_data_at_a_mark_does_not_end_the_quarantine() {
    let server = Server::start_with(DURABLE).await;
    let connection = server.connection().await;
    for data in Data::all() {
        let snapshot = data.write(&connection, "lock:{data}:since").await;
        let builder = builder(&[server.url()]).restart_quarantine(true);
        let redlock = client::cold(builder);
        let is_quarantined = async || {
            let error = redlock.lock("a").try_once().await.unwrap_err();
            let fault = error.report().and_then(|report| report.first_fault());
            matches!(fault, Some(Fault::Quarantined { .. }))
        };
        eventually(&format!("a quarantine: {data:?}"), is_quarantined).await;
        snapshot.assert_unchanged().await;
    }
}
