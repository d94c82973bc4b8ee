//! A waiter's story, from a refusal to its next attempt. Read it from the top.
//!
//! A waiter joins the queue of *every* master, with one time of arrival. While the lock is free, each
//! master *calls* its earliest waiter (`master/scripts/queue/rule.lua`). The waiter tries when a
//! quorum has called it. So a master that is slow, dead or full, or that keeps a dead client's key, is
//! only a missing call.
//!
//! Another library's release calls nobody. So behind such a holder, the first waiter watches the key
//! (`watch.rs`), and tries when a master reports a change.

use std::future::poll_fn;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::calls::{Heard, Next};
use super::progress::WaitProgress;
use super::watch::Watch;
use super::{Access, Contender, Place, Trigger};
use crate::coordinator::local_queue::{LocalQueue, Turn};
use crate::core::{MasterSet, ReleaseRound, Vote};
use crate::error::LockError;
use crate::format::token::Token;
use crate::lease::target::Target;
use crate::master::queue::{Advice, FreeKeys, Join};
use crate::master::{Action, Command};
use crate::round;
use crate::round::replies::Replies;
use crate::settings::timing::{
    ARRIVAL_TOLERANCE, JOIN_TIMEOUT, LONGEST_UNANNOUNCED_POLL, POLL_INTERVAL, REACTION_TIME,
    WAKE_REACTION,
};

/// The approximate limit on a process's polls per second, each of which costs a master eight commands.
/// A process that waits for more locks than this polls each lock less often.
const MAX_POLLS_PER_SECOND: u32 = 1_500;

/// The longest poll interval, in units of [`POLL_INTERVAL`]. The factor must stay below ten,
/// because a master's queue expires after ten intervals without a poll.
const LONGEST_POLL_FACTOR: u32 = 8;

/// After this many calls in a row that did not lead to the lock, the waiter pauses before it joins.
const MOST_FUTILE_CALLS: u32 = 3;

/// The state of one request between its attempts.
pub(super) struct Waiter<'a> {
    target: &'a Target<'a>,
    access: Access,
    progress: &'a WaitProgress,
    /// When the request first joined, and its time of arrival in microseconds on the masters' clocks.
    arrival: Option<(Instant, u64)>,
    /// How often a quorum has called the request since the masters last told it to wait.
    futile_calls: u32,
    /// The request has joined again after its first call was futile; see [`Self::record_refusal`].
    has_kept_turn: bool,
    /// How often the request has joined again without a call.
    polls: u32,
    watch: Watch,
    /// How long a quorum took to answer the last join, rounded up.
    round_trip: Duration,
    /// The last attempt found no quorum, so there is no holder to wait for.
    lacks_quorum: bool,
    /// The request has backed off or paused since its key was last checked for an application's data.
    doubts_key: bool,
    /// This waiter counts towards [`MAX_POLLS_PER_SECOND`] until it is dropped.
    is_poller: bool,
    #[cfg(feature = "metrics")]
    _waiting_gauge: crate::metrics::GaugeGuard,
}

/// How one wait in the masters' queues has ended.
enum Outcome {
    Called(MasterSet),
    /// `is_stuck`: the waiter lacked only the calls of masters that have not taken its join.
    JoinAgain {
        is_stuck: bool,
    },
}

impl<'a> Waiter<'a> {
    pub(super) fn new(contender: &'a impl Contender, progress: &'a WaitProgress) -> Self {
        Self {
            target: contender.target(),
            access: contender.access(),
            progress,
            arrival: None,
            futile_calls: 0,
            has_kept_turn: false,
            polls: 0,
            watch: Watch::new(),
            round_trip: Duration::ZERO,
            lacks_quorum: false,
            doubts_key: false,
            is_poller: false,
            #[cfg(feature = "metrics")]
            _waiting_gauge: crate::metrics::GaugeGuard::waiting(),
        }
    }

    /// Waits until an attempt is due, and returns the reason for it.
    pub(super) async fn until_next_attempt(&mut self, place: &Place) -> Trigger {
        let limits = &self.progress.limits;
        let called = if !limits.has_attempt_limit() {
            self.until_called(place).await
        } else if limits.is_fair && self.progress.attempts() == 0 {
            Some(Trigger::Retry)
        } else if limits.is_paced {
            self.until_called(place).await
        } else {
            // A request must use up its limited attempts even if its turn never comes.
            let called = timeout(POLL_INTERVAL, self.until_called(place)).await;
            called.unwrap_or(Some(Trigger::Retry))
        };
        match called {
            Some(trigger) => trigger,
            None => self.back_off(place).await,
        }
    }

