//! Many commands at once: their order, and their batches.

use std::time::Duration;

use futures::future::join_all;
use redis::cmd;
use redquorum::{ExtendError, Guard, LockError, LossReason, Redlock, ReleaseError};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::task::unconstrained;
use tokio::time::timeout;

use crate::support::server::Server;
use crate::support::shards::Shards;
use crate::support::wait::eventually;
use crate::support::{self, inspect};

const SOON: Duration = Duration::from_secs(20);
const MINUTE: Duration = Duration::from_secs(60);

/// Runs a test on the only worker thread. The task that sends can't run beside it, so all that it asks for at once queues up.
async fn on_the_worker(test: impl Future<Output = ()> + Send + 'static) {
    tokio::spawn(unconstrained(test)).await.unwrap();
}

fn client(server: &Server) -> Redlock {
    support::builder().masters([server.url()]).build().unwrap()
}

async fn acquire(redlock: &Redlock, count: usize) -> Vec<Guard> {
    let requests =
        (0..count).map(|number| redlock.lock(format!("k{number}")).ttl(MINUTE).try_once());
    join_all(requests)
        .await
        .into_iter()
        .map(Result::unwrap)
        .collect()
}

async fn run(server: &Server, line: &str) -> redis::Value {
    inspect::ask(
        &server.url(),
        redis::Cmd::new().arg(Vec::from_iter(line.split(' '))),
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s07_the_pipelines_of_a_long_queue_are_sent_in_order() {
    let server = Server::start().await;
    let mut monitor = TcpStream::connect(server.addr()).await.unwrap();
    monitor.write_all(b"MONITOR\r\n").await.unwrap();
    let mut lines = BufReader::new(monitor).lines();
    lines.next_line().await.unwrap();
    let redlock = client(&server);
    on_the_worker(async move {
        // Each key is acquired again right behind its release, which is several pipelines ahead.
        drop(acquire(&redlock, 300).await);
        drop(acquire(&redlock, 300).await);
    })
    .await;
    let mut keys = Vec::new();
    while keys.len() < 600 {
        let line = timeout(SOON, lines.next_line())
            .await
            .unwrap()
            .unwrap()
            .unwrap();
        if let Some((_, key)) = line.split_once(r#""SET" "k"#) {
            keys.push(key.split('"').next().unwrap().parse::<usize>().unwrap());
        }
    }
    assert_eq!(keys, Vec::from_iter((0..300).chain(0..300)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s10_each_lock_of_a_batch_has_its_own_result_and_none_is_shortened() {
    for (count, permission) in [(4, "+mget"), (64, "+mget"), (200, "+mget"), (64, "-mget")] {
        let server = Server::start().await;
        on_the_worker(async move {
            run(&server, &format!("ACL SETUSER default {permission}")).await;
            let locks = acquire(&client(&server), count).await;
            for spoil in [
                "DEL k0 k1",
                "LPUSH k1 item",
                "SET k2 other",
                "PEXPIRE k3 9000000",
            ] {
                run(&server, spoil).await;
            }
            let scripts = server.commandstats("eval").await;
            let extended = join_all(locks.iter().map(|lock| lock.extend(10 * MINUTE))).await;
            assert!(server.commandstats("eval").await - scripts <= count.div_ceil(64) as u64 + 1);
            for (number, result) in extended.iter().enumerate() {
                let left: i64 =
                    inspect::ask(&server.url(), cmd("PTTL").arg(format!("k{number}"))).await;
                match number {
                    0..3 => assert!(matches!(result, Err(ExtendError::Lost { .. })) && left < 0),
                    3 => assert!(result.is_ok() && left > 600_000),
                    _ => assert!(result.is_ok() && (60_001..=600_000).contains(&left)),
                }
            }
            let released = join_all(locks.into_iter().map(Guard::release)).await;
            assert!(
                released[..3]
                    .iter()
                    .all(|result| matches!(result, Err(ReleaseError::NotHeld { .. })))
            );
            assert!(released[3..].iter().all(Result::is_ok));
            assert_eq!(
                server.keys().await.len(),
                2,
                "the list and the other owner's lock"
            );
        })
        .await;
    }
}

/// How many scripts the server has run.
async fn scripts(server: &Server) -> u64 {
    server.commandstats("eval").await + server.commandstats("evalsha").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s16_each_fenced_lock_of_a_batch_has_its_own_count_or_error() {
    for count in [4_u64, 64, 200] {
        let server = Server::start().await;
        on_the_worker(async move {
            let redlock = client(&server);
            let fenced = async || {
                let lock = |number| redlock.lock(format!("k{number}")).fenced().try_once();
                join_all((0..count).map(lock)).await
            };
            let first: Vec<_> = fenced().await.into_iter().map(Result::unwrap).collect();
            let tokens = Vec::from_iter(first.iter().map(|lock| lock.fencing_token()));
            join_all(first.into_iter().map(|lock| lock.release())).await;
            for spoil in ["SET k0 other PX 60000", "SET {k1}:fence text"] {
                run(&server, spoil).await;
            }
            let before = scripts(&server).await;
            let second = fenced().await;
            assert!(scripts(&server).await - before <= count.div_ceil(64) + 5);
            assert!(second[0].as_ref().unwrap_err().is_busy());
            let error = second[1].as_ref().unwrap_err().to_string();
            assert!(error.contains("counter can't count"), "{error}");
            for (lock, before) in second.iter().zip(tokens).skip(2) {
                assert_eq!(lock.as_ref().unwrap().fencing_token(), before + 1);
            }
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn read_locks_of_one_or_many_resources_are_batched_and_exclude_writers() {
    for resources in [1, 2, 64] {
        let server = Server::start().await;
        on_the_worker(async move {
            let redlock = client(&server);
            let lock = |number: usize| redlock.lock(format!("k{}", number % resources));
            let _writer = redlock.lock("written").try_once().await.unwrap();
            let before = scripts(&server).await;
            let readers = (0..63).map(lock).chain([redlock.lock("written")]);
            let mut readers = join_all(readers.map(|lock| lock.shared().try_once())).await;
            assert!(readers.pop().unwrap().unwrap_err().is_busy());
            assert!(lock(0).try_once().await.unwrap_err().is_busy());
            let released = join_all(readers.into_iter().map(|share| share.unwrap().release()));
            assert!(released.await.iter().all(Result::is_ok));
            assert!(scripts(&server).await - before <= 10);
            assert_eq!(server.keys().await.len(), 1);
        })
        .await;
    }
}

async fn share(redlock: &Redlock, names: &[&str]) -> Vec<Result<Guard, LockError>> {
    join_all(
        names
            .iter()
            .map(|name| redlock.lock(name).shared().try_once()),
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn locks_are_released_whatever_their_names_permissions_and_cached_scripts() {
    for change in [
        "ACL SETUSER default -eval",
        "ACL SETUSER default -publish",
        "SCRIPT FLUSH",
    ] {
        let server = Server::start().await;
        on_the_worker(async move {
            let redlock = client(&server);
            redlock
                .lock("connected")
                .await
                .unwrap()
                .release()
                .await
                .unwrap();
            run(&server, change).await;
            let shares = share(&redlock, &["a", "{gpu}:permit:3", "b", "c"]).await;
            run(&server, "ZADD {a}:queue 1 redquorum:00000000000a").await;
            let released = join_all(shares.into_iter().map(|share| share.unwrap().release())).await;
            assert!(released.iter().all(Result::is_ok), "{change}: {released:?}");
            let released = join_all(acquire(&redlock, 4).await.into_iter().map(Guard::release));
            assert!(released.await.iter().all(Result::is_ok), "{change}");
            run(&server, "DEL {a}:queue").await;
            assert!(server.keys().await.is_empty(), "{change}");
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_full_server_grants_no_read_lock_of_a_batch() {
    let server = Server::start().await;
    on_the_worker(async move {
        let redlock = client(&server);
        let _held = redlock.lock("held").shared().await.unwrap();
        run(&server, "CONFIG SET maxmemory 1").await;
        let shares = share(&redlock, &["held", "a", "b", "c"]).await;
        assert!(shares.iter().all(Result::is_err), "{shares:?}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_forbidden_key_harms_no_other_in_its_batch() {
    let server = Server::start().await;
    on_the_worker(async move {
        let locks = acquire(&client(&server), 10).await;
        run(&server, "ACL SETUSER default resetkeys ~k[1-9]").await;
        let extended = join_all(locks.iter().map(|lock| lock.extend(MINUTE))).await;
        assert!(
            extended[0]
                .as_ref()
                .unwrap_err()
                .to_string()
                .contains("NOPERM")
        );
        assert!(extended[1..].iter().all(Result::is_ok));
        let released = join_all(locks.into_iter().map(Guard::release)).await;
        assert!(released[0].is_err() && released[1..].iter().all(Result::is_ok));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn batches_work_in_a_cluster() {
    let shards = Shards::start(1, 0).await;
    let redlock = support::builder()
        .cluster(shards.urls(), 1)
        .build()
        .unwrap();
    on_the_worker(async move {
        let released = join_all(acquire(&redlock, 64).await.into_iter().map(Guard::release)).await;
        assert!(released.iter().all(Result::is_ok));
    })
    .await;
    assert_eq!(shards.nodes[0].commandstats("mget").await, 1);
}

/// In a current-thread runtime, extensions use the connection on which the locks are watched.
#[tokio::test]
async fn s11_a_deletion_is_noticed_after_a_batch_of_extensions() {
    let server = Server::start().await;
    let locks = acquire(&client(&server), 200).await;
    let _watching: Vec<_> = locks.iter().map(Guard::lost_token).collect();
    eventually("all are watched", SOON, async || {
        server.tracked_keys().await == 200
    })
    .await;
    let batches = server.commandstats("mget").await;
    eventually("extensions were batched", SOON, async || {
        let extended = join_all(locks.iter().map(|lock| lock.extend(10 * MINUTE))).await;
        assert!(extended.iter().all(Result::is_ok));
        server.commandstats("mget").await > batches
    })
    .await;
    let keys: Vec<_> = locks.iter().map(Guard::resource).collect();
    inspect::ask::<()>(&server.url(), cmd("DEL").arg(keys)).await;
    for lock in locks {
        assert!(matches!(
            timeout(SOON, lock.lost()).await,
            Ok(LossReason::Gone { .. })
        ));
    }
}
