//! Decides when a request makes its attempts. [`acquire`] makes the first attempt, and
//! [`retry_until_acquired`] is the retry loop for every kind of lock.
//!
//! Each failed attempt gets a [`Verdict`]: the lock is *busy*, the masters are *away*, or the attempt
//! is *undecided*. It is undecided if nobody has won a split vote, or if a connection broke or was
//! still being opened. Masters that time out and stay silent are away. Within its limits, a request
//! then does this:
//!
//! | request | busy | away | undecided |
//! |---|---|---|---|
//! | one that waits | queues | backs off | treats a split vote as busy, and a failed connection as away |
//! | `fail_if_busy` | fails | releases all its locks, and backs off | tries again soon |
//! | `try_once`, or a zero wait | fails | fails | tries again soon |
//!
//! "Backs off" is Redlock's random delay, which `limits.rs` draws from the user's `Retry`. "Soon" is
//! a delay that `undecided.rs` draws, whatever the `Retry` says.
//!
//! A refused request waits in two queues: the *local queue* of this process's tasks
//! (`coordinator/local_queue.rs`), and the queue of processes, of which every master has a copy. The
//! first task of the local queue, its *head*, *joins* the masters' queues for all the tasks. Both queues
//! are hints (S19): they decide who tries when, never who holds the lock.
//!
//! A new request normally makes an attempt before it joins. But a request for an exclusive lock or
//! a permit joins first if, within the last 100 ms, its process has released the lock after meeting
//! other processes, or has given up waiting (`coordinator/local_queues.rs`). Without this rule, a
//! request that is cancelled and made again would overtake them. `try_once` and the last attempt of
//! a wait ignore the queue, unless the request is fair.
//!
//! Tags such as S11 and P3 name rules in `docs/specification.md`.
//!
//! | file | what it has |
//! |---|---|
//! | `verdict.rs` | the pure function that gives the verdict |
//! | `recount.rs`, `undecided.rs`, `leftovers.rs` | find the evidence that it asks for: before the attempt's key is released, after that, and once the request has released all its locks |
//! | `admission.rs`, `waves.rs` | delay attempts while the masters or the client are overloaded |
//! | `turn.rs` | the wait between two attempts, in the queues or in a backoff |
//! | `waiter.rs` | a waiter's story: it joins the masters' queues, and sleeps until a quorum calls it |
//! | `calls.rs` | the pure function that says what the masters' replies and calls mean |
//! | `watch.rs` | has the masters report the release of a holder that uses another library |
//! | `fair.rs` | requests that are served in order of arrival |
//! | `paced.rs` | requests whose number of attempts and backoff the user has set |
//! | `restart.rs` | starts a request again that has given its locks up, or has met an outage with `fail_if_busy` |
//! | `outage.rs` | lets a request with a `max_outage` notice an outage, and give up |
//! | `marker.rs` | lets a `once` request stop waiting if its job has run |
//! | `limits.rs` | how long and how often a request may try |
//! | `progress.rs` | how much of those limits a request has used, and when it gives up |

pub(crate) mod admission;
mod calls;
mod fair;
mod leftovers;
mod limits;
pub(crate) mod marker;
mod outage;
mod paced;
pub(crate) mod progress;
mod recount;
mod restart;
mod turn;
mod undecided;
mod verdict;
mod waiter;
mod watch;
mod waves;

use std::sync::Arc;

use tokio::time::sleep;

pub(crate) use self::limits::WaitLimits;
use self::progress::WaitProgress;
pub(crate) use self::recount::classify_refusal;
pub(crate) use self::restart::Failure;
pub(crate) use self::undecided::UndecidedRetries;
pub(crate) use self::verdict::Verdict;
use self::waiter::Waiter;
use crate::coordinator::Masters;
pub(crate) use crate::coordinator::local_queue::Access;
use crate::core::MasterSet;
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
    /// The request is new.
    First,
    /// The request repeats an attempt that did not show whether the lock is free.
    Repeat,
    /// The request has backed off, must use up an attempt, or has reached the end of its wait.
    Retry,
    /// It is the request's turn: these masters have called it, or a task of its process has handed the
    /// lock over. For a semaphore, they have named this permit.
    Called {
        callers: MasterSet,
        permit: Option<u16>,
    },
}

