//! A request is *paced* if the user has set both its number of attempts and its backoff.
//!
//! Such a request uses up one attempt after each pause, which is a jittered backoff. During the
//! pause it waits in the queues like any other request, so it gets its turn (P3). But many wake-ups
//! are false alarms, which would use up its attempts. So it reads the key first, and ends the pause
//! early only if the lock is free.
//!
//! An attempt between a release and the next waiter's attempt would overtake that waiter. So while
//! the request is behind another, its attempts are counted but not sent, except for the last.

use std::pin::pin;

use tokio::time::{Instant, timeout, timeout_at};

use super::limits::WaitLimits;
use super::waiter::Waiter;
use super::{Access, Contender, Place, Trigger};
use crate::lease::target::Target;
use crate::master::read::{Content, Query};
use crate::round::read::Reading;

/// The time from a refusal to the next attempt.
#[derive(Clone, Copy)]
pub(super) struct PacedPause {
    pub(super) ends: Instant,
    /// The masters refused the write, so a free lock is no reason to try early.
    pub(super) ignores_wake_ups: bool,
    /// The last attempt failed because of a fault, and not because the lock was held.
    pub(super) follows_fault: bool,
}

impl PacedPause {
    /// Waits for the next attempt.
    pub(super) async fn until_next_attempt(
        mut self,
        contender: &impl Contender,
        waiter: &mut Waiter<'_>,
        place: &Place,
        limits: &WaitLimits,
    ) -> Trigger {
        let mut until_free = pin!(async {
            loop {
                let trigger = waiter.until_next_attempt(place, limits).await;
                if is_free(contender, waiter, limits).await {
                    return trigger;
                }
            }
        });
        loop {
            #[cfg(feature = "testing")]
            let _observed = crate::runtime::simulation::observe_pause(limits.attempts(), self.ends);
            if let Ok(trigger) = timeout_at(self.ends, &mut until_free).await {
                return trigger;
            }
            match skip_attempt(place, limits) {
                Some(next) => self = next,
                None => return Trigger::Retry,
            }
        }
    }
}

/// If the request is queued behind another, counts an attempt without sending it, and returns the
/// next pause. Returns `None` if the attempt must be sent.
pub(super) fn skip_attempt(place: &Place, limits: &WaitLimits) -> Option<PacedPause> {
    // A new request comes here only if others are known to wait.
    let is_behind = limits.attempts() == 0 || limits.is_behind_others();
    let is_queued = place.with_queue(|queue| {
        queue.expects_wake_up() && (is_behind || !queue.is_head(place.arrival()))
    })?;
    is_queued.then(|| limits.record_skipped_attempt())?
}

/// Whether a quorum of voting masters has no holder that excludes this request. The read stands in
/// for an attempt, so it also tells the waiter on which masters to queue, or to back off.
async fn is_free(contender: &impl Contender, waiter: &mut Waiter<'_>, limits: &WaitLimits) -> bool {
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
        timeout: limits.round_timeout(masters, terms.ttl().as_duration()),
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
    let refusers = reading.masters_with_only(|content| !has_room(content));
    waiter.record_refusers(reading.has_quorum().then_some(refusers));
    is_decided && has_free_key(&reading)
}
