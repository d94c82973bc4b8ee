//! Tracks one lock and its holders across samples, and classifies the lock.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use redquorum::{HolderState, LockKind};
use tokio::time::Instant;

use super::{Hold, LockStatus, Row, StatusRules};
use crate::top::sample::{Holder, Lock, SampleSpan};

/// The last ten samples decide whether a lock is hot.
const RECENT_SAMPLES_MASK: u64 = (1 << 10) - 1;

/// A lock is hot if at least this many recent samples showed a new holder.
const MIN_CHANGES_FOR_HOT: u32 = 3;

/// A holder is forgotten only after this many samples showed the lock without it, because a listing
/// can miss a holder.
const FORGET_HOLDER_AFTER: u32 = 3;

/// The copies of a key on different masters may expire this far apart without an extension.
const EXPIRY_SPREAD: Duration = Duration::from_millis(250);

pub struct LockHistory {
    kind: LockKind,
    waiters: usize,
    has_leader: bool,
    changes: usize,
    tokens: BTreeMap<String, TokenHistory>,
    /// One bit for each sample, set if the sample had the lock. The lowest bit is the last sample.
    seen: u64,
    /// Like `seen`, but a bit is set if the lock was already known and the sample had a new token.
    changed: u64,
}

impl LockHistory {
    pub fn new(kind: LockKind) -> Self {
        Self {
            kind,
            waiters: 0,
            has_leader: false,
            changes: 0,
            tokens: BTreeMap::new(),
            seen: 0,
            changed: 0,
        }
    }

    pub fn start_sample(&mut self) {
        if self.samples_since_seen() == 0 {
            self.tokens.retain(|_, history| {
                history.missed_samples += 1;
                history.missed_samples <= FORGET_HOLDER_AFTER
            });
        }
        self.seen <<= 1;
        self.changed <<= 1;
        self.waiters = 0;
        self.has_leader = false;
    }

    /// Adds the lock to the current sample. A lock that is passing between readers and a writer can
    /// appear twice in one sample. A new holder gets an age of at most `oldest_newcomer`.
    pub fn observe(&mut self, span: SampleSpan, lock: Lock, oldest_newcomer: Duration) {
        let was_known = self.seen > 1;
        self.seen |= 1;
        self.kind = lock.kind;
        self.waiters = self.waiters.max(lock.waiters);
        self.has_leader |= lock.has_leader;
        for holder in lock.holders {
            if let Some(history) = self.tokens.get_mut(&holder.token) {
                history.observe(span, holder);
                continue;
            }
            if was_known {
                self.changed |= 1;
                // A key without a quorum shows activity, but its attempt may not get the lock.
                self.changes += usize::from(holder.state != HolderState::Leftover);
            }
            let age = holder.stated_age.min(oldest_newcomer);
            self.tokens
                .insert(holder.token.clone(), TokenHistory::new(span, holder, age));
        }
    }

    /// The number of samples since the last one that had the lock.
    pub fn samples_since_seen(&self) -> u32 {
        self.seen.trailing_zeros()
    }

    /// Whether the lock changes hands often. The last sample may lack it, because a busy lock is
    /// often between two holders.
    pub fn is_hot(&self) -> bool {
        (self.changed & RECENT_SAMPLES_MASK).count_ones() >= MIN_CHANGES_FOR_HOT
    }

    /// The lock's row in the table. `None` if the lock is free and not hot.
    pub fn row(&self, name: &[u8], span: SampleSpan, rules: &StatusRules) -> Option<Row> {
        if self.samples_since_seen() > 0 && !self.is_hot() {
            return None;
        }
        let current = self
            .tokens
            .values()
            .filter(|history| history.missed_samples == 0);
        let mut holds: Vec<_> = current.map(|history| history.hold(span)).collect();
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

    fn state(&self, name: &[u8], holds: &[Hold], rules: &StatusRules) -> LockStatus {
        let is_old =
            |hold: &Hold| hold.state != HolderState::MinHold && hold.age >= rules.stuck_after;
        let has_old = holds.iter().any(is_old);
        // One reader blocks a writer, but the waiters of a semaphore take any permit.
        let is_blocked = self.kind != LockKind::Permits || holds.iter().all(is_old);
        let mut leaders = rules.leaders.iter();
        if !has_old && self.is_hot() {
            LockStatus::Hot
        } else if self.has_leader || leaders.any(|prefix| name.starts_with(prefix.as_bytes())) {
            LockStatus::Leader
        } else if !has_old {
            LockStatus::Held
        } else if is_blocked && self.waiters > 0 {
            LockStatus::Stuck
        } else {
            LockStatus::Long
        }
    }
}

/// Tracks one token across samples. No token is used twice (S4), so if two samples show the same
/// token, its holder also had the lock in between.
struct TokenHistory {
    holder: Holder,
    first_seen: Instant,
    age_when_first_seen: Duration,
    /// The end of the last sample that proved an extension.
    extended: Option<Instant>,
    /// The key's remaining TTL at the last detected extension, or else when the token was first
    /// seen.
    baseline_remaining: Duration,
    /// How many samples of the lock have lacked this token since it was last seen.
    missed_samples: u32,
}

impl TokenHistory {
    fn new(span: SampleSpan, holder: Holder, age: Duration) -> Self {
        Self {
            first_seen: span.end,
            age_when_first_seen: age,
            extended: None,
            baseline_remaining: holder.remaining,
            missed_samples: 0,
            holder,
        }
    }

    fn observe(&mut self, span: SampleSpan, holder: Holder) {
        let then = self.extended.unwrap_or(self.first_seen);
        // More time left than expected proves an extension. The masters' clocks may be 1 % slow.
        let passed = span.start.saturating_duration_since(then).mul_f64(0.99);
        if passed + holder.remaining > self.baseline_remaining + EXPIRY_SPREAD {
            self.extended = Some(span.end);
            self.baseline_remaining = holder.remaining;
        }
        self.holder = holder;
        self.missed_samples = 0;
    }

    fn hold(&self, span: SampleSpan) -> Hold {
        Hold {
            holder: self.holder.name.clone(),
            origin: self.holder.origin.clone(),
            state: self.holder.state,
            age: self.age_when_first_seen + span.start.saturating_duration_since(self.first_seen),
            remaining: self.holder.remaining,
            since_extension: self.extended.map(|extended| span.end - extended),
        }
    }
}
