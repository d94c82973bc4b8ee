//! What a waiting request does next: a state machine without I/O, clock or randomness, with one step function for locks and one for
//! permits. `waiter.rs` carries out each [`Step`], and feeds its result back as an [`Event`].
//!
//! The usual sequence is `AwaitTurn`, `Join`, `Sleep`, `Try`. A sleep lasts one poll interval at most. Without a wake-up, the
//! sequence then starts again, so a lost notification or a dead process costs no more than that interval.

use std::mem;
use std::time::Duration;

use super::{Access, Trigger};
use crate::coordinator::local_queue::Turn;
use crate::core::MasterSet;
use crate::master::queue::{Advice, FreePermits, Score};
use crate::timing::POLL_INTERVAL;

/// The waiter backs off after a master has reported the lock free this many times in a row, and each attempt has failed.
const FALSE_ALARMS: u32 = 3;

/// Every second poll probes, because the master with the queue may have a key that a dead client left on a minority.
const PROBE_AFTER: Duration = POLL_INTERVAL.saturating_add(POLL_INTERVAL.checked_div(2).unwrap());

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Step {
    /// Wait for the tasks of this process that are ahead.
    AwaitTurn,
    /// Take a permit that was offered to this process, if there is one. The value is the semaphore's size.
    TakeOffer(u16),
    /// Offer these permits to the tasks of this process.
    Offer(FreePermits),
    Join(Plan),
    /// Sleep until woken, for at most this long. With a count of polls, also for at most the backoff for that count.
    Sleep(Duration, Option<u32>),
    /// Sleep outside of any master's queue.
    BackOff,
    /// Read the key on other masters than the one with the queue, first on these that have refused the request.
    Probe(MasterSet),
    Try(Trigger),
}

/// How to join the queue of processes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Plan {
    /// The masters that may keep the queue.
    pub(super) among: MasterSet,
    /// The first process in the queue counts as unresponsive, and is removed, if it still has this score.
    pub(super) silent: Option<Score>,
    /// Ask the master to track this permit, or the lock, because its holder will notify nobody.
    pub(super) tracked: Option<u16>,
    /// Request tracking again: a master reports only one change per request, and may have done so.
    pub(super) renews_tracking: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    /// The request starts to wait, or has just been refused or found the lock busy.
    Begin,
    Turn(Turn),
    Offered(Option<u16>),
    /// A master's reply to the join, and whether that master can track keys.
    Advised(Advice, bool),
    /// The join timed out. Masters are slow, and an attempt would only add to their load.
    Late,
    /// No master keeps a queue for this client.
    NoQueue,
    Woken,
    /// A sleep of this length ended without a wake-up.
    Slept(Duration),
    /// The step ended with no new information about the lock.
    Done,
    BackedOff,
    /// Whether the key is free on any master that was probed.
    Probed(bool),
    /// A master did not answer the probe.
    Unanswered,
}

/// The inputs of a step besides its event.
#[derive(Clone, Copy, Default)]
pub(super) struct Facts {
    /// The time since the request began to wait. All times in [`State`] are measured from that start.
    pub(super) waited: Duration,
    /// How long a live process takes at most to react to a wake-up.
    pub(super) reaction: Duration,
    /// The request has a limited number of attempts, and no backoff of its own to space them.
    pub(super) tries_at_polls: bool,
    pub(super) has_tried: bool,
}

/// What one request has learned while it waits.
#[derive(Default)]
pub(super) struct State {
    all: MasterSet,
    /// The masters on which others hold the lock, as far as is known. `None`: there was no quorum, so there is no holder to wait for.
    pub(super) refusers: Option<MasterSet>,
    /// The masters on which the request may queue. `None`: there was no quorum, so it backs off.
    candidates: Option<MasterSet>,
    turn: Turn,
    next_poll: Duration,
    next_probe: Duration,
    false_alarms: u32,
    /// The score of the first process in the queue, and the time from which that process counts as unresponsive unless the score changes.
    ahead: Option<(Score, Duration)>,
    tracked: Option<u16>,
    renews_tracking: bool,
    /// How often the request has polled behind a holder that notifies nobody.
    polls: u32,
    /// The request backed off before its last attempt, instead of queueing on a master.
    has_backed_off: bool,
    next_key_check: Duration,
}

