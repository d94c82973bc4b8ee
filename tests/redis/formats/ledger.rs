//! A stored ledger dates its server's data (S13), and its copies stand in for evicted keys (S29).

use super::sample::LEDGER;
use super::*;
use crate::quarantine::long_quarantine;
use crate::support::client::{cold, state, until_all_vote, until_unhealthy};
use crate::support::server::DURABLE;

const MINUTE: Duration = Duration::from_secs(60);

/// A server that can evict, with the keys of the scene as they were `age` after the recording. The
/// client's quarantine is on, so its scripts check the stored birth.
async fn cache_with(scene: &Scene, age: Duration) -> (Server, Redlock) {
    let server = Server::start_with(&[DURABLE, &CACHE].concat()).await;
    server.mark_data("").await;
    scene.load_some(&server, "", age).await;
    let birth = members(&server).await.remove(0);
    let redlock = connect(long_quarantine([server.url()]).accept_risk(Risk::Calendar)).await;
    assert_eq!(members(&server).await[0], birth);
    (server, redlock)
}

async fn members(server: &Server) -> Vec<String> {
    server.ask(&format!("ZRANGE {LEDGER} 0 -1")).await
}

async fn assert_has_only_a_birth(server: &Server) {
    let members = members(server).await;
    assert_matches!(&members[..], [birth] if birth.starts_with("begun:"));
}

/// Fills the server for a moment, so that it evicts every key with a TTL.
async fn evict(server: &Server) {
    server.run("SETRANGE ballast 8388608 x").await;
    eventually("it has evicted all that it can", async || {
        let keyspace = server.info("keyspace", "db0").await.unwrap();
        keyspace.contains("expires=0,")
    })
    .await;
    server.run("DEL ballast").await;
}

/// A server that has had its data for an hour by its stamp, but whose statistics show a flush.
async fn flushed_server() -> Server {
    let server = Server::start_with(DURABLE).await;
    server.wipe().await;
    server.mark_data("").await;
    server
}

#[tokio::test]
async fn s13_a_stored_birth_shows_that_nothing_was_lost_since_a_flush() {
    let server = flushed_server().await;
    let redlock = cold(long_quarantine([server.url()]));
    until_unhealthy(&redlock, &["quarantine"]).await;
    for scene in scenes("new ledger", 9) {
        let server = flushed_server().await;
        scene.load_some(&server, LEDGER, Duration::ZERO).await;
        let stored = members(&server).await;
        until_all_vote(&cold(long_quarantine([server.url()]))).await;
        assert_eq!(members(&server).await, stored);
    }
}

#[tokio::test]
async fn s13_the_data_is_as_old_as_a_stored_birth_that_followed_a_loss() {
    for scene in scenes("ledger after a flush", 9) {
        let server = flushed_server().await;
        scene.load_some(&server, LEDGER, 5 * MINUTE).await;
        let redlock = cold(long_quarantine([server.url()]));
        until_unhealthy(&redlock, &["quarantine"]).await;
        let age = state(&redlock, 0).await.age.unwrap();
        assert!((5 * MINUTE..5 * MINUTE + LIMIT).contains(&age), "{age:?}");

        let server = flushed_server().await;
        scene.load_some(&server, LEDGER, 30 * MINUTE).await;
        until_all_vote(&cold(long_quarantine([server.url()]))).await;
    }
}

#[tokio::test]
async fn s29_a_stored_copy_excludes_others_and_is_listed_and_unlocked() {
    for (name, kind, state, holders) in [
        ("copied lock", LockKind::Exclusive, HolderState::Held, 1),
        ("evicted lock", LockKind::Exclusive, HolderState::Held, 1),
        (
            "copied minimum hold",
            LockKind::Exclusive,
            HolderState::MinHold,
            1,
        ),
        (
            "copied ticket",
            LockKind::Exclusive,
            HolderState::Detached,
            1,
        ),
        ("copied read lock", LockKind::Shared, HolderState::Held, 2),
        ("copied permits", LockKind::Permits, HolderState::Held, 2),
    ] {
        for scene in scenes(name, 9) {
            let (server, redlock) = cache_with(&scene, Duration::ZERO).await;
            let is_granted = async || {
                let request = redlock.lock(STOCK).wait(Wait::No);
                let result = match kind {
                    LockKind::Permits => request.one_of(2).await.map(drop),
                    _ => request.await.map(drop),
                };
                assert_matches!(result, Ok(()) | Err(LockError::Taken { .. }));
                result.is_ok()
            };
            evict(&server).await;
            assert!(!is_granted().await);

            evict(&server).await;
            let [lock] = &redlock.list("").await.unwrap()[..] else {
                panic!("one lock is listed");
            };
            assert_eq!((lock.kind, lock.holders.len()), (kind, holders));
            let stored = members(&server).await.concat();
            for holder in &lock.holders {
                assert_eq!(holder.state, state);
                assert_contains!(stored, &holder.token);
                assert_holder(holder, &holder.token, &scene);
            }

            evict(&server).await;
            assert_eq!(redlock.unlock(lock).await.unwrap(), holders);
            assert_has_only_a_birth(&server).await;
            assert!(is_granted().await);
        }
    }
}

