//! The result types of `Redlock::list`.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;

use crate::error::report::RoundReport;
use crate::format::value::Value;

/// A lock or semaphore in use; see [`Redlock::list`](crate::Redlock::list).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockInfo {
    /// The lock's name, without the key prefix. The name comes from the masters, so escape it
    /// before printing.
    pub resource: Vec<u8>,
    /// Whether this is an exclusive lock, a read lock or a semaphore.
    pub kind: LockKind,
    /// The lock's holders. A read lock has an entry for each reader, and a semaphore has an entry
    /// for each permit in use.
    pub holders: Vec<HolderInfo>,
    /// The number of processes in the lock's queue. The tasks of one process count once, and
    /// waiters that only poll are not counted.
    pub waiters: usize,
}

/// How a lock is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum LockKind {
    /// An exclusive lock, with or without a fencing token.
    Exclusive,
    /// A [read lock](crate::Request::shared).
    Shared,
    /// The [permits](crate::Request::one_of) of a semaphore.
    Permits,
}

/// One holder in a [`LockInfo`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HolderInfo {
    /// The holder's [label](crate::Builder::owner), if any. Escape the label before printing.
    pub owner: Option<String>,
    /// The value of the lock's key on the masters.
    pub token: String,
    /// The time until the lock expires, unless the holder extends it.
    pub remaining: Duration,
    /// The number of the holder's permit, if the lock is a semaphore.
    pub permit: Option<usize>,
    /// Whether the holder still holds the lock, or why else its token is on the masters.
    pub state: HolderState,
    /// The Redis key that holds the token, with the key prefix. `unlock` sends its release to this
    /// key.
    pub(super) key: Arc<[u8]>,
}

impl HolderInfo {
    /// Whether the token may be an application's data, because it is a UUID and nothing else. This
    /// library's first release wrote such tokens, but applications store UUIDs too. Don't display a
    /// foreign token.
    pub fn is_foreign(&self) -> bool {
        Value::is_foreign(&self.token)
    }

    /// Whether the holder leads an [election](crate::Redlock::election), and so holds the lock
    /// indefinitely on purpose.
    ///
    /// Use the result only for display, because a leader is recognised by the last digits of its
    /// token. The result is true by chance for one in 16 million other holders.
    pub fn is_leader(&self) -> bool {
        self.state == HolderState::Held && Value::is_leader(&self.token)
    }
}

/// Why a key is still on the masters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HolderState {
    /// The lock has not been released. The holder is working, or has died.
    Held,
    /// The lock was released, but the key stays for the [minimum hold](crate::Request::min_hold).
    MinHold,
    /// The lock was [detached](crate::Guard::detach) for another process, which has not resumed the
    /// lock yet.
    Detached,
    /// The token is on too few masters to hold the lock. But no quorum of masters is free either,
    /// because of this token and those of other clients. Either an attempt to acquire the lock is
    /// under way, or the client that made the attempt has died.
    Leftover,
}

/// Too few masters answered to list or unlock.
#[derive(Clone, Debug, Error)]
#[error("can't read or change the locks: {}", report.faults())]
#[non_exhaustive]
pub struct AdminError {
    /// How many masters must answer.
    pub needed: usize,
    /// Each master, with its fault.
    pub report: RoundReport,
}

impl AdminError {
    /// Whether trying again can't help: the masters lack a permission or a command, or their
    /// certificates are not trusted.
    pub fn is_permanent(&self) -> bool {
        !self
            .report
            .has_quorum_despite(self.needed, |fault| !fault.is_permanent())
    }
}

impl fmt::Display for LockKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Exclusive => "exclusive",
            Self::Shared => "shared",
            Self::Permits => "permits",
        })
    }
}

impl fmt::Display for HolderState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Held => "held",
            Self::MinHold => "min-hold",
            Self::Detached => "detached",
            Self::Leftover => "leftover",
        })
    }
}
