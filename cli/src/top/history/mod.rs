//! Compares samples, and turns them into rows with the most suspicious lock first. Does no I/O.

mod lock;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use redquorum::{HolderState, LockKind, Origin};
use tokio::time::Instant;

use self::lock::LockHistory;
use super::sample::{Lock, SampleSpan};
use crate::name::Name;

/// A lock is forgotten once it has been absent from this many samples in a row.
const FORGET_AFTER_SAMPLES: u32 = 60;

/// The most locks to remember among those that are absent from the last sample.
const MAX_ABSENT_LOCKS: usize = 10_000;

pub struct StatusRules {
    pub stuck_after: Duration,
    /// The name prefixes from `--leader`, for leaders whose tokens don't mark them as such.
    pub leaders: Vec<Name>,
}

/// How `top` classifies a lock. The table is sorted in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LockStatus {
    /// One holder has had the lock for `--stuck-after`, and other processes wait for it.
    Stuck,
    /// One holder has had the lock for `--stuck-after`, and blocks no other process. Tasks of its
    /// own process may wait, but the masters don't know of them.
    Long,
    /// The lock changes hands often.
    Hot,
    Held,
    Leader,
}

impl LockStatus {
    pub fn name(self) -> &'static str {
        match self {
            Self::Stuck => "stuck",
            Self::Long => "long",
            Self::Hot => "hot",
            Self::Held => "held",
            Self::Leader => "leader",
        }
    }
}

pub struct Row {
    pub name: Vec<u8>,
    pub kind: LockKind,
    pub state: LockStatus,
    /// The oldest hold is first, and minimum holds are last. Empty for a hot lock between holders.
    pub holds: Vec<Hold>,
    /// How many new holders were seen. More may have come and gone between samples.
    pub changes: usize,
    pub waiters: usize,
}

/// One acquisition, at the time of the last sample.
pub struct Hold {
    pub holder: String,
    pub origin: Option<Origin>,
    pub state: HolderState,
    /// How long the holder has had the lock. Without an origin, this is only a lower bound.
    pub age: Duration,
    pub remaining: Duration,
    /// The time since the last sample that proved an extension.
    pub since_extension: Option<Duration>,
}

impl Row {
    /// The key that groups similar rows: their state and their oldest holder.
    pub fn group(&self) -> (LockStatus, Option<&str>) {
        (self.state, self.holds.first().map(|hold| &*hold.holder))
    }

    /// The sort key. An old lock that is being extended ranks higher, because it won't expire.
    fn urgency(&self) -> impl Ord + use<> {
        let oldest = self.holds.first();
        let heat = (self.state == LockStatus::Hot).then_some(self.changes);
        (
            Reverse(self.state),
            heat,
            self.waiters,
            oldest.is_some_and(|hold| hold.since_extension.is_some()),
            oldest.map(|hold| hold.age),
        )
    }
}

/// Identifies a lock across samples. Read and write locks with one name are the same lock; a
/// semaphore with that name is a different one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    name: Vec<u8>,
    is_semaphore: bool,
}

pub struct SampleHistory {
    rules: StatusRules,
    locks: BTreeMap<Key, LockHistory>,
    last_sample_start: Option<Instant>,
}

impl SampleHistory {
    pub fn new(rules: StatusRules) -> Self {
        Self {
            rules,
            locks: BTreeMap::new(),
            last_sample_start: None,
        }
    }

    /// Adds a sample, and returns the table.
    pub fn record(&mut self, span: SampleSpan, locks: impl IntoIterator<Item = Lock>) -> Vec<Row> {
        self.locks.values_mut().for_each(LockHistory::start_sample);
        // A holder that is new in this sample came after the last one began. That limits the age
        // that it states, which is too high if its clock is behind.
        let last_start = self.last_sample_start.replace(span.start);
        let oldest_newcomer = last_start.map_or(Duration::MAX, |start| span.end - start);
        for lock in locks {
            let key = Key {
                name: lock.name.clone(),
                is_semaphore: lock.kind == LockKind::Permits,
            };
            let history = self.locks.entry(key).or_insert(LockHistory::new(lock.kind));
            history.observe(span, lock, oldest_newcomer);
        }
        self.forget_absent_locks();
        let locks = self.locks.iter();
        let rows = locks.filter_map(|(key, history)| history.row(&key.name, span, &self.rules));
        ranked(rows.collect())
    }

    /// Limits the memory by forgetting absent locks. Hot and recently seen locks are kept longest.
    fn forget_absent_locks(&mut self) {
        self.locks
            .retain(|_, history| history.samples_since_seen() < FORGET_AFTER_SAMPLES);
        let mut absent: Vec<_> = self
            .locks
            .iter()
            .filter(|(_, history)| history.samples_since_seen() > 0)
            .collect();
        absent.sort_by_key(|(_, history)| (!history.is_hot(), history.samples_since_seen()));
        let surplus = absent.into_iter().skip(MAX_ABSENT_LOCKS);
        for key in Vec::from_iter(surplus.map(|(key, _)| key.clone())) {
            self.locks.remove(&key);
        }
    }
}

/// Sorts the rows by urgency. Without origins, all locks from before the first sample have the same
/// age. So ties go to the smaller group: a holder's only old lock is more suspicious than one of
/// hundreds.
fn ranked(rows: Vec<Row>) -> Vec<Row> {
    let mut sizes: HashMap<_, usize> = HashMap::new();
    for row in &rows {
        *sizes.entry(row.group()).or_default() += 1;
    }
    let sizes: Vec<_> = rows.iter().map(|row| sizes[&row.group()]).collect();
    let mut rows: Vec<_> = rows.into_iter().zip(sizes).collect();
    rows.sort_by_key(|(row, size)| (Reverse(row.urgency()), *size));
    rows.into_iter().map(|(row, _)| row).collect()
}
