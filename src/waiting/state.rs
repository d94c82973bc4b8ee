//! What a waiting request does next: a state machine without I/O, clock or randomness, with one
//! step function for locks and one for permits. `waiter.rs` carries out each [`Step`], and feeds
//! the outcome back as a [`StepResult`].
//!
//! The usual sequence is `AwaitTurn`, `Join`, `Sleep`, `Try`. A sleep lasts one poll interval (1 s)
//! at most, unless the process waits for thousands of locks. If no wake-up comes, the sequence
//! starts again. So a lost notification or a dead process costs no more than that sleep.
//!
//! Two inputs drive the steps. A [`Turn`] comes from the local queue, and says how the task has come
//! to be first among the tasks of its process. An [`Advice`] is the reply of the queue's master to a
//! join: the lock is free, or the waiter should sleep.

#[cfg(test)]
mod tests;

use std::mem;
use std::time::Duration;

use super::passed_over::Turns;
use super::steps::{JoinPlan, OTHER_MASTERS_READ_INTERVAL, Step, StepContext, StepResult};
use super::{Access, Trigger};
use crate::coordinator::local_queue::Turn;
use crate::core::MasterSet;
use crate::master::queue::{Advice, Score};
use crate::settings::timing::{PASSED_OVER_FOR, POLL_INTERVAL};

/// A *false alarm* is a master's report that the lock is free, after which the waiter does not get
/// the lock. After this many false alarms in a row, the waiter backs off instead of trying at once.
const MAX_FALSE_ALARMS: u32 = 3;

/// What one request has learned while it waits.
#[derive(Default)]
pub(super) struct WaiterState {
    all_masters: MasterSet,
    /// The masters on which other clients hold the lock, as far as is known. `None` means that
    /// there was no quorum, so there is no holder to wait for.
    pub(super) refusers: Option<MasterSet>,
    /// The masters on which the request may queue. `None` means that the last attempt or read found
    /// no quorum, so the request backs off instead.
    candidates: Option<MasterSet>,
    /// How the task came to be first among the tasks of this process that wait for the lock.
    turn: Turn,
    /// When the current poll interval ends.
    next_poll: Duration,
    /// The earliest time for the next [`Step::ReadOtherMasters`].
    read_other_masters_at: Duration,
    /// How many times in a row the queue's master has reported the lock free, although the request
    /// then did not get the lock.
    false_alarms: u32,
    turns: Turns,
    /// The request has tried an offered permit since its last join.
    has_lost_offer: bool,
    /// How many offered permits the request has tried since another task last reacted to a loss.
    lost_offers: u8,
    /// The request has been woken since its last join or attempt.
    is_woken: bool,
    /// The last reply to a join was [`Advice::HoldEnds`].
    awaits_end_of_hold: bool,
    /// The last reply to a join said that the holder wakes nobody.
    holder_wakes_nobody: bool,
    /// The score of the first process in the master's queue, which is a sorted set, and when that
    /// process will count as unresponsive. A live process changes its score before then.
    process_ahead: Option<(Score, Duration)>,
    /// If `Some`, joins ask the master to report changes of the key (`CLIENT TRACKING`), because
    /// the holder's release will wake nobody. The value is the permit to track; a lock ignores it.
    tracked_permit: Option<u16>,
    /// The next join must ask the master again to report changes of the key. Redis reports only the
    /// first change after each read of a key, and that report may have been sent already.
    renews_tracking: bool,
    /// The next join follows a backoff that no wake-up has ended.
    is_poll: bool,
    /// How often the request has polled behind a holder that notifies nobody.
    polls: u32,
    /// The request backed off before its last attempt, instead of queueing on a master.
    has_backed_off: bool,
    /// The earliest time for the next check that the key holds a lock, and not an application's
    /// data that nobody will release.
    next_key_check: Duration,
}

