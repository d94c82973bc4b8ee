//! Fair requests, which join a lock's queue before their first attempt.

use redquorum::Wait;

use super::builder;
use super::helpers::data::{Data, assert_error};
use super::helpers::key::Key;
use crate::support::client::{connect, patient};
use crate::support::fleet::Fleet;
use crate::support::kind::Kind::Plain;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s21_a_fair_request_does_not_queue_for_data() {
    let fleet = Fleet::start(1).await;
    let master = fleet[0].connection().await;
    let redlock = connect(patient(builder(&fleet.urls()))).await;
    for data in Data::all().filter(|data| !data.may_be_lock()) {
        let snapshot = data.write(&master, &Key::Lock.of(Plain, "a")).await;
        let writes = fleet[0].commandstats("zadd").await;
        let request = redlock.lock("a").fair().wait(Wait::Forever);
        let error = request.await.unwrap_err();
        assert_error(error.cause(), "NotALock", &["another name"]);
        redlock.settled().await;
        snapshot.assert_unchanged().await;
        assert_eq!(fleet[0].commandstats("zadd").await, writes, "{data:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s21_a_fair_request_gets_its_lock_without_changing_data_at_the_queue() {
    let fleet = Fleet::start(1).await;
    let master = fleet[0].connection().await;
    let redlock = connect(patient(builder(&fleet.urls()))).await;
    for data in Data::all() {
        let snapshot = data.write(&master, &Key::Queue.of(Plain, "a")).await;
        let request = async || {
            let guard = redlock.lock("a").fair().await.unwrap();
            guard.release().await.unwrap();
        };
        tokio::join!(request(), request());
        redlock.settled().await;
        snapshot.assert_unchanged().await;
    }
}