impl Trigger {
    fn called_by(callers: MasterSet) -> Self {
        let permit = None;
        Self::Called { callers, permit }
    }

    /// The masters that should grant the attempt. If one of them refuses and the votes are split, the
    /// attempt does not wait for slow masters.
    pub(crate) fn expected(self, masters: &Masters) -> MasterSet {
        match self {
            Self::First => masters.every(),
            Self::Called { callers, .. } => callers,
            Self::Repeat | Self::Retry => MasterSet::EMPTY,
        }
    }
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
    // A request with limited attempts makes the first at once, even if other tasks are ahead. But a
    // paced request may skip that attempt, so as not to overtake them (`paced.rs`).
    let mut tries_now =
        (is_first || progress.limits.has_attempt_limit()) && !progress.limits.is_fair;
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
    retry_until_acquired(contender, &mut place, &mut refused, progress).await
}

/// Redlock's retry loop: waits and tries again, until the request has the lock or reaches its
/// limits. `refused` is the error of the previous attempt, whose keys are already being released.
///
/// Thousands of requests may sleep in this future. To keep the future small, the work between two
/// sleeps is boxed, and the large arguments are borrowed.
pub(crate) async fn retry_until_acquired<C: Contender>(
    contender: &C,
    place: &mut Option<Place>,
    refused: &mut Option<LockError>,
    progress: &WaitProgress,
) -> Result<Arc<LeaseState>, LockError> {
    let mut waiter = Waiter::new(contender, progress);
    let mut memory = turn::Memory::default();
    let mut undecided = UndecidedRetries::default();
    paced::continue_pause(refused, progress);
    loop {
        // 1. The verdict on the last attempt. A request that has made none is behind other waiters.
        let verdict = match refused {
            Some(error) => undecided.verdict(contender, error, progress).await,
            None => Verdict::Busy,
        };

        // 2. Back off, wait in the queues, or give up.
        let (trigger, _slot) = match (verdict, &*refused) {
            (Verdict::Undecided, Some(error)) => {
                sleep(undecided.delay_before_repeat(contender, error, progress)).await;
                (Trigger::Repeat, None)
            }
            // The caller releases the request's other locks. If the masters are away, `restart.rs`
            // then backs off, and starts the request again.
            (_, Some(_)) if progress.limits.fails_if_busy() => {
                return Err(refused.take().expect("it was matched"));
            }
            // The waiter queues for a busy lock, and backs off if the masters are away. It fails if
            // its wait is over, as that of `try_once` is from the start.
            _ => {
                turn::wait(
                    contender,
                    &mut waiter,
                    &mut memory,
                    place,
                    refused,
                    progress,
                )
                .await?
            }
        };

        // 3. Try again, unless that would take a fair request past others.
        if progress.limits.is_fair
            && trigger == Trigger::Retry
            && Box::pin(waiter.is_behind(place)).await
        {
            *refused = Box::pin(fair::refuse_out_of_turn(contender, progress)).await;
            if refused.is_some() {
                continue;
            }
        }
        match Box::pin(contender.attempt(trigger, place, progress)).await {
            Ok(won) => {
                progress.record_granted();
                return Ok(won);
            }
            Err(error) => *refused = Some(error),
        }
    }
}

/// Reads the key, and adds the result to the request's final error: who holds the lock, or that the
/// key holds other data.
pub(crate) async fn explain_refusal(
    contender: &impl Contender,
    progress: &WaitProgress,
    error: LockError,
) -> LockError {
    // To name the holder by its `owner` label, the error needs a read of the lock's key, or of
    // several permits' keys. After a wait, that adds little time. A request that does not wait
    // reads only if it is not for a permit, and it or its client has set a label itself.
    let has_labels = contender.target().has_chosen_label();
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
