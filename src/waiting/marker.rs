//! Lets a `once` request stop waiting for its lock as soon as another process has run the job. A
//! committed *marker*, a key on the masters, shows such a run.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use tokio::time::sleep;

use super::progress::WaitProgress;
use crate::coordinator::Masters;
use crate::coordinator::marker_waiters::MarkerWaiter;
use crate::lease::target::Target;
use crate::master::read::Query;
use crate::round::marker::{Marker, committed_copy, limit_for_all};
use crate::round::read::Reading;
use crate::settings::timing::{FIRST_MARKER_POLL, POLL_INTERVAL};

/// Reads the job's marker, the key that records a run, without holding the lock. `true` proves that
/// the job has run. `false` proves nothing, because a run may be under way.
async fn has_run(lock: &Target<'_>, mut marker: Marker, progress: &WaitProgress) -> bool {
    // Reads would pile up on masters that hang.
    let reachable = lock.masters.reachable().len();
    if !lock.masters.settings.quorum.is_met_by(reachable) {
        return false;
    }
    let limit = progress.round_timeout(&lock.masters, lock.terms.ttl().as_duration());
    let is_committed = marker.is_committed(&lock.masters, limit, limit);
    matches!(Box::pin(is_committed).await, Ok(true))
}

/// Returns when a committed marker shows that the job has run. Poll this future in the same task as
/// the lock request, and after it.
///
/// Once the lock request has queued, this future reads the marker once. After that, the first of
/// the lock's waiters in this process polls the markers for all of them.
///
/// `marker` returns the marker to look for. For a periodic job, that marker changes with each
/// period. A committed marker stays for at least `span`, which limits the interval between polls.
pub(crate) async fn until_job_has_run(
    lock: &Target<'_>,
    marker: impl Fn() -> Marker + Send + Sync + 'static,
    span: Duration,
    progress: &WaitProgress,
) {
    progress.until_queued().await;
    sleep(FIRST_MARKER_POLL).await;
    let slot = lock
        .masters
        .marker_waiters
        .read_throttle
        .acquire_slot()
        .await;
    if has_run(lock, marker(), progress).await {
        return;
    }
    drop(slot);
    let waiter = MarkerWaiter::enter(&lock.masters, lock.key.clone(), move || marker().key);
    let polling = Box::pin(poll_markers(
        &lock.masters,
        &waiter,
        POLL_INTERVAL.min(span / 4),
    ));
    tokio::select! {
        biased;
        () = waiter.request.committed.notified() => {}
        never = polling => match never {},
    }
}

/// Waits until `waiter` is the first of the lock's waiters in this process. Then polls the markers
/// of all those waiters, and notifies each waiter whose marker shows that its job has run. The
/// intervals double up to `longest`.
async fn poll_markers(
    masters: &Masters,
    waiter: &MarkerWaiter<'_>,
    longest: Duration,
) -> Infallible {
    waiter.until_first().await;
    let mut pause = FIRST_MARKER_POLL;
    loop {
        sleep(pause).await;
        pause = longest.min(2 * pause);
        let _slot = masters.marker_waiters.read_throttle.acquire_slot().await;
        let batch = waiter.next_poll_batch();
        let keys = BTreeSet::from_iter(batch.iter().map(|(key, _)| key.clone()));
        let keys = Vec::from_iter(keys);
        let query = Query::new(&keys, limit_for_all(masters));
        let reachable = masters.reachable();
        let mut reading = Reading::new(masters, reachable, query);
        reading.decide(|_| false).await;
        for (key, request) in batch {
            let index = keys.binary_search(&key).expect("it was read");
            if committed_copy(&reading, index).is_some() {
                request.committed.notify_one();
            }
        }
    }
}
