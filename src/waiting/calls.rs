//! What the masters' replies to a join, and their calls since, mean for a waiter. There is no I/O.

#[cfg(test)]
mod tests;

use std::time::Duration;

use smallvec::SmallVec;

use crate::coordinator::local_queue::Calls;
use crate::core::{MasterSet, Quorum};
use crate::master::queue::{Advice, Position};
use crate::round::replies::Replies;
use crate::settings::timing::{REACTION_TIME, SCHEDULING_DELAY};

/// A reply and a message that are received within this time have probably arrived together.
const SAME_MOMENT: Duration = Duration::from_millis(1);

/// What a waiter has heard since its last join. At least a quorum has taken that join.
pub(super) struct Heard {
    quorum: Quorum,
    /// Each master's reply, with what is left of its wait. `None` if the master has not answered, can't
    /// vote, or keeps no queue.
    advice: SmallVec<[Option<Advice>; 5]>,
    /// The masters that have called by a message, each with the number of its key, oldest first.
    messages: SmallVec<[(usize, u16); 5]>,
    /// The masters whose message may be meant for an earlier request of this process.
    doubtful: MasterSet,
    is_fair: bool,
    /// The time since a quorum had answered.
    elapsed: Duration,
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
    pub(super) fn of(replies: &Replies, calls: &Calls, is_fair: bool, elapsed: Duration) -> Self {
        let (masters, now) = (replies.masters(), replies.now());
        let aged = |master: usize| match replies.advice(master)? {
            Advice::Wait { position, millis } => {
                let age = now.since(replies.arrived(master)?).as_millis() as u32;
                let millis = millis.saturating_sub(age);
                Some(Advice::Wait { position, millis })
            }
            due => Some(due),
        };
        let mut heard = Self {
            quorum: masters.settings.quorum,
            advice: (0..masters.all.len()).map(aged).collect(),
            messages: SmallVec::new(),
            doubtful: MasterSet::EMPTY,
            is_fair,
            elapsed,
        };
        // The call of a master that has not taken this join does not count. Nor does one that the master
        // has sent before its reply. Different tasks receive the two, so their order is unclear if they
        // come together. A fair request then doubts the call, because it must not pass anybody.
        for call in &calls.latest {
            let has_joined = replies.advice(call.master).is_some();
            let Some(replied) = replies.arrived(call.master).filter(|_| has_joined) else {
                continue;
            };
            let (reply_age, call_age) = (now.since(replied), call.arrived.elapsed());
            if is_fair && reply_age < call_age + SCHEDULING_DELAY
                || call_age > reply_age + SAME_MOMENT
            {
                heard.doubtful.insert(call.master);
            } else {
                heard.messages.push((call.master, call.number));
            }
        }
        heard
    }

    /// Decides what to do now. Behind a holder that calls nobody, the first waiter polls after
    /// `poll_delay`.
    pub(super) fn next(&self, poll_delay: Duration) -> Next {
        let due = self.select(|advice| matches!(advice, Some(Advice::Due(_))));
        // Nobody extends a minimum hold, so its end is as good as a call. But a fair request must ask
        // whether an earlier one has joined meanwhile.
        let ended_hold = Some(Advice::wait(Position::HoldEnds, Duration::ZERO));
        let mut callers = due.union(self.select(|advice| advice == ended_hold && !self.is_fair));
        for (master, _) in &self.messages {
            callers.insert(*master);
        }
        if self.is_quorum(callers) {
            return Next::Try(callers);
        } else if self.is_quorum(callers.union(self.doubtful)) {
            return Next::Confirm;
        }

        // Each master has said when the waiter may be due without a message. A quorum must agree, so a
        // key that stays or expires on a minority changes nothing.
        let is_stuck = self.is_quorum(due.union(self.select(|advice| advice.is_none())));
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

    /// The permit for which each master has called, oldest first.
    pub(super) fn promised(&self) -> impl Iterator<Item = (usize, u16)> {
        let replies = (0..self.advice.len())
            .filter_map(|master| Some((master, *self.named_in_reply(master).first()?)));
        replies.chain(self.messages.iter().copied())
    }

    /// The permits to try: first this waiter's, and then those that a quorum has named as spare.
    ///
    /// Masters that see two releases in different orders call a waiter for different permits. The
    /// latest call is the least likely to be stale.
    pub(super) fn permits(&self) -> Vec<u16> {
        let support = |number: u16| {
            let has_named = |master: &usize| {
                self.named_in_reply(*master).contains(&number)
                    || self.messages.contains(&(*master, number))
            };
            (0..self.advice.len()).filter(has_named).count()
        };
        let promised = self.promised().map(|(_, number)| number);
        let mut permits = Vec::from_iter(promised.max_by_key(|number| support(*number)));
        for number in (0..self.advice.len()).flat_map(|master| self.named_in_reply(master)) {
            if self.quorum.is_met_by(support(*number)) && !permits.contains(number) {
                permits.push(*number);
            }
        }
        permits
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
