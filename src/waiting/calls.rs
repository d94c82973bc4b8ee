//! What the masters' replies to a join, and their calls since, mean for a waiter. There is no I/O.

#[cfg(test)]
mod tests;

use std::time::Duration;

use smallvec::SmallVec;

use super::progress::WaitProgress;
use crate::coordinator::local_queue::{Call as Message, Calls};
use crate::core::{MasterSet, Quorum};
use crate::master::queue::{Advice, Position};
use crate::round::replies::Replies;
use crate::settings::timing::{POLL_INTERVAL, REACTION_TIME, SCHEDULING_DELAY};

/// A reply and a message that are received within this time have probably arrived together.
const SAME_MOMENT: Duration = Duration::from_millis(1);

/// By this time after a request was made, all earlier ones have joined, even on a server that has
/// stalled for as long as P3 allows.
const EARLIER_REQUESTS_JOIN_WITHIN: Duration = Duration::from_secs(2);

/// What a waiter has heard since its last join. At least a quorum has taken that join.
pub(super) struct Heard {
    quorum: Quorum,
    /// Each master's reply, with what is left of its wait. `None` if the master has not answered, can't
    /// vote, or keeps no queue.
    advice: SmallVec<[Option<Advice>; 5]>,
    /// The calls, by a reply or by a message.
    calls: SmallVec<[Call; 5]>,
    /// The masters whose message may not mean that it is this request's turn.
    doubtful: MasterSet,
    /// The masters that count as having called, because the key was reported to have changed.
    reported: MasterSet,
    is_fair: bool,
    /// The time since a quorum answered the last join.
    elapsed: Duration,
}

struct Call {
    master: usize,
    /// The number of the permit, or 0 for a lock.
    number: u16,
    age: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// These masters have called, and are a quorum.
    Try(MasterSet),
    /// Join again at once, because the replies will show whether doubtful calls are true.
    Confirm,
    /// Decide again after this time, or when there is news.
    Sleep(Duration),
    /// Join again. `is_stuck`: the masters without a reply would complete a quorum of calls.
    Join { is_stuck: bool },
}

impl Heard {
    pub(super) fn of(
        replies: &Replies,
        messages: &Calls,
        progress: &WaitProgress,
        elapsed: Duration,
    ) -> Self {
        let (masters, now, limits) = (replies.masters(), replies.now(), &progress.limits);
        let mut heard = Self {
            quorum: masters.settings.quorum,
            advice: SmallVec::new(),
            calls: SmallVec::new(),
            doubtful: MasterSet::EMPTY,
            reported: MasterSet::EMPTY,
            is_fair: limits.is_fair,
            elapsed,
        };
        for master in 0..masters.all.len() {
            // The call of a master that has not taken this join does not count.
            let Some((advice, replied)) = replies.advice(master).zip(replies.arrived(master))
            else {
                heard.advice.push(None);
                continue;
            };
            // An attempt that is sent a round trip early arrives as a minimum hold ends. It may come a
            // little too soon, which a request with few attempts must not risk.
            let lead = match limits.has_attempt_limit() {
                true => Duration::ZERO,
                false => masters.all[master].shortest_round_trip(),
            };
            let message = messages.latest.iter().find(|call| call.master == master);
            heard.add(master, (advice, now.since(replied)), message, lead);
        }
        let waited_before_join = progress.began.elapsed().saturating_sub(replies.elapsed());
        heard.add_reports(messages.changed, waited_before_join);
        heard
    }

    /// Adds one master's reply, which has this age, and its latest message.
    fn add(
        &mut self,
        master: usize,
        (mut advice, reply_age): (Advice, Duration),
        message: Option<&Message>,
        lead: Duration,
    ) {
        let mut advice_age = reply_age;
        let mut call = match advice {
            Advice::Due(free) => Some((free.first(), reply_age)),
            Advice::Wait { .. } => None,
        };
        if let Some(message) = message {
            // A message from before the reply does not count. Different tasks receive the two, so their
            // order is unclear if they come together. A fair request must not pass anybody, and then
            // doubts a call.
            let age = message.arrived.elapsed();
            let is_older = age > reply_age + SAME_MOMENT;
            match message.hold {
                // The next poll comes before the end of a long hold.
                Some(hold) if is_older || hold >= POLL_INTERVAL => {}
                Some(hold) => {
                    (advice, advice_age) = (Advice::wait(Position::HoldEnds, hold), age);
                    call = None;
                }
                None if is_older || self.is_fair && age + SCHEDULING_DELAY > reply_age => {
                    self.doubtful.insert(master);
                }
                None => call = Some((message.number, age)),
            }
        }
        if let Advice::Wait { position, millis } = &mut advice {
            let passed = advice_age + lead * u32::from(*position == Position::HoldEnds);
            *millis = millis.saturating_sub(passed.as_millis() as u32);
        }
        self.advice.push(Some(advice));
        self.calls.extend(call.map(|(number, age)| Call {
            master,
            number,
            age,
        }));
    }

    /// Adds the masters' reports that the key has changed, which may only be an extension.
    ///
    /// A holder that calls nobody sends its release to all masters at once, and may ask again as soon as
    /// they have answered. So one report stands in for all its missing calls. But no master has looked
    /// at its queue, so a fair request must ask whether it is still the earliest, unless all earlier
    /// requests had joined before it did. That question takes a round trip, and so loses the race.
    fn add_reports(&mut self, changed: MasterSet, waited_before_join: Duration) {
        let unannounced = self.unannounced();
        if changed.intersection(unannounced).is_empty() {
            return;
        }
        if self.is_fair && waited_before_join < EARLIER_REQUESTS_JOIN_WITHIN {
            self.doubtful = self.doubtful.union(unannounced);
        } else {
            self.reported = unannounced;
        }
    }