    /// Waits in the queues. Returns `None` if they can't help.
    async fn until_called(&mut self, place: &Place) -> Option<Trigger> {
        let masters = &self.target.masters;
        let mut is_untried = self.progress.attempts() == 0;
        let mut stuck_since = None;
        loop {
            // 1. Wait behind the other tasks of this process. Only the first talks to the masters.
            match place.turn().await {
                Turn::HandedOver => return Some(Trigger::called_by(masters.every())),
                Turn::Overdue => return Some(Trigger::Retry),
                // This task has just become the first of its process. If its last attempt found no
                // quorum, that may be long ago, so it joins as if it had not tried yet.
                Turn::MustJoin => (self.lacks_quorum, is_untried) = (false, true),
                Turn::AlreadyHead => {}
            }
            if let Some(trigger) = self.take_offer(place, masters.every()) {
                return Some(trigger);
            }
            if self.lacks_quorum {
                return None;
            }
            if self.futile_calls >= MOST_FUTILE_CALLS {
                self.doubts_key = true;
                sleep(self.poll_delay(self.futile_calls)).await;
            }

            // 2. Join the queue of every master, and wait until a quorum has answered. Joining again
            //    is also how a waiter polls, and how it gets a lost place back.
            let slot = masters.local_queues.join_throttle.acquire_slot().await;
            let mut replies = Box::new(self.join(place));
            let is_queued = await_quorum(&mut replies, JOIN_TIMEOUT, |_| true);
            let is_queued = Box::pin(is_queued).await;
            drop(slot);
            self.round_trip = replies.elapsed() + Duration::from_millis(1);
            if !is_queued {
                place.leave_masters();
                return is_untried.then_some(Trigger::Retry);
            }
            place.confirm_join();

            // 3. Sleep until a quorum has called, or it is time to join again.
            match self.await_calls(place, &mut replies).await {
                Outcome::Called(callers) => {
                    // If the attempt succeeds, nobody reads this count again.
                    self.futile_calls += 1;
                    // The first attempt ends at any split vote, which a race is likely to explain. Later
                    // ones wait for each master that has called, however slow it is.
                    let is_first = self.futile_calls == 1;
                    let callers = if is_first { masters.every() } else { callers };
                    return Some(match self.take_offer(place, callers) {
                        // The masters may keep naming permits that are not free on a quorum.
                        Some(_) if self.futile_calls > MOST_FUTILE_CALLS => Trigger::Retry,
                        Some(permit) => permit,
                        None => Trigger::called_by(callers),
                    });
                }
                // Some masters have called this waiter, and the others have not taken its join. If
                // that lasts, it leaves the queues and backs off: an attempt may still succeed, and
                // a waiter that reaches all masters needs the calls that this one is holding. It
                // lasts only a moment if a dead holder's key expires on one master after the other.
                Outcome::JoinAgain { is_stuck: true } => {
                    if stuck_since.get_or_insert_with(Instant::now).elapsed() >= WAKE_REACTION {
                        return None;
                    }
                }
                Outcome::JoinAgain { is_stuck: false } => stuck_since = None,
            }
            self.polls = self.polls.saturating_add(1);
        }
    }

    /// Sends the join to all masters.
    fn join(&mut self, place: &Place) -> Replies {
        let Target { masters, key, .. } = self.target;
        let (keeps_order, tasks) = place.with_queue(LocalQueue::begin_join).unwrap_or_default();
        let (permits, wanted) = match self.access {
            Access::OneOf(permits) => (permits, tasks.clamp(1, FreeKeys::CAPACITY) as u8),
            Access::Exclusive | Access::Shared => (0, 0),
        };
        // A later process that was called for a permit gets this long to take it. That needs a
        // round trip, which may be longer for that process than for this one.
        let patience = (2 * self.round_trip).min(REACTION_TIME) * u32::from(permits > 0);
        let is_reader = self.access == Access::Shared;
        let join = Join {
            client_name: masters.name,
            score: self.time_of_arrival(keeps_order) & !1 | u64::from(is_reader),
            ttl: self.target.terms.ttl(),
            permits,
            wanted,
            patience_millis: patience.as_millis() as u16,
        };
        let command = Command::new(Action::Join(join), key.clone(), Token::none(false));
        Replies::send(masters, &command)
    }

