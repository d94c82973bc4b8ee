//! The names of the risks that a user can accept, in the library and in the command.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

/// A hazard in a set-up, which [`Builder::accept_risk`](crate::Builder::accept_risk) can accept.
///
/// The library refuses to take locks under some risks, and logs a warning of most others. `Display`
/// and `FromStr` use the names of the config file and of the `redquorum` command, such as
/// `odd-prefix`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Risk {
    /// The server is Garnet, Kvrocks, Upstash or an active replica of KeyDB. It may grant a lock twice,
    /// or let a lock destroy other data. Such a master is refused.
    ///
    /// - Without `--lua --lua-transaction-mode`, Garnet's scripts are off or not atomic. The client
    ///   can't see these flags, so accept the risk only if you have set them. Garnet's `INFO` does
    ///   not show a promotion, so run it without failover.
    /// - Kvrocks 2.14 has no `run_id` or `master_replid`, so it has the limits of a server that
    ///   forbids `INFO`.
    /// - On both, `SET NX` ignores keys of other types, so a lock can destroy a hash, list or set.
    ///   Give the locks a key prefix that no other data has. These servers grant no read locks.
    /// - Two replicas of Upstash, or two active replicas of KeyDB, can grant the same lock.
    Atomicity,
    /// The period of [`once_every`](crate::Request::once_every) looks like some months or a year,
    /// but does not follow the calendar. Such a request is refused.
    Calendar,
    /// A master can evict keys that no [ledger](crate::guide::operations#eviction) protects. The
    /// library refuses these cases, and accepting the risk has these effects:
    ///
    /// | refused | with the risk accepted |
    /// |---|---|
    /// | [`once`](crate::Request::once) and [`min_hold`](crate::Request::min_hold) under `allkeys-*` | A job can run twice, and a minimum hold can end early. |
    /// | a new run of `once` while the ledger takes a quarter of the server's memory | The run's marker gets no copy, so the job can run again if the marker is evicted. |
    /// | all new locks on a master that has evicted a key and can evict locks unnoticed, as one without scripts can | A lock can get two holders. |
    ///
    /// A new client that accepts the risk also skips the quarantine after a server may have evicted
    /// its ledger, which it can't tell from a flush there. It can then share a lock with a holder that
    /// has not yet put its key back.
    ///
    /// The ledger has these limits:
    ///
    /// - Clients notice within 5 s that you have turned eviction on, and a held lock gets its copy
    ///   at its next extension. Until then, an eviction can give the lock a second holder. An
    ///   earlier marker gets its copy when a request for its job reads it, if there is room. An
    ///   earlier minimum hold gets none.
    /// - Under `allkeys-*`, a running client keeps the ledger in use by reading it each second.
    ///   Without one, as between cron jobs, a busy cache evicts the ledger, and the next request
    ///   waits for a whole quarantine. Quarantines recur even beside a running client under
    ///   `allkeys-random` and `allkeys-lrm`, and on a cache that turns over within about 3 s.
    /// - If a server hides that its policy is `allkeys-*`, locks are safe, but a job can run twice.
    /// - The bound refuses only runs. Locks, tickets and minimum holds count towards it, but always
    ///   get their copies. Each key prefix and database has a ledger with a bound of its own.
    /// - An evicted queue loses the order of its waiters.
    /// - Where shards share one address, each slot has a ledger. Their total size is estimated from
    ///   a sample, which misses a few large ones, so each lock with very many markers can take a
    ///   quarter by itself. `list` misses an evicted lock there, and copies count only while the
    ///   server can evict. With `allkeys-*`, such a server can evict locks unnoticed.
    /// - Running clients notice `FLUSHALL` and `FLUSHDB` at once. If the server has disabled
    ///   `CLIENT` or `HELLO`, or after `SWAPDB`, they can need 5 s, and a lock can get a second
    ///   holder in that time. The quarantine counts from when the first client notices the loss. A
    ///   `SWAPDB` with a database that has a ledger of its own is noticed only by running clients.
    /// - A new client relies on the server's statistics to tell a lost ledger from one that never
    ///   existed. So the first client of a key prefix waits through one quarantine if the server has
    ///   evicted a key under `allkeys-*` or a hidden policy, or if any database has been emptied. It
    ///   is spared the latter if its own database has keys that have been idle for longer, which
    ///   takes `+randomkey +object`. It misses a loss if somebody has since run `CONFIG RESETSTAT`,
    ///   or changed the policy.
    Eviction,
    /// A master has renamed `DEL`, and may be unable to restart once a lock has expired. It is refused
    /// if it has an append-only file.
    ///
    /// Set `lazyfree-lazy-expire yes`, the default from Valkey 8 on, so that the file records no
    /// expiry as a `DEL`. A client needs `CONFIG GET` to see that setting. If you have disabled that
    /// command too, check the setting yourself, and accept the risk.
    Expiry,
    /// An old primary may go on granting locks after a failover.
    Failover,
    /// A master's `INFO` is forbidden or lacks ids, or its address leads to several servers. A
    /// server without any id is refused if there are other masters, because it may be one of them,
    /// and would then have two votes.
    ///
    /// An address is refused once the client's connections have gone back and forth between unrelated
    /// servers, and until 20 further dials have reached the same server.
    /// A client whose connections all reach one of the servers notices nothing, and a program
    /// without a multi-thread runtime has only one connection. Nor is a server compared that was
    /// once a replica.
    Identity,
    /// A master's certificate is not verified.
    Insecure,
    /// Other clients may use other keys for the same locks. A cluster node among the
    /// [`masters`](crate::Builder::masters) is refused, because clients that use
    /// [`cluster`](crate::Builder::cluster) put a hash tag before each key.
    KeyPrefix,
    /// With [`max_pause`](crate::Builder::max_pause), a slow holder can share its lock after a
    /// restart or a failover.
    MaxPause,
    /// Without the [quarantine](crate::Builder::restart_quarantine), any holder can share its lock
    /// after a restart or a failover.
    NoQuarantine,
    /// The [key prefix](crate::Builder::key_prefix) has quotes, white space, a comment, an
    /// invisible character or unexpanded text such as `$APP`, as an env file can leave them. A
    /// client without them would use other keys, so such a prefix is refused.
    OddPrefix,
    /// A master forbids commands or keys that some features need. If they are the keys of
    /// [`max_pause`](crate::Builder::max_pause), [`connect`](crate::Builder::connect) refuses it.
    /// If they are those of a lock's queue, it refuses [fair](crate::Request::fair) requests.
    ///
    /// The manual has [the ACL rules](crate::guide::servers#permissions), and those on which safety
    /// depends. Other missing permissions have these effects:
    ///
    /// | without | effect |
    /// |---|---|
    /// | `pttl` | `inspect` and `list` fail. A `fail_if_busy` request can report a free lock as busy. Before Redis 7, a lock can't be extended with a longer TTL than it was acquired with. |
    /// | `subscribe`, `publish`, `&redquorum:*` or the sorted-set commands | Waiting clients poll, and are served in no particular order. A busy client can starve the others, and readers can starve a writer. |
    /// | `client\|tracking` or `client\|caching` | A holder notices a deleted lock only at its next extension. A waiter finds another library's release only by polling, so a busy client of that library can starve it. |
    /// | `client\|id` or `client\|kill` | A delayed command from a broken connection can set a released lock's key, which then stays until it expires. |
    /// | the keys that end in `}:since` | Each new process waits through the full pause of a promoted replica, however long ago the failover was. Every restart has a quarantine, even if the server saves every write. |
    /// | `mget`, `strlen` or `script\|load` | Some operations are slower. |
    /// | scripts | `connect` fails unless you allow `+delifeq` on Valkey 9, or `+delex` on Redis 8.4. Even then, there are no fenced locks, read locks, jobs, tickets or minimum holds. Waiting clients poll, and a lock can't be extended with a longer TTL. If `DEL` is renamed too, a released key stays for another millisecond. |
    ///
    /// If `rename-command` has disabled `DEL`, `PEXPIRE`, or one of `EVAL` and `EVALSHA`, the
    /// client uses substitutes, which the ACL must allow.
    ///
    /// An ACL selector that grants the write commands needs both key patterns. On Redis 6.0, leave
    /// out `resetchannels &redquorum:*`, and add `+hello +zrangebylex`. `ACL LOG` lists the refused
    /// commands, and on Redis 6 also harmless entries from the client's own checks.
    Permissions,
    /// The masters may forget the run of a job in a restart or a crash.
    Persistence,
    /// The lock's name is a relative path, such as `./job`, so a script that is started by another
    /// path takes another lock. Only the command refuses such a name.
    RelativeName,
    /// Too few sentinels are known to work.
    Sentinels,
}