impl State {
    pub(super) fn new(all: MasterSet) -> Self {
        Self {
            all,
            refusers: Some(all),
            next_probe: PROBE_AFTER,
            ..Self::default()
        }
    }

    pub(super) fn step(&mut self, access: Access, event: Event, facts: Facts) -> Step {
        match access {
            Access::Exclusive | Access::Shared => self.lock_step(event, facts),
            Access::OneOf(permits) => self.permit_step(permits, event, facts),
        }
    }

    /// A waiter for a lock tries whenever the lock may be free.
    fn lock_step(&mut self, event: Event, facts: Facts) -> Step {
        match event {
            Event::Begin => self.begin(self.refusers, facts),
            Event::Woken | Event::BackedOff => Step::Try(Trigger::Retry),
            Event::Turn(turn @ (Turn::Kept | Turn::Queue)) => {
                self.turn = turn;
                self.join(facts)
            }
            event => self.common_step(event, true, facts),
        }
    }

    /// A waiter for a permit normally tries only the permit that it is offered.
    fn permit_step(&mut self, permits: u16, event: Event, facts: Facts) -> Step {
        match event {
            // An offered permit may be refused only because its release has not reached the other masters yet. So stay in the
            // same queue at first: if the waiter moved to a refusing master, two queues would offer each permit to two processes.
            Event::Begin if self.false_alarms + 1 < FALSE_ALARMS => {
                self.begin(self.refusers.and(Some(self.all)), facts)
            }
            Event::Begin => self.begin(self.refusers, facts),
            // A wake-up normally comes with an offer of a permit. If not, the next join looks for a free one.
            Event::Woken => {
                self.renews_tracking = true;
                Step::AwaitTurn
            }
            Event::Turn(turn @ (Turn::Kept | Turn::Queue)) => {
                self.turn = turn;
                Step::TakeOffer(permits)
            }
            Event::BackedOff => Step::TakeOffer(permits),
            Event::Offered(Some(number)) => Step::Try(Trigger::Permit(number)),
            Event::Offered(None) if self.has_backed_off => Step::Try(Trigger::Retry),
            Event::Offered(None) => self.join(facts),
            event => match self.common_step(event, permits == 1, facts) {
                // No probe is needed: the attempt asks a quorum which permits are free.
                Step::Probe(_) => Step::Try(Trigger::Unopposed),
                step => step,
            },
        }
    }

    fn common_step(&mut self, event: Event, is_one_key: bool, facts: Facts) -> Step {
        match event {
            Event::Turn(Turn::Handed) | Event::Probed(true) => Step::Try(Trigger::Unopposed),
            Event::Turn(_) => Step::Try(Trigger::Retry),
            // The attempt may end without that master too, so the next poll probes again.
            Event::Unanswered => {
                self.next_probe = facts.waited;
                Step::Try(Trigger::Retry)
            }
            Event::Advised(advice, tracks) => self.follow(advice, tracks, is_one_key, facts),
            Event::Late => {
                self.false_alarms = 0;
                Step::AwaitTurn
            }
            Event::NoQueue if self.turn == Turn::Queue || !facts.has_tried => {
                Step::Try(Trigger::Retry)
            }
            Event::NoQueue => self.back_off(),
            Event::Slept(_) if facts.tries_at_polls => Step::Try(Trigger::Retry),
            // Behind a holder with a short TTL, no single sleep lasts a whole interval.
            Event::Slept(sleep) if sleep < POLL_INTERVAL && facts.waited < self.next_poll => {
                Step::AwaitTurn
            }
            Event::Slept(_) => match self.refusers {
                Some(refusers) if self.next_probe <= facts.waited => {
                    self.next_probe = facts.waited + PROBE_AFTER;
                    Step::Probe(refusers)
                }
                _ => self.poll(facts),
            },
            Event::Probed(false) => self.poll(facts),
            _ => Step::AwaitTurn,
        }
    }

