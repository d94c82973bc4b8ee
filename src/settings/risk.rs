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
    /// The server is Garnet, Kvrocks or an active replica of KeyDB. It may grant a lock twice, or
    /// let a lock destroy other data. Such a master is refused.
    Atomicity,
    /// The period of [`once_every`](crate::Request::once_every) looks like some months or a year,
    /// but does not follow the calendar. Such a request is refused.
    Calendar,
    /// A master can evict markers, because its `maxmemory-policy` is `allkeys-*`, so
    /// [`once`](crate::Request::once) is refused there. A master that can evict locks unnoticed, as
    /// one without scripts can, is refused altogether once it has evicted a key.
    Eviction,
    /// A master has renamed `DEL`, and may be unable to restart once a lock has expired.
    Expiry,
    /// An old primary may go on granting locks after a failover.
    Failover,
    /// A master's `INFO` is forbidden or lacks ids, or its address leads to several servers. A
    /// server without any id is refused if there are other masters, because it may be one of them,
    /// and would then have two votes.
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
