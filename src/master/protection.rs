//! What becomes of locks and markers when a server is full.

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Protection {
    /// The server evicts nothing.
    #[default]
    NoEviction,
    /// The server evicts only keys with a TTL, and the ledger puts them back.
    Ledger,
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
            Self::NoEviction | Self::Ledger => return None,
            Self::EvictableLedger => {
                "can evict markers and minimum holds, and pause locks; jobs that run once are \
                 refused by default"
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
                 +time and the keys that end in }:since, on Redis 6.2 or later"
            }
            _ => "set the policy to volatile-lru or noeviction",
        }
    }
}
