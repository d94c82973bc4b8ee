//! What the ledger holds, and servers on which none is possible.

use redquorum::{Redlock, Risk};

use super::*;
use crate::quarantine::incomplete_info::imitated;
use crate::quarantine::{SHORT, limited_user, short_quarantine};
use crate::support;
use crate::support::client::{cold, until_unhealthy, until_warned};
use crate::support::imitation::Imitation;
use crate::support::time::SECOND;

#[tokio::test]
async fn a_released_lock_leaves_nothing_and_an_abandoned_one_is_swept() {
    let server = Server::start_with(&cache("volatile-lru")).await;
    let redlock = connect(patient(server.builder())).await;
    for kind in [
        Kind::Plain,
        Kind::Fenced,
        Kind::Shared,
        Kind::SomeOf,
        Kind::LockAll,
    ] {
        let held = kind.call(&redlock, "a").acquire(LIMIT).await.unwrap();
        assert!(members(&server).await > 0);
        held.release().await.unwrap();
        let call = kind.call(&redlock, "a").ttl(2 * SECOND);
        std::mem::forget(call.acquire(LIMIT).await.unwrap());
    }
    eventually("it is empty", async || members(&server).await == 0).await;
}

/// Such a client deletes its key without telling the ledger.
#[tokio::test]
async fn the_lock_of_another_library_gets_no_copy() {
    let server = Server::start_with(&cache("volatile-lru")).await;
    let redlock = connect(patient(server.builder())).await;
    server.run("SET a theirs NX PX 3600000").await;
    for kind in [Kind::Plain, Kind::Fenced, Kind::Shared] {
        assert!(kind.call(&redlock, "a").acquire(Wait::No).await.is_err());
    }
    redlock.settled().await;
    server.run("DEL a").await;
    redlock
        .lock("a")
        .try_once()
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
}

#[tokio::test]
async fn a_server_that_cannot_evict_gets_no_copies_and_a_plain_set() {
    for arguments in [
        &cache("noeviction")[..],
        &["--maxmemory-policy", "allkeys-lru"],
    ] {
        let server = Server::start_with(arguments).await;
        let redlock = connect(patient(
            Redlock::builder().masters([server.url()]).ttl(SHORT),
        ))
        .await;
        let before = server.calls(&["zrange", "zadd", "zrem"]).await;
        let guard = redlock.lock("a").ttl(SHORT).await.unwrap();
        assert_eq!(server.calls(&["zrange", "zadd", "zrem"]).await, before);
        assert_eq!(members(&server).await, 1);
        drop(guard);
    }
}

/// A client that finds no stamp on a promoted server must wait for a whole pause.
#[tokio::test]
async fn the_stamp_of_a_promoted_server_is_not_evicted() {
    let (old, server) = tokio::join!(
        Server::start(),
        Server::start_with(&["--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru"])
    );
    server.follow(&old).await;
    server.run("REPLICAOF NO ONE").await;
    let redlock = cold(patient(Redlock::builder().masters([server.url()])));
    until_unhealthy(&redlock, &["quarantine"]).await;
    let stamps = server.keys().await;
    assert_eq!(stamps.len(), 2);
    squeeze(&server).await;
    assert_eq!(server.keys().await, stamps);
}

#[derive(Clone, Copy, Debug)]
enum Obstacle {
    Acl,
    OtherData,
    /// A sharded service that refuses different hash tags, even if they have one slot.
    OtherSlots,
}

#[tokio::test]
async fn s21_a_server_without_a_ledger_is_refused_once_it_has_evicted() {
    for obstacle in [Obstacle::Acl, Obstacle::OtherData, Obstacle::OtherSlots] {
        let server = Server::start_with(&cache("volatile-lru")).await;
        server.run(&format!("SET other{LEDGER} theirs")).await;
        let builder = match obstacle {
            Obstacle::Acl => support::builder().masters([limited_user(&server, "-zadd").await]),
            Obstacle::OtherData => server.builder().key_prefix("other"),
            Obstacle::OtherSlots => {
                support::builder().masters([imitated(&server, Imitation::SHARDED).await])
            }
        };
        let redlock = connect(patient(builder.clone())).await;
        until_warned(&redlock, "refuses the ledger").await;
        redlock.lock("a").await.unwrap().release().await.unwrap();

        server.run("SET cached 1 EX 3600").await;
        squeeze(&server).await;
        until_unhealthy(&redlock, &["accept the risk `eviction`"]).await;
        let error = cold(patient(builder.clone())).lock("a").await.unwrap_err();
        assert!(error.is_permanent(), "{obstacle:?}: {error}");
        let accepting = cold(patient(builder).accept_risk(Risk::Eviction));
        accepting.lock("a").await.unwrap().release().await.unwrap();
        assert_eq!(
            server.get(format!("other{LEDGER}")).await.unwrap(),
            b"theirs"
        );
    }
}

