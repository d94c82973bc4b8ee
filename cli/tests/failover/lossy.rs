//! With default settings, a switchover that may have lost a lock is followed by the full pause.

use crate::endpoint::replicated;
use crate::maintenance::{FULL_PAUSE, Maintenance, Report};
use crate::switchover;
use crate::target::Target;

/// Nobody gets a lock before the pause is over, and the default wait of 30 s outlasts it.
#[track_caller]
fn assert_full_pause(report: &Report) {
    assert!(report.pause() >= FULL_PAUSE, "only {:?}", report.pause());
    report.assert_all_granted();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s27_a_promotion_that_lost_one_write_has_the_full_pause() {
    let (primary, replica, endpoint) = replicated().await;
    let write = redis::Cmd::set("lost", "token");
    let report = Maintenance::on(&Target::masters(vec![endpoint.url()]))
        .run(switchover::manually(
            &endpoint,
            &primary,
            &replica,
            Some(write),
        ))
        .await;
    assert_eq!(replica.get("lost").await, None);
    assert_full_pause(&report);
    report.assert_none_lost();
}

/// Nothing is lost in the switchover, but all keys have expired on the new primary.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s27_a_new_primary_whose_clock_is_ahead_has_the_full_pause() {
    use crate::endpoint::replicated_by;
    use crate::support::program::Program;

    let (primary, replica, endpoint) = replicated_by(&Program::redis().with_clock_ahead(30)).await;
    let (earlier, _): (u64, u64) = primary.ask("TIME").await;
    let (later, _): (u64, u64) = replica.ask("TIME").await;
    assert!(later >= earlier + 30, "the clock is not ahead");
    let report = Maintenance::on(&Target::masters(vec![endpoint.url()]))
        .run(switchover::behind(&endpoint, &primary, &replica))
        .await;
    assert_full_pause(&report);
}