impl WaiterState {
    pub(super) fn new(all_masters: MasterSet) -> Self {
        Self {
            all_masters,
            refusers: Some(all_masters),
            read_other_masters_at: OTHER_MASTERS_READ_INTERVAL,
            ..Self::default()
        }
    }

    /// Chooses the next step, given the `result` of the previous one.
    pub(super) fn step(
        &mut self,
        access: Access,
        result: StepResult,
        context: StepContext,
    ) -> Step {
        let is_lock = !matches!(access, Access::OneOf(_));
        match result {
            // The tasks of a process share its offers of permits, so only one that is taken is a turn.
            StepResult::Woken if is_lock => self.turns.record_wake_up(),
            StepResult::Advised(advice, _) => {
                if is_lock {
                    self.turns.record_advice(advice, context.is_fair);
                }
                self.awaits_end_of_hold = matches!(advice, Advice::HoldEnds { .. });
                self.holder_wakes_nobody = advice.holder_wakes_nobody();
            }
            _ => {}
        }
        match access {
            Access::Exclusive | Access::Shared => match self.step_for_lock(result, context) {
                // A reader that has missed its turns gives way no longer. The queues that it would
                // have to be first in may never agree. The same goes for one that needs two queues.
                Step::Try(_)
                    if self.turns.is_passed_over(context.waited)
                        || context.needs_second_queue() =>
                {
                    Step::Try(Trigger::IgnoringQueue)
                }
                step => step,
            },
            Access::OneOf(permits) => match self.step_for_permit(permits, result, context) {
                Step::Join(plan) => Step::Join(JoinPlan {
                    // Two queues would offer each permit twice.
                    joins_second: false,
                    // Only once, and only after a long wait behind other tasks of this process.
                    joins_twice_if_far: self.turn == Turn::MustJoin
                        && context.waited >= PASSED_OVER_FOR,
                    ..plan
                }),
                step => step,
            },
        }
    }

    /// Chooses the next step for an exclusive or a read lock. Such a waiter makes an attempt
    /// whenever the lock may be free.
    fn step_for_lock(&mut self, result: StepResult, context: StepContext) -> Step {
        let was_woken = match result {
            StepResult::Woken => mem::replace(&mut self.is_woken, true),
            StepResult::Begin | StepResult::Advised(..) => mem::take(&mut self.is_woken),
            _ => self.is_woken,
        };
        match result {
            // The processes in another queue would not wait for a slow master to confirm this turn.
            StepResult::Woken if self.all_masters.len() > 1 && self.turns.may_be_elsewhere() => {
                Step::Try(Trigger::Retry)
            }
            // A fair waiter that has left a master for its false alarms returns only at its next poll.
            StepResult::Begin
                if context.is_fair
                    && self.candidates.is_some_and(|some| some != self.all_masters) =>
            {
                self.begin(self.refusers, context)
            }
            // The first fair waiter would lose its turn in a backoff. So if its attempt has found no
            // quorum, as in a stall, it joins once more.
            StepResult::Begin if context.is_fair && self.false_alarms == 1 => {
                self.begin(Some(self.all_masters), context)
            }
            // Like a waiter for a permit, a fair one stays in its queue, and checks each wake-up.
            StepResult::Begin | StepResult::Woken if context.is_fair => {
                self.step_for_permit(1, result, context)
            }
            // The request was woken and is first, so the key may be a dead client's leftover that only
            // the queue's master has.
            StepResult::Advised(Advice::Sleep(POLL_INTERVAL) | Advice::NoWakeUp { .. }, _)
                if was_woken =>
            {
                Step::Try(Trigger::Retry)
            }
            // Nobody extends a minimum hold, so another join would only cost a round trip. A fair
            // request needs it, because an earlier one may have reached the queue meanwhile.
            StepResult::Slept(_) if self.awaits_end_of_hold && !context.is_fair => {
                Step::Try(Trigger::Retry)
            }
            StepResult::Begin => self.begin(self.refusers, context),
            StepResult::Woken | StepResult::BackedOff => Step::Try(Trigger::Retry),
            StepResult::Turn(turn @ (Turn::AlreadyHead | Turn::MustJoin)) => {
                self.turn = turn;
                self.join(context)
            }
            result => self.step_for_either(result, true, context),
        }
    }

