//! What any release has stored is still honoured. `samples/` has the keys and tickets of each format,
//! which `scripts/record-format` has recorded from a client that wrote this format.

mod sample;
mod stamps;

use redquorum::{HoldError, HolderState, LockError, LockKind, Outcome, Redlock, Risk, Wait};

use self::sample::{PERIOD, scenes};
use crate::support;
use crate::support::client::connect;
use crate::support::kind::DAY;
use crate::support::server::Server;
use crate::support::wait::{eventually, finished};

/// The resource of all scenes.
const STOCK: &str = "stock";

async fn start() -> (Server, Redlock) {
    let server = Server::start().await;
    let redlock = connect(server.builder().accept_risk(Risk::Calendar)).await;
    (server, redlock)
}

async fn assert_taken(redlock: &Redlock) {
    let refused = redlock.lock(STOCK).try_once().await;
    assert_matches!(refused, Err(LockError::Taken { .. }));
}

/// There are two masters, because a token of format 1 is a bare UUID, and on a single master that
/// could be an application's.
#[tokio::test]
async fn a_stored_lock_excludes_others_and_is_listed_and_unlocked() {
    let servers = [Server::start().await, Server::start().await];
    let redlock = connect(support::builder().masters(servers.iter().map(Server::url))).await;
    for (name, first_format, kind, state) in [
        ("lock", 1, LockKind::Exclusive, HolderState::Held),
        ("fenced lock", 1, LockKind::Exclusive, HolderState::Held),
        ("read lock", 2, LockKind::Shared, HolderState::Held),
        ("minimum hold", 2, LockKind::Exclusive, HolderState::MinHold),
        ("ticket", 3, LockKind::Exclusive, HolderState::Detached),
        ("leader", 4, LockKind::Exclusive, HolderState::Held),
    ] {
        for scene in scenes(name, first_format) {
            for server in &servers {
                scene.load(server).await;
            }
            assert_taken(&redlock).await;
            let [lock] = &redlock.list("").await.unwrap()[..] else {
                panic!("one lock is listed");
            };
            let holder = &lock.holders[0];
            assert_eq!((lock.kind, holder.state), (kind, state));
            let value = scene.stored(" stock ");
            let owner = value.rsplit_once(':').map(|(owner, _)| owner);
            assert_eq!(holder.owner.as_deref(), owner);
            assert_eq!(holder.is_leader(), name == "leader" && scene.format >= 7);
            assert_eq!(redlock.unlock(lock).await.unwrap(), 1);
            redlock.lock(STOCK).await.unwrap().release().await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_stored_read_lock_admits_another_reader_and_outlasts_it() {
    let (server, redlock) = start().await;
    for scene in scenes("read lock", 2) {
        scene.load(&server).await;
        let share = redlock.lock(STOCK).shared().try_once().await.unwrap();
        share.release().await.unwrap();
        assert_taken(&redlock).await;
    }
}

#[tokio::test]
async fn s18_stored_permits_are_taken() {
    let (server, redlock) = start().await;
    for (name, first_format, free) in [("permit", 2, 2), ("several permits", 4, 1)] {
        for scene in scenes(name, first_format) {
            scene.load(&server).await;
            let request = |wanted| redlock.lock(STOCK).some_of(wanted, 3).wait(Wait::No);
            let permits = request(free).await.unwrap();
            assert_matches!(request(1).await, Err(LockError::Taken { .. }));
            permits.release().await.unwrap();
        }
    }
}

#[tokio::test]
async fn s16_a_stored_counter_is_continued() {
    let (server, redlock) = start().await;
    for scene in scenes("counter", 1) {
        scene.load(&server).await;
        let count: u64 = scene.stored(":fence").parse().unwrap();
        let guard = redlock.lock(STOCK).fenced().await.unwrap();
        assert_eq!(guard.fencing_token(), count + 1);
        guard.release().await.unwrap();
    }
}

#[tokio::test]
async fn s26_a_stored_ticket_is_resumed_once_with_its_fencing_token() {
    let (server, redlock) = start().await;
    for scene in scenes("ticket", 3).chain(scenes("long ticket", 3)) {
        scene.load(&server).await;
        let ticket = scene.field("ticket").parse().unwrap();
        let guard = redlock.resume(&ticket).await.unwrap();
        let count = scene.stored(":fence").parse().unwrap();
        assert_eq!(guard.lease().fencing_token(), Some(count));
        guard.release().await.unwrap();
        let again = redlock.resume(&ticket).await;
        assert_matches!(again, Err(LockError::TicketGone { .. }));
    }
}

#[tokio::test]
async fn s25_a_job_with_a_stored_marker_is_skipped() {
    let (server, redlock) = start().await;
    let named = || redlock.lock(STOCK).once("5%:a", DAY);
    let periodic = || redlock.lock(STOCK).once_every(PERIOD);
    for (name, first_format) in [
        ("named run", 4),
        ("named success", 4),
        ("periodic run", 3),
        ("periodic success", 4),
    ] {
        let job = || {
            if name.starts_with("named") {
                named()
            } else {
                periodic()
            }
        };
        for scene in scenes(name, first_format) {
            scene.load(&server).await;
            for job in [job(), job().until_success()] {
                let outcome = job.run(async |_| Ok::<_, HoldError>(())).await;
                assert_eq!(outcome.unwrap(), Outcome::AlreadyRan);
            }
            assert_eq!(redlock.markers(STOCK).await.unwrap().len(), 1);
        }
    }
}

#[tokio::test]
async fn a_waiter_lines_up_behind_a_stored_entry_and_is_served_if_that_is_dead() {
    let (server, redlock) = start().await;
    for scene in scenes("queue", 2) {
        scene.load(&server).await;
        let lock = &redlock.find(STOCK).await.unwrap()[0];
        assert_eq!(lock.waiters, 1);
        let entry = scene.stored(":queue");
        let mut subscriber = server.client().get_connection().unwrap();
        redis::cmd("SUBSCRIBE")
            .arg(entry)
            .exec(&mut subscriber)
            .unwrap();
        let waiter = tokio::spawn(redlock.lock(STOCK).wait(Wait::Forever).into_future());
        eventually("the waiter is second", async || {
            let queue: Vec<String> = server.ask("ZRANGE {stock}:queue 0 -1").await;
            queue.len() == 2 && queue[0] == entry
        })
        .await;
        drop(subscriber);
        redlock.unlock(lock).await.unwrap();
        let guard = finished(waiter).await.unwrap().unwrap();
        guard.release().await.unwrap();
    }
}

#[tokio::test]
async fn a_stored_entry_for_a_permit_blocks_nobody_if_it_is_dead() {
    let (server, redlock) = start().await;
    for scene in scenes("queue for permits", 2) {
        scene.load(&server).await;
        let request = redlock.lock(STOCK).some_of(2, 2).wait(Wait::Forever);
        assert!(request.clone().try_once().await.unwrap_err().is_busy());
        let semaphore = &redlock.find(STOCK).await.unwrap()[0];
        assert_eq!(redlock.unlock(semaphore).await.unwrap(), 2);
        let permits = finished(request.into_future()).await.unwrap();
        permits.release().await.unwrap();
    }
}
