//! Joins the queue of the processes that want a lock. That queue is a sorted set on one master,
//! with an entry for each runtime of each process. Only the head of a local queue joins. The
//! master's reply says whether to try now or to sleep.
//!
//! All clients rank the masters of a key in the same order (`core/lead.rs`). A waiter queues on the
//! highest-ranked of its *candidates*, which are normally all masters. After a refused attempt, the
//! candidates are only the masters that refused, until the poll interval (1 s) is over. A waiter
//! for a permit usually keeps all masters as candidates even then.
//!
//! 1. `join.lua` adds the process to the queue and notifies the holder. The holder's token names
//!    its pub/sub channel.
//! 2. The holder's release wakes the first process that is still subscribed.
//! 3. That process makes an ordinary attempt. If somebody else was faster, it keeps its position.
//!
//! The first waiter also wakes when the key expires. If the first waiter's process is stopped, the
//! next waiter removes that process from the queue after about 1.25 s. A holder that uses another
//! library wakes nobody, so the first waiter then asks the master to report changes of the key
//! (`CLIENT TRACKING`).
//!
//! A master that hangs wakes nobody. So a waiter probes its queue's master, and joins elsewhere if
//! there is no reply. The probes end after two seconds: by then, waiting for the next poll adds
//! little to the wait.
//!
//! A new request normally makes an attempt before it joins. But a request for an exclusive lock or
//! a permit joins first if, within the last 100 ms, its process has woken another process or has
//! given up waiting (`coordinator/local_queues.rs`). Other processes may be waiting then. Without
//! this rule, a request that is cancelled and made again would overtake them. `try_once` and the
//! last attempt of a wait ignore the queue, unless the request is fair (`fair.rs`).

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::steps::{JoinPlan, StepResult};
use super::{Access, Place};
use crate::coordinator::Masters;
use crate::coordinator::local_queue::LocalQueue;
use crate::core::MasterSet;
use crate::format::permits;
use crate::format::token::Token;
use crate::master::queue::{FreePermits, Join, Score};
use crate::master::{Action, Command, Fault};
use crate::round::replies::Replies;
use crate::settings::timing::{
    PERMIT_JOIN_TIMEOUT, POLL_INTERVAL, SHORTEST_PROBE_PAUSE, TRACKING_BURST, TRACKING_INTERVAL,
    WAKE_REACTION,
};

