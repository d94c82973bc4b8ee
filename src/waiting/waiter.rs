//! Carries out the [steps](super::steps) of a waiting request, until an attempt is worth making.

use std::slice;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt;
use futures::future::try_join_all;
use tokio::time::{Instant, sleep, timeout};

use super::join::Joiner;
use super::progress::WaitProgress;
use super::state::WaiterState;
use super::steps::{JoinPlan, Step, StepContext, StepResult};
use super::{Access, Place, Trigger, fair, follow};
use crate::coordinator::Masters;
use crate::coordinator::local_queue::{LocalQueue, Turn};
use crate::core::MasterSet;
use crate::error::LockError;
use crate::master::read::{Content, Query};
use crate::settings::timing::{POLL_INTERVAL, SECOND_JOIN_DELAY, WAKE_REACTION};

/// The approximate limit on a process's polls per second. A process that waits for more locks than
/// this polls each lock less often.
const MAX_POLLS_PER_SECOND: u32 = 5_000;

/// The longest poll interval, in units of [`POLL_INTERVAL`]. The factor must stay below ten,
/// because a master's queue expires after ten intervals without a poll.
const LONGEST_POLL_FACTOR: u32 = 8;

/// The state of one request between its attempts.
pub(super) struct Waiter<'a> {
    state: WaiterState,
    /// Joins a master's queue. It also has the request's masters, key and start time.
    joiner: Joiner<'a>,
    /// The request's position in the local queue, once it has had one.
    pub(super) arrival: Option<u64>,
    /// Whether the last reply to a join said that another process is first. `None` before any join.
    is_behind: Option<bool>,
    /// The generation of the last offer of a permit that the request has taken, until the request
    /// itself reacts to its loss.
    offer_generation: Option<u64>,
    /// This waiter is counted towards [`MAX_POLLS_PER_SECOND`], until the waiter is dropped.
    is_poller: bool,
    #[cfg(feature = "metrics")]
    _waiting_gauge: crate::metrics::GaugeGuard,
}

impl<'a> Waiter<'a> {
    pub(super) fn new(masters: &'a Arc<Masters>, key: &'a Arc<[u8]>, access: Access) -> Self {
        Self {
            state: WaiterState::new(masters.every()),
            joiner: Joiner::new(masters, key, access),
            arrival: None,
            is_behind: None,
            offer_generation: None,
            is_poller: false,
            #[cfg(feature = "metrics")]
            _waiting_gauge: crate::metrics::GaugeGuard::waiting(),
        }
    }

    /// Counts the wait from the start of the request, which then decides its place in a queue.
    pub(super) fn count_from(&mut self, began: Instant) {
        self.joiner.began = began;
    }

    /// Whether other requests are ahead, in the local queue or the master's. Asks that master if the
    /// wait was too short for a join.
    pub(super) async fn is_behind(&mut self, place: &Place) -> bool {
        if self.is_behind.is_none() && place.is_head() {
            let plan = JoinPlan {
                candidates: self.joiner.masters.every(),
                ..JoinPlan::default()
            };
            // The wait is over, so a late master gets less patience than usual.
            let limit = self.joiner.masters.short_timeout().max(WAKE_REACTION);
            let result = timeout(limit, Box::pin(self.joiner.join(place, plan))).await;
            return matches!(result, Ok(StepResult::Advised(advice, _)) if advice.is_behind());
        }
        self.is_behind == Some(true) || !place.is_head()
    }

    /// Records which masters have refused an attempt, so that the waiter queues on one of them. The
    /// next join waits for its reply at least twice as long as the attempt took. After any other
    /// error than `Taken`, records that there is no holder to wait for.
    pub(super) fn record_refusal(&mut self, refused: &LockError) {
        self.state.refusers = None;
        if let LockError::Taken {
            report, elapsed, ..
        } = refused
        {
            self.state.refusers = Some(report.refusers());
            self.joiner.min_timeout = 2 * *elapsed;
        }
    }

    /// Records the masters on which a read has found the lock held. `None` means that no quorum has
    /// answered the read.
    pub(super) fn record_refusers(&mut self, refusers: Option<MasterSet>) {
        // The waiter queues on one of the refusers, so replace an empty set with all masters. The
        // set can be empty although a semaphore is busy: each master has some free permit, but no
        // one permit is free on a quorum.
        let every = self.joiner.masters.every();
        self.state.refusers = refusers.map(|some| if some.is_empty() { every } else { some });
    }

    /// Whether to check now that the key holds a lock, and not an application's data. A `true`
    /// result postpones the next check.
    pub(super) fn take_due_key_check(&mut self, refused: &LockError) -> bool {
        let is_taken = matches!(refused, LockError::Taken { .. });
        let waited = self.joiner.began.elapsed();
        self.state.take_due_key_check(is_taken, waited)
    }

