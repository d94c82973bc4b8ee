//! The loop in which a request waits for one lock of any kind.
//!
//! A refused request waits in two queues: the *line* of this process's tasks (`coordinator/local_queue.rs`), and the queue of
//! processes on a master. Both are hints (S19): they decide who tries when, never who holds the lock.
//!
//! | file | what it has |
//! |---|---|
//! | `admission.rs` | new requests wait while the masters or the client are behind |
//! | `steps.rs` | what a waiting request does next: pure step functions |
//! | `waiter.rs` | the loop that carries those steps out |
//! | `join.rs` | joins the queue of processes, which is on one master |
//! | `paced.rs` | a limited number of attempts keeps to a backoff that the user has set |
//! | `undecided.rs` | when a request that does not wait tries again |
//! | `recount.rs` | a refusal counts as busy only if a quorum has voted |
//! | `outage.rs` | a request with a `max_outage` notices an outage, and gives up |
//! | `marker.rs` | a `once` request leaves the queue if its job has run |
//! | `limits.rs` | how long and how often a request may try, and the retry loop of all requests |

pub(crate) mod admission;
mod join;
pub(crate) mod limits;
pub(crate) mod marker;
mod outage;
mod paced;
mod recount;
mod steps;
mod undecided;
mod waiter;

use std::sync::Arc;

use tokio::time::{Instant, sleep, timeout};

use self::limits::WaitLimits;
pub(crate) use self::undecided::Undecided;
use self::waiter::Waiter;
pub(crate) use crate::coordinator::local_queue::Access;
use crate::coordinator::lock_status::LockStatus;
use crate::core::Vote;
use crate::error::LockError;
use crate::lease::LeaseState;
use crate::lease::target::Target;
use crate::round::explain::explain;
pub(crate) use crate::round::place::Place;
use crate::timing::POLL_INTERVAL;

/// A request for one kind of lock, as the loop sees it.
pub(crate) trait Contender: Sync {
    /// The lock under whose key the request queues.
    fn target(&self) -> &Target<'_>;

    fn access(&self) -> Access;

    /// Makes one attempt. It may take `place`, to keep it with the lock or to let the next task go ahead. If the attempt then
    /// fails, the request re-enters the line at its old position.
    fn attempt(
        &self,
        trigger: Trigger,
        place: &mut Option<Place>,
        limits: &WaitLimits,
    ) -> impl Future<Output = Result<Arc<LeaseState>, LockError>> + Send;
}

/// Why an attempt is made now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trigger {
    /// The request is new.
    First,
    /// The request was woken, is polling, or has reached the end of its wait.
    Retry,
    /// No other process was woken, so this attempt must not defer to the queue: the lock would stay free.
    Unopposed,
    /// This permit was offered to the request.
    Permit(u16),
}

/// Tries at once unless others are ahead, and then waits within the limits.
pub(crate) async fn acquire<C: Contender>(
    contender: &C,
    limits: &WaitLimits,
) -> Result<Arc<LeaseState>, LockError> {
    let Target { masters, key, .. } = contender.target();
    if !admission::try_enter(masters, limits) {
        Box::pin(admission::enter(masters, limits)).await?;
    }
    let (mut place, is_first) = match contender.access() {
        _ if limits.is_single_attempt() => (None, true),
        Access::Exclusive => {
            let (place, is_first) = Place::enter(masters, key, Access::Exclusive, None);
            (Some(place), is_first)
        }
        // Several of these can succeed at once, so they enter the line only after a refusal.
        Access::Shared => (None, !masters.queue.has_line(key)),
        Access::OneOf(_) => (None, !masters.queue.is_contended(key)),
    };
    let mut refused = None;
    // A request with a limited number of attempts makes the first at once, whoever is ahead, unless
    // it is paced and has a place in the queue.
    let is_skipped = |place| limits.attempts() == 0 && paced::skip_attempt(place, limits).is_some();
    if is_first || limits.counts_attempts() && !place.as_ref().is_some_and(is_skipped) {
        match contender.attempt(Trigger::First, &mut place, limits).await {
            Ok(won) => return Ok(won),
            Err(error) => refused = Some(error),
        }
    }
    if let (Access::OneOf(_), Some(LockError::Taken { report, .. })) =
        (contender.access(), &refused)
        && report.count(Vote::Yes) > 0
    {
        // If the holder released the permit while this attempt had the key on the queue's master, nobody was offered the
        // permit. So wake the local waiters.
        masters.queue.on_released(key);
    }
    wait(contender, &mut place, &mut refused, limits).await
}

