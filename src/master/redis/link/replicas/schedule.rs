//! Decides when a connection checks its address, from the primary's replicas and its hangs (S13).
//! There is no I/O.
//!
//! | what the connection sees | when it checks |
//! |---|---|
//! | a replica is lost: it falls silent, or the server drops it | after a random pause, unless the replica is back by then |
//! | a replica is lost in a hang | at once |
//! | a hang of 2 s | at a random time within the overlap, unless all replicas turn out to be live |
//!
//! For the last row, every replica that the server has ever listed counts, because one that left
//! long ago may have been promoted only now. The random times keep the checks of a fleet from causing
//! the next hang. A fleet can be too large for that, so checks that keep running into hangs are
//! postponed.

#[cfg(test)]
mod tests;

use std::time::Duration;

use tokio::time::Instant;

use crate::master::redis::voter::Replicas;
use crate::settings::timing::{
    ADDRESS_CHECK_AFTER_HANG_WITHIN, ADDRESS_CHECK_SPREAD, CONFIRM_INTERVAL, REDIAL_SILENT_AFTER,
    REPLICA_SILENT_AFTER,
};

/// Each hang of this length needs a check. The checks of a fleet often cause shorter ones.
const LONG_HANG: Duration = Duration::from_secs(2);

/// By this time after a hang, a count has normally shown whether all replicas are live.
const TIME_TO_COUNT: Duration = REPLICA_SILENT_AFTER.saturating_add(REDIAL_SILENT_AFTER);

/// Once this many checks in a row have run into a long hang, the next is postponed.
const HUNG_CHECKS_LIMIT: u32 = 3;

const LONGEST_POSTPONEMENT: Duration = Duration::from_secs(60);

/// While the server has too few replicas, one hang in this time gets a check even if it is short,
/// and that check is not postponed.
const PUNCTUAL_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// What [`Schedule::tick`] tells the connection to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Ask for `INFO`, and pass its replicas to [`Schedule::record_count`].
    Count,
    /// Dial the address, unless a dial has begun since this time and found the same server.
    Check { as_of: Instant },
}

/// What the next count of the replicas is for.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Phase {
    Idle,
    /// A periodic count has lacked a replica, which may be back at the second time.
    Lost {
        noticed: Instant,
        until: Instant,
    },
    /// A hang that `began` then has ended. A replica that has closed its connection is missing at once.
    Resumed {
        began: Instant,
    },
    /// A replica that is cut off seems live until this time, because the server has read its last
    /// acknowledgement only on resuming.
    AwaitingSilence {
        began: Instant,
        until: Instant,
    },
}

#[cfg_attr(test, derive(Clone, PartialEq, Eq, Hash))]
pub(super) struct Schedule {
    /// From 0 to 1 000: this client's place in each period over which a fleet spreads its checks.
    jitter: u32,
    /// All replicas that the server has ever listed, as if they were live.
    seen: Replicas,
    /// The last count before the present phase.
    known: Replicas,
    phase: Phase,
    next_count: Option<Instant>,
    /// When a hang began that has ended during the present phase, and gets the next one.
    next_hang_began: Option<Instant>,
    last_hang_ended: Option<Instant>,
    /// When a count last showed which replicas were live after a hang.
    last_hang_counted: Instant,
    /// One for each hang in which the address may have moved.
    owed: Vec<OwedCheck>,
    /// A check that is due at once, as of this time.
    decided: Option<Instant>,
    /// The last check finds any move of the address up to this time.
    checked_as_of: Option<Instant>,
    /// When the last check was requested, if there has been no long hang since.
    last_check: Option<Instant>,
    /// How many checks in a row have run into a long hang.
    hung_checks: u32,
    next_punctual_check: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct OwedCheck {
    /// The address may have moved until this time.
    as_of: Instant,
    deadline: Instant,
}

impl Schedule {
    /// For a new connection, whose handshake has `found` these replicas. Earlier connections to the
    /// same server have `seen` those.
    pub(super) fn new(now: Instant, jitter: f64, found: &Replicas, mut seen: Replicas) -> Self {
        seen.include(found);
        Self {
            jitter: (jitter * 1_000.0) as u32,
            seen,
            known: found.clone(),
            phase: Phase::Idle,
            next_count: None,
            next_hang_began: None,
            last_hang_ended: None,
            last_hang_counted: now,
            owed: Vec::new(),
            decided: None,
            checked_as_of: None,
            last_check: None,
            hung_checks: 0,
            next_punctual_check: now,
        }
    }

    pub(super) fn seen(&self) -> &Replicas {
        &self.seen
    }

    /// Records that the handshake has passed the connect timeout. The link's last connection, if it
    /// had one, has seen the replicas `before`.
    pub(super) fn record_late_handshake(&mut self, now: Instant, before: Option<&Replicas>) {
        if before.is_none_or(|before| self.known.listed < before.listed) {
            self.decided = Some(now);
        }
    }

    /// Records that a dial which began at `dialled` was answered promptly, so has met no hang.
    pub(super) fn record_prompt_check(&mut self, dialled: Instant) {
        if self.checked_as_of.is_some_and(|as_of| as_of <= dialled) {
            (self.last_check, self.hung_checks) = (None, 0);
        }
    }