    fn follow(&mut self, advice: Advice, tracks: bool, is_one_key: bool, facts: Facts) -> Step {
        let false_alarms = mem::take(&mut self.false_alarms);
        match advice {
            Advice::Free | Advice::Permits(_) if false_alarms >= FALSE_ALARMS => self.back_off(),
            Advice::Free => {
                self.false_alarms = false_alarms + 1;
                Step::Try(Trigger::Retry)
            }
            Advice::Permits(free) => {
                self.false_alarms = false_alarms + 1;
                Step::Offer(free)
            }
            Advice::SleepBehind { millis } => {
                self.tracked = None;
                Step::Sleep(Duration::from_millis(millis.into()), None)
            }
            Advice::Sleep(sleep) => {
                self.tracked = None;
                Step::Sleep(sleep, None)
            }
            // A live process joins again at each poll, and reacts to a wake-up. Either changes its score.
            Advice::Behind(score) => {
                let poll = POLL_INTERVAL * u32::from(score.is_positive());
                self.ahead.take_if(|(before, _)| *before != score);
                let first_seen = (score, facts.waited + facts.reaction + poll);
                let (_, silent_at) = self.ahead.get_or_insert(first_seen);
                let sleep = silent_at.saturating_sub(facts.waited);
                Step::Sleep(sleep.min(POLL_INTERVAL), None)
            }
            // Polling rarely hits the gap between two acquisitions of a busy client, so the next join asks for key tracking.
            Advice::NoWakeUp {
                sleep_millis,
                permit,
            } => {
                let sleep = Duration::from_millis(sleep_millis.into());
                if tracks && self.tracked.replace(permit).is_none() {
                    return Step::AwaitTurn;
                } else if tracks && is_one_key {
                    return Step::Sleep(sleep.min(POLL_INTERVAL), None);
                }
                self.renews_tracking |= tracks;
                self.polls = self.polls.saturating_add(1);
                Step::Sleep(sleep, Some(self.polls - 1))
            }
        }
    }

    fn begin(&mut self, candidates: Option<MasterSet>, facts: Facts) -> Step {
        self.renews_tracking = true;
        self.has_backed_off = false;
        self.candidates = candidates;
        self.next_poll = facts.waited + POLL_INTERVAL;
        Step::AwaitTurn
    }

    /// Starts the next poll, with all masters as candidates again. The preferred master may be back from an outage, and that is
    /// where new waiters queue and where readers look for waiting writers.
    fn poll(&mut self, facts: Facts) -> Step {
        self.candidates = Some(self.all);
        self.next_poll = facts.waited + POLL_INTERVAL;
        Step::AwaitTurn
    }

    fn join(&mut self, facts: Facts) -> Step {
        let Some(among) = self.candidates else {
            return self.back_off();
        };
        let silent = self.ahead.take_if(|(_, at)| *at <= facts.waited);
        Step::Join(Plan {
            among,
            silent: silent.map(|(score, _)| score),
            tracked: self.tracked,
            renews_tracking: mem::take(&mut self.renews_tracking),
        })
    }

    fn back_off(&mut self) -> Step {
        self.has_backed_off = true;
        Step::BackOff
    }

    /// Returns whether to check, after a refusal, that the key is a lock at all. Masters keep no queue for other data, so only
    /// a request that has backed off needs the check.
    pub(super) fn should_check_key(&mut self, is_taken: bool, waited: Duration) -> bool {
        let is_due =
            mem::take(&mut self.has_backed_off) && is_taken && self.next_key_check <= waited;
        if is_due {
            self.next_key_check = waited + POLL_INTERVAL;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn p3_a_waiter_backs_off_after_three_false_alarms() {
        let mut state = State::new(MasterSet::first(3));
        let free = Event::Advised(Advice::Free, true);
        let steps = [free; 4].map(|free| state.step(Access::Exclusive, free, Facts::default()));
        let retry = Step::Try(Trigger::Retry);
        assert_eq!(steps, [retry, retry, retry, Step::BackOff]);
    }

    #[test]
    fn p3_a_process_is_silent_only_if_its_score_stays() {
        let [first, second] = [1, 2].map(|score| Score::new(score).unwrap());
        for (then, silent) in [(first, Some(first)), (second, None)] {
            let behind = |score| Event::Advised(Advice::Behind(score), true);
            let (turn, mut state) = (Event::Turn(Turn::Kept), State::new(MasterSet::first(3)));
            let mut step = |event, millis| {
                let (waited, facts) = (Duration::from_millis(millis), Facts::default());
                state.step(Access::Shared, event, Facts { waited, ..facts })
            };
            step(Event::Begin, 0);
            step(behind(first), 0);
            step(behind(then), 600);
            assert!(matches!(step(turn, 1_000), Step::Join(plan) if plan.silent == silent));
        }
    }
}