#[tokio::test]
async fn s29_stored_copies_of_shares_admit_another_reader_and_outlast_it() {
    for scene in scenes("copied read lock", 9) {
        let (server, redlock) = cache_with(&scene, Duration::ZERO).await;
        let stored = members(&server).await;
        let shares = "ZRANGE stock 0 -1 WITHSCORES";
        let before: Vec<(String, u64)> = server.ask(shares).await;
        evict(&server).await;
        let share = redlock.lock(STOCK).shared().try_once().await.unwrap();
        evict(&server).await;
        share.release().await.unwrap();
        assert_eq!(members(&server).await, stored);
        assert_eq!(server.ask::<Vec<(String, u64)>>(shares).await, before);
        evict(&server).await;
        assert_taken(&redlock).await;
    }
}

#[tokio::test]
async fn s25_a_job_with_a_stored_copy_of_its_marker_is_skipped() {
    for name in ["copied run", "evicted run", "evicted periodic success"] {
        for scene in scenes(name, 9) {
            let (server, redlock) = cache_with(&scene, Duration::ZERO).await;
            let mut keys = server.keys().await.into_iter();
            let has_marker = keys.any(|key| key.starts_with(b"{stock}:once:"));
            assert_eq!(has_marker, name == "copied run");
            let job = || match name.ends_with("run") {
                true => redlock.lock(STOCK).once("5%:a", DAY),
                false => redlock.lock(STOCK).once_every(PERIOD),
            };
            for job in [job(), job().until_success()] {
                evict(&server).await;
                let outcome = job.run(async |_| Ok::<_, HoldError>(())).await;
                assert_eq!(outcome.unwrap(), Outcome::AlreadyRan);
            }

            evict(&server).await;
            let [marker] = &redlock.markers(STOCK).await.unwrap()[..] else {
                panic!("one marker is listed");
            };
            let run = &marker.holders[0];
            assert_eq!(run.run_result, Some(RunResult::Succeeded));
            assert!(run.remaining > PERIOD - DAY, "{run:?}");
            assert_holder(run, &run.token, &scene);

            evict(&server).await;
            assert_eq!(redlock.unlock(marker).await.unwrap(), 1);
            let outcome = job().run(async |_| Ok::<_, HoldError>(())).await;
            assert_eq!(outcome.unwrap(), Outcome::Ran(()));
        }
    }
}

#[tokio::test]
async fn s26_a_ticket_is_resumed_once_from_its_stored_copy() {
    for scene in scenes("copied ticket", 9) {
        let (server, redlock) = cache_with(&scene, Duration::ZERO).await;
        let ticket = scene.field("ticket").parse().unwrap();
        evict(&server).await;
        let guard = redlock.resume(&ticket).await.unwrap();
        let count = scene.stored(":fence").parse().unwrap();
        assert_eq!(guard.lease().fencing_token(), Some(count));
        guard.release().await.unwrap();
        evict(&server).await;
        let again = redlock.resume(&ticket).await;
        assert_matches!(again, Err(LockError::TicketGone { .. }));
    }
}

#[tokio::test]
async fn s16_a_counter_is_continued_from_its_stored_copy() {
    for scene in scenes("copied counter", 9) {
        let (server, redlock) = cache_with(&scene, Duration::ZERO).await;
        let copy = members(&server).await.remove(1);
        let (_, count) = copy[..copy.len() - 16].split_once(' ').unwrap();
        evict(&server).await;
        let guard = redlock.lock(STOCK).fenced().await.unwrap();
        assert_eq!(guard.fencing_token(), count.parse::<u64>().unwrap() + 1);
    }
}

#[tokio::test]
async fn a_stored_copy_that_has_expired_excludes_nobody_and_is_removed() {
    for scene in scenes("evicted lock", 9) {
        let (server, redlock) = cache_with(&scene, DAY).await;
        assert_has_only_a_birth(&server).await;
        let guard = redlock.lock(STOCK).try_once().await.unwrap();
        guard.release().await.unwrap();
    }
}
