//! Decides when a request makes its attempts. [`acquire`] makes the first attempt, and
//! [`retry_until_acquired`] is the retry loop for every kind of lock.
//!
//! A refused request waits in two queues: the *local queue* of this process's tasks
//! (`coordinator/local_queue.rs`), and the queue of processes on one master. The first task of the
//! local queue, its *head*, *joins* the master's queue for all the tasks. Both queues are hints
//! (S19): they decide who tries when, never who holds the lock.
//!
//! Tags such as S11 and P3 name rules in `docs/specification.md`.
//!
//! | file | what it has |
//! |---|---|
//! | `admission.rs` | delays attempts while the masters or the client are overloaded |
//! | `steps.rs` | pure functions that choose a waiting request's next step |
//! | `waiter.rs` | carries those steps out, between two attempts |
//! | `join.rs` | joins the queue of processes on a master, and leaves a master that hangs |
//! | `paced.rs` | requests whose number of attempts and backoff the user has set |
//! | `undecided.rs` | retries of a request that does not wait for a holder |
//! | `recount.rs` | waits for late replies, to tell a busy lock from an outage |
//! | `restart.rs` | starts a request again that has given its locks up, or has met an outage with `fail_if_busy` |
//! | `leftovers.rs` | keeps a `fail_if_busy` request from taking the key of a failed attempt for a holder |
//! | `outage.rs` | lets a request with a `max_outage` notice an outage, and give up |
//! | `marker.rs` | lets a `once` request stop waiting if its job has run |
//! | `limits.rs` | how long and how often a request may try |
//! | `progress.rs` | how much of those limits a request has used, and when it gives up |

pub(crate) mod admission;
mod join;
mod leftovers;
mod limits;
pub(crate) mod marker;
mod outage;
mod paced;
pub(crate) mod progress;
mod recount;
mod restart;
mod steps;
mod undecided;
mod waiter;

use std::sync::Arc;

use tokio::time::{Instant, sleep, timeout};

pub(crate) use self::limits::WaitLimits;
use self::progress::WaitProgress;
pub(crate) use self::recount::classify_refusal;
pub(crate) use self::restart::Failure;
pub(crate) use self::undecided::UndecidedRetries;
use self::waiter::Waiter;
pub(crate) use crate::coordinator::local_queue::Access;
use crate::coordinator::lock_status::RefusalKind;
use crate::core::Vote;
use crate::error::LockError;
use crate::lease::LeaseState;
use crate::lease::target::Target;
use crate::round::explain::explain;
pub(crate) use crate::round::place::Place;

/// A request for one kind of lock, as the retry loop sees it: the key to queue for, and a way to
/// make an attempt.
pub(crate) trait Contender: Sync {
    /// The lock under whose key the request queues.
    fn target(&self) -> &Target<'_>;

    /// Whether the request wants an exclusive lock, a read lock or a permit of a semaphore.
    fn access(&self) -> Access;

    /// Makes one attempt. `place` is the request's position in the local queue, where the tasks of
    /// this process wait for the lock.
    ///
    /// The attempt may take the value out of `place`. It does so to keep the position while the
    /// lock is held, or to let the next task go ahead. If the attempt then fails, the request
    /// re-enters the local queue at its old position.
    fn attempt(
        &self,
        trigger: Trigger,
        place: &mut Option<Place>,
        progress: &WaitProgress,
    ) -> impl Future<Output = Result<Arc<LeaseState>, LockError>> + Send;
}

/// Why an attempt is made now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trigger {
    /// The request is new, or repeats an attempt that did not show whether the lock is free.
    First,
    /// The request was woken, is polling, or has reached the end of its wait.
    Retry,
    /// The lock may be free, but none of the processes that queue for it on a master was woken. A
    /// reader normally gives way to those processes. This attempt must not, or nobody would take
    /// the lock.
    IgnoringQueue,
    /// The request was told that the semaphore permit with this number is free. That *offer* comes
    /// from the permit's release, or from a master's reply when the request joins its queue.
    Permit(u16),
}

