//! Servers on which `rename-command` has disabled commands, as hardening guides advise.

use std::collections::BTreeSet;

use futures::future::join_all;
use redquorum::{Redlock, Wait};

use super::{assert_nothing_was_denied, restricted, use_plain_locks};
use crate::support::client::{cold, connect, patient};
use crate::support::fleet::Fleet;
use crate::support::kind::Kind;
use crate::support::server::{DURABLE, Server};
use crate::support::shards::{DEFAULTS, Shards};
use crate::support::wait::{LIMIT, LONG_TTL, eventually, finished};
use crate::support::{self, inspect};

/// A list that many guides repeat.
const GUIDE: &str = "FLUSHDB FLUSHALL KEYS PEXPIRE DEL CONFIG SHUTDOWN BGREWRITEAOF BGSAVE SAVE SPOP SREM RENAME DEBUG";

/// Other commands can do the job of each of these sets.
const REPLACEABLE: [&str; 8] = [
    "PEXPIRE",
    "DEL",
    "EVAL",
    "EVALSHA",
    "SCRIPT",
    "EVALSHA SCRIPT DEL",
    "EVAL PEXPIRE DEL",
    GUIDE,
];

fn without(commands: &str) -> Vec<&str> {
    let renames = commands.split(' ');
    renames
        .flat_map(|command| ["--rename-command", command, ""])
        .collect()
}

/// Holds a lock of each kind until it was extended, and passes it to a waiter.
async fn use_each_kind(holder: &Redlock, waiter: &Redlock, renamed: &str) {
    let uses = Kind::ALL.map(async |kind| {
        let name = format!("{kind:?}");
        let call = kind.call(holder, &name).auto_extend();
        let held = call.acquire(LIMIT).await.unwrap();
        let lease = held.lease();
        let mut least = lease.remaining();
        eventually("the lock is extended", async || {
            assert_eq!(lease.loss(), None, "{kind:?} without {renamed}");
            least = least.min(lease.remaining());
            lease.remaining() > least
        })
        .await;
        let key = lease.each().next().unwrap().resource().to_vec();
        let waiting = waiter.lock(&key).wait(LIMIT).into_future();
        if kind == Kind::MinHold {
            return held.release().await.unwrap();
        }
        let (next, released) = tokio::join!(biased; waiting, held.release());
        released.unwrap_or_else(|error| panic!("{kind:?} without {renamed}: {error}"));
        next.unwrap().release().await.unwrap();
    });
    join_all(uses).await;
}

#[tokio::test]
async fn each_kind_works_if_other_commands_can_do_the_job() {
    let cases = REPLACEABLE.map(async |renamed| {
        let fleet = Fleet::start_with(1, &without(renamed)).await;
        let holder = patient(fleet.builder()).connect().await.unwrap();
        let waiter = patient(fleet.builder()).connect().await.unwrap();
        assert_eq!(holder.masters().await.warnings(), [""; 0], "{renamed}");
        use_each_kind(&holder, &waiter, renamed).await;
    });
    join_all(cases).await;
}

#[tokio::test]
async fn each_kind_works_on_a_hardened_cluster() {
    let renamed = "EVAL PEXPIRE DEL";
    let shards = Shards::start_with(3, 0, &[DEFAULTS, &without(renamed)].concat()).await;
    let builder = patient(support::builder().cluster(shards.urls(), 3));
    let holder = builder.clone().connect().await.unwrap();
    use_each_kind(&holder, &builder.connect().await.unwrap(), renamed).await;
}

