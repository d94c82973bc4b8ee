//! Joins the queue of the processes that want a lock. That queue is a sorted set on one master,
//! with an entry for each runtime of each process. Only the head of a local queue joins. The
//! master's reply says whether to try now or to sleep.
//!
//! `coordinator/queue_master.rs` chooses that master among the waiter's *candidates*, which are
//! normally all masters. After a refused attempt, the candidates are only the masters that refused,
//! until the poll interval (1 s) is over. A fair request, or one for a permit, usually keeps all
//! masters as candidates even then.
//!
//! 1. `join/plain.lua` adds the process to the queue and notifies the holder. The holder's token
//!    names its pub/sub channel.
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
//! a permit joins first if, within the last 100 ms, its process has released the lock after meeting
//! other processes, or has given up waiting (`coordinator/local_queues.rs`). Other processes may be
//! waiting then. Without this rule, a request that is cancelled and made again would overtake them.
//! `try_once` and the last attempt of a wait ignore the queue, unless the request is fair
//! (`fair.rs`).

use std::future::{pending, ready};
use std::mem;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::steps::{JoinPlan, OTHER_MASTERS_READ_INTERVAL, StepResult};
use super::{Access, Place};
use crate::coordinator::Masters;
use crate::coordinator::local_queue::{LocalQueue, WakeSource};
use crate::coordinator::queue_master::{Choice, Pace};
use crate::core::MasterSet;
use crate::format::permits;
use crate::format::token::Token;
use crate::master::queue::{Advice, FairOrder, FreePermits, Join, Score};
use crate::master::{Action, Command, Fault, Need};
use crate::round::replies::Replies;
use crate::settings::timing::{
    JOIN_TIMEOUT, PASSED_OVER_FOR, POLL_INTERVAL, SHORTEST_PROBE_PAUSE, TRACKING_BURST,
    TRACKING_INTERVAL,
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
    /// How long a woken process in the last queue may take to react, if the queue keeps the order.
    pub(super) reaction_millis: u16,
    /// The pace of the last queue's master.
    last_pace: Option<Pace>,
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
    /// When a quorum last reported a holder that wakes nobody.
    key_confirmed_at: Option<Instant>,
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
            reaction_millis: 0,
            last_pace: None,
            late_join: None,
            first_queued_at: None,
            tracking_master: None,
            next_tracking: now,
            key_confirmed_at: None,
        }
    }

    /// The pace of the queue's master. Before the first join, it is looked up only if the request has
    /// `waited` so long behind other tasks of its process that this join may go to a second queue.
    pub(super) fn queue_pace(&self, waited: Duration, is_fair: bool) -> Pace {
        match self.last_pace {
            Some(pace) => pace,
            None if waited < PASSED_OVER_FOR => Pace::Usual,
            None => {
                let every = self.masters.every();
                let choice = self.masters.choose_queue(self.key, every, is_fair);
                choice.map_or(Pace::Usual, |choice| choice.pace)
            }
        }
    }

    /// Whether a quorum has lately reported a holder that wakes nobody.
    pub(super) fn is_key_confirmed(&self) -> bool {
        self.key_confirmed_at
            .is_some_and(|at| at.elapsed() < OTHER_MASTERS_READ_INTERVAL)
    }

    /// Joins the queue on the first of the plan's masters that answers, in the order that all
    /// clients share.
    pub(super) async fn join(&mut self, place: &Place, mut plan: JoinPlan) -> StepResult {
        let (masters, key) = (self.masters, self.key);
        let keeps_order = place.with_queue(|queue| queue.keeps_order()) == Some(true);
        let choose = |candidates| masters.choose_queue(key, candidates, keeps_order);
        // A master that has missed a timeout counts as *silent* until it answers again. If all
        // candidates are silent but the reachable masters make a quorum, queue on one of those.
        // Without such a quorum, wait up to a poll interval for a silent master to answer, which
        // wakes this task.
        let is_silent =
            |master: usize| matches!(masters.all[master].outage(), Some(Fault::Silent { .. }));
        if plan.candidates.iter().all(is_silent) && choose(plan.candidates).is_none() {
            if masters.has_reachable_quorum() {
                plan.candidates = masters.reachable();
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
        while let Some(choice) = choose(plan.candidates) {
            let master = choice.master;
            self.reaction_millis = choice.reaction_time.as_millis() as u16;
            self.last_pace = Some(choice.pace);
            let _tracking = self.track_key(place, master, &plan);
            let join = self.join_request(master, keeps_order, &plan);
            let action = self.join_action(place, join, plan.unresponsive_score.take());
            let mut reply = self.send(master, action, key.clone());
            reply.ask_skipped(reply.silent());
            let (others, mut other_replies) = self.join_others(choice, keeps_order, &mut plan);
            let joined = others.union(MasterSet::only(master));
            if keeps_order {
                self.leave_obsolete(place, joined, false);
            }

            let limit = choice.timeout.max(self.min_timeout);
            let second = choice.second.filter(|_| plan.joins_second);
            let turn = async {
                let turn =
                    turn_elsewhere(others.iter().zip(&mut other_replies), second, limit).await;
                if keeps_order {
                    second.filter(|_| choice.pace == Pace::TooSlowForOrder)?;
                    // If a busy client has measured the pace wrongly, the master answers meanwhile.
                    sleep(JOIN_TIMEOUT).await;
                }
                turn
            };
            let is_on_time = tokio::select! {
                biased;
                is_on_time = reply.await_replies(limit, |_| true) => is_on_time,
                // That turn would be over before a slow master has answered, and no wake-up follows.
                Some(advice) = turn => {
                    other_replies.push(reply);
                    other_replies.into_iter().for_each(Replies::settle_in_background);
                    return StepResult::Advised(advice, false);
                }
            };
            let has_answered = is_on_time || self.await_late_reply(place, choice, &mut reply).await;
            // A waiter leaves the other masters only once its first choice has accepted it.
            if keeps_order && reply.advice().is_some() && plan.candidates == masters.every() {
                self.leave_obsolete(place, joined, true);
            }
            let others = others.iter().zip(other_replies);
            match self
                .merge_advice(reply.advice(), others, plan.candidates, choice.timeout)
                .await
            {
                // The joins of earlier requests may have been held up too, and have run after this.
                Some(Advice::Free) if !is_on_time => {
                    self.min_timeout = 2 * reply.elapsed();
                    return StepResult::Done;
                }
                Some(advice) => {
                    return StepResult::Advised(advice, masters.all[master].tracks_keys());
                }
                None if has_answered => {}
                None => {
                    masters.all[master].report_late_join();
                    expired_timeout = Some(limit + choice.patience);
                    self.late_join.get_or_insert_with(|| reply.into());
                    self.tracking_master = None;
                }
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

    /// Records where the wake-up will come from. If the plan asks for `CLIENT TRACKING`, also sends
    /// `Check`, a read that makes the master report the key's next change. Call this before the join,
    /// so that no release can fall between the join's own read of the key and the start of the
    /// reports.
    fn track_key(&mut self, place: &Place, master: usize, plan: &JoinPlan) -> Option<Replies> {
        let tracked = plan
            .tracked_permit
            .filter(|_| self.masters.all[master].tracks_keys());
        let source = match tracked {
            Some(_) => WakeSource::Tracking(master as u8),
            None if plan.joins_several() => WakeSource::EveryQueue(master as u8),
            None => WakeSource::Queue(master as u8),
        };
        place.with_queue(|queue| queue.begin_join(source));
        let is_new = self.tracking_master != Some(master);
        self.tracking_master = tracked.map(|_| master);
        let permit = tracked.filter(|_| is_new)?;
        let key = match self.access {
            Access::OneOf(_) => permits::permit(self.key, permit),
            Access::Exclusive | Access::Shared => self.key.clone(),
        };
        Some(self.send(master, Action::Check, key))
    }

    /// Joins the choice's second and third queue, or all other queues if the plan says so.
    fn join_others(
        &self,
        choice: Choice,
        keeps_order: bool,
        plan: &mut JoinPlan,
    ) -> (MasterSet, Vec<Replies>) {
        let masters = self.masters;
        let joins_all = mem::take(&mut plan.joins_all);
        let joins_second = keeps_order || plan.joins_second;
        let is_fallback = |master| [choice.second, choice.third].contains(&Some(master));
        let has_queue = |master: usize| {
            !plan.left_out.contains(master) && masters.all[master].queue_server().is_some()
        };
        let others = masters.select(|master| {
            joins_second && is_fallback(master)
                || joins_all && master != choice.master && has_queue(master)
        });
        let join = |master| {
            let action = self.action(self.join_request(master, keeps_order, plan), None, 0);
            self.send(master, action, self.key.clone())
        };
        (others, others.iter().map(join).collect())
    }

    /// Returns the advice of the waiter's own master. Only if that master's key may be a leftover do
    /// the `others` count: they know whether the lock is free, and when a minimum hold ends. A free
    /// key counts only on one of the `candidates`, and only if no quorum has the key, because the
    /// holder may never have had the rest.
    async fn merge_advice(
        &mut self,
        mut own: Option<Advice>,
        others: impl Iterator<Item = (usize, Replies)>,
        candidates: MasterSet,
        limit: Duration,
    ) -> Option<Advice> {
        let (mut confirmations, mut is_free) = (1, false);
        for (master, mut other) in others {
            if let Some(Advice::NoWakeUp { sleep_millis, .. }) = &mut own {
                let left = limit.saturating_sub(other.elapsed());
                other.await_replies(left, |_| true).await;
                match other.advice() {
                    Some(Advice::Free) => is_free |= candidates.contains(master),
                    Some(Advice::Sleep(sleep)) => {
                        *sleep_millis = (*sleep_millis).min(sleep.as_millis() as u32);
                    }
                    Some(Advice::HoldEnds { millis }) => *sleep_millis = millis.min(*sleep_millis),
                    Some(advice) if advice.holder_wakes_nobody() => {
                        confirmations += 1;
                        if self.masters.settings.quorum.is_met_by(confirmations) {
                            self.key_confirmed_at = Some(Instant::now());
                        }
                    }
                    _ => {}
                }
            }
            other.settle_in_background();
        }
        if is_free && !self.masters.settings.quorum.is_met_by(confirmations) {
            return Some(Advice::Free);
        }
        own
    }

    /// Waits for a late reply to a join, for as long as the choice allows.
    async fn await_late_reply(&self, place: &Place, choice: Choice, reply: &mut Replies) -> bool {
        if choice.patience.is_zero() {
            return false;
        }
        self.masters.all[choice.master].report_overdue(Need::Optional);
        if !self.masters.has_reachable_quorum() {
            self.masters.report_silent_as_needed();
        }
        place.with_queue(|queue| queue.confirm_head_is_active(choice.patience));
        reply.await_replies(choice.patience, |_| true).await
    }

    /// Records the `joined` queues of a process with fair requests, and leaves those that it no
    /// longer needs.
    fn leave_obsolete(&self, place: &Place, joined: MasterSet, is_only: bool) {
        let obsolete = place.with_queue(|queue| queue.record_fair_join(joined, is_only));
        if let Some((some, name)) = obsolete.flatten() {
            let leave = Action::ReleaseAndWake(name);
            let leave = Command::new(leave, self.key.clone(), Token::none(false));
            for master in some.iter() {
                self.masters.all[master].send_unawaited(&leave);
            }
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
            Some(took) = await_abandoned_join(late_join) => {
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
    fn join_action(&self, place: &Place, join: Join, unresponsive_score: Option<Score>) -> Action {
        let tasks = matches!(self.access, Access::OneOf(_)).then(|| {
            place.with_queue(|queue| {
                // Tell the local queue that its head, this task, is still running. Otherwise the
                // other tasks would stop waiting for it and make attempts, each of which searches
                // all permits.
                queue.confirm_head_is_active(POLL_INTERVAL);
                queue.task_count()
            })
        });
        let wanted = tasks.flatten().unwrap_or(1).min(FreePermits::CAPACITY) as u8;
        self.action(join, unresponsive_score, wanted)
    }

    fn action(&self, join: Join, unresponsive_score: Option<Score>, wanted: u8) -> Action {
        match self.access {
            Access::OneOf(permits) => Action::JoinSemaphore {
                join,
                permits,
                wanted,
            },
            Access::Exclusive | Access::Shared => Action::Join(join, unresponsive_score),
        }
    }

    fn join_request(&self, master: usize, keeps_order: bool, plan: &JoinPlan) -> Join {
        let master = &self.masters.all[master];
        let mut waited = self.began.elapsed();
        let order = keeps_order.then(|| {
            // The position of a fair request must not depend on how long its joins take to arrive.
            // The script measures that from the latest time that its clock may show now, so it
            // misses about half of the doubt about that clock.
            let clock = master.server_time();
            let doubt = clock.map_or(Duration::ZERO, |(earliest, latest)| {
                latest.saturating_sub(earliest)
            });
            let round_trip = master
                .queue_server()
                .map_or(Duration::ZERO, |server| server.round_trip);
            waited += doubt.min(round_trip).max(master.shortest_round_trip()) / 2;
            let sent_at = clock.map(|(_, latest)| latest.as_millis() as u32);
            FairOrder {
                reaction_millis: self.reaction_millis,
                sent_at: sent_at.and_then(NonZeroU32::new),
            }
        });
        Join {
            client_name: self.masters.name,
            waited_millis: waited.as_millis().try_into().unwrap_or(u32::MAX),
            has_missed_turn: plan.has_missed_turn,
            order,
        }
    }

    /// Sends a command for `key` to one master. The command has a placeholder token, which says
    /// only whether the request is for a read lock.
    fn send(&self, master: usize, action: Action, key: Arc<[u8]>) -> Replies {
        let command = Command::new(action, key, Token::none(self.access == Access::Shared));
        Replies::send_to(MasterSet::only(master), self.masters, &command)
    }
}

/// Returns the first reply to these masters' joins that gives the waiter a turn. A free key counts
/// only on the `second` queue's master: elsewhere, the holder may just have failed to get it.
async fn turn_elsewhere(
    joins: impl Iterator<Item = (usize, &mut Replies)>,
    second: Option<usize>,
    limit: Duration,
) -> Option<Advice> {
    let turns = FuturesUnordered::new();
    for (master, join) in joins {
        turns.push(async move {
            join.await_replies(limit, |_| true).await;
            join.advice().filter(|advice| match advice {
                Advice::HoldEnds { .. } => true,
                Advice::Free => second == Some(master),
                _ => false,
            })
        });
    }
    turns.filter_map(ready).next().await
}

/// Waits for the reply to a join that has timed out. Returns how long the join took, if the master
/// replies within a poll interval.
async fn await_abandoned_join(join: Option<Box<Replies>>) -> Option<Duration> {
    let mut reply = join?;
    Box::pin(reply.await_replies(POLL_INTERVAL, |_| true)).await;
    reply.advice().map(|_| reply.elapsed())
}
