//! The keys of a server, which live until a time on its own clock.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::sorted_set::SortedSet;
use crate::engine::timeline::Timeline;

pub(crate) const LEDGER: &[u8] = b"{ledger-0}:since";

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
    keys: BTreeMap<Vec<u8>, Entry>,
    past: BTreeMap<Vec<u8>, Timeline<Option<Entry>>>,
}

impl Store {
    /// The entry of a key that has not expired. Like Redis, an entry lives until
    /// its time is over, not until it has come.
    pub(crate) fn get(&self, key: &[u8], now: u64) -> Option<&Entry> {
        let entry = self.keys.get(key)?;
        entry
            .expires
            .is_none_or(|expires| expires >= now)
            .then_some(entry)
    }

    pub(crate) fn set(&mut self, key: &[u8], entry: Entry) {
        self.keys.insert(key.to_vec(), entry.clone());
        self.past.entry(key.to_vec()).or_default().set(Some(entry));
    }

    pub(crate) fn remove(&mut self, key: &[u8]) -> bool {
        self.past.entry(key.to_vec()).or_default().set(None);
        self.keys.remove(key).is_some()
    }

    /// Removes a key, but not from the history. So the checks expect that nobody misses it (S29).
    pub(crate) fn evict(&mut self, key: &[u8]) {
        self.keys.remove(key);
    }

    /// Removes a key if its time is over; says whether it did.
    pub(crate) fn expire(&mut self, key: &[u8], now: u64) -> bool {
        let over = self.keys.contains_key(key) && self.get(key, now).is_none();
        over && self.keys.remove(key).is_some()
    }

    /// Removes all keys whose time is over.
    pub(crate) fn expire_all(&mut self, now: u64) -> Vec<Vec<u8>> {
        let expired = self
            .keys
            .iter()
            .filter(|(_, entry)| entry.expires.is_some_and(|expires| expires < now));
        let mut expired: Vec<_> = expired.map(|(key, _)| key.clone()).collect();
        expired.retain(|key| self.expire(key, now));
        expired
    }

    pub(crate) fn living(&self, now: u64) -> impl Iterator<Item = (&Vec<u8>, &Entry)> {
        self.keys
            .iter()
            .filter(move |(key, _)| self.get(key, now).is_some())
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

    /// Keeps only the keys that a scenario has planted before the start.
    pub(crate) fn clear(&mut self) {
        self.go_back_to(Duration::ZERO);
        self.remove(LEDGER);
    }

    /// Goes back to what there was at this time of the simulation: the tail is lost.
    pub(crate) fn go_back_to(&mut self, then: Duration) {
        self.keys.clear();
        for (key, history) in &mut self.past {
            let entry = history.at(then).clone();
            history.set(entry.clone());
            self.keys.extend(entry.map(|entry| (key.clone(), entry)));
        }
    }
}