#[tokio::test]
async fn s10_keys_get_their_expiry_and_a_deleted_one_is_noticed() {
    for renamed in REPLACEABLE {
        let server = Server::start_with(&without(renamed)).await;
        let builder = server.builder().ttl(LONG_TTL);
        let redlock = patient(builder).connect().await.unwrap();
        let hours = async |key: &str| {
            let left: f64 = server.ask(&format!("TTL {key}")).await;
            (left / 3600.0).round()
        };
        // So many at once are extended and released in batches.
        for count in [1, 2, 64] {
            let requests = (0..count).map(|name| redlock.lock(name.to_string()).fenced());
            let guards = join_all(requests.map(async |request| request.await.unwrap())).await;
            for ttl in [3 * LONG_TTL, 2 * LONG_TTL] {
                join_all(guards.iter().map(async |it| it.extend(ttl).await.unwrap())).await;
                assert_eq!(hours("0").await, 3.0, "{renamed}");
            }
            assert_eq!(hours("{0}:fence").await, 24.0, "{renamed}");
            join_all(
                guards
                    .into_iter()
                    .map(async |it| it.release().await.unwrap()),
            )
            .await;
            assert_eq!(server.get("0").await, None, "{renamed}");
        }

        let guard = redlock.lock("watched").await.unwrap();
        let lost = guard.lost_token();
        eventually("it is watched", async || server.tracked_keys().await > 0).await;
        guard.extend(2 * LONG_TTL).await.unwrap();
        server.run("UNLINK watched").await;
        finished(lost.cancelled()).await;
    }
}

#[tokio::test]
async fn connect_names_a_command_that_nothing_replaces() {
    for (renamed, named) in [
        ("PEXPIRE PEXPIREAT", "PEXPIRE"),
        ("PEXPIRE TIME", "PEXPIRE"),
        ("DEL UNLINK", "DEL"),
        ("GET", "GET"),
        ("SET", "SET"),
        ("EVAL EVALSHA", "EVAL"),
        ("EVAL SCRIPT", "EVAL"),
    ] {
        let server = Server::start_with(&without(renamed)).await;
        let compares = server.ask::<Vec<Option<redis::Value>>>("COMMAND INFO delifeq delex");
        if named == "EVAL" && compares.await.iter().any(Option::is_some) {
            // Such a server needs no scripts; see `acl/scriptless.rs`.
            continue;
        }
        let builder = Redlock::builder().masters([server.url()]);
        let connecting = patient(builder).wait(Wait::Forever).connect();
        let error = finished(connecting).await.unwrap_err();
        let text = error.to_string();
        assert!(error.is_permanent(), "{text}");
        assert!(text.contains("renaming") && !text.contains('+'), "{text}");
        for command in ["PEXPIRE", "DEL", "GET", "SET", "EVAL"] {
            let mut words = text.split(|letter: char| !letter.is_alphabetic());
            assert_eq!(
                words.any(|word| word == command),
                command == named,
                "{text}"
            );
        }
    }
}

#[tokio::test]
async fn without_connect_a_short_section_still_runs() {
    for renamed in ["PEXPIRE PEXPIREAT", "DEL UNLINK", "EVAL EVALSHA"] {
        let server = Server::start_with(&without(renamed)).await;
        let builder = server.builder().ttl(LONG_TTL);
        let section = cold(patient(builder)).lock("a").hold(async |_| 7);
        assert_eq!(section.await.unwrap(), 7, "{renamed}");
    }
}

/// The manual's setting for a server that has renamed `DEL`.
const EXPIRES_BY_UNLINK: [&str; 2] = ["--lazyfree-lazy-expire", "yes"];

/// The keys that outlast the test, and their values.
async fn contents(server: &Server) -> Vec<(Vec<u8>, Vec<u8>)> {
    let url = server.url();
    let mut contents = Vec::new();
    let (_, keys): (u64, BTreeSet<Vec<u8>>) = server.ask("SCAN 0 COUNT 10000").await;
    for key in keys {
        if inspect::ask::<i64>(&url, redis::cmd("TTL").arg(&key)).await > 3600 {
            let dump = inspect::ask(&url, redis::cmd("DUMP").arg(&key)).await;
            contents.push((key, dump));
        }
    }
    contents
}