    /// By default a process arrives anew for each of its tasks, so processes take turns. While it has a
    /// fair request, it has the place of its earliest request.
    ///
    /// The time stays the same in each join, unless the masters' clocks turn out to show another.
    fn time_of_arrival(&mut self, keeps_order: bool) -> u64 {
        let (joined, micros) = self.arrival.get_or_insert((Instant::now(), 0));
        let since = if keeps_order {
            self.progress.began
        } else {
            *joined
        };
        let time = self.target.masters.time().saturating_sub(since.elapsed());
        if time.abs_diff(Duration::from_micros(*micros)) > ARRIVAL_TOLERANCE {
            *micros = time.as_micros() as u64;
        }
        *micros
    }

    /// Collects calls and late replies. `calls.rs` decides what they mean.
    async fn await_calls(&mut self, place: &Place, replies: &mut Replies) -> Outcome {
        let began = Instant::now();
        let poll_delay = self.poll_delay(self.polls);
        // Other libraries take no permits.
        let can_watch = !matches!(self.access, Access::OneOf(_));
        loop {
            let Some(mut calls) = place
                .with_queue(|queue| queue.read_calls(place.arrival()))
                .flatten()
            else {
                return Outcome::JoinAgain { is_stuck: false };
            };
            if !calls.changed.is_empty() && !self.watch.take_report() {
                calls.changed = MasterSet::EMPTY;
            }
            let heard = Heard::of(replies, &calls, self.progress, began.elapsed());
            self.progress.record_behind(heard.is_behind());
            let mut time = match heard.next(poll_delay) {
                Next::Try(callers) => {
                    if let Access::OneOf(_) = self.access {
                        place.with_queue(|queue| queue.accept(heard.permits(), heard.promised()));
                    }
                    return Outcome::Called(callers);
                }
                Next::Confirm => return Outcome::JoinAgain { is_stuck: false },
                _ if calls.must_join => return Outcome::JoinAgain { is_stuck: false },
                Next::Sleep(time) => time,
                Next::Join { is_stuck } => {
                    match self.shortest_poll().checked_sub(began.elapsed()) {
                        Some(time) if !time.is_zero() => time,
                        _ => {
                            // After a short wait, the missing replies may be on their way.
                            let has_waited = replies.is_complete()
                                || replies.elapsed() >= replies.short_timeout();
                            return Outcome::JoinAgain {
                                is_stuck: is_stuck && has_waited,
                            };
                        }
                    }
                }
            };
            if heard.is_busy() {
                (self.futile_calls, self.has_kept_turn) = (0, false);
                place.with_queue(|queue| queue.record_busy(time));
            }
            if can_watch && heard.is_unannounced() {
                let shortest_poll = self.shortest_poll();
                time = time.min(self.watch.renew(self.target, shortest_poll));
            }
            tokio::select! {
                biased;
                () = place.woken() => {}
                () = poll_fn(|context| replies.wait_for(1, context)) => replies.read(),
                () = sleep(time) => {}
            }
        }
    }

    /// Takes one of the permits that the masters have named as free for this process.
    fn take_offer(&self, place: &Place, callers: MasterSet) -> Option<Trigger> {
        let Access::OneOf(permits) = self.access else {
            return None;
        };
        let permit = Some(place.take_offer(permits)?);
        Some(Trigger::Called { callers, permit })
    }

    /// Leaves the masters' queues, and sleeps for Redlock's jittered backoff. A reconnection, or a
    /// release in this process, ends the sleep early.
    async fn back_off(&mut self, place: &Place) -> Trigger {
        place.leave_masters();
        self.progress.record_behind(false);
        self.doubts_key = true;
        let delay = if self.progress.limits.is_paced {
            // `paced.rs` times the backoff, and cancels this sleep when the next attempt is due.
            POLL_INTERVAL
        } else {
            self.progress.retry_delay()
        };
        let delay = delay.max(self.shortest_poll());
        tokio::select! {
            biased;
            () = place.woken() => {}
            () = self.progress.sleep_for_backoff(delay) => {}
        }
        let offer = self.take_offer(place, MasterSet::EMPTY);
        offer.unwrap_or(Trigger::Retry)
    }

