//! Decides when a waiter joins the queues of all masters, and not just one. There is no I/O.
//!
//! Clients can disagree on the master that keeps a lock's queue (`coordinator/queue_master.rs`). The
//! processes in the faster queue then get the lock each time, and those in the other would starve.
//! A waiter can't see the other queue, but it notices that it misses its turns. With its old time of
//! arrival, it is then first in any queue that it joins.

use std::mem;
use std::time::Duration;

use crate::master::queue::Advice;
use crate::settings::timing::PASSED_OVER_FOR;

/// A waiter is *passed over* if its turn has come this often, and it still lacks the lock.
const MISSED_TURNS: u8 = 2;

/// After this many turns, the other queues have not helped. The turns probably come from masters that
/// the holder lacks, where the waiters wake each other.
const FUTILE_TURNS: u8 = 6;

/// What one waiter has seen of its turns.
#[derive(Default)]
pub(super) struct Turns {
    /// How often the waiter was woken, or was told that the lock is free or soon will be.
    count: u8,
    /// The waiter has been woken since the last reply to a join.
    is_woken: bool,
    /// The waiter is first, but the key on its master is not that of a live client.
    suspects_leftover: bool,
    /// The last join went to all masters.
    has_joined_all: bool,
}

impl Turns {
    pub(super) fn record_wake_up(&mut self) {
        self.is_woken = true;
        self.count_turn();
    }

    fn count_turn(&mut self) {
        self.count = self.count.saturating_add(1);
    }

    /// Records the reply to a join of a lock's queue.
    pub(super) fn record_advice(&mut self, advice: Advice, is_fair: bool) {
        self.suspects_leftover = matches!(advice, Advice::NoWakeUp { .. });
        let was_woken = mem::take(&mut self.is_woken);
        match advice {
            Advice::Free => self.count_turn(),
            // No wake-up follows this reply. If one came before it, both announce the same turn.
            Advice::HoldEnds { .. } if !was_woken => self.count_turn(),
            // Readers that look for writers on another master may never leave a turn to miss.
            Advice::SleepBehindReaders { .. } => self.count = MISSED_TURNS,
            // A fair request that is not first could not use a turn in another queue.
            _ if is_fair && advice.is_behind() => self.count = 0,
            _ => {}
        }
    }

    /// Call it only while the waiter still lacks the lock.
    pub(super) fn has_missed_one(&self) -> bool {
        self.count > 0
    }

    pub(super) fn is_passed_over(&self, waited: Duration) -> bool {
        self.count >= MISSED_TURNS && waited >= PASSED_OVER_FOR
    }

    /// Whether the waiter is passed over, and has done nothing about that yet.
    pub(super) fn must_join_all(&self, waited: Duration) -> bool {
        self.is_passed_over(waited) && !self.has_joined_all
    }

    /// Records a join, and returns whether it goes to all masters. A key that a quorum has just
    /// confirmed is no leftover, and no other queue is getting turns then. On a master that lacks
    /// the key, waiters would only keep waking each other.
    pub(super) fn begin_join(&mut self, waited: Duration, is_key_confirmed: bool) -> bool {
        if is_key_confirmed {
            self.count = 0;
        }
        let may_be_leftover = self.suspects_leftover && !is_key_confirmed;
        self.has_joined_all = may_be_leftover || self.is_passed_over(waited);
        self.has_joined_all
    }

    pub(super) fn are_futile(&self) -> bool {
        self.count >= FUTILE_TURNS
    }

    /// Whether the latest turn may be one in another master's queue.
    pub(super) fn may_be_elsewhere(&self) -> bool {
        self.has_joined_all && self.count > MISSED_TURNS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEHIND: Advice = Advice::SleepBehind { millis: 1_000 };
    const READERS: Advice = Advice::SleepBehindReaders { millis: 1_000 };
    const HOLD: Advice = Advice::HoldEnds { millis: 50 };
    const LEFTOVER: Advice = Advice::NoWakeUp {
        sleep_millis: 1_000,
        permit: 0,
    };

    #[test]
    fn p3_a_waiter_joins_all_queues_only_if_its_own_has_failed_it() {
        use Advice::Free;
        let (short, long) = (PASSED_OVER_FOR / 2, PASSED_OVER_FOR);
        // The replies so far, the wait, and the result for a default request and a fair one.
        let table: [(&[Advice], _, _); 10] = [
            (&[BEHIND, BEHIND], long, [false, false]),
            (&[Free], long, [false, false]),
            (&[Free, Free], short, [false, false]),
            (&[Free, Free], long, [true, true]),
            (&[Free, Free, BEHIND], long, [true, false]),
            (&[HOLD, HOLD], long, [true, true]),
            (&[READERS], short, [false, false]),
            (&[READERS], long, [true, true]),
            (&[LEFTOVER], short, [true, true]),
            (&[LEFTOVER, BEHIND], long, [false, false]),
        ];
        for (replies, waited, expected) in table {
            let joins_all = [false, true].map(|is_fair| {
                let mut turns = Turns::default();
                for advice in replies {
                    turns.record_advice(*advice, is_fair);
                }
                turns.begin_join(waited, false)
            });
            assert_eq!(joins_all, expected, "{replies:?} in {waited:?}");
        }
    }

    #[test]
    fn a_wake_up_and_the_end_of_the_hold_that_it_announces_are_one_turn() {
        let mut turns = Turns::default();
        turns.record_wake_up();
        turns.record_advice(HOLD, false);
        assert!(!turns.is_passed_over(PASSED_OVER_FOR));
    }
}
