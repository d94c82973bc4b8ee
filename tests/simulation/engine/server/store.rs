//! The keys of a server, which live until a time on its own clock.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use redquorum::core::is_helper_key;

use super::ledger::{self, LEDGER};
use super::sorted_set::SortedSet;
use crate::engine::clock;
use crate::engine::timeline::Timeline;

/// What a key or a field takes, beside its name and its value.
const OVERHEAD: usize = 64;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Entry {
    pub(crate) value: Value,
    /// In milliseconds of the server's clock.
    pub(crate) expires: Option<u64>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    Text(Vec<u8>),
    Set(SortedSet),
    Hash(BTreeMap<Vec<u8>, i64>),
}

impl Entry {
    /// Like Redis, an entry lives until its time is over, not until it has come.
    fn lives(&self, now: u64) -> bool {
        self.expires.is_none_or(|expires| expires >= now)
    }

    /// The memory that it takes under this key.
    fn bytes(&self, key: &[u8]) -> usize {
        let value = match &self.value {
            Value::Text(text) => text.len(),
            Value::Set(set) => set.bytes(),
            Value::Hash(fields) => fields.keys().map(|field| field.len() + OVERHEAD).sum(),
        };
        key.len() + OVERHEAD + value
    }

    /// The tokens that hold this lock at a time. The score of a share is its expiry.
    pub(crate) fn tokens(&self, now: u64) -> Vec<&[u8]> {
        match &self.value {
            _ if self.expires.is_some_and(|expires| expires < now) => Vec::new(),
            Value::Text(token) => vec![token],
            Value::Set(set) => set
                .in_order()
                .into_iter()
                .filter(|(_, expires)| *expires >= now as i64)
                .map(|(token, _)| token)
                .collect(),
            Value::Hash(_) => Vec::new(),
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(&String::from_utf8_lossy(text)),
            Self::Hash(fields) => f.debug_set().entries(fields.values()).finish(),
            Self::Set(set) => {
                let members = set.in_order().into_iter();
                let names = members.map(|(member, _)| String::from_utf8_lossy(member));
                f.debug_set().entries(names).finish()
            }
        }
    }
}

#[derive(Default)]
pub(crate) struct Store {
    /// Each entry with its last use.
    keys: BTreeMap<Vec<u8>, (Entry, u64)>,
    bytes: usize,
    uses: u64,
    /// What the checks see. An evicted key stays here, so they expect that nobody misses it (S29).
    past: BTreeMap<Vec<u8>, Timeline<Option<Entry>>>,
    /// The keys that only the history has.
    evicted: BTreeSet<Vec<u8>>,
    /// The evicted keys of the present script, and whether it has written them. It may build one
    /// only for its own use, so the history gets nothing but the result.
    rebuilt: BTreeMap<Vec<u8>, bool>,
}

impl Store {
    /// The entry of a key that has not expired.
    pub(crate) fn get(&self, key: &[u8], now: u64) -> Option<&Entry> {
        let (entry, _) = self.keys.get(key)?;
        entry.lives(now).then_some(entry)
    }

    pub(crate) fn set(&mut self, key: &[u8], entry: Entry) {
        self.put(key, entry.clone());
        self.record(key, Some(entry));
    }

    pub(crate) fn remove(&mut self, key: &[u8]) -> bool {
        self.record(key, None);
        self.take(key)
    }

    /// Removes a key, but not from the history.
    pub(crate) fn evict(&mut self, key: &[u8]) {
        self.take(key);
        self.evicted.insert(key.to_vec());
    }

    fn put(&mut self, key: &[u8], entry: Entry) {
        self.bytes += entry.bytes(key);
        let used = self.count_use();
        if let Some((old, _)) = self.keys.insert(key.to_vec(), (entry, used)) {
            self.bytes -= old.bytes(key);
        }
    }

    fn take(&mut self, key: &[u8]) -> bool {
        let old = self.keys.remove(key);
        self.bytes -= old.as_ref().map_or(0, |(entry, _)| entry.bytes(key));
        old.is_some()
    }

    fn record(&mut self, key: &[u8], entry: Option<Entry>) {
        if let Some(is_written) = self.rebuilt.get_mut(key) {
            *is_written = true;
        } else {
            self.evicted.remove(key);
            self.past.entry(key.to_vec()).or_default().set(entry);
        }
    }

    /// Removes a key if its time is over; says whether it did.
    pub(crate) fn expire(&mut self, key: &[u8], now: u64) -> bool {
        let entry = self.keys.get(key);
        entry.is_some_and(|(entry, _)| !entry.lives(now)) && self.take(key)
    }

