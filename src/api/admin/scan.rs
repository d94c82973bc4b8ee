//! The first pass of a listing: finds the keys that may be locks.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::overview::{Markers, Progress};
use super::reader::{OnProgress, admin_query};
use crate::core::is_helper_key;
use crate::format::value::{Value, ValueState};
use crate::format::{failure, marker};
use crate::master::read::{Content, Cursor, KEYS_PER_SCAN};
use crate::master::{Fault, Master};

/// Which names a listing covers.
pub(super) struct Search<'a> {
    /// The prefix of all wanted names. The masters match it during `SCAN`.
    pub(super) name_prefix: &'a [u8],
    /// Selects keys by name, before any value is read.
    pub(super) filter: &'a (dyn Fn(&[u8]) -> bool + Sync),
    /// Whether *markers*, the keys that record the runs of jobs, are listed or only counted.
    pub(super) markers: Markers,
    /// Whether to read the records of failures too. `filter` selects them by their markers' names.
    pub(super) reads_failures: bool,
}

/// The first pass of one listing. `run` is called once for each master, and the calls share this
/// value.
pub(super) struct Scan<'a> {
    pub(super) search: Search<'a>,
    /// The builder's `key_prefix`. A key is this prefix, followed by the lock's name.
    pub(super) key_prefix: &'a [u8],
    pub(super) on_progress: OnProgress<'a>,
    /// The number of `SCAN` replies so far, from all masters together. Used to report progress.
    pub(super) pages_scanned: AtomicUsize,
}

/// The keys that a scan has found. Until `merge`, a key may occur several times, because the
/// masters have the same keys and `SCAN` may return a key twice.
#[derive(Default)]
pub(super) struct FoundKeys {
    /// The keys that the second pass reads from all masters.
    pub(super) to_read: Vec<Arc<[u8]>>,
    /// The markers, if they are to be counted instead of listed.
    pub(super) to_count: Vec<Arc<[u8]>>,
}

impl FoundKeys {
    /// Merges the keys of all masters, and removes duplicates.
    pub(super) fn merge(scans: Vec<Self>) -> Self {
        let mut to_read = HashSet::new();
        let mut to_count = HashSet::new();
        for scan in scans {
            to_read.extend(scan.to_read);
            to_count.extend(scan.to_count);
        }
        // Remove the counted markers from `to_read`. A marker can be in both sets if the masters
        // disagree about it. But a final (*committed*) marker on one master proves that the job has
        // run, whatever the other masters have (S25).
        let mut to_read: Vec<_> = to_read.difference(&to_count).cloned().collect();
        to_read.sort_unstable();
        Self {
            to_read,
            to_count: Vec::from_iter(to_count),
        }
    }
}

impl Scan<'_> {
    /// Scans one master. Returns the keys that may be locks, and the markers of jobs to count.
    pub(super) async fn run(&self, master: &dyn Master) -> Result<FoundKeys, Fault> {
        let prefix = [self.key_prefix, self.search.name_prefix].concat();
        let mut found = FoundKeys::default();
        let mut cursor = Cursor::Keys(0);
        loop {
            let page = master.scan(&prefix, cursor).await?;
            let unclassified = self.classify_by_name(page.keys, &mut found);
            let contents = master.read(admin_query(&unclassified, false)).await?;
            for (key, content) in unclassified.into_iter().zip(contents) {
                match token_state(&content) {
                    // A marker in the state `MinHold` is committed.
                    Some(ValueState::MinHold) if self.is_marker(&key) => found.to_count.push(key),
                    Some(_) => found.to_read.push(key),
                    None => {}
                }
            }
            let Some(next) = page.next else {
                return Ok(found);
            };
            cursor = next;
            let pages_scanned = self.pages_scanned.fetch_add(1, Ordering::Relaxed) + 1;
            let keys = pages_scanned * KEYS_PER_SCAN;
            (self.on_progress)(Progress::Scanning { keys });
        }
    }

    /// Adds to `found` the keys that can be classified by name alone. Returns the other wanted
    /// keys, whose values must be read. Leaves out keys that the search's filter refuses, and the
    /// library's helper keys, such as queues and fencing counters.
    fn classify_by_name(&self, keys: Vec<Arc<[u8]>>, found: &mut FoundKeys) -> Vec<Arc<[u8]>> {
        let mut unclassified = Vec::new();
        for key in keys {
            let name = self.without_key_prefix(&key);
            if self.search.reads_failures
                && failure::marker_of(name).is_some_and(self.search.filter)
            {
                found.to_read.push(key);
                continue;
            }
            if is_helper_key(&key) || !(self.search.filter)(name) {
                continue;
            }
            match self.search.markers {
                Markers::Listed if self.is_marker(&key) => found.to_read.push(key),
                Markers::CountedByName if self.is_marker(&key) => found.to_count.push(key),
                _ => unclassified.push(key),
            }
        }
        unclassified
    }

    /// Whether the key is named like a marker. Its value is not checked.
    fn is_marker(&self, key: &[u8]) -> bool {
        marker::job_of(self.without_key_prefix(key)).is_some()
    }

    fn without_key_prefix<'k>(&self, key: &'k [u8]) -> &'k [u8] {
        key.strip_prefix(self.key_prefix).unwrap_or(key)
    }
}

/// The state of the token at a key. `None` unless the key holds a token of this library.
fn token_state(content: &Content) -> Option<ValueState> {
    match content {
        Content::Exclusive(share) => Value::parse(&share.token).map(|value| value.state),
        Content::Shared(_) => Some(ValueState::Held),
        Content::Free | Content::Data | Content::NoExpiry | Content::Queue(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_one_master_returns_twice_is_found_once() {
        let keys = |names: &str| Vec::from_iter(names.bytes().map(|name| Arc::from([name])));
        let found = FoundKeys::merge(vec![FoundKeys {
            to_read: keys("bmab"),
            to_count: keys("mm"),
        }]);
        assert_eq!(found.to_read, keys("ab"));
        assert_eq!(found.to_count, keys("m"));
    }
}