    /// Chooses the next step for a semaphore with this many `permits`. Such a waiter normally tries
    /// only a permit that it is *offered*: a release or a master has named that permit as free.
    fn step_for_permit(&mut self, permits: u16, result: StepResult, context: StepContext) -> Step {
        match result {
            // Stay in the same master's queue, until that master has wrongly reported free permits
            // twice in a row. To stay, keep all masters as candidates, and not only those that
            // refused. The refusers may simply not have received the permit's release yet. If the
            // waiter moved to one of them, there would be two queues, and each permit would be
            // offered to two processes.
            StepResult::Begin if self.false_alarms + 1 < MAX_FALSE_ALARMS => {
                self.begin(self.refusers.and(Some(self.all_masters)), context)
            }
            StepResult::Begin => self.begin(self.refusers, context),
            // Start over from `AwaitTurn`, which leads to `TakeOffer` below. The release that woke
            // the waiter has normally offered it a permit. If not, the waiter joins the master's
            // queue again, which looks for a free permit. The wake-up may also have been a
            // `CLIENT TRACKING` notification. Redis sends only one for each read, so the join must
            // ask for another.
            StepResult::Woken => {
                self.renews_tracking = true;
                self.is_poll = false;
                Step::AwaitTurn
            }
            StepResult::Turn(turn @ (Turn::AlreadyHead | Turn::MustJoin)) => {
                self.turn = turn;
                // Many tasks can lose at once, and one reaction is enough for all.
                if context.is_offer_outdated {
                    (self.has_lost_offer, self.lost_offers) = (false, 0);
                }
                // Offers go stale during an attempt, and could keep the request from joining.
                if self.turns.must_join_all(context.waited)
                    || self.has_lost_offer && context.waited >= PASSED_OVER_FOR
                {
                    return self.join(context);
                }
                Step::TakeOffer(permits)
            }
            StepResult::BackedOff => Step::TakeOffer(permits),
            // A request that gets the permit takes no more steps, so count the offer as lost.
            StepResult::OfferTaken(Some(number)) => {
                let keeps_losing = self.lost_offers > 1;
                self.has_lost_offer = true;
                self.lost_offers = self.lost_offers.saturating_add(1);
                Step::Try(Trigger::Permit {
                    number,
                    keeps_losing,
                })
            }
            StepResult::OfferTaken(None) if self.has_backed_off => Step::Try(Trigger::Retry),
            StepResult::OfferTaken(None) => self.join(context),
            result => match self.step_for_either(result, permits == 1, context) {
                // No read is needed, because an attempt on a semaphore itself asks a quorum which
                // permits are free.
                Step::ReadOtherMasters(_) => Step::Try(Trigger::IgnoringQueue),
                step => step,
            },
        }
    }