/// The state that one request keeps between its joins.
pub(super) struct Joiner<'a> {
    pub(super) masters: &'a Arc<Masters>,
    pub(super) key: &'a Arc<[u8]>,
    pub(super) access: Access,
    /// When the request began to wait. The time since then decides its position in a master's
    /// queue.
    pub(super) began: Instant,
    /// The least time to wait for a master's reply. The value grows when masters are slow.
    pub(super) min_timeout: Duration,
    /// The join that was sent to the first master that did not answer in time. If that master still
    /// answers, the waiter moves back to its queue.
    late_join: Option<Box<Replies>>,
    /// When a master first told this request to sleep.
    first_queued_at: Option<Instant>,
    /// The master that was asked to report the key's next change to this waiter
    /// (`CLIENT TRACKING`).
    tracking_master: Option<usize>,
    /// Rate-limits the waiter's requests for such reports. Each request moves this time forward by
    /// `TRACKING_INTERVAL`. The waiter sleeps while the time is more than `TRACKING_BURST` ahead.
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
            late_join: None,
            first_queued_at: None,
            tracking_master: None,
            next_tracking: now,
        }
    }

    /// Joins the queue on the first of the plan's masters that answers, in the order that all
    /// clients share.
    pub(super) async fn join(&mut self, place: &Place, mut plan: JoinPlan) -> StepResult {
        let masters = self.masters;
        // A master that has missed a timeout counts as *silent* until it answers again. If all
        // candidates are silent but the reachable masters make a quorum, queue on one of those.
        // Without such a quorum, wait up to a poll interval for a silent master to answer, which
        // wakes this task.
        let is_silent =
            |master: usize| matches!(masters.all[master].outage(), Some(Fault::Silent { .. }));
        if plan.candidates.iter().all(is_silent) {
            let reachable = masters.reachable();
            if masters.settings.quorum.is_met_by(reachable.len()) {
                plan.candidates = reachable;
            } else {
                masters.report_silent_as_needed();
                place.with_queue(LocalQueue::begin_backoff);
                let _ = timeout(POLL_INTERVAL, place.woken()).await;
            }
        }
        if plan.renews_tracking {
            self.tracking_master = None;
        }
        if plan.tracked_permit.is_some() && self.tracking_master.is_none() && !plan.is_poll {
            self.pace_tracking().await;
        }
        let _slot = masters.local_queues.join_throttle.acquire_slot().await;
        let mut expired_timeout = None;
        self.late_join = None;
        let keeps_order = place.with_queue(|queue| queue.keeps_order()) == Some(true);
        let queue_master = if keeps_order {
            Masters::fair_queue_master
        } else {
            Masters::queue_master
        };
        while let Some(master) = queue_master(masters, self.key, plan.candidates) {
            let tracked = plan
                .tracked_permit
                .filter(|_| masters.all[master].tracks_keys());
            let previous = place.with_queue(|queue| queue.join_master(master, tracked.is_some()));
            // If the plan asks for `CLIENT TRACKING`, send `Check`, a read that makes the master
            // report the key's next change. Send it before the join, so that no release can fall
            // between the join's own read of the key and the start of the reports.
            let is_new = self.tracking_master != Some(master);
            self.tracking_master = tracked.map(|_| master);
            let _tracking = tracked.filter(|_| is_new).map(|permit| match self.access {
                Access::OneOf(_) => {
                    self.send(master, Action::Check, permits::permit(self.key, permit))
                }
                _ => self.send(master, Action::Check, self.key.clone()),
            });
            let action = self.join_action(place, keeps_order, plan.unresponsive_score.take());
            let mut reply = self.send(master, action, self.key.clone());
            if keeps_order && let Some((old_master, old_name)) = previous.flatten() {
                // No release removes the entry of another runtime, or that on a master which was
                // only a fallback.
                let is_back =
                    usize::from(old_master) != master && plan.candidates == masters.every();
                if is_back || old_name != masters.name {
                    let leave = Action::ReleaseAndWake(old_name);
                    let leave = Command::new(leave, self.key.clone(), Token::none(false));
                    masters.all[usize::from(old_master)].send_unawaited(&leave);
                }
            }
            let least = match self.access {
                Access::OneOf(_) => masters.short_timeout().min(PERMIT_JOIN_TIMEOUT),
                // The next master's queue is empty, so moving there would overtake all waiters.
                _ if keeps_order => WAKE_REACTION,
                Access::Exclusive | Access::Shared => Duration::ZERO,
            };
            let limit = masters.all[master].reply_timeout();
            let limit = limit.max(self.min_timeout).max(least);
            let has_answered = reply.await_replies(limit, |_| true).await;
            if !has_answered {
                masters.all[master].report_late_join();
                expired_timeout = Some(limit);
                self.late_join.get_or_insert_with(|| reply.into());
                self.tracking_master = None;
            } else if let Some(advice) = reply.advice() {
                return StepResult::Advised(advice, masters.all[master].tracks_keys());
            }
            plan.candidates = plan.candidates.without(MasterSet::only(master));
        }
        // No master has accepted the join. If a join timed out after less than a poll interval, the
        // waiter will join again with a longer timeout.
        match expired_timeout {
            Some(limit) if limit < POLL_INTERVAL => {
                self.min_timeout = (2 * limit).clamp(Duration::from_millis(1), POLL_INTERVAL);
                StepResult::JoinTimedOut
            }
            // Either no master keeps a queue for this client, or a join has timed out after a whole
            // poll interval. `NoQueue` makes the waiter go on with attempts instead of joins.
            _ => StepResult::NoQueue,
        }
    }

    /// Returns when this process should join again, because its queue's master hangs or the other
    /// processes queue on another master.
    pub(super) async fn until_rejoin_is_due(&mut self, place: &Place) {
        let queued_at = *self.first_queued_at.get_or_insert_with(Instant::now);
        let late_join = self.late_join.take();
        tokio::select! {
            biased;
            // The preferred master has answered the join after all, so it was only slow. Move back
            // to that master, because the other processes queue there.
            Some(took) = await_late_reply(late_join) => {
                self.min_timeout = (2 * took).min(POLL_INTERVAL);
            }
            true = self.queue_master_hangs(place, queued_at) => {}
            else => pending().await,
        }
    }

    /// Probes the master that keeps the queue, at growing intervals. Returns `true` as soon as that
    /// master does not respond. Returns `false` once the interval has grown to `POLL_INTERVAL`, or
    /// if no other master could keep the queue. Each interval is half the time since `queued_at`,
    /// but at least `SHORTEST_PROBE_PAUSE`.
    async fn queue_master_hangs(&self, place: &Place, queued_at: Instant) -> bool {
        let joined = place.with_queue(|queue| queue.wake_source().master());
        let Some(master) = joined.flatten() else {
            return false;
        };
        let others = self.masters.every().without(MasterSet::only(master));
        loop {
            let pause = (queued_at.elapsed() / 2).max(SHORTEST_PROBE_PAUSE);
            if pause >= POLL_INTERVAL || self.masters.queue_master(self.key, others).is_none() {
                return false;
            }
            sleep(pause).await;
            if !self.masters.all[master].responds().await {
                return true;
            }
        }
    }

    /// Sleeps if this waiter asks a master too often to report the key's next change
    /// (`CLIENT TRACKING`). Each such request leads to at most one wake-up. So the sleep limits the
    /// wake-ups from a key that changes all the time, such as an application's counter.
    async fn pace_tracking(&mut self) {
        let now = Instant::now();
        if self.next_tracking > now + TRACKING_BURST {
            sleep_until(self.next_tracking - TRACKING_BURST).await;
        }
        self.next_tracking = self.next_tracking.max(now) + TRACKING_INTERVAL;
    }

    /// Builds the command that joins the queue. For a semaphore, the command asks for one free
    /// permit for each task in the local queue, up to [`FreePermits::CAPACITY`].
    fn join_action(
        &self,
        place: &Place,
        keeps_order: bool,
        unresponsive_score: Option<Score>,
    ) -> Action {
        let waited = self.began.elapsed().as_millis();
        let join = Join {
            client_name: self.masters.name,
            waited_millis: waited.try_into().unwrap_or(u32::MAX),
            keeps_order,
        };
        let Access::OneOf(permits) = self.access else {
            return Action::Join(join, unresponsive_score);
        };
        let tasks = place.with_queue(|queue| {
            // Tell the local queue that its head, this task, is still running. Otherwise the other
            // tasks would stop waiting for it and make attempts, each of which searches all
            // permits.
            queue.confirm_head_is_active();
            queue.task_count()
        });
        let wanted = tasks.unwrap_or(1).min(FreePermits::CAPACITY) as u8;
        Action::JoinSemaphore {
            join,
            permits,
            wanted,
        }
    }

    /// Sends a command for `key` to one master. The command has a placeholder token, which says
    /// only whether the request is for a read lock.
    fn send(&self, master: usize, action: Action, key: Arc<[u8]>) -> Replies {
        let command = Command::new(action, key, Token::none(self.access == Access::Shared));
        Replies::send_to(MasterSet::only(master), self.masters, &command)
    }
}

/// Waits for the reply to a join that has timed out. Returns how long the join took, if the master
/// replies within a poll interval.
async fn await_late_reply(join: Option<Box<Replies>>) -> Option<Duration> {
    let mut reply = join?;
    Box::pin(reply.await_replies(POLL_INTERVAL, |_| true)).await;
    reply.advice().map(|_| reply.elapsed())
}
