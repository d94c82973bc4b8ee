//! The record of the failures of an `until_success` job.

use std::future::pending;
use std::panic::AssertUnwindSafe;

use futures::FutureExt;
use redquorum::{Once, Outcome, Redlock, RunInfo};
use tokio::time::{sleep, timeout};

use crate::helpers::*;

const RECORD: &str = "{orders:42}:once:run:run:since";

fn job(redlock: &Redlock) -> Once {
    redlock.lock(KEY).once("run", ms(60_000)).until_success()
}

async fn fail(job: Once) {
    let failed = job.run(async |_| Err::<(), _>(Error::Declined)).await;
    assert_matches!(failed, Err(Error::Declined));
}

async fn last_failure(redlock: &Redlock) -> Option<RunInfo> {
    redlock.settled().await;
    redlock.last_runs(KEY).await.unwrap().failure
}

#[tokio::test(start_paused = true)]
async fn failures_are_counted_block_no_retry_and_expire_with_the_run() {
    let masters = masters::<3>();
    let redlock = redlock(&masters);
    for (count, owner) in (1..).zip(["web-1", "web-2", "web-3"]) {
        fail(job(&owned_by(&masters, owner))).await;
        let run = last_failure(&redlock).await.unwrap();
        assert_eq!((run.count, &*run.owner), (count, owner));
        sleep(ms(1_000)).await;
    }
    assert_eq!(redlock.list("").await.unwrap(), []);
    assert_eq!(redlock.markers(KEY).await.unwrap(), []);
    assert_eq!(redlock.last_runs(KEY).await.unwrap().success, None);

    let ran = job(&redlock).run(async |_| Ok::<_, Error>(())).await;
    assert_eq!(ran.unwrap(), Outcome::Ran(()));
    let runs = redlock.last_runs(KEY).await.unwrap();
    let [success, failure] = [runs.success.unwrap(), runs.failure.unwrap()];
    assert_eq!((success.owner, failure.count), (program(), 3));
    assert_eq!(success.marker, failure.marker);
    sleep(ms(60_001)).await;
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn a_section_that_panics_is_dropped_or_loses_its_lock_has_failed() {
    let masters = masters::<3>();
    let redlock = redlock(&masters);
    let count = async || last_failure(&redlock).await.unwrap().count;
    let panicking = job(&redlock).run(async |_| -> Result<(), Error> { panic!("in the job") });
    AssertUnwindSafe(panicking)
        .catch_unwind()
        .await
        .unwrap_err();
    assert_eq!(count().await, 1);

    let hanging = job(&redlock).run(async |_| pending::<Result<(), Error>>().await);
    timeout(ms(1_000), hanging).await.unwrap_err();
    assert_eq!(count().await, 2);

    let losing = job(&redlock).run(async |_| {
        let lock = redlock.find(KEY).await.unwrap().remove(0);
        redlock.unlock(&lock).await.unwrap();
        pending::<Result<(), Error>>().await
    });
    losing.await.unwrap_err();
    assert_eq!(count().await, 3);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_does_not_run_has_not_failed() {
    let masters = masters::<3>();
    let _held = hold(&masters, ms(60_000)).await;
    let redlock = redlock(&masters);
    let refused = job(&redlock)
        .wait(ms(100))
        .run(async |_| Ok::<_, Error>(()));
    refused.await.unwrap_err();
    assert_eq!(last_failure(&redlock).await, None);
}

#[tokio::test(start_paused = true)]
async fn the_latest_failure_and_the_highest_count_of_any_master_are_shown() {
    let masters = masters::<3>();
    let redlock = owned_by(&masters, "late");
    fail(job(&redlock)).await;
    let digits = "0123456789ab0f8fad5bd9cb869fa16570867728950e";
    let older = format!("[1600000000000,7@web-1]early:{digits}-failed-5");
    masters[0].set(RECORD, &older, Some(ms(60_000)));
    let run = last_failure(&redlock).await.unwrap();
    assert_eq!((run.count, &*run.owner), (5, "late"));
}

#[tokio::test(start_paused = true)]
async fn s21_other_data_at_the_key_of_the_record_stays_and_changes_no_result() {
    let masters = masters::<1>();
    masters[0].set(RECORD, "import-failed-3", None);
    let redlock = redlock(&masters);
    fail(job(&redlock)).await;
    assert_eq!(last_failure(&redlock).await, None);
    assert_eq!(masters[0].get(RECORD).unwrap(), "import-failed-3");
}

#[tokio::test(start_paused = true)]
async fn masters_that_never_get_the_record_change_no_result() {
    let masters = masters::<3>();
    let redlock = redlock(&masters);
    let failing = job(&redlock).run(async |_| {
        masters.iter().for_each(|master| master.lose_requests(1));
        Err::<(), _>(Error::Declined)
    });
    assert_matches!(failing.await, Err(Error::Declined));
    assert_eq!(last_failure(&redlock).await, None);
    let ran = job(&redlock).run(async |_| Ok::<_, Error>(())).await;
    assert_eq!(ran.unwrap(), Outcome::Ran(()));
}