#[tokio::test]
async fn after_every_feature_a_server_restarts_from_its_file_and_its_replica_agrees() {
    let cases =
        [GUIDE, "DEL", "EVAL PEXPIRE DEL", "EVALSHA SCRIPT", "DEBUG"].map(async |renamed| {
            let settings = [DURABLE, &EXPIRES_BY_UNLINK, &without(renamed)].concat();
            let mut server = Server::start_with(&settings).await;
            let port = server.addr().port().to_string();
            let follows = [&settings[..], &["--replicaof", "127.0.0.1", &port]].concat();
            let mut replica = Server::start_with(&follows).await;
            let offset =
                async |server: &Server| server.info("replication", "master_repl_offset").await;
            eventually("it replicates", async || {
                server.ask::<u32>("WAIT 1 100").await == 1
            })
            .await;

            // All lines but those for the configuration and for a cluster.
            let lines = [0, 2, 3, 5, 6, 7];
            let holder = restricted(&server, &lines).await;
            use_each_kind(&holder, &restricted(&server, &lines).await, renamed).await;
            holder.list("").await.unwrap();
            holder.masters().await;
            assert_nothing_was_denied(&server, renamed).await;

            // Servers that know this command may be allowed it.
            let native = server.release_command().await;
            server
                .run(&format!("ACL SETUSER redquorum +{native}"))
                .await;
            use_plain_locks(&restricted(&server, &[]).await, &server).await;
            holder.settled().await;

            let written = contents(&server).await;
            assert!(written.len() > 5, "{renamed}: {written:?}");
            eventually("it has caught up", async || {
                offset(&replica).await == offset(&server).await
            })
            .await;
            assert_eq!(contents(&replica).await, written, "{renamed}");
            let errors = replica.info("stats", "unexpected_error_replies").await;
            assert_eq!(errors.as_deref(), Some("0"), "{renamed}");
            server.kill();
            for server in [&mut replica, &mut server] {
                server.restart().await;
                assert_eq!(contents(server).await, written, "{renamed}");
            }
        });
    join_all(cases).await;
}

#[tokio::test]
async fn a_server_that_an_expiry_would_break_has_a_warning_until_its_advice_is_followed() {
    let settings = [DURABLE, &["--lazyfree-lazy-expire", "no"], &without("DEL")].concat();
    let server = Server::start_with(&settings).await;
    let redlock = connect(patient(
        server.builder().accept_risk(redquorum::Risk::Expiry),
    ))
    .await;
    let warnings = redlock.masters().await.warnings();
    assert!(
        warnings[0].contains("set lazyfree-lazy-expire yes"),
        "{warnings:?}"
    );
    server.run("CONFIG SET lazyfree-lazy-expire yes").await;
    assert_eq!(redlock.masters().await.warnings(), [""; 0]);
}

#[tokio::test]
async fn without_scripts_and_del_a_release_is_stored_so_that_the_server_can_restart() {
    let settings = [DURABLE, &EXPIRES_BY_UNLINK, &without("DEL EVAL EVALSHA")].concat();
    let mut server = Server::start_with(&settings).await;
    let builder = server.builder().ttl(LONG_TTL);
    let connected = patient(builder).connect().await;
    if server.release_command().await == "EVALSHA" {
        return assert!(connected.unwrap_err().is_permanent());
    }
    let redlock = connected.unwrap();
    for _ in 0..2 {
        let lock = redlock.lock("a").await.unwrap();
        assert_eq!(lock.release().await.unwrap().removed, 1);
    }
    let lock = redlock.lock("a").await.unwrap();
    server.run("SET a other").await;
    lock.release().await.unwrap_err();
    server.restart().await;
    assert_eq!(server.ask::<String>("GET a").await, "other");
}

#[tokio::test]
async fn no_permission_is_advised_for_scripts_that_were_renamed() {
    let renamed = ["EVAL", "EVALSHA", "SCRIPT"].map(|name| ["--rename-command", name, ""]);
    let server = Server::start_with(renamed.as_flattened()).await;
    let redlock = cold(patient(server.builder()));
    let states = redlock.masters().await.to_string();
    assert!(
        states.contains("renaming") && !states.contains("+eval"),
        "{states}"
    );
}

#[tokio::test]
async fn without_scan_list_names_the_cause_and_find_works() {
    let fleet = Fleet::start_with(1, &["--rename-command", "SCAN", "hidden"]).await;
    let redlock = fleet.client().await;
    let _lock = redlock.lock("a").ttl(LONG_TTL).await.unwrap();
    let error = redlock.list("").await.unwrap_err().to_string();
    assert_contains!(error, "SCAN", &fleet[0].addr().to_string());
    assert_eq!(redlock.find("a").await.unwrap().len(), 1);
}
