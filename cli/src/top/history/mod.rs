//! Turns samples into rows, the most suspicious first. There is no I/O or clock here.

mod record;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use redquorum::{HolderState, LockKind};

use self::record::Record;
use super::sample::{Lock, Span};

/// A lock that so many samples in a row lack is forgotten.
const FORGET_AFTER: u32 = 60;

/// So many locks are remembered beside those of the last sample.
const MOST_ABSENT: usize = 10_000;

pub struct Rules {
    pub stuck_after: Duration,
    /// Prefixes of names. On the masters, a leadership is a lock like any other.
    pub leaders: Vec<String>,
}

/// In the order of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum State {
    /// It has an old holder, for which other processes wait.
    Stuck,
    /// It has an old holder. Tasks of the holder's process may wait, but the masters don't know.
    Long,
    /// It changes hands often.
    Hot,
    Held,
    Leader,
}

impl State {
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
    pub state: State,
    /// The oldest first, and minimum holds last. Empty for a hot lock between two holders.
    pub holds: Vec<Hold>,
    /// How many new holders were seen. More may have come and gone between samples.
    pub changes: usize,
    pub waiters: usize,
}

/// One acquisition, at the time of the last sample.
pub struct Hold {
    pub holder: String,
    pub state: HolderState,
    /// A lower bound.
    pub age: Duration,
    pub remaining: Duration,
    /// The time since the last sample that proved an extension.
    pub since_extension: Option<Duration>,
}

impl Row {
    /// Rows with the same state and oldest holder tell the same story.
    pub fn group(&self) -> (State, Option<&str>) {
        (self.state, self.holds.first().map(|hold| &*hold.holder))
    }

    /// An old lock that is being extended won't end by itself, so it ranks above one that is not.
    fn urgency(&self) -> impl Ord + use<> {
        let oldest = self.holds.first();
        let heat = (self.state == State::Hot).then_some(self.changes);
        (
            Reverse(self.state),
            heat,
            self.waiters,
            oldest.is_some_and(|hold| hold.since_extension.is_some()),
            oldest.map(|hold| hold.age),
        )
    }
}

/// Readers and writers take turns on one lock. A semaphore with the same name is another.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    name: Vec<u8>,
    is_semaphore: bool,
}

pub struct History {
    rules: Rules,
    records: BTreeMap<Key, Record>,
}

impl History {
    pub fn new(rules: Rules) -> Self {
        Self {
            rules,
            records: BTreeMap::new(),
        }
    }

    /// Adds a sample, and returns the table.
    pub fn record(&mut self, span: Span, locks: impl IntoIterator<Item = Lock>) -> Vec<Row> {
        self.records.values_mut().for_each(Record::start_sample);
        for lock in locks {
            let key = Key {
                name: lock.name.clone(),
                is_semaphore: lock.kind == LockKind::Permits,
            };
            let record = self.records.entry(key).or_insert(Record::new(lock.kind));
            record.observe(span, lock);
        }
        self.forget();
        let records = self.records.iter();
        let rows = records.filter_map(|(key, record)| record.row(&key.name, span, &self.rules));
        ranked(rows.collect())
    }

    /// Bounds the memory. Names that were used only once, such as those of orders, go first.
    fn forget(&mut self) {
        self.records
            .retain(|_, record| record.absent_for() < FORGET_AFTER);
        let mut absent: Vec<_> = self
            .records
            .iter()
            .filter(|(_, record)| record.absent_for() > 0)
            .collect();
        absent.sort_by_key(|(_, record)| (!record.is_hot(), record.absent_for()));
        let surplus = absent.into_iter().skip(MOST_ABSENT);
        for key in Vec::from_iter(surplus.map(|(key, _)| key.clone())) {
            self.records.remove(&key);
        }
    }
}

/// All locks from before the first sample have the same age. Among them, a holder's only old lock
/// is more suspicious than one of hundreds.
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
