//! A request is *paced* if the user has set both its number of attempts and its backoff.
//!
//! Such a request uses up one attempt after each *pause*, which is a jittered backoff. During the
//! pause the request waits in the queues like any other, so that it gets its turn (P3). But after
//! many wake-ups the lock is not free, and trying each time would use up the attempts. So a woken
//! request reads the key first, and ends the pause early only if the lock is free.
//!
//! If a pause ends while another request is ahead in a queue, the attempt is *skipped*: it counts
//! towards the limit, but nothing is sent. A real attempt could arrive just after a release, and
//! take the lock from the request whose turn it is. Two attempts are always sent: the last one, and
//! one that follows a failure other than a busy lock.

use std::pin::pin;

use tokio::time::{Instant, timeout, timeout_at};

use super::progress::{PacedPause, WaitProgress};
use super::waiter::Waiter;
use super::{Access, Contender, Place, Trigger};
use crate::error::LockError;
use crate::lease::target::Target;
use crate::master::read::{Content, Query};
use crate::round::read::Reading;

/// Waits until `pause` ends or the lock is found free. If another request is ahead when the pause
/// ends, [`skip_attempt`] may use up one of the limited attempts, and begin the next pause.
pub(super) async fn until_next_attempt(
    mut pause: PacedPause,
    contender: &impl Contender,
    waiter: &mut Waiter<'_>,
    place: &Place,
    progress: &WaitProgress,
) -> Trigger {
    let mut until_free = pin!(async {
        loop {
            let trigger = waiter.until_next_attempt(place).await;
            if is_free(contender, waiter, progress).await {
                return trigger;
            }
        }
    });
    loop {
        #[cfg(feature = "testing")]
        let _observed = crate::runtime::simulation::observe_pause(progress.attempts(), pause.ends);
        if let Ok(trigger) = timeout_at(pause.ends, &mut until_free).await {
            return trigger;
        }
        match skip_attempt(place, progress) {
            Some(next) => pause = next,
            None => return Trigger::Retry,
        }
    }
}

/// A request for several locks can get one lock during a pause, and then find the next lock busy.
/// Discards such a refusal, so that the same pause goes on and no attempt is used up.
pub(super) fn continue_pause(refused: &mut Option<LockError>, progress: &WaitProgress) {
    if let Some(pause) = progress.pause()
        && Instant::now() < pause.ends
        && !progress.limits.never_queues()
    {
        refused.take_if(|error| error.is_busy());
    }
}

/// If the request is queued behind another, uses up an attempt without sending it, and returns the
/// backoff that now begins. Returns `None` if the attempt must be sent.
pub(super) fn skip_attempt(place: &Place, progress: &WaitProgress) -> Option<PacedPause> {
    // A request that has made no attempt yet comes here only if other tasks are known to be ahead.
    let is_behind = progress.attempts() == 0 || progress.is_behind_others();
    let is_queued = place.with_queue(|queue| {
        queue.expects_wake_up() && (is_behind || !queue.is_head(place.arrival()))
    })?;
    is_queued.then(|| progress.record_skipped_attempt())?
}

/// Reads the key, and returns whether this request could get the lock on a quorum of voting
/// masters.
///
/// Like a refused attempt, the read also tells `waiter` whether a quorum has answered.
async fn is_free(
    contender: &impl Contender,
    waiter: &mut Waiter<'_>,
    progress: &WaitProgress,
) -> bool {
    let Target {
        masters,
        key,
        terms,
        ..
    } = contender.target();
    let access = contender.access();
    let _slot = masters.local_queues.attempt_throttle.acquire_slot().await;
    let query = Query {
        keys: &access.keys(key),
        all_members: false,
        voting_on: Some(terms.ttl()),
        timeout: progress.round_timeout(masters, terms.ttl().as_duration()),
    };
    let has_room = |content: &Content| match content {
        Content::Free => true,
        Content::Shared(_) => access == Access::Shared,
        _ => false,
    };
    let has_free_key = |reading: &Reading<'_>| {
        (0..query.keys.len())
            .map(|key| {
                reading
                    .contents(key)
                    .filter(|content| has_room(content))
                    .count()
            })
            .any(|count| masters.settings.quorum.is_met_by(count))
    };
    let mut reading = Reading::new(masters, masters.every(), query);
    let deciding = reading.decide(has_free_key);
    let is_decided = timeout(query.timeout, deciding).await.is_ok();
    waiter.record_quorum(reading.has_quorum());
    is_decided && has_free_key(&reading)
}
