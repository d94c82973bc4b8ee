//! What any release has stored is still honoured. `samples/` has the keys and tickets of each format,
//! which `scripts/record-format` has recorded from a client that wrote this format.

mod ledger;
mod sample;
mod stamps;

use std::time::{Duration, UNIX_EPOCH};

use futures::StreamExt;
use redis::aio::PubSubStream;
use redquorum::{
    HoldError, HolderInfo, HolderState, LockError, LockKind, Outcome, Redlock, Risk, RunResult,
    Wait,
};

use self::sample::{PERIOD, Scene, scenes};
use crate::support;
use crate::support::client::connect;
use crate::support::kind::DAY;
use crate::support::server::Server;
use crate::support::wait::{LIMIT, eventually, finished};

/// The resource of all scenes.
const STOCK: &str = "stock";

/// The arguments of a server that can evict keys.
const CACHE: [&str; 4] = ["--maxmemory", "8mb", "--maxmemory-policy", "volatile-lru"];

async fn start() -> (Server, Redlock) {
    let server = Server::start().await;
    let redlock = connect(server.builder().accept_risk(Risk::Calendar)).await;
    (server, redlock)
}

async fn assert_taken(redlock: &Redlock) {
    let refused = redlock.lock(STOCK).try_once().await;
    assert_matches!(refused, Err(LockError::Taken { .. }));
}

/// Checks the label and the origin that were read from this stored value.
fn assert_holder(holder: &HolderInfo, value: &str, scene: &Scene) {
    let mut token = value;
    if let Some(origin) = &holder.origin {
        let since = origin.since.duration_since(UNIX_EPOCH).unwrap();
        assert!((scene.time() - LIMIT..=scene.time()).contains(&since));
        let result = holder.run_result.map(|result| format!(",{result}"));
        let (millis, result) = (since.as_millis(), result.unwrap_or_default());
        let start = format!("[{millis},{}@{}{result}]", origin.pid, origin.host);
        token = value.strip_prefix(&start).expect(&start);
    }
    let owner = token.rsplit_once(':').map(|(owner, _)| owner);
    assert_eq!(holder.owner.as_deref(), owner);
    let has_origin = scene.format >= 9 && owner.is_some() && !holder.is_leader();
    assert_eq!(holder.origin.is_some(), has_origin, "{value}");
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
            assert_holder(holder, scene.stored(" stock "), &scene);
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
    for (name, first_format, result) in [
        ("named run", 4, RunResult::Succeeded),
        ("named success", 4, RunResult::Succeeded),
        ("named failure", 9, RunResult::Failed),
        ("periodic run", 3, RunResult::Succeeded),
        ("periodic success", 4, RunResult::Succeeded),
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
            let [marker] = &redlock.markers(STOCK).await.unwrap()[..] else {
                panic!("one marker is listed");
            };
            let run = &marker.holders[0];
            assert_holder(run, scene.stored(":once:"), &scene);
            assert_eq!(run.run_result, (scene.format >= 9).then_some(result));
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

/// Stands in for a stored waiter's process, which listens but never reacts.
async fn listen(server: &Server, process: &str) -> PubSubStream {
    let mut subscriber = server.client().get_async_pubsub().await.unwrap();
    subscriber.subscribe(process).await.unwrap();
    subscriber.into_on_message()
}

async fn next(messages: &mut PubSubStream) -> String {
    let message = finished(messages.next()).await.unwrap();
    message.get_payload().unwrap()
}

/// Without the stored call, the waiter would get the call `free:` instead of the reminder `join:`.
#[tokio::test]
async fn a_waiter_that_has_ignored_a_stored_call_is_reminded_and_then_dropped() {
    let (server, redlock) = start().await;
    for scene in scenes("called waiter", 9) {
        server.wipe().await;
        let mut messages = listen(&server, scene.stored(":queue:since")).await;
        scene.load_some(&server, "", Duration::from_secs(1)).await;
        // Only a fair request queues for a free lock.
        let request = redlock.lock(STOCK).fair().wait(Wait::Forever);
        let guard = finished(request).await.unwrap();
        assert_eq!(next(&mut messages).await, "join:stock");
        guard.release().await.unwrap();
    }
}

/// A writer in its place would not be called.
#[tokio::test]
async fn a_stored_reader_is_called_to_share_a_read_lock() {
    let (server, redlock) = start().await;
    for scene in scenes("called waiter", 9) {
        server.wipe().await;
        let share = redlock.lock(STOCK).shared().await.unwrap();
        scene.load_some(&server, ":queue ", Duration::ZERO).await;
        let queue: Vec<String> = server.ask("ZRANGE {stock}:queue 0 -1").await;
        let [writer, reader] = &queue[..] else {
            panic!("two processes wait: {queue:?}");
        };
        server.run(&format!("ZREM {{stock}}:queue {writer}")).await;
        let mut messages = listen(&server, reader).await;
        let other = connect(server.builder()).await;
        let waiter = tokio::spawn(other.lock(STOCK).wait(Wait::Forever).into_future());
        assert_eq!(next(&mut messages).await, "free:stock");
        share.release().await.unwrap();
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