    /// Chooses the next step for the results that locks and permits handle alike. `one_key` is
    /// false for a semaphore with several permits.
    fn step_for_either(&mut self, result: StepResult, one_key: bool, context: StepContext) -> Step {
        match result {
            StepResult::Turn(Turn::HandedOver) | StepResult::FreeElsewhere(true) => {
                Step::Try(Trigger::IgnoringQueue)
            }
            StepResult::Turn(_) => Step::Try(Trigger::Retry),
            // A master has not answered the read of the key, so make an attempt instead. That
            // master may not answer the attempt either, so also repeat the read at the next poll.
            StepResult::ReadUnanswered => {
                self.read_other_masters_at = context.waited;
                Step::Try(Trigger::Retry)
            }
            StepResult::Advised(advice, tracks) => {
                self.follow_advice(advice, tracks, one_key, context)
            }
            // Let the next join choose among all masters. This join may have asked only the few
            // masters that refused the last attempt, and those may hang now.
            StepResult::JoinTimedOut => {
                self.false_alarms = 0;
                self.candidates = Some(self.all_masters);
                Step::AwaitTurn
            }
            StepResult::NoQueue if self.turn == Turn::MustJoin || !context.has_tried => {
                Step::Try(Trigger::Retry)
            }
            StepResult::NoQueue => {
                self.false_alarms = 0;
                self.choose_backoff()
            }
            StepResult::Slept(_) if context.tries_at_polls => Step::Try(Trigger::Retry),
            // After a short sleep, just join again. But once the poll interval is over, go on to
            // the next arm, which may read the other masters. The interval is measured across
            // sleeps, by `next_poll`, because every sleep may be short: a sleep ends when the
            // holder's key is due to expire.
            StepResult::Slept(sleep)
                if sleep < POLL_INTERVAL && context.waited < self.next_poll =>
            {
                Step::AwaitTurn
            }
            // A fair request could not use a free lock out of turn, so it does not look for one.
            StepResult::Slept(_) if context.is_fair && context.is_behind => {
                self.start_next_poll(context)
            }
            StepResult::Slept(_) => match self.refusers {
                Some(refusers) if self.read_other_masters_at <= context.waited => {
                    self.read_other_masters_at = context.waited + OTHER_MASTERS_READ_INTERVAL;
                    Step::ReadOtherMasters(refusers)
                }
                _ => self.start_next_poll(context),
            },
            StepResult::FreeElsewhere(false) => self.start_next_poll(context),
            _ => Step::AwaitTurn,
        }
    }

    /// Chooses the step after a master's reply to a join.
    ///
    /// `tracks` says whether that master can report changes of a key (`CLIENT TRACKING`). A waiter
    /// tracks only one key, so such reports replace frequent polls only if `is_one_key`. That is
    /// false for a semaphore with several permits.
    fn follow_advice(
        &mut self,
        advice: Advice,
        tracks: bool,
        is_one_key: bool,
        context: StepContext,
    ) -> Step {
        let false_alarms = mem::take(&mut self.false_alarms);
        match advice {
            Advice::Free | Advice::Permits(_) if false_alarms >= MAX_FALSE_ALARMS => {
                self.choose_backoff()
            }
            Advice::Free => {
                self.false_alarms = false_alarms + 1;
                Step::Try(Trigger::Retry)
            }
            Advice::Permits(free) => {
                self.false_alarms = false_alarms + 1;
                Step::Offer(free)
            }
            Advice::SleepBehind { millis }
            | Advice::SleepBehindReaders { millis }
            | Advice::HoldEnds { millis } => {
                self.tracked_permit = None;
                Step::Sleep(Duration::from_millis(millis.into()))
            }
            Advice::Sleep(sleep) => {
                self.tracked_permit = None;
                Step::Sleep(sleep)
            }
            // Another process is first in the queue. Watch its score in the queue's sorted set, to
            // see whether it has stopped. A live process changes its score whenever it polls, or
            // reacts to a wake-up. A woken process (negative score) gets `reaction_time` for that.
            // A process that was not woken (positive score) gets a poll interval more.
            Advice::Behind(score) => {
                let poll = POLL_INTERVAL * u32::from(score.is_positive());
                self.process_ahead.take_if(|(before, _)| *before != score);
                let first_seen = (score, context.waited + context.reaction_time + poll);
                let (_, silent_at) = self.process_ahead.get_or_insert(first_seen);
                let sleep = silent_at.saturating_sub(context.waited);
                Step::Sleep(sleep.min(POLL_INTERVAL))
            }
            // The holder will wake nobody, for example because it uses another library. If that
            // holder locks again and again, polls would rarely find the lock free. So the next join
            // asks the master to report changes of the key (`CLIENT TRACKING`), if the master can.
            Advice::NoWakeUp {
                sleep_millis,
                permit,
            } => {
                let sleep = Duration::from_millis(sleep_millis.into());
                if tracks {
                    let was_tracking = self.tracked_permit.replace(permit).is_some();
                    if !was_tracking {
                        return Step::AwaitTurn;
                    }
                    if is_one_key {
                        return Step::Sleep(sleep.min(POLL_INTERVAL));
                    }
                }
                self.renews_tracking |= tracks;
                self.is_poll = true;
                self.polls = self.polls.saturating_add(1);
                Step::SleepUntilPoll {
                    longest: sleep,
                    polls: self.polls - 1,
                }
            }
        }
    }

