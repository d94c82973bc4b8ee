//! A server's memory: what it uses, what it evicts at `maxmemory`, and what it refuses then.

use std::collections::VecDeque;

use super::eviction::is_queue;
use super::resp::Reply;
use super::{Policy, Server};

/// The commands that a server refuses when it is over its limit.
const ADDING: [&str; 3] = ["SET", "HINCRBY", "ZADD"];

#[derive(Default)]
pub(super) struct Memory {
    pub(super) cache: Cache,
    peak: usize,
    /// The present command has found it over its limit, with nothing left to evict.
    is_full: bool,
    /// The present command is a script that has written. It may add data, so that it is atomic.
    pub(super) has_written: bool,
}

/// The entries of an application's cache. They have a TTL that outlasts the run, and nobody reads
/// them. So they need no names and no history, which keeps runs fast.
#[derive(Default)]
pub(super) struct Cache {
    /// When each was written, by [`Store::count_use`](super::store::Store::count_use), and its size.
    entries: VecDeque<(u64, usize)>,
    bytes: usize,
}

impl Cache {
    /// Says whether there was an entry.
    pub(super) fn remove_oldest(&mut self) -> bool {
        let oldest = self.entries.pop_front();
        self.bytes -= oldest.map_or(0, |(_, bytes)| bytes);
        oldest.is_some()
    }
}

impl Server {
    pub(crate) fn used_memory(&self) -> usize {
        self.store.bytes() + self.cached_bytes()
    }

    pub(crate) fn cached_bytes(&self) -> usize {
        self.memory.cache.bytes
    }

    /// An application's `SET` of a new key with a TTL. Says whether there was memory for it.
    pub(crate) fn write_to_cache(&mut self, bytes: usize) -> bool {
        self.make_room();
        let is_accepted = self.memory_refusal("SET").is_none();
        if is_accepted {
            let cache = &mut self.memory.cache;
            cache.entries.push_back((self.store.count_use(), bytes));
            cache.bytes += bytes;
        }
        is_accepted
    }

    /// Before each command, evicts keys for as long as it is over its limit. A replica leaves that
    /// to its primary.
    pub(super) fn make_room(&mut self) {
        (self.memory.is_full, self.memory.has_written) = (false, false);
        let Some(limit) = self.options.max_memory else {
            return;
        };
        self.memory.peak = self.memory.peak.max(self.used_memory());
        while self.used_memory() > limit && !self.replication.is_replica && !self.memory.is_full {
            self.memory.is_full = !self.evict_least_recently_used();
        }
    }

    /// Says whether there was anything to evict. Queues go last, because their loss may change the
    /// order of waiters (S19).
    fn evict_least_recently_used(&mut self) -> bool {
        let policy = self.options.policy;
        if policy == Policy::NoEviction {
            return false;
        }
        let keys = self.store.last_uses();
        let key = keys
            .filter(|(_, entry, _)| policy.may_evict(entry))
            .map(|(key, _, used)| ((is_queue(key), used), key))
            .min();
        let cached = self.memory.cache.entries.front();
        let cached = cached.map(|(written, _)| (false, *written));
        match key {
            Some((rank, key)) if cached.is_none_or(|cached| rank < cached) => {
                let key = key.to_vec();
                self.evict_key(&key);
                true
            }
            _ => self.evict_cache_entry(),
        }
    }

    pub(super) fn memory_refusal(&self, command: &str) -> Option<Reply> {
        let is_full = self.is_out_of_memory || self.memory.is_full;
        (is_full && !self.memory.has_written && ADDING.contains(&command))
            .then(|| Reply::error("OOM command not allowed when used memory > 'maxmemory'."))
    }

    /// A server without a limit reports no `maxmemory`, because 0 would say that it never evicts.
    pub(super) fn memory_info(&self) -> String {
        let Some(limit) = self.options.max_memory else {
            return String::new();
        };
        let (used, peak) = (self.used_memory(), self.memory.peak);
        let mut info = format!("used_memory:{used}\r\nused_memory_peak:{peak}\r\n");
        if self.options.policy != Policy::Hidden {
            info += &format!("maxmemory:{limit}\r\n");
        }
        info
    }
}