    /// Carries out steps until an attempt is due, and returns the reason for that attempt.
    pub(super) async fn until_next_attempt(
        &mut self,
        place: &Place,
        progress: &WaitProgress,
    ) -> Trigger {
        let mut result = StepResult::Begin;
        let generation = || place.with_queue(|queue| queue.offers.generation());
        loop {
            match result {
                StepResult::Advised(advice, _) => {
                    self.is_behind = Some(advice.is_behind());
                    progress.record_behind(advice.is_behind());
                }
                StepResult::NoQueue | StepResult::BackedOff => self.is_behind = Some(false),
                _ => {}
            }
            let waited = self.joiner.began.elapsed();
            let context = StepContext {
                waited,
                reaction_time: if progress.limits.is_fair {
                    Duration::from_millis(self.joiner.reaction_millis.into())
                } else {
                    WAKE_REACTION + self.joiner.masters.short_timeout().min(WAKE_REACTION)
                },
                tries_at_polls: progress.limits.has_attempt_limit() && !progress.limits.is_paced,
                has_tried: progress.attempts() > 0,
                is_fair: progress.limits.is_fair,
                is_behind: self.is_behind == Some(true),
                queue_pace: self.joiner.queue_pace(waited, progress.limits.is_fair),
                is_offer_outdated: self.offer_generation.is_some()
                    && self.offer_generation < generation(),
                is_key_confirmed: self.joiner.is_key_confirmed(),
            };
            if context.is_fair && matches!(result, StepResult::NoQueue) {
                fair::warn_if_unordered(self.joiner.masters);
            }
            // With limited attempts, the first is due at once.
            if context.is_fair && !context.has_tried && progress.limits.has_attempt_limit() {
                return Trigger::Retry;
            }
            // Any step may take a distant master's round trip, and no later task may pass meanwhile.
            // Beside a slow master, attempts that split the other masters' votes must wait for it.
            if (context.is_fair || context.queue_pace.is_slow()) && place.is_head() {
                place.with_queue(|queue| queue.confirm_head_is_active(POLL_INTERVAL));
            }
            result = match self.state.step(self.joiner.access, result, context) {
                Step::Try(trigger) => return trigger,
                // A request with limited attempts must use them up even if its turn never comes.
                Step::AwaitTurn if context.tries_at_polls => {
                    let turn = timeout(POLL_INTERVAL, place.turn()).await;
                    StepResult::Turn(turn.unwrap_or(Turn::Overdue))
                }
                Step::AwaitTurn => StepResult::Turn(place.turn().await),
                Step::TakeOffer(permits) => {
                    let offer = place.take_offer(permits);
                    if offer.is_some() {
                        self.offer_generation = generation();
                    }
                    StepResult::OfferTaken(offer)
                }
                Step::Offer(free) => {
                    for number in free.numbers() {
                        place.with_queue(|queue| queue.offer(*number));
                    }
                    // Each `offer` wakes the first task of the local queue, which is this task.
                    // Discard that wake-up, which would end the task's next sleep at once.
                    place.woken().now_or_never();
                    StepResult::Done
                }
                Step::Join(plan) => Box::pin(self.join(place, plan)).await,
                Step::Sleep(longest) => self.sleep(place, longest).await,
                Step::SleepUntilPoll { longest, polls } => {
                    let backoff = progress.limits.jittered_backoff(polls);
                    self.sleep(place, longest.min(backoff)).await
                }
                Step::BackOff => {
                    self.back_off(place, progress).await;
                    StepResult::BackedOff
                }
                // A waiter that finished a slow read first could lose its turn.
                Step::ReadOtherMasters(refusers) => tokio::select! {
                    biased;
                    () = place.woken() => self.wake_up(place),
                    result = Box::pin(self.read_other_masters(place, refusers)) => result,
                },
            };
        }
    }

    /// A wake-up ends the join if it can't wait for a slow master's reply. By then, a turn in another
    /// master's queue would be over, and an offered permit would no longer be reserved.
    async fn join(&mut self, place: &Place, mut plan: JoinPlan) -> StepResult {
        let Joiner { masters, key, .. } = self.joiner;
        if plan.lost_offers > 0 {
            follow::after_lost_offer(masters, key, place, &mut plan).await;
            self.offer_generation = None;
        }
        let is_urgent = plan.joins_several() || matches!(self.joiner.access, Access::OneOf(_));
        let is_far = |master: usize| masters.all[master].shortest_round_trip() > SECOND_JOIN_DELAY;
        let joins_twice = plan.joins_twice_if_far
            && masters
                .queue_master(key, plan.candidates)
                .is_some_and(is_far);
        if plan.joins_several() {
            // A wake-up from during the last attempt would cancel these joins before they are sent,
            // and could do so each time. Their replies are more recent.
            place.woken().now_or_never();
        }
        tokio::select! {
            biased;
            result = self.joiner.join(place, plan) => result,
            () = place.woken(), if is_urgent => self.wake_up(place),
            () = sleep(SECOND_JOIN_DELAY), if joins_twice => StepResult::Done,
        }
    }