    /// Removes all keys whose time is over.
    pub(crate) fn expire_all(&mut self, now: u64) -> Vec<Vec<u8>> {
        let expired = self.keys.iter().filter(|(_, (entry, _))| !entry.lives(now));
        let mut expired: Vec<_> = expired.map(|(key, _)| key.clone()).collect();
        expired.retain(|key| self.expire(key, now));
        expired
    }

    pub(crate) fn living(&self, now: u64) -> impl Iterator<Item = (&Vec<u8>, &Entry)> {
        let all = self.keys.iter().map(|(key, (entry, _))| (key, entry));
        all.filter(move |(_, entry)| entry.lives(now))
    }

    /// Keeps only the keys that a scenario has planted before the start.
    pub(crate) fn clear(&mut self) {
        self.go_back_to(Duration::ZERO);
        self.remove(LEDGER);
    }

    /// Goes back to what there was at this time of the simulation: the tail is lost.
    pub(crate) fn go_back_to(&mut self, then: Duration) {
        self.keys.clear();
        self.evicted.clear();
        self.bytes = 0;
        for (key, entry) in self.snapshot(then) {
            self.put(&key, entry);
        }
        for history in self.past.values_mut() {
            history.set(history.at(then).clone());
        }
    }
}

/// The use of memory.
impl Store {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn ledger_bytes(&self) -> usize {
        self.ledger().map_or(0, SortedSet::bytes)
    }

    /// The number of a new use of any key, which is higher than those before.
    pub(super) fn count_use(&mut self) -> u64 {
        self.uses += 1;
        self.uses
    }

    pub(super) fn touch(&mut self, key: &[u8]) {
        let now = self.count_use();
        if let Some((_, used)) = self.keys.get_mut(key) {
            *used = now;
        }
    }

    pub(super) fn last_uses(&self) -> impl Iterator<Item = (&[u8], &Entry, u64)> {
        let all = self.keys.iter();
        all.map(|(key, (entry, used))| (&**key, entry, *used))
    }
}

/// The history, in which a key that lives on in the ledger is present.
impl Store {
    pub(crate) fn ledger(&self) -> Option<&SortedSet> {
        match &self.keys.get(LEDGER)?.0.value {
            Value::Set(set) => Some(set),
            _ => None,
        }
    }

    pub(super) fn begin_script(&mut self, keys: &[Vec<u8>]) {
        if keys.last().is_some_and(|key| key == LEDGER) {
            let evicted = keys.iter().filter(|key| self.evicted.contains(*key));
            let locks = evicted.filter(|key| !is_helper_key(key));
            self.rebuilt = locks.map(|key| (key.clone(), false)).collect();
        }
    }

    pub(super) fn end_script(&mut self, args: &[Vec<u8>], now: u64) {
        for (key, is_written) in std::mem::take(&mut self.rebuilt) {
            if let Some((entry, _)) = self.keys.get(&key) {
                self.record(&key, Some(entry.clone()));
                continue;
            }
            let ledger = self.ledger().cloned().unwrap_or_default();
            let history = self.past.entry(key.clone()).or_default();
            let before = history.at(clock::now()).as_ref();
            let after = ledger::after_script(&ledger, &key, before, args, now);
            let value = |entry: Option<&Entry>| entry.map(|entry| entry.value.clone());
            // The copy of a string may outlive it by a moment, and a script that has not written
            // the string can't have ended it.
            let is_same_string = matches!(value(before), Some(Value::Text(_)))
                && !is_written
                && (after.is_none() || value(after.as_ref()) == value(before));
            if !is_same_string {
                history.set(after);
            }
        }
    }

    /// Like [`Self::living`], with the keys that were evicted.
    pub(crate) fn present(&self, now: u64) -> impl Iterator<Item = (&Vec<u8>, &Entry)> {
        let evicted = self.evicted.iter().filter_map(move |key| {
            let entry = self.past.get(key)?.at(clock::now()).as_ref()?;
            entry.lives(now).then_some((key, entry))
        });
        self.living(now).chain(evicted)
    }

    pub(crate) fn history(&self, key: &[u8]) -> Option<&Timeline<Option<Entry>>> {
        self.past.get(key)
    }

    /// All entries at this time of the simulation, with those that had expired.
    pub(crate) fn snapshot(&self, then: Duration) -> BTreeMap<Vec<u8>, Entry> {
        let entries = self.past.iter();
        entries
            .filter_map(|(key, history)| Some((key.clone(), history.at(then).clone()?)))
            .collect()
    }
}