    /// Starts to wait for the next attempt. The request may queue on one of the `candidates`, or
    /// backs off if that is `None`.
    fn begin(&mut self, candidates: Option<MasterSet>, context: StepContext) -> Step {
        self.renews_tracking = true;
        self.has_backed_off = false;
        self.candidates = candidates;
        self.next_poll = context.waited + POLL_INTERVAL;
        Step::AwaitTurn
    }

    /// Starts the next poll interval, and lets the waiter queue on any master again.
    ///
    /// All clients prefer the same master for a key's queue. A waiter that had left that master,
    /// for example in an outage, now moves back. The waiter must be there, because new waiters
    /// queue there, and readers look there for waiting writers.
    fn start_next_poll(&mut self, context: StepContext) -> Step {
        self.candidates = Some(self.all_masters);
        self.next_poll = context.waited + POLL_INTERVAL;
        Step::AwaitTurn
    }

    /// Chooses to join a master's queue, or to back off if the last attempt found no quorum.
    fn join(&mut self, context: StepContext) -> Step {
        // A task that has just become the head of the local queue joins even if its last attempt
        // found no quorum. That attempt may date from an outage that is long over, and a backoff
        // could be needlessly long. For example, if that attempt found restarted masters unable to
        // vote for another 10 s, the backoff would still last 10 s now.
        if self.turn == Turn::MustJoin {
            self.candidates.get_or_insert(self.all_masters);
        }
        let Some(candidates) = self.candidates else {
            return self.choose_backoff();
        };
        let silent = self.process_ahead.take_if(|(_, at)| *at <= context.waited);
        Step::Join(JoinPlan {
            joins_twice_if_far: false,
            has_missed_turn: self.turns.has_missed_one(),
            joins_all: self
                .turns
                .begin_join(context.waited, context.is_key_confirmed),
            left_out: match self.refusers {
                Some(refusers) if self.holder_wakes_nobody || self.turns.are_futile() => {
                    self.all_masters.without(refusers)
                }
                _ => MasterSet::default(),
            },
            joins_second: context.needs_second_queue(),
            lost_offers: self.lost_offers * u8::from(mem::take(&mut self.has_lost_offer)),
            candidates,
            unresponsive_score: silent.map(|(score, _)| score),
            tracked_permit: self.tracked_permit,
            renews_tracking: mem::take(&mut self.renews_tracking),
            is_poll: mem::take(&mut self.is_poll),
        })
    }

    /// Returns [`Step::BackOff`], and remembers that choice. The sleep itself is in `waiter.rs`.
    fn choose_backoff(&mut self) -> Step {
        self.has_backed_off = true;
        Step::BackOff
    }

    /// Returns whether to check, after a refusal, that the key holds a lock and not an
    /// application's data. A `true` result postpones the next check by a poll interval. `is_taken`
    /// says that the refusal was `Taken`.
    ///
    /// Only a request that has backed off needs the check. Masters keep no queue for a key with
    /// other data, so a request for such a key always ends up backing off.
    pub(super) fn take_due_key_check(&mut self, is_taken: bool, waited: Duration) -> bool {
        let has_backed_off = mem::take(&mut self.has_backed_off);
        let is_due = has_backed_off && is_taken && self.next_key_check <= waited;
        if is_due {
            self.next_key_check = waited + POLL_INTERVAL;
        }
        is_due
    }
}