    /// Sleeps for a jittered backoff, without joining a master's queue. A reconnection, or a release
    /// in this process, ends the sleep early.
    async fn back_off(&mut self, place: &Place, progress: &WaitProgress) {
        place.with_queue(LocalQueue::begin_backoff);
        let delay = if progress.limits.is_paced {
            // The user has set the attempts and the backoff, so `paced.rs` times the backoff. It
            // cancels this sleep when the next attempt is due.
            POLL_INTERVAL
        } else {
            progress.retry_delay()
        };
        tokio::select! {
            biased;
            () = place.woken() => {}
            () = progress.sleep_for_backoff(self.throttled_sleep(delay)) => {}
        }
    }

    /// Sleeps after the process has joined a master's queue, and returns why the sleep ended:
    ///
    /// - `Woken`: a notification says that the lock may be free.
    /// - `Slept`: the duration `sleep` has passed. A process with very many waiters sleeps longer.
    /// - `Done`: the process should join again, because the queue's master hangs, a preferred
    ///   master has answered after all, or a reader of this process has left. Also returned at once
    ///   if `sleep` is zero.
    async fn sleep(&mut self, place: &Place, sleep: Duration) -> StepResult {
        if sleep.is_zero() {
            return StepResult::Done;
        }
        let longest = self.throttled_sleep(sleep);
        place.with_queue(|queue| queue.record_busy(longest));
        tokio::select! {
            biased;
            woken = timeout(longest, place.woken()) => {
                woken.map_or(StepResult::Slept(sleep), |()| self.wake_up(place))
            }
            () = self.joiner.until_rejoin_is_due(place) => StepResult::Done,
        }
    }

    /// A release in this process is not this waiter's turn if another process may be ahead. An
    /// attempt would follow right behind that release, and always win. So the waiter joins again.
    fn wake_up(&self, place: &Place) -> StepResult {
        let is_local = place.with_queue(LocalQueue::take_local_release) == Some(true);
        let is_lock = !matches!(self.joiner.access, Access::OneOf(_));
        if is_local && is_lock && self.is_behind != Some(false) {
            StepResult::Done
        } else {
            StepResult::Woken
        }
    }

    /// Returns `sleep`, lengthened if the process would otherwise exceed [`MAX_POLLS_PER_SECOND`].
    /// From the first call on, this waiter counts towards that limit.
    fn throttled_sleep(&mut self, sleep: Duration) -> Duration {
        let added = u32::from(!self.is_poller);
        self.is_poller = true;
        let pollers = &self.joiner.masters.local_queues.pollers;
        let pollers = pollers.fetch_add(added, Ordering::Relaxed);
        sleep.max(
            (POLL_INTERVAL * pollers / MAX_POLLS_PER_SECOND)
                .min(POLL_INTERVAL * LONGEST_POLL_FACTOR),
        )
    }

    /// Reads the key on masters other than the one where the waiter queues, to find out whether the
    /// lock may be free. The key on the waiter's own master may be a dead client's leftover.
    ///
    /// Of N masters, it is enough to read N minus the quorum. Apart from the waiter's own master,
    /// fewer than a quorum then stay unread. So if a quorum lacks the key, at least one master of
    /// that quorum is read (P3).
    async fn read_other_masters(&self, place: &Place, refusers: MasterSet) -> StepResult {
        let Joiner { masters, key, .. } = self.joiner;
        let _slot = masters.local_queues.join_throttle.acquire_slot().await;
        let joined = place
            .with_queue(|queue| queue.wake_source().master())
            .flatten();
        let others = refusers
            .iter()
            .chain(masters.every().without(refusers).iter())
            .filter(|master| Some(*master) != joined && masters.all[*master].outage().is_none());
        let query = Query {
            keys: slice::from_ref(key),
            all_members: false,
            voting_on: None,
            timeout: masters.short_timeout().max(self.joiner.min_timeout),
        };
        let count = masters.all.len() - masters.settings.quorum.needed();
        let reads = others
            .take(count)
            .map(|master| masters.all[master].read(query));
        match timeout(query.timeout, try_join_all(reads)).await {
            Ok(Ok(all)) => {
                StepResult::FreeElsewhere(all.iter().any(|one| matches!(one[..], [Content::Free])))
            }
            // A read has failed or timed out, so the waiter makes an attempt instead. An attempt
            // waits longer for a slow master, and marks a master that does not answer as silent.
            _ => StepResult::ReadUnanswered,
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let pollers = &self.joiner.masters.local_queues.pollers;
        pollers.fetch_sub(self.is_poller.into(), Ordering::Relaxed);
    }
}
