//! Eviction, and `FLUSHDB`.

use super::Server;
use super::memory::Cache;
use super::store::Entry;

/// The `maxmemory-policy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Policy {
    #[default]
    NoEviction,
    Volatile,
    /// Like `Volatile`, but `INFO` does not show it.
    Hidden,
    AllKeys,
}

#[derive(Default)]
pub(super) struct Statistics {
    commands: u32,
    evicted_keys: usize,
    flushes: usize,
}

impl Policy {
    pub(super) fn may_evict(self, entry: &Entry) -> bool {
        match self {
            Self::NoEviction => false,
            Self::Volatile | Self::Hidden => entry.expires.is_some(),
            Self::AllKeys => true,
        }
    }
}

pub(super) fn is_queue(key: &[u8]) -> bool {
    key.ends_with(b":queue") || key.ends_with(b":queue:since")
}

impl Server {
    /// Evicts all keys that the policy allows, and for which `is_chosen` is true.
    pub(crate) fn evict(&mut self, now: u64, is_chosen: impl Fn(&[u8]) -> bool) {
        let policy = self.options.policy;
        let living = self.store.living(now);
        let chosen = living.filter(|(key, entry)| policy.may_evict(entry) && is_chosen(key));
        for key in Vec::from_iter(chosen.map(|(key, _)| key.clone())) {
            self.evict_key(&key);
        }
    }

    pub(super) fn evict_key(&mut self, key: &[u8]) {
        self.store.evict(key);
        self.statistics.evicted_keys += 1;
        self.changed(key, None);
    }

    /// Says whether there was one.
    pub(super) fn evict_cache_entry(&mut self) -> bool {
        let is_evicted = self.memory.cache.remove_oldest();
        self.statistics.evicted_keys += usize::from(is_evicted);
        is_evicted
    }

    /// Queues are spared, because their loss may change the order of waiters (S19).
    pub(super) fn evict_now_and_then(&mut self, now: u64) {
        self.statistics.commands += 1;
        // A hash, so that the evictions fall between any two commands of a repeated sequence.
        let draw = self.statistics.commands.wrapping_mul(0x9e37_79b9) >> 16;
        if draw.checked_rem(self.options.evicts_once_in) == Some(0) {
            self.evict(now, |key| !is_queue(key));
        }
    }

    /// Flushes the database of the locks, or another one.
    pub(crate) fn flush(&mut self, has_locks: bool) {
        if has_locks {
            self.store.clear();
            self.memory.cache = Cache::default();
        }
        self.statistics.flushes += 1;
        self.readers.clear();
        let clients = self.clients.iter();
        let told = clients.filter(|(_, client)| client.resp3 && client.tracking.is_some());
        let push = b">2\r\n$10\r\ninvalidate\r\n_\r\n";
        self.pushes.extend(told.map(|(id, _)| (*id, push.to_vec())));
    }

    pub(super) fn eviction_info(&self) -> String {
        let policy = match self.options.policy {
            _ if self.options.denies_eviction => "maxmemory_policy:noeviction",
            Policy::NoEviction => "maxmemory_policy:noeviction",
            Policy::Volatile => "maxmemory_policy:volatile-lru",
            Policy::Hidden => "",
            Policy::AllKeys => "maxmemory_policy:allkeys-lru",
        };
        let Statistics {
            evicted_keys,
            flushes,
            ..
        } = self.statistics;
        format!(
            "{policy}\r\nevicted_keys:{evicted_keys}\r\ncmdstat_flushdb:calls={flushes},usec=1\r\n"
        )
    }
}