/// Acquires the lock: makes a first attempt unless other tasks of this process are ahead, and then
/// enters the retry loop.
pub(crate) async fn acquire<C: Contender>(
    contender: &C,
    progress: &WaitProgress,
) -> Result<Arc<LeaseState>, LockError> {
    let Target { masters, key, .. } = contender.target();
    admission::enter(masters, progress).await?;
    let (mut place, is_first) = match contender.access() {
        _ if progress.limits.never_queues() => (None, true),
        Access::Exclusive => {
            let (place, is_first) = Place::enter(masters, key, Access::Exclusive, None);
            (Some(place), is_first)
        }
        // Several readers or permit holders can succeed at once, so they enter the local queue only
        // when they have to wait.
        Access::Shared => (None, !masters.local_queues.has_queue(key)),
        Access::OneOf(_) => (None, !masters.local_queues.is_contended(key)),
    };
    let mut refused = None;
    // A request with a limited number of attempts makes the first attempt at once, even if other
    // tasks are ahead. But if the user has also set the backoff, `skip_attempt` may count that
    // attempt without sending it, so that the request does not overtake those tasks.
    let mut tries_now = is_first || progress.limits.has_attempt_limit();
    if tries_now
        && !is_first
        && let Some(place) = &place
        && progress.attempts() == 0
    {
        tries_now = paced::skip_attempt(place, progress).is_none();
    }
    if tries_now {
        match contender
            .attempt(Trigger::First, &mut place, progress)
            .await
        {
            Ok(won) => return Ok(won),
            Err(error) => refused = Some(error),
        }
    }
    if let (Access::OneOf(_), Some(LockError::Taken { report, .. })) =
        (contender.access(), &refused)
        && report.count(Vote::Yes) > 0
    {
        // Wake this process's first waiter, so that it looks for a free permit again. The failed
        // attempt had its token in the permit's key on some masters for a moment, and the holder
        // may have released the permit in that moment. A release normally tells a waiter that the
        // permit is free, but not if the key has another token. So the permit may be free with no
        // waiter told.
        masters.local_queues.on_released(key);
    }
    retry_until_acquired(contender, &mut place, &mut refused, progress).await
}

