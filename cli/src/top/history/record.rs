//! What the samples have shown of one lock.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use redquorum::{HolderState, LockKind};
use tokio::time::Instant;

use super::{Hold, Row, Rules, State};
use crate::top::sample::{Holder, Lock, Span};

/// The last ten samples decide whether a lock is hot.
const RECENT: u64 = (1 << 10) - 1;

/// So many recent samples with a new holder make a lock hot, whatever the others show.
const HOT_CHANGES: u32 = 3;

/// A listing can miss a holder. It is forgotten when so many have shown the lock without it.
const FORGET_HOLDER_AFTER: u32 = 3;

/// The copies of a key on different masters may expire this far apart without an extension.
const EXPIRY_SPREAD: Duration = Duration::from_millis(250);

pub struct Record {
    kind: LockKind,
    waiters: usize,
    changes: usize,
    tokens: BTreeMap<String, Tenure>,
    /// A bit for each sample that had the lock. The lowest is the last sample.
    seen: u64,
    /// The same for samples in which the lock, if known before, had a new token.
    changed: u64,
}

impl Record {
    pub fn new(kind: LockKind) -> Self {
        Self {
            kind,
            waiters: 0,
            changes: 0,
            tokens: BTreeMap::new(),
            seen: 0,
            changed: 0,
        }
    }

    pub fn start_sample(&mut self) {
        if self.absent_for() == 0 {
            self.tokens.retain(|_, tenure| {
                tenure.missed += 1;
                tenure.missed <= FORGET_HOLDER_AFTER
            });
        }
        self.seen <<= 1;
        self.changed <<= 1;
        self.waiters = 0;
    }

    /// A lock that is passing between readers and a writer can be in one sample twice.
    pub fn observe(&mut self, span: Span, lock: Lock) {
        let was_known = self.seen > 1;
        self.seen |= 1;
        self.kind = lock.kind;
        self.waiters = self.waiters.max(lock.waiters);
        for holder in lock.holders {
            if let Some(tenure) = self.tokens.get_mut(&holder.token) {
                tenure.observe(span, holder);
                continue;
            }
            if was_known {
                self.changed |= 1;
                // A leftover shows that the lock is busy, but its attempt may fail.
                self.changes += usize::from(holder.state != HolderState::Leftover);
            }
            self.tokens
                .insert(holder.token.clone(), Tenure::new(span, holder));
        }
    }

    /// The number of samples since the last one that had the lock.
    pub fn absent_for(&self) -> u32 {
        self.seen.trailing_zeros()
    }

    /// A busy lock is often between two holders, so samples that lack it don't count against it.
    pub fn is_hot(&self) -> bool {
        let changed = (self.changed & RECENT).count_ones();
        let seen = (self.seen & RECENT).count_ones();
        changed >= HOT_CHANGES || (seen >= 2 && changed >= seen - 1)
    }

    /// `None` for a free lock, unless it is hot.
    pub fn row(&self, name: &[u8], span: Span, rules: &Rules) -> Option<Row> {
        if self.absent_for() > 0 && !self.is_hot() {
            return None;
        }
        let current = self.tokens.values().filter(|tenure| tenure.missed == 0);
        let mut holds: Vec<_> = current.map(|tenure| tenure.hold(span)).collect();
        holds.sort_by_key(|hold| (hold.state == HolderState::MinHold, Reverse(hold.age)));
        Some(Row {
            name: name.to_vec(),
            kind: self.kind,
            state: self.state(name, &holds, rules),
            holds,
            changes: self.changes,
            waiters: self.waiters,
        })
    }

    fn state(&self, name: &[u8], holds: &[Hold], rules: &Rules) -> State {
        let is_old =
            |hold: &Hold| hold.state != HolderState::MinHold && hold.age >= rules.stuck_after;
        let has_old = holds.iter().any(is_old);
        // One reader blocks a writer, but the waiters of a semaphore take any permit.
        let is_blocked = self.kind != LockKind::Permits || holds.iter().all(is_old);
        let mut leaders = rules.leaders.iter();
        if !has_old && self.is_hot() {
            State::Hot
        } else if leaders.any(|prefix| name.starts_with(prefix.as_bytes())) {
            State::Leader
        } else if !has_old {
            State::Held
        } else if is_blocked && self.waiters > 0 {
            State::Stuck
        } else {
            State::Long
        }
    }
}

/// One token. No token is used twice (S4), so its holder also had the lock between two samples.
struct Tenure {
    holder: Holder,
    first_seen: Instant,
    /// The end of the last sample that proved an extension.
    extended: Option<Instant>,
    /// The time left in that sample, or else in the first.
    remaining_then: Duration,
    /// Zero if the last sample had it.
    missed: u32,
}

impl Tenure {
    fn new(span: Span, holder: Holder) -> Self {
        Self {
            first_seen: span.end,
            extended: None,
            remaining_then: holder.remaining,
            missed: 0,
            holder,
        }
    }

    fn observe(&mut self, span: Span, holder: Holder) {
        let then = self.extended.unwrap_or(self.first_seen);
        // The masters' clocks may be 1 % slower than ours.
        let passed = span.start.saturating_duration_since(then).mul_f64(0.99);
        if passed + holder.remaining > self.remaining_then + EXPIRY_SPREAD {
            self.extended = Some(span.end);
            self.remaining_then = holder.remaining;
        }
        self.holder = holder;
        self.missed = 0;
    }

    fn hold(&self, span: Span) -> Hold {
        Hold {
            holder: self.holder.name.clone(),
            state: self.holder.state,
            age: span.start.saturating_duration_since(self.first_seen),
            remaining: self.holder.remaining,
            since_extension: self.extended.map(|extended| span.end - extended),
        }
    }
}
