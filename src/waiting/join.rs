//! Joins the second queue: the processes that want a lock. It is a sorted set on one master, with an entry for each runtime of
//! each process. Only the head of a line joins it. The master's reply says whether to try now or to sleep.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout};

use super::steps::{Event, Plan};
use super::{Access, Place};
use crate::coordinator::Masters;
use crate::coordinator::local_queue::Source;
use crate::core::MasterSet;
use crate::format::permits;
use crate::format::token::Token;
use crate::master::queue::{FreePermits, Join, Score};
use crate::master::{Action, Command, Fault};
use crate::round::replies::Replies;
use crate::timing::{
    PERMIT_JOIN_TIMEOUT, POLL_INTERVAL, TRACKING_BURST, TRACKING_INTERVAL, WAKE_REACTION,
};

/// The state that one request keeps between its joins.
pub(super) struct Joiner<'a> {
    pub(super) masters: &'a Arc<Masters>,
    pub(super) key: &'a Arc<[u8]>,
    pub(super) access: Access,
    pub(super) began: Instant,
    /// The lower bound of the reply timeout. It grows when masters are slow.
    pub(super) min_timeout: Duration,
    /// The join that the preferred master has not answered in time.
    late: Option<Box<Replies>>,
    /// The master that tracks the key for this waiter (`CLIENT TRACKING`).
    tracker: Option<usize>,
    /// The rate limiter's clock for tracking requests; see `pace_tracking`.
    next_tracking: Instant,
}

impl<'a> Joiner<'a> {
    pub(super) fn new(masters: &'a Arc<Masters>, key: &'a Arc<[u8]>, access: Access) -> Self {
        let now = Instant::now();
        Self {
            masters,
            key,
            access,
            began: now,
            min_timeout: Duration::ZERO,
            late: None,
            tracker: None,
            next_tracking: now,
        }
    }

    /// Joins the queue on the first of the plan's masters that answers, in the order that all clients share.
    pub(super) async fn join(&mut self, place: &Place, mut plan: Plan) -> Event {
        let masters = self.masters;
        // A master that replied late counts as silent until it has also answered its probe. That answer wakes this task.
        let is_silent =
            |master: usize| matches!(masters.all[master].outage(), Some(Fault::Silent { .. }));
        if plan.among.iter().all(is_silent) {
            place.listen_to(Source::Backoff);
            let _ = timeout(POLL_INTERVAL, place.woken()).await;
        }
        self.tracker.take_if(|_| plan.renews_tracking);
        if plan.tracked.is_some() && self.tracker.is_none() {
            self.pace_tracking().await;
        }
        let _slot = masters.queue.joins.admit().await;
        let mut missed = None;
        self.late = None;
        while let Some(master) = masters.queue_master(self.key, plan.among) {
            let tracked = plan.tracked.filter(|_| masters.all[master].tracks());
            place.listen_to(match tracked {
                Some(_) => Source::Tracking(master as u8),
                None => Source::Queue(master as u8),
            });
            // Tracking starts before the join reads the key, so that no release falls between them.
            let is_new = mem::replace(&mut self.tracker, tracked.map(|_| master)) != Some(master);
            let _tracking = tracked.filter(|_| is_new).map(|permit| match self.access {
                Access::OneOf(_) => {
                    self.send(master, Action::Check, permits::permit(self.key, permit))
                }
                _ => self.send(master, Action::Check, self.key.clone()),
            });
            let action = self.action(place, plan.silent.take());
            let mut reply = self.send(master, action, self.key.clone());
            let least = match self.access {
                Access::OneOf(_) => masters.short_timeout().min(PERMIT_JOIN_TIMEOUT),
                Access::Exclusive | Access::Shared => Duration::ZERO,
            };
            let limit = masters.all[master].reply_timeout();
            let limit = limit.max(self.min_timeout).max(least);
            if !reply.await_replies(limit, |_| true).await {
                missed = Some(limit);
                self.late.get_or_insert_with(|| reply.into());
                self.tracker = None;
            } else if let Some(advice) = reply.advice() {
                return Event::Advised(advice, masters.all[master].tracks());
            }
            plan.among = plan.among.without(MasterSet::only(master));
        }
        match missed {
            Some(limit) if limit < POLL_INTERVAL => {
                self.min_timeout = (2 * limit).clamp(Duration::from_millis(1), POLL_INTERVAL);
                Event::Late
            }
            // Fall back to attempts, because only an attempt detects that masters are silent.
            _ => Event::NoQueue,
        }
    }

    /// Waits for the reply to the join that timed out. Returns whether it arrives within a poll interval.
    pub(super) async fn await_late_reply(&mut self) -> bool {
        let Some(mut reply) = self.late.take() else {
            return false;
        };
        let has_answered = Box::pin(reply.await_replies(POLL_INTERVAL, |_| true)).await
            && reply.advice().is_some();
        if has_answered {
            self.min_timeout = (2 * reply.elapsed()).min(POLL_INTERVAL);
        }
        has_answered
    }

    /// Limits how often changes of the key wake this waiter. The key may change all the time, as an application's counter does.
    async fn pace_tracking(&mut self) {
        let now = Instant::now();
        if self.next_tracking > now + TRACKING_BURST {
            sleep_until(self.next_tracking - TRACKING_BURST).await;
        }
        self.next_tracking = self.next_tracking.max(now) + TRACKING_INTERVAL;
    }

    fn action(&self, place: &Place, silent: Option<Score>) -> Action {
        let waited = self.began.elapsed().as_millis();
        let join = Join {
            process: self.masters.name,
            waited_millis: waited.try_into().unwrap_or(u32::MAX),
        };
        let Access::OneOf(permits) = self.access else {
            return Action::Join(join, silent);
        };
        let others = place.with_line(|line| {
            // The head is still being polled, so the other tasks need not try out of turn and search all permits.
            line.overdue_at = Instant::now() + POLL_INTERVAL + WAKE_REACTION;
            line.waiting.len()
        });
        let wanted = (1 + others.unwrap_or(0)).min(FreePermits::MOST) as u8;
        Action::JoinSemaphore {
            join,
            permits,
            wanted,
        }
    }

    fn send(&self, master: usize, action: Action, key: Arc<[u8]>) -> Replies {
        let command = Command::new(action, key, Token::none(self.access == Access::Shared));
        Replies::send_to(MasterSet::only(master), self.masters, &command)
    }
}