/// Redlock's retry loop: waits and tries again, until the request has the lock or reaches its
/// limits. `refused` is the error of the previous attempt, whose keys are already being released.
///
/// Redlock retries after a random delay, so that rivals don't keep splitting the votes. Here the
/// delay depends on whether a master can tell the waiter when to try:
///
/// - **Woken by a queue**, the usual case when the lock is taken. The waiter joins a queue on one
///   master, and sleeps until the release wakes it. If that master says that the lock is free and
///   nobody is ahead, it tries at once. No jitter is drawn: a release wakes only the first process,
///   and the same master breaks ties. In case a wake-up is lost or the holder dies, the waiter also
///   polls that master, about once a second.
/// - **Jittered backoff**, in `Waiter::back_off`, when no queue can help. That is so if the attempt
///   failed for a reason other than a holder (such as no quorum), or if no master keeps a queue for
///   this client. It is also so after three attempts in a row have failed although the queue's
///   master had reported the lock free.
/// - **Both**, if the user has set the number of attempts and the backoff (a *paced* request). It
///   tries after each jittered backoff unless others are ahead, and earlier if it is woken and
///   finds the lock free.
///
/// A holder that uses another library wakes nobody. The waiter then asks the queue's master to
/// report changes of the key (`CLIENT TRACKING`), or else polls that master after each jittered
/// backoff. [`WaitLimits::jittered_backoff`] draws all these delays, except the one in step 1
/// below.
///
/// Of the tasks of one process, only the head of the local queue does all this. The other tasks
/// sleep until their turn, except to use up a limited number of attempts, to check for an outage,
/// or to make their last attempt.
///
/// Thousands of requests may sleep in this future. To keep the future small, the work between two
/// sleeps is boxed, and the large arguments are borrowed.
pub(crate) async fn retry_until_acquired<C: Contender>(
    contender: &C,
    place: &mut Option<Place>,
    refused: &mut Option<LockError>,
    progress: &WaitProgress,
) -> Result<Arc<LeaseState>, LockError> {
    let Target { masters, key, .. } = contender.target();
    let access = contender.access();
    let mut waiter = Waiter::new(masters, key, access);
    let mut arrival = None;
    let mut undecided = UndecidedRetries::default();
    // If the user has set the attempts and the backoff, the request uses up only one attempt in
    // each backoff, or *pause* (`paced.rs`). A request for several locks can get one lock during a
    // pause, and then come here because the next lock is busy. Discard that refusal, so that the
    // same pause goes on and no attempt is used up.
    if let Some(pause) = progress.pause()
        && Instant::now() < pause.ends
        && !progress.limits.never_queues()
    {
        refused.take_if(|error| error.is_busy());
    }
    loop {
        // 1. A request that does not wait for a holder retries only if its attempt decided nothing,
        //    as in a split vote. It sleeps for a random time first.
        if let Some(error) = &*refused
            && UndecidedRetries::may_be_undecided(error, progress)
        {
            let has_backed_off =
                Box::pin(undecided.back_off_if_undecided(contender, error, progress)).await;
            if has_backed_off {
                match Box::pin(attempt_again(contender, Trigger::First, place, progress)).await {
                    Ok(won) => return Ok(won),
                    Err(error) => *refused = Some(error),
                }
                continue;
            }
        }

        // 2. Give up if the time or the attempts are used up, or if waiting can't help. For
        //    example, waiting can't help if the key holds an application's data, so check the key
        //    first. A `fail_if_busy` request leaves this loop after any refusal. In an outage,
        //    `run_with_restarts` starts it again.
        if let Some(error) = refused.take_if(|_| progress.limits.fails_if_busy) {
            return Err(error);
        }
        if let Some(error) = &*refused
            && !progress.left().is_zero()
            && waiter.take_due_key_check(error)
        {
            Box::pin(check_key_is_a_lock(contender, progress, refused)).await;
        }
        let refusal_kind = refused.as_ref().and_then(kind_of_refusal);
        if let Some(error) = refused.take() {
            waiter.record_refusal(&error);
            record_refusal_and_check_limits(error, place.as_ref(), progress)?;
        }

        // 3. If the user has set the attempts and the backoff, and the masters answered with an
        //    error, sleep for the whole backoff (`pause`). Leave the local queue meanwhile, so as
        //    not to hold up other tasks.
        if let Some(pause) = progress.pause().filter(|pause| pause.ignores_wake_ups) {
            if let Some(place) = place.take() {
                place.forgo_turn();
            }
            sleep(progress.left().min(pause.ends - Instant::now())).await;
        }

        // 4. Enter the local queue. A request that had left it returns to its old position.
        let queued = place.get_or_insert_with(|| Place::enter(masters, key, access, arrival).0);
        arrival = Some(queued.arrival());
        if let Some(refusal_kind) = refusal_kind {
            queued.with_queue(|queue| queue.record_refusal(refusal_kind));
        }
        progress.record_queued();

        // 5. Sleep until the next attempt is due. Normally a queue wakes the request when the lock
        //    is released. If no queue can help, the request sleeps for a jittered backoff instead.
        let next_attempt = async {
            let trigger = match progress.pause() {
                Some(pause) => {
                    let pausing =
                        paced::until_next_attempt(pause, contender, &mut waiter, queued, progress);
                    Box::pin(pausing).await
                }
                None => waiter.until_next_attempt(queued, progress).await,
            };
            // A retry that finds no room goes ahead, so that its error names the masters' faults.
            let _ = admission::enter(masters, progress).await;
            trigger
        };
        let (trigger, _slot) = tokio::select! {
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

        // 6. Try again.
        match Box::pin(attempt_again(contender, trigger, place, progress)).await {
            Ok(won) => return Ok(won),
            Err(error) => *refused = Some(error),
        }
    }
}

/// Makes one attempt for the retry loop, and records a success in `progress`. A success shows that
/// a quorum works, so it resets the outage timer that is compared with the request's `max_outage`.
async fn attempt_again(
    contender: &impl Contender,
    trigger: Trigger,
    place: &mut Option<Place>,
    progress: &WaitProgress,
) -> Result<Arc<LeaseState>, LockError> {
    let won = contender.attempt(trigger, place, progress).await?;
    progress.record_granted();
    Ok(won)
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
    let is_busy = refused.is_busy();
    let counted = progress.record_refusal_with_status(refused, status.unwrap_or_default());
    if let (Err(error), Some(place)) = (&counted, place) {
        if matches!(error, LockError::NoQuorum { .. }) {
            place.with_queue(|queue| queue.record_refusal(RefusalKind::NoQuorum));
        }
        // The request leaves because of a fault, which is no sign that other processes wait for the
        // lock. `forgo_turn` records that, so that the next request may try at once.
        if progress.limits.is_paced && !is_busy {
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

/// Reads the key, and adds the result to the request's final error: who holds the lock, or that the
/// key holds other data.
pub(crate) async fn explain_refusal(
    contender: &impl Contender,
    progress: &WaitProgress,
    error: LockError,
) -> LockError {
    // Decide whether the error should name the holder by its `owner` label. Finding the label takes
    // a read of the lock's key, or of every permit's key. After a wait, that read adds little time,
    // so it is always made. A request that does not wait makes the read only if it is not for a
    // permit, and only if this client has an `owner` label itself.
    let has_labels = contender.target().masters.settings.owner.is_some();
    let has_one_key = !matches!(contender.access(), Access::OneOf(_));
    let wants_label = !progress.limits.is_immediate() || has_labels && has_one_key;
    add_key_details_to_error(contender, wants_label, progress, error).await
}

/// If `error` says that the lock is taken, reads the key to find out by what. Returns `NotALock` if
/// the key holds an application's data. With `wants_label`, adds the holder's `owner` label.
async fn add_key_details_to_error(
    contender: &impl Contender,
    wants_label: bool,
    progress: &WaitProgress,
    error: LockError,
) -> LockError {
    let Target { masters, key, .. } = contender.target();
    let keys = contender.access().keys(key);
    let limit = progress.round_timeout(masters, masters.settings.ttl);
    explain(masters, &keys, wants_label, limit, error).await
}