/// The members are written as the specification describes them, so a change of the format fails here.
#[tokio::test]
async fn s29_each_kind_of_stored_copy_is_honoured() {
    let server = Server::start_with(&cache("volatile-lru")).await;
    let token = "web-1:0123456789ab0f8fad5bd9cb469fa16570867728950e";
    let generation = server.info("replication", "master_replid").await.unwrap();
    // In the year 2100.
    let (expiry, count) = ("0004102444800000", 4_102_444_799_000_000_u64);
    for copy in [
        format!("k4:lockx{token}"),
        format!("k4:reads{token}"),
        format!("k18:{{job}}:once:one:runx{token}-kept"),
        format!("k14:{{fenced}}:fencec{generation} {count}"),
    ] {
        let copy = format!("{copy}{expiry}");
        let mut store = redis::cmd("ZADD");
        store.arg((LEDGER, 0, &copy, 0, format!("t{expiry}{copy}")));
        let _: usize = support::inspect::ask(&server.url(), &store).await;
    }
    let redlock = connect(patient(server.builder())).await;
    for name in ["lock", "read"] {
        assert!(redlock.lock(name).try_once().await.unwrap_err().is_busy());
    }
    drop(redlock.lock("read").shared().try_once().await.unwrap());
    let job = redlock.lock("job").once("one", LONG_TTL);
    let outcome = job.run(async |_| Ok::<_, redquorum::HoldError>(())).await;
    assert_eq!(outcome.unwrap(), redquorum::Outcome::AlreadyRan);
    let fenced = redlock.lock("fenced").fenced().await.unwrap();
    assert_eq!(fenced.fencing_token(), count + 1);
}

/// The same happens in a failover to a replica that has no memory limit.
#[tokio::test]
async fn s25_copies_count_after_eviction_is_turned_off_until_they_are_unlocked() {
    let server = Server::start_with(&cache("volatile-lru")).await;
    let client = async || connect(short_quarantine([server.url()])).await;
    let runs = async |redlock: &Redlock| {
        let job = redlock.lock("job").once("one", LONG_TTL);
        let outcome = job.run(async |_| Ok::<_, redquorum::HoldError>(())).await;
        outcome.unwrap() == redquorum::Outcome::Ran(())
    };
    assert!(runs(&client().await).await);
    squeeze(&server).await;
    server.run("CONFIG SET maxmemory 0").await;
    let redlock = client().await;
    assert!(!runs(&redlock).await);

    let markers = redlock.markers("job").await.unwrap();
    redlock.unlock(&markers[0]).await.unwrap();
    eventually("only the birth is left", async || {
        members(&server).await == 1
    })
    .await;
    drop(redlock);
    assert!(runs(&client().await).await);
    assert_eq!(members(&server).await, 1);
}

#[tokio::test]
async fn the_refusal_by_a_deleted_lock_names_unlock() {
    let server = Server::start_with(&cache("volatile-lru")).await;
    let holder = connect(patient(server.builder())).await;
    let _ticket = holder.lock("a").await.unwrap().detach(LONG_TTL).await;
    for is_deleted in [false, true] {
        for kind in [Kind::Plain, Kind::Fenced, Kind::Shared] {
            let rival = connect(patient(server.builder())).await;
            let Err(error) = kind.call(&rival, "a").acquire(Wait::No).await else {
                panic!("{kind:?} is granted");
            };
            assert_eq!(
                error.to_string().contains("`unlock`"),
                is_deleted,
                "{error}"
            );
        }
        server.run("DEL a").await;
    }
}