    /// Asks the masters whether an earlier request is ahead of this fair one, which has not been
    /// called.
    ///
    /// If the request's wait is over, it leaves the queues as soon as the question is sent. In an
    /// overload, each request becomes the first only as its wait ends. If it stayed until the answer
    /// came, the wait of the next would end before that one is first, and nobody would get the lock.
    pub(super) async fn is_behind(&mut self, place: &mut Option<Place>) -> bool {
        let Some(head) = place.as_ref().filter(|place| place.is_head()) else {
            return true;
        };
        let masters = &self.target.masters;
        let mut replies = self.join(head);
        let left = self.progress.left();
        place.take_if(|_| left.is_zero());
        let shortest = masters.short_timeout().max(WAKE_REACTION);
        // The time of an outage is only counted once an attempt or a read has failed.
        let limit = if self.progress.outage().is_limited() {
            shortest
        } else {
            left.min(JOIN_TIMEOUT).max(shortest)
        };
        let is_first = await_quorum(&mut replies, limit, |advice| !advice.is_behind()).await;
        let has_rival = |master| replies.advice(master).is_some_and(Advice::is_behind);
        let is_unknown = !replies.timed_out().is_empty();
        !is_first
            && (masters.every().iter().any(has_rival)
                || is_unknown && self.progress.is_behind_others())
    }

    /// Records why the last attempt has failed.
    pub(super) fn record_refusal(&mut self, refused: &LockError, place: Option<&Place>) {
        // A request whose attempt has found no quorum leaves the queues, and backs off. That would cost
        // a fair request its turn after a short stall, so it first joins once more.
        let was_just_called = self.futile_calls == 1 && !self.has_kept_turn;
        let keeps_turn = self.progress.limits.is_fair && was_just_called && place.is_some();
        self.record_quorum(matches!(refused, LockError::Taken { .. }) || keeps_turn);
        self.has_kept_turn |= keeps_turn;
    }

    /// Records whether a quorum has answered the last attempt or read.
    pub(super) fn record_quorum(&mut self, has_quorum: bool) {
        self.lacks_quorum = !has_quorum;
    }

    /// Whether the key may hold an application's data. Masters keep no queue for such a key, so a request
    /// for it always ends up backing off.
    pub(super) fn take_doubt_of_key(&mut self) -> bool {
        std::mem::take(&mut self.doubts_key)
    }

    /// A jittered delay that grows with the number of `polls`, for a lock that nobody will announce.
    fn poll_delay(&self, polls: u32) -> Duration {
        let backoff = self.progress.limits.jittered_backoff(polls);
        backoff.min(LONGEST_UNANNOUNCED_POLL)
    }

    /// The least time between two polls that keeps the process within [`MAX_POLLS_PER_SECOND`]. From the
    /// first call on, this waiter counts towards that limit.
    fn shortest_poll(&mut self) -> Duration {
        let added = u32::from(!self.is_poller);
        self.is_poller = true;
        let pollers = &self.target.masters.local_queues.pollers;
        let others = pollers.fetch_add(added, Ordering::Relaxed) + added - 1;
        (POLL_INTERVAL * others / MAX_POLLS_PER_SECOND).min(POLL_INTERVAL * LONGEST_POLL_FACTOR)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let pollers = &self.target.masters.local_queues.pollers;
        pollers.fetch_sub(self.is_poller.into(), Ordering::Relaxed);
    }
}

/// Waits until a quorum has answered a join with advice that `counts`, or no longer can. Silent masters
/// are asked only if the others can't decide that.
async fn await_quorum(replies: &mut Replies, limit: Duration, counts: fn(Advice) -> bool) -> bool {
    let quorum = replies.masters().settings.quorum;
    let mut vote = |replies: &Replies, master| match replies.advice(master) {
        Some(advice) if counts(advice) => Vote::Yes,
        _ => Vote::Absent,
    };
    // Unlike the round of an attempt, that of a release has no validity that could run out.
    let mut round = ReleaseRound::new(quorum);
    round::run(&mut round, replies, limit, &mut vote).await;
    quorum.is_met_by(round.tally().yes().len())
}
