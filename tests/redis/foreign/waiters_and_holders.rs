//! Waiters and holders beside data: they do not spin, and waiters get what becomes free.

use std::time::Instant;

use futures::future::join_all;
use futures::{StreamExt, stream};
use redquorum::Wait;
use tokio::time::sleep;

use super::builder;
use super::helpers::data::{Data, assert_error};
use super::helpers::key::{Key, kinds};
use crate::support::client::connect;
use crate::support::fleet::Fleet;
use crate::support::kind::Kind;
use crate::support::server::Server;
use crate::support::time::SECOND;
use crate::support::wait::finished;

/// One waiter for each type of data waits for a second. A single one that spins sends thousands of
/// commands.
async fn assert_no_spinning(kind: Kind, key: Key) {
    let server = Server::start().await;
    let connection = server.connection().await;
    let holder = connect(builder(&[server.url()])).await;
    let waiter = connect(builder(&[server.url()])).await;
    let waiters = join_all(Data::all().map(async |data| {
        let name = crate::support::masters::unique("r");
        let _held = kind
            .rival()
            .call(&holder, &name)
            .acquire(Wait::Forever)
            .await
            .unwrap();
        let snapshot = data.write(&connection, &key.of(kind, &name)).await;
        kind.call(&waiter, &name).acquire(SECOND).await.unwrap_err();
        snapshot.assert_unchanged().await;
    }))
    .await;
    let calls = server.calls(&["set", "eval", "evalsha"]).await;
    assert!(
        calls < 75 * waiters.len() as u64,
        "{kind:?}, {key:?}: {calls} commands"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s21_waiters_do_not_spin() {
    // An election never gives up.
    let kinds = kinds().filter(|kind| *kind != Kind::Election);
    let cases = kinds.flat_map(|kind| [(kind, Key::Lock), (kind, Key::Queue)]);
    let cases = cases.chain([(Kind::OneOf, Key::Calls)]);
    stream::iter(cases)
        .for_each_concurrent(3, |(kind, key)| assert_no_spinning(kind, key))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s21_a_semaphore_works_with_its_other_permits() {
    let server = Server::start().await;
    let connection = server.connection().await;
    let holder = connect(builder(&[server.url()])).await;
    let waiter = connect(builder(&[server.url()])).await;
    let cases = Data::all().enumerate().map(async |(number, data)| {
        let name = format!("gpu-{number}");
        let free = number % 3;
        let occupy = async |permit| {
            data.write(&connection, &format!("lock:{{{name}}}:permit:{permit}"))
                .await
        };
        let mut snapshots = vec![occupy((free + 1) % 3).await, occupy((free + 2) % 3).await];
        let permit = holder.lock(&name).one_of(3).await.unwrap();
        assert_eq!(permit.number(), free);

        let request = || waiter.lock(&name).one_of(3).wait(Wait::Forever);
        let (next, ()) = tokio::join!(request().into_future(), async {
            let another = || holder.lock(&name).one_of(3);
            assert_error(&another().wait(SECOND / 4).await.unwrap_err(), "", &[]);
            let error = another().try_once().await.unwrap_err();
            assert_error(error.cause(), "Taken", &[]);
            permit.release().await.unwrap();
        });
        assert_eq!(next.unwrap().number(), free);

        if !data.may_be_lock() {
            snapshots.push(occupy(free).await);
            assert_error(&request().await.unwrap_err(), "NotALock", &["another name"]);
        }
        for snapshot in snapshots {
            snapshot.assert_unchanged().await;
        }
    });
    finished(join_all(cases)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_lock_of_another_library_is_waited_for() {
    let server = Server::start().await;
    let redlock = connect(builder(&[server.url()])).await;
    let cases = Kind::ALL.map(async |kind| {
        let name = format!("{kind:?}");
        let key = Key::Lock.of(kind, &name);
        let longest = "x".repeat(256);
        let began = Instant::now();
        server.run(&format!("SET {key} {longest} PX 501")).await;
        kind.call(&redlock, &name)
            .acquire(Wait::Forever)
            .await
            .unwrap();
        assert!(began.elapsed() >= SECOND / 2, "{kind:?}");
    });
    finished(join_all(cases)).await;
}

/// Increments a counter on one server a thousand times, and returns how many commands that server
/// got beside them in a second.
async fn commands_beside_writes(server: &Server, key: &str) -> f64 {
    let commands = || server.calls(&["set", "eval", "evalsha", "client|caching"]);
    let mut connection = server.connection().await;
    let before = commands().await;
    let began = Instant::now();
    for _ in 0..1_000 {
        redis::cmd("INCR")
            .arg(key)
            .exec_async(&mut connection)
            .await
            .unwrap();
        sleep(SECOND / 1_000).await;
    }
    (commands().await - before) as f64 / began.elapsed().as_secs_f64()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p3_a_key_that_keeps_changing_makes_no_waiter_spin() {
    // Every other kind waits like one of these.
    join_all([Kind::Plain, Kind::Shared, Kind::OneOf].map(async |kind| {
        let server = Server::start().await;
        let redlock = connect(builder(&[server.url()])).await;
        let key = &Key::Lock.of(kind, "r");
        server.run(&format!("SET {key} 0 EX 600")).await;
        let waiting = kind.call(&redlock, "r").acquire(Wait::Forever);
        let rate = tokio::select! {
            _ = waiting => panic!("{kind:?} has stopped waiting"),
            rate = commands_beside_writes(&server, key) => rate,
        };
        assert!(rate < 100.0, "{kind:?}: {rate}");
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p3_a_key_that_keeps_changing_on_one_master_makes_no_holder_spin() {
    let fleet = Fleet::start(3).await;
    fleet[0].run("SET lock:r 0").await;
    let redlock = connect(builder(&fleet.urls())).await;
    let guard = redlock.lock("r").auto_extend().await.unwrap();
    let rate = commands_beside_writes(&fleet[0], "lock:r").await;
    assert!(rate < 100.0, "{rate}");
    guard.release().await.unwrap();
}