impl Risk {
    /// All risks.
    pub const ALL: &[Self] = &[
        Self::Atomicity,
        Self::Calendar,
        Self::Eviction,
        Self::Expiry,
        Self::Failover,
        Self::Identity,
        Self::Insecure,
        Self::KeyPrefix,
        Self::MaxPause,
        Self::NoQuarantine,
        Self::OddPrefix,
        Self::Permissions,
        Self::Persistence,
        Self::RelativeName,
        Self::Sentinels,
    ];

    /// The risk's name in a config file and on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Atomicity => "atomicity",
            Self::Calendar => "calendar",
            Self::Eviction => "eviction",
            Self::Expiry => "expiry",
            Self::Failover => "failover",
            Self::Identity => "identity",
            Self::Insecure => "insecure",
            Self::KeyPrefix => "key-prefix",
            Self::MaxPause => "max-pause",
            Self::NoQuarantine => "no-quarantine",
            Self::OddPrefix => "odd-prefix",
            Self::Permissions => "permissions",
            Self::Persistence => "persistence",
            Self::RelativeName => "relative-name",
            Self::Sentinels => "sentinels",
        }
    }
}

impl fmt::Display for Risk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for Risk {
    type Err = UnknownRisk;

    fn from_str(name: &str) -> Result<Self, UnknownRisk> {
        let risk = Self::ALL.iter().find(|risk| risk.name() == name);
        risk.copied().ok_or(UnknownRisk)
    }
}

/// No [`Risk`] has this name. The message lists the known names. It does not quote the unknown one,
/// which may be a misplaced secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("unknown risk; expected any of {}", known_names())]
#[non_exhaustive]
pub struct UnknownRisk;

fn known_names() -> String {
    Vec::from_iter(Risk::ALL.iter().map(|risk| risk.name())).join(", ")
}
