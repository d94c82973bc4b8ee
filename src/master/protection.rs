//! What becomes of locks and markers when a server is full.

use crate::text::Size;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Protection {
    /// The server evicts nothing.
    #[default]
    NoEviction,
    /// The server evicts only keys with a TTL, and the ledger puts them back.
    Ledger,
    /// The server hides its policy. It has a ledger, which it may be able to evict.
    LedgerUnderHiddenPolicy,
    /// The server can evict its ledger too, which counts as a restart.
    EvictableLedger,
    /// The server is sharded, and can evict the ledger of a slot unnoticed.
    EvictableLedgers,
    /// The server can evict keys, and refuses the ledger.
    NoLedger,
}

impl Protection {
    /// Whether an eviction can't give a lock a second holder.
    pub(crate) fn covers_locks(self) -> bool {
        !matches!(self, Self::EvictableLedgers | Self::NoLedger)
    }

    /// What the server's policy can do. `None` if nothing is lost.
    pub(crate) fn flaw(self) -> Option<&'static str> {
        Some(match self {
            Self::NoEviction | Self::Ledger | Self::LedgerUnderHiddenPolicy => return None,
            Self::EvictableLedger => {
                "can evict markers and minimum holds, and pause locks; jobs that run once and \
                 minimum holds are refused by default"
            }
            Self::EvictableLedgers => "can evict locks unnoticed, because the server is sharded",
            Self::NoLedger => {
                "can evict locks, and the server refuses the ledger that would protect them"
            }
        })
    }

    /// The remedy for the [`flaw`](Self::flaw).
    pub(crate) fn remedy(self) -> &'static str {
        match self {
            Self::NoLedger => {
                "set the policy to noeviction, or allow scripts, +zadd, +zrange, +zrem, +pttl, \
                 +time and the keys that end in }:since, and on Redis 6.0 +zrangebylex"
            }
            _ => "set the policy to volatile-lru or noeviction",
        }
    }
}

/// What a health check has found of a server's ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LedgerState {
    /// An estimate in bytes, to a sixteenth of the limit. It is 0 without a limit.
    pub(crate) size: u64,
    /// The size from which new runs are refused. `None` while the server hides how much memory it has.
    pub(crate) limit: Option<u64>,
    pub(crate) has_ttl: bool,
    /// Only the `redquorum` command searches for these.
    pub(crate) markers_without_copy: usize,
}

impl LedgerState {
    /// Why markers can be evicted in spite of the ledger, with the remedy.
    pub(crate) fn flaw(&self) -> Option<String> {
        if self.has_ttl {
            let flaw = "has a TTL on its ledger, so it can lose the copies of all locks and markers: PERSIST the \
                key that ends in {ledger-0}:since, and let clean-up scripts skip it";
            return Some(flaw.to_owned());
        }
        let count = self.markers_without_copy;
        (count > 0).then(|| {
            format!(
                "has markers without a copy in the ledger (at least {count}), so their jobs can run again: keep \
                 it from filling up until they expire, or set its maxmemory-policy to noeviction"
            )
        })
    }

    /// How large the ledger is, and may become.
    pub(crate) fn describe_size(&self) -> String {
        let Some(limit) = self.limit else {
            return "is limited once the server has evicted a key, and so shown its size"
                .to_owned();
        };
        let (about, size) = match self.size {
            0 => ("under", limit / 16),
            size => ("about", size),
        };
        let (size, limit) = (Size(size), Size(limit));
        format!("takes {about} {size}, and new runs are refused from {limit}")
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        let is_large = self.limit.is_some_and(|limit| 2 * self.size >= limit);
        let size = is_large.then(|| {
            let size = self.describe_size();
            format!(
                "its ledger {size}: remember runs for less time, or give the server more memory"
            )
        });
        let flaw = self.flaw().map(|flaw| format!("it {flaw}"));
        flaw.into_iter().chain(size).collect()
    }
}