    /// Decides what to do now. Behind a holder that calls nobody, the first waiter polls after
    /// `poll_delay`.
    pub(super) fn next(&self, poll_delay: Duration) -> Next {
        // Nobody extends a minimum hold, so its end is as good as a call. But a fair request must ask
        // whether an earlier one has joined meanwhile.
        let ended_hold = Some(Advice::wait(Position::HoldEnds, Duration::ZERO));
        let holds = self.select(|advice| advice == ended_hold && !self.is_fair);
        let mut callers = holds.union(self.reported);
        for call in &self.calls {
            callers.insert(call.master);
        }
        if self.is_quorum(callers) {
            return self.time_to_agree().map_or(Next::Try(callers), Next::Sleep);
        } else if self.is_quorum(callers.union(self.doubtful)) {
            return Next::Confirm;
        }

        // Each master has said when the waiter may be due without a message. A quorum must agree, so a
        // key that stays or expires on a minority changes nothing. For example, three masters that say
        // 20 ms, 700 ms and 1 s make it sleep for 700 ms.
        let due_or_absent = self.select(|advice| !matches!(advice, Some(Advice::Wait { .. })));
        let is_stuck = self.is_quorum(due_or_absent);
        let wait_for = |(master, advice): (usize, &Option<Advice>)| match (*advice)? {
            Advice::Wait { position, millis } if !callers.contains(master) => {
                let longest = match position {
                    _ if is_stuck => REACTION_TIME,
                    Position::Unannounced => poll_delay,
                    _ => Duration::MAX,
                };
                Some(Duration::from_millis(millis.into()).min(longest.saturating_sub(self.elapsed)))
            }
            _ => Some(Duration::ZERO),
        };
        let mut waits =
            SmallVec::<[_; 5]>::from_iter(self.advice.iter().enumerate().filter_map(wait_for));
        waits.sort_unstable();
        match waits[self.quorum.needed() - 1] {
            Duration::ZERO => Next::Join { is_stuck },
            time => Next::Sleep(time),
        }
    }

    /// Whether the masters that have told the waiter to wait rule out a quorum of the others.
    pub(super) fn is_busy(&self) -> bool {
        let waits = self.select(|advice| matches!(advice, Some(Advice::Wait { .. })));
        self.quorum.is_blocked_by(waits.len())
    }

    /// Whether too many masters have another process ahead for this one to get a quorum of calls.
    pub(super) fn is_behind(&self) -> bool {
        let others = self.select(|advice| advice.is_some_and(|advice| !advice.is_behind()));
        !self.is_quorum(others)
    }

    /// Whether the waiter is first, and no quorum will call it when the holder releases.
    pub(super) fn is_unannounced(&self) -> bool {
        self.quorum.is_blocked_by(self.unannounced().len())
    }

    fn unannounced(&self) -> MasterSet {
        self.select(|advice| advice.is_some_and(Advice::is_unannounced))
    }

    /// The permit for which each master has called.
    pub(super) fn promised(&self) -> impl Iterator<Item = (usize, u16)> {
        self.calls.iter().map(|call| (call.master, call.number))
    }

    /// The last call for the permit that a quorum has named, if there is one.
    fn agreed(&self) -> Option<&Call> {
        self.calls.iter().rfind(|call| {
            let same = self
                .calls
                .iter()
                .filter(|other| other.number == call.number);
            self.quorum.is_met_by(same.count())
        })
    }

    /// Masters that see two releases in different orders call a waiter for different permits. It then
    /// waits for a moment, if the call of another master could settle that.
    fn time_to_agree(&self) -> Option<Duration> {
        let first = self.calls.first()?.number;
        let is_disputed = self.calls.iter().any(|call| call.number != first);
        let may_hear_more = self.calls.len() < self.advice.iter().flatten().count();
        let newest = self.calls.iter().map(|call| call.age).min()?;
        let left = SCHEDULING_DELAY.saturating_sub(newest);
        (is_disputed && may_hear_more && self.agreed().is_none() && !left.is_zero()).then_some(left)
    }

    /// The permits to try: first this waiter's, and then those that a quorum has named as spare.
    ///
    /// No master gives two waiters the same permit. So unless a quorum agrees, each waiter follows the
    /// last master in the list that has lately called it. Waiters that have heard different masters may
    /// still collide, and the loser joins again.
    pub(super) fn permits(&self) -> Vec<u16> {
        let newest = self.calls.iter().map(|call| call.age).min();
        let is_recent = |call: &&Call| Some(call.age.saturating_sub(SCHEDULING_DELAY)) <= newest;
        let Some(followed) = self.agreed().or(self.calls.iter().rfind(is_recent)) else {
            return Vec::new();
        };
        let is_spare = |number: &&u16| {
            let has_named = |master: &usize| self.named_in_reply(*master).contains(number);
            let support = (0..self.advice.len()).filter(has_named).count();
            **number != followed.number && self.quorum.is_met_by(support)
        };
        let spare = self.named_in_reply(followed.master).iter().filter(is_spare);
        [followed.number].iter().chain(spare).copied().collect()
    }

    fn named_in_reply(&self, master: usize) -> &[u16] {
        match &self.advice[master] {
            Some(Advice::Due(free)) => free.numbers(),
            _ => &[],
        }
    }

    fn select(&self, is_wanted: impl Fn(Option<Advice>) -> bool) -> MasterSet {
        MasterSet::of(self.advice.len(), |master| is_wanted(self.advice[master]))
    }

    fn is_quorum(&self, masters: MasterSet) -> bool {
        self.quorum.is_met_by(masters.len())
    }
}
