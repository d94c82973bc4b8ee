//! What a marker says about the end of its run.

use redquorum::{LockInfo, MemoryMaster, Once, Outcome, Redlock, RunResult};
use tokio::time::sleep;

use crate::helpers::*;

fn job(redlock: &Redlock) -> Once {
    redlock.lock(KEY).once("run", ms(60_000))
}

async fn marker(redlock: &Redlock) -> LockInfo {
    redlock.markers(KEY).await.unwrap().remove(0)
}

/// The result in each listed value of the marker.
async fn results(redlock: &Redlock) -> Vec<Option<RunResult>> {
    let holders = marker(redlock).await.holders.into_iter();
    holders.map(|holder| holder.run_result).collect()
}

#[tokio::test(start_paused = true)]
async fn s25_a_marker_gets_its_result_keeps_its_expiry_and_still_prevents_a_run() {
    for (outcome, result) in [
        (Ok(()), RunResult::Succeeded),
        (Err(Error::Declined), RunResult::Failed),
    ] {
        let masters = masters::<3>();
        let redlock = redlock(&masters);
        let section = async |_| {
            assert_eq!(results(&redlock).await, [None]);
            sleep(ms(20_000)).await;
            outcome
        };
        let ran = job(&redlock).run(section).await;
        assert_eq!(ran.is_ok(), result == RunResult::Succeeded);
        assert_eq!(results(&redlock).await, [Some(result)]);
        let left = marker(&redlock).await.holders[0].remaining;
        assert!((ms(39_900)..=ms(40_100)).contains(&left), "{left:?}");
        let again = job(&redlock).run(async |_| Ok::<_, Error>(())).await;
        assert_eq!(again.unwrap(), Outcome::AlreadyRan);
    }
}

#[tokio::test(start_paused = true)]
async fn a_marker_of_until_success_says_so() {
    let masters = masters::<3>();
    let redlock = redlock(&masters);
    let job = job(&redlock).until_success();
    let ran = job.run(async |_| Ok::<_, Error>(())).await;
    assert_eq!(ran.unwrap(), Outcome::Ran(()));
    assert_eq!(results(&redlock).await, [Some(RunResult::Succeeded)]);
}

#[tokio::test(start_paused = true)]
async fn a_result_does_not_bring_back_a_marker_that_was_removed_during_the_run() {
    let masters = masters::<3>();
    let redlock = owned_by(&masters, "worker");
    let section = async |_| Ok::<_, Error>(redlock.unlock(&marker(&redlock).await).await.unwrap());
    assert_eq!(job(&redlock).run(section).await.unwrap(), Outcome::Ran(1));
    redlock.settled().await;
    assert_no_keys(&masters);
}

/// Runs the job, and lets one master miss the result. Returns the marker as listed during the run.
async fn run_with_lost_result(redlock: &Redlock, master: &MemoryMaster) -> LockInfo {
    let section = async |_| {
        let started = marker(redlock).await;
        master.lose_requests(1);
        Ok::<_, Error>(started)
    };
    let Outcome::Ran(started) = job(redlock).run(section).await.unwrap() else {
        panic!("it runs");
    };
    sleep(ms(5_000)).await;
    let copy = master.get(&started.resource);
    assert_eq!(copy.as_ref(), Some(&started.holders[0].token));
    started
}

#[tokio::test(start_paused = true)]
async fn copies_with_and_without_the_result_are_one_marker_and_are_all_unlocked() {
    for is_listed_early in [true, false] {
        let masters = masters::<3>();
        let redlock = owned_by(&masters, "worker");
        let early = run_with_lost_result(&redlock, &masters[0]).await;
        assert_eq!(results(&redlock).await, [Some(RunResult::Succeeded)]);
        let late = marker(&redlock).await;
        let listed = if is_listed_early { early } else { late };
        assert_eq!(redlock.unlock(&listed).await.unwrap(), 1);
        assert_no_keys(&masters);
    }
}