/// Alternates between waiting and attempts. The end of the wait triggers a last attempt, so that the error is up to date.
///
/// Thousands of requests may sleep in here, so whatever they do between two sleeps is boxed, and the large arguments are borrowed.
pub(crate) async fn wait<C: Contender>(
    contender: &C,
    place: &mut Option<Place>,
    refused: &mut Option<LockError>,
    limits: &WaitLimits,
) -> Result<Arc<LeaseState>, LockError> {
    let (Target { masters, key, .. }, access) = (contender.target(), contender.access());
    let mut waiter = Waiter::new(masters, key, access);
    let (mut ticket, mut undecided) = (None, Undecided::default());
    // A request for several locks got one of them during a pause. If the next is busy, that pause
    // goes on.
    if limits
        .pause()
        .is_some_and(|pause| Instant::now() < pause.ends)
    {
        refused.take_if(|error| error.is_busy());
    }
    loop {
        let (trigger, _slot) = if let Some(error) = &*refused
            && Undecided::applies(error, limits)
            && Box::pin(undecided.should_retry(contender, error, limits)).await
        {
            (Trigger::First, None)
        } else {
            let mut refusal_kind = None;
            if let Some(error) = &*refused
                && !limits.left().is_zero()
                && waiter.should_check_key(error)
            {
                Box::pin(check_key(contender, limits, refused)).await;
            }
            if let Some(error) = refused.take() {
                waiter.note(&error);
                refusal_kind = RefusalKind::of(&error);
                count(error, place.as_ref(), limits)?;
            }
            if let Some(pause) = limits.pause().filter(|pause| pause.is_fixed) {
                // At the head of the line, it would hold up the other tasks.
                if let Some(place) = place.take() {
                    place.forgo_turn();
                }
                sleep(limits.left().min(pause.ends - Instant::now())).await;
            }
            let queued = place.get_or_insert_with(|| Place::enter(masters, key, access, ticket).0);
            ticket = Some(queued.ticket());
            if let Some(refusal_kind) = refusal_kind {
                queued.with_line(|line| refusal_kind.apply_to(&mut line.status));
            }
            limits.note_queued();
            let next_attempt = async {
                match limits.pause() {
                    Some(pause) => {
                        Box::pin(pause.run(contender, &mut waiter, queued, limits)).await
                    }
                    None => waiter.run(queued, limits).await,
                }
            };
            tokio::select! {
                biased;
                trigger = timeout(limits.left(), next_attempt) => {
                    (trigger.unwrap_or(Trigger::Retry), Some(masters.queue.attempts.admit().await))
                }
                // Takes no throttle slot: in an outage, the slots are held by attempts that are timing out.
                () = limits.outage().until_check(queued) => (Trigger::Retry, None),
            }
        };
        match Box::pin(contender.attempt(trigger, place, limits)).await {
            Ok(won) => {
                limits.note_granted();
                return Ok(won);
            }
            Err(error) => *refused = Some(error),
        }
    }
}

/// Reads the key, because a request must not wait for one that is no lock.
async fn check_key(
    contender: &impl Contender,
    limits: &WaitLimits,
    refused: &mut Option<LockError>,
) {
    let _slot = contender.target().masters.queue.joins.admit().await;
    if let Some(error) = refused.take() {
        *refused = Some(explain_key(contender, false, limits, error).await);
    }
}

/// Counts a refusal. If the request gives up with `NoQuorum`, its line records that; an attempt that the wait cut short does not count.
fn count(refused: LockError, place: Option<&Place>, limits: &WaitLimits) -> Result<(), LockError> {
    let status = place.and_then(|place| place.with_line(|line| line.status));
    let is_busy = refused.is_busy();
    let counted = limits.count_with(refused, status.unwrap_or_default());
    if let (Err(LockError::NoQuorum { .. }), Some(place)) = (&counted, place) {
        place.with_line(|line| line.status.note_no_quorum());
    }
    if let Some(place) = place
        && counted.is_err()
        && limits.is_paced()
        && !is_busy
    {
        place.forgo_turn();
    }
    counted
}

/// What a refusal means for the other tasks of the line.
#[derive(Clone, Copy)]
enum RefusalKind {
    /// A quorum voted, and the lock is taken.
    Taken,
    /// The lock is taken, but the round ended before a quorum had voted.
    TakenOnSome,
    NoQuorum,
}

impl RefusalKind {
    fn of(refused: &LockError) -> Option<Self> {
        match refused {
            LockError::Taken { report, needed, .. } => Some(if report.voters() >= *needed {
                Self::Taken
            } else {
                Self::TakenOnSome
            }),
            LockError::NoQuorum { .. } => Some(Self::NoQuorum),
            _ => None,
        }
    }

    fn apply_to(self, status: &mut LockStatus) {
        match self {
            Self::Taken => status.note_quorum(Instant::now()),
            Self::TakenOnSome => status.note_busy(POLL_INTERVAL),
            Self::NoQuorum => status.note_no_quorum(),
        }
    }
}

/// Reads the key, and adds what it finds (holder, foreign data) to the request's final error.
pub(crate) async fn explain_refusal(
    contender: &impl Contender,
    limits: &WaitLimits,
    error: LockError,
) -> LockError {
    // A label costs a read of every key, which only a request that has waited won't notice.
    let has_labels = contender.target().masters.settings.owner.is_some();
    let has_one_key = !matches!(contender.access(), Access::OneOf(_));
    let wants_label = !limits.is_immediate() || has_labels && has_one_key;
    explain_key(contender, wants_label, limits, error).await
}

async fn explain_key(
    contender: &impl Contender,
    wants_label: bool,
    limits: &WaitLimits,
    error: LockError,
) -> LockError {
    let Target { masters, key, .. } = contender.target();
    let (keys, limit) = (
        contender.access().keys(key),
        limits.round_timeout(masters, masters.settings.ttl),
    );
    explain(masters, &keys, wants_label, limit, error).await
}