    /// Records that the server answers again, after a delay that `began` no earlier than this.
    pub(super) fn record_hang(&mut self, now: Instant, began: Instant) {
        // Several commands may report the same hang.
        let began = self.last_hang_ended.map_or(began, |ended| ended.max(began));
        if now - began < REDIAL_SILENT_AFTER {
            return;
        }
        self.last_hang_ended = Some(now);
        if now - began >= LONG_HANG {
            self.record_long_hang(now, began);
        }
        match self.phase {
            Phase::Idle | Phase::Lost { .. } => self.enter(Phase::Resumed { began }, Some(now)),
            _ => self.next_hang_began = self.next_hang_began.or(Some(began)),
        }
    }

    fn record_long_hang(&mut self, now: Instant, began: Instant) {
        if let Some(check) = self.last_check.take() {
            let has_hung = began <= check + CONFIRM_INTERVAL;
            self.hung_checks = if has_hung { self.hung_checks + 1 } else { 0 };
        }
        let mut deadline = self.deadline_of_hang(began).max(now + TIME_TO_COUNT);
        if self.hung_checks >= HUNG_CHECKS_LIMIT {
            deadline += LONGEST_POSTPONEMENT;
        }
        self.owed.push(OwedCheck {
            as_of: now,
            deadline,
        });
    }

    /// A check during the hang has left only the later moves of the address to be found.
    fn deadline_of_hang(&self, began: Instant) -> Instant {
        let unchecked_from = began.max(self.checked_as_of.unwrap_or(began));
        unchecked_from + ADDRESS_CHECK_AFTER_HANG_WITHIN
    }

    /// Records the replicas of any `INFO`, which was `asked` for at that time.
    pub(super) fn record_count(&mut self, now: Instant, asked: Instant, found: &Replicas) {
        self.seen.include(found);
        if !found.lack_one_of(&self.seen) {
            self.owed
                .retain(|check| asked < check.as_of + REPLICA_SILENT_AFTER);
        }
        // The server has dropped a replica, perhaps one that was silent before its promotion.
        let has_dropped_one = found.have_dropped_one_of(&self.known);
        if has_dropped_one {
            self.hung_checks = 0;
            if !self.owed.is_empty() {
                self.decided = Some(now);
            }
        }
        let has_lost_one = has_dropped_one || found.lack_one_of(&self.known);
        match self.phase {
            Phase::Lost { until, .. } | Phase::AwaitingSilence { until, .. } if asked < until => {}
            Phase::Idle if has_lost_one => {
                let until = now + self.part_of(ADDRESS_CHECK_SPREAD);
                self.enter(
                    Phase::Lost {
                        noticed: now,
                        until,
                    },
                    Some(until),
                );
            }
            Phase::Idle => self.end_phase(now, found),
            Phase::Lost { noticed, .. } => {
                self.decided = self.decided.max(has_lost_one.then_some(noticed));
                self.end_phase(now, found);
            }
            Phase::Resumed { began } if found.listed >= self.known.live() => {
                let until = now + REPLICA_SILENT_AFTER;
                self.enter(Phase::AwaitingSilence { began, until }, Some(until));
            }
            Phase::Resumed { began } | Phase::AwaitingSilence { began, .. } => {
                self.last_hang_counted = now;
                if has_lost_one {
                    self.decided = Some(now);
                } else if found.live() < self.seen.listed && self.next_punctual_check <= now {
                    self.next_punctual_check = now + PUNCTUAL_CHECK_INTERVAL;
                    let deadline = self.deadline_of_hang(began);
                    self.owed.push(OwedCheck {
                        as_of: now,
                        deadline,
                    });
                }
                self.end_phase(now, found);
            }
        }
    }

    fn enter(&mut self, phase: Phase, next_count: Option<Instant>) {
        (self.phase, self.next_count) = (phase, next_count);
    }

    fn end_phase(&mut self, now: Instant, found: &Replicas) {
        self.known.clone_from(found);
        match self.next_hang_began.take() {
            Some(began) => self.enter(Phase::Resumed { began }, Some(now)),
            None => self.enter(Phase::Idle, None),
        }
    }

    fn part_of(&self, period: Duration) -> Duration {
        period * self.jitter / 1_000
    }

    /// When to call [`tick`](Self::tick). Each record may change this time.
    pub(super) fn timeout(&self) -> Option<Instant> {
        self.next_check().into_iter().chain(self.next_count).min()
    }

    /// Returns the step that is due, if any.
    pub(super) fn tick(&mut self, now: Instant) -> Option<Step> {
        if self.next_check().is_some_and(|due| due <= now) {
            self.last_check = Some(now);
            let owed = self.owed.drain(..).map(|check| check.as_of);
            let as_of = owed.chain(self.decided.take()).max()?;
            self.checked_as_of = Some(as_of);
            return Some(Step::Check { as_of });
        }
        self.next_count.take_if(|due| *due <= now)?;
        Some(Step::Count)
    }

    fn next_check(&self) -> Option<Instant> {
        let deadline = self.owed.iter().map(|check| check.deadline).min();
        let owed = deadline.map(|deadline| match self.phase {
            // The count may make the check needless, and the server may still be busy.
            Phase::Resumed { .. } | Phase::AwaitingSilence { .. } => deadline,
            Phase::Idle | Phase::Lost { .. } => {
                let earliest = deadline.min(self.last_hang_counted);
                earliest + self.part_of(deadline - earliest)
            }
        });
        owed.into_iter().chain(self.decided).min()
    }
}
