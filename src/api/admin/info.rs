//! What a listing shows.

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
    /// Its name, without the key prefix. It comes from the masters: escape it before you print it.
    pub resource: Vec<u8>,
    /// How it is held.
    pub kind: LockKind,
    /// Its holders: one for each share, or for each permit in use.
    pub holders: Vec<HolderInfo>,
    /// The number of processes in its queue. The tasks of one process count once, and waiters that
    /// only poll are not counted.
    pub waiters: usize,
}

/// How a lock is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum LockKind {
    /// By one holder, with or without a fencing token.
    Exclusive,
    /// By [readers](crate::Request::shared).
    Shared,
    /// As the [permits](crate::Request::one_of) of a semaphore.
    Permits,
}

/// One holder in a [`LockInfo`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HolderInfo {
    /// Its [label](crate::Builder::owner), if it has one. Escape it before you print it.
    pub owner: Option<String>,
    /// The value on the masters.
    pub token: String,
    /// The time until the lock expires, unless it is extended.
    pub remaining: Duration,
    /// The number of its permit.
    pub permit: Option<usize>,
    /// Whether anybody works under the lock.
    pub state: HolderState,
    pub(super) key: Arc<[u8]>,
}

impl HolderInfo {
    /// Whether the token is a bare UUID. The first release wrote those, but so do applications, so
    /// don't display it.
    pub fn is_foreign(&self) -> bool {
        Value::is_foreign(&self.token)
    }

    /// Whether it leads an [election](crate::Redlock::election), and so holds the lock for ever on
    /// purpose.
    ///
    /// Use it only for display. It is false for leaders of version 0.1.5 and older, and true by
    /// chance for one in 16 million other holders.
    pub fn is_leader(&self) -> bool {
        self.state == HolderState::Held && Value::is_leader(&self.token)
    }
}

/// Why a key is still on the masters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HolderState {
    /// It has not been released. The holder is working, or has died.
    Held,
    /// It was released, and stays for its [minimum hold](crate::Request::min_hold).
    MinHold,
    /// It was detached, and its ticket has not been resumed yet.
    Detached,
    /// It is on too few masters to be a lock, but together with other keys it keeps the lock from
    /// being free. An attempt is under way, or its client died.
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
