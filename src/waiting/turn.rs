//! The wait of a refused request for its next attempt.
//!
//! Redlock retries after a random delay, so that rivals don't keep splitting the votes. Here the
//! delay depends on whether the masters can tell the waiter when to try:
//!
//! - **Called by the queues**, the usual case when the lock is taken (`waiter.rs`). No jitter is
//!   drawn, because a release calls only the first process. In case a call is lost or the holder dies,
//!   the waiter also polls, about once a second.
//! - **Jittered backoff**, in `Waiter::back_off`, when the queues can't help. That is so if the attempt
//!   failed for a reason other than a holder (such as no quorum), or if too few masters keep a queue
//!   for this client.
//! - **Both**, if the user has set the number of attempts and the backoff (a *paced* request). It
//!   tries after each jittered backoff unless others are ahead, and earlier if it is called and
//!   finds the lock free.
//!
//! A holder that uses another library calls nobody, so the first waiter watches the key, and also
//! polls after each jittered backoff. `WaitLimits::jittered_backoff` draws all these delays.
//!
//! Of the tasks of one process, only the head of the local queue does all this. The other tasks
//! sleep until their turn, except to use up a limited number of attempts, to check for an outage,
//! or to make their last attempt.

use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, sleep, timeout};

use super::progress::WaitProgress;
use super::waiter::Waiter;
use super::{Contender, Place, Trigger, add_key_details_to_error, admission, paced};
use crate::coordinator::lock_status::RefusalKind;
use crate::error::LockError;
use crate::lease::target::Target;
use crate::settings::timing::POLL_INTERVAL;

/// What [`wait`] keeps from one attempt to the next.
#[derive(Default)]
pub(super) struct Memory {
    /// The request's position in the local queue, once it has had one.
    position: Option<u64>,
    /// When the key was last checked for an application's data.
    key_checked_at: Option<Instant>,
}

/// Counts the refusal, and waits until the next attempt is due. Returns the reason for that attempt,
/// and the slot that it must hold. Returns an error if the request must give up instead.
pub(super) async fn wait<'a>(
    contender: &'a impl Contender,
    waiter: &mut Waiter<'_>,
    memory: &mut Memory,
    place: &mut Option<Place>,
    refused: &mut Option<LockError>,
    progress: &WaitProgress,
) -> Result<(Trigger, Option<SemaphorePermit<'a>>), LockError> {
    let Target { masters, key, .. } = contender.target();

    // 1. Give up if the time or the attempts are used up, or if waiting can't help. For example,
    //    waiting can't help if the key holds an application's data, so check the key first.
    if waiter.take_doubt_of_key()
        && matches!(refused, Some(LockError::Taken { .. }))
        && !progress.left().is_zero()
        && memory
            .key_checked_at
            .is_none_or(|at| at.elapsed() >= POLL_INTERVAL)
    {
        memory.key_checked_at = Some(Instant::now());
        Box::pin(check_key_is_a_lock(contender, progress, refused)).await;
    }
    let refusal_kind = refused.as_ref().and_then(kind_of_refusal);
    if let Some(error) = refused.take() {
        waiter.record_refusal(&error, place.as_ref());
        record_refusal_and_check_limits(error, place.as_ref(), progress)?;
    }

    // 2. If the user has set the attempts and the backoff, and the masters answered with an
    //    error, sleep for the whole backoff (`pause`). Leave the local queue meanwhile, so as
    //    not to hold up other tasks.
    if let Some(pause) = progress.pause().filter(|pause| pause.ignores_wake_ups) {
        if let Some(place) = place.take() {
            place.forgo_turn();
        }
        sleep(progress.left().min(pause.ends - Instant::now())).await;
    }

    // 3. Enter the local queue. A request that had left it returns to its old position.
    let queued = place
        .get_or_insert_with(|| Place::enter(masters, key, contender.access(), memory.position).0);
    if progress.limits.is_fair {
        queued.with_queue(|queue| queue.mark_fair(queued.arrival()));
    }
    if let Some(terms) = &contender.target().streak {
        queued.accept_takeover(terms);
    }
    memory.position = Some(queued.arrival());
    if let Some(refusal_kind) = refusal_kind {
        queued.with_queue(|queue| queue.record_refusal(refusal_kind));
    }
    progress.record_queued();
    let queued = &*queued;

    // 4. Sleep until the next attempt is due. Normally a queue wakes the request when the lock
    //    is released. If no queue can help, the request sleeps for a jittered backoff instead.
    let next_attempt = async {
        let trigger = match progress.pause() {
            Some(pause) => {
                let pausing = paced::until_next_attempt(pause, contender, waiter, queued, progress);
                Box::pin(pausing).await
            }
            None => waiter.until_next_attempt(queued).await,
        };
        progress.sleep_through_quarantine().await;
        // A retry that finds no room goes ahead, so that its error names the masters' faults.
        let _ = admission::enter(masters, progress).await;
        trigger
    };
    let due = tokio::select! {
        biased;
        // The end of the wait triggers a last attempt, so that the error is up to date.
        trigger = timeout(progress.left(), next_attempt) => {
            let slot = masters.local_queues.attempt_throttle.acquire_slot().await;
            (trigger.unwrap_or(Trigger::Retry), slot)
        }
        // A request with a `max_outage` also makes attempts to check for an outage. These
        // attempts take no slot of `attempt_throttle`, which limits concurrent attempts. In an
        // outage, all slots may be held by attempts that are timing out.
        () = progress.outage().until_check_is_due(queued) => (Trigger::Retry, None),
    };
    Ok(due)
}

/// Reads the key. If the key holds an application's data, which nobody will release, replaces
/// `refused` with an error that says so.
async fn check_key_is_a_lock(
    contender: &impl Contender,
    progress: &WaitProgress,
    refused: &mut Option<LockError>,
) {
    let queues = &contender.target().masters.local_queues;
    let _slot = queues.join_throttle.acquire_slot().await;
    if let Some(error) = refused.take() {
        *refused = Some(add_key_details_to_error(contender, false, progress, error).await);
    }
}

/// Counts a refusal, and returns an error if the request must give up.
///
/// If that error is `NoQuorum`, tells the other tasks of the local queue about the outage. If the
/// error is `WaitedTooLong`, tells them nothing: the last attempt may have lacked a quorum only
/// because the end of the wait cut it short.
fn record_refusal_and_check_limits(
    refused: LockError,
    place: Option<&Place>,
    progress: &WaitProgress,
) -> Result<(), LockError> {
    let status = place.and_then(|place| place.with_queue(|queue| queue.status()));
    let counted = progress.record_refusal_with_status(refused, status.unwrap_or_default());
    if let (Err(error), Some(place)) = (&counted, place) {
        if matches!(error, LockError::NoQuorum { .. }) {
            place.with_queue(|queue| queue.record_refusal(RefusalKind::NoQuorum));
        }
        // The request leaves because of a fault, which is no sign that other processes wait for the
        // lock. `forgo_turn` records that, so that the next request may try at once.
        if !error.is_busy() {
            place.forgo_turn();
        }
    }
    counted
}

/// What this refusal tells the other tasks of the local queue about the lock, if anything.
fn kind_of_refusal(refused: &LockError) -> Option<RefusalKind> {
    match refused {
        LockError::Taken { report, needed, .. } if report.voters() >= *needed => {
            Some(RefusalKind::Taken)
        }
        LockError::Taken { .. } => Some(RefusalKind::TakenOnSome),
        LockError::NoQuorum { .. } => Some(RefusalKind::NoQuorum),
        _ => None,
    }
}
