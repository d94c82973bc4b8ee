//! A request is *paced* if the user has set both its number of attempts and its backoff.
//!
//! It uses up an attempt with each pause. Meanwhile it waits in the queues like
//! any other request, so it gets its turn (P3). But many wake-ups are false alarms, which would use
//! up its attempts. So it reads the key first, and ends the pause early only if the lock is free.
//!
//! An attempt between a release and the next waiter's turn would overtake that waiter. So while the
//! request is behind another, its attempts are only counted, except for the last.

use std::pin::pin;

use tokio::time::{Instant, timeout, timeout_at};

use super::limits::WaitLimits;
use super::waiter::Waiter;
use super::{Access, Contender, Place, Trigger};
use crate::coordinator::local_queue::Source;
use crate::lease::target::Target;
use crate::master::read::{Content, Query};
use crate::round::read::Reading;

/// The time from a refusal to the next attempt.
#[derive(Clone, Copy)]
pub(super) struct Pause {
    pub(super) ends: Instant,
    /// The masters refused the write, so a free lock is no reason to try early.
    pub(super) is_fixed: bool,
    /// The refusal had another cause than a holder.
    pub(super) follows_fault: bool,
}

impl Pause {
    /// Waits for the next attempt.
    pub(super) async fn run(
        mut self,
        contender: &impl Contender,
        waiter: &mut Waiter<'_>,
        place: &Place,
        limits: &WaitLimits,
    ) -> Trigger {
        let mut until_free = pin!(async {
            loop {
                let trigger = waiter.run(place, limits).await;
                if is_free(contender, limits).await {
                    return trigger;
                }
            }
        });
        loop {
            // The simulation checks each pause by this span.
            let micros = (self.ends - Instant::now()).as_micros() as u64;
            let _span = tracing::trace_span!("pause", attempts = limits.attempts(), micros);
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

/// Counts an attempt as refused if the request is queued behind another. Returns the next pause.
pub(super) fn skip_attempt(place: &Place, limits: &WaitLimits) -> Option<Pause> {
    // A new request comes here only if others are known to wait.
    let is_behind = limits.attempts() == 0 || limits.is_behind();
    let is_queued = place.with_line(|line| {
        let is_contended = line.others_wait || line.status.has_seen_holder();
        let will_be_woken = line.source != Source::Backoff && line.status.is_busy(is_contended);
        will_be_woken && (is_behind || !place.is_head(line))
    })?;
    is_queued.then(|| limits.count_unsent())?
}

/// Whether a quorum of voting masters has no holder that excludes this request.
async fn is_free(contender: &impl Contender, limits: &WaitLimits) -> bool {
    let Target {
        masters,
        key,
        terms,
        ..
    } = contender.target();
    let access = contender.access();
    let _slot = masters.queue.attempts.admit().await;
    let query = Query {
        keys: &access.keys(key),
        all_members: false,
        voting_on: Some(terms.ttl()),
        timeout: limits.round_timeout(masters, terms.ttl().as_duration()),
    };
    let has_room = |content: &&Content| match content {
        Content::Free => true,
        Content::Shared(_) => access == Access::Shared,
        _ => false,
    };
    let has_free_key = |reading: &Reading<'_>| {
        (0..query.keys.len())
            .map(|key| reading.contents(key).filter(has_room).count())
            .any(|count| masters.settings.quorum.is_met_by(count))
    };
    let mut reading = Reading::new(masters, masters.every(), query);
    let deciding = reading.decide(has_free_key);
    timeout(query.timeout, deciding).await.is_ok() && has_free_key(&reading)
}
