//! The result types of `Redlock::list`.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use thiserror::Error;

use crate::error::InvalidRequest;
use crate::error::report::RoundReport;
use crate::format::origin::{RunResult, StoredOrigin};
use crate::format::value::Value;
use crate::master::Fault;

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
    /// Which process holds the lock, and since when. `None` if the lock's value does not state
    /// that, as for a detached lock.
    pub origin: Option<Origin>,
    /// How the run has ended, if this is the [marker](crate::Redlock::markers) of a run. `None` if
    /// the run is still going on, if it ended without a result, as in a crash or a panic, or if the
    /// marker has no [`origin`](Self::origin).
    pub run_result: Option<RunResult>,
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
    /// Whether the token may be an application's data, because it is a UUID and nothing else. That
    /// is a valid token, but applications store UUIDs too. Don't display a foreign token.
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

/// The process that has acquired a lock, or started the run of a marker, as that process has stated
/// it; see [`HolderInfo::origin`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Origin {
    /// The name of the process's host or container: at most 64 printable ASCII characters. It is
    /// empty if the holder's system does not tell it.
    pub host: String,
    /// The process's id on that host, or in that container.
    pub pid: u32,
    /// When the lock was acquired, by the holder's clock and in whole milliseconds. An extension
    /// does not change it.
    pub since: SystemTime,
}

impl Origin {
    pub(super) fn new(stored: StoredOrigin<'_>) -> Self {
        Self {
            host: stored.host.to_owned(),
            pid: stored.pid,
            since: UNIX_EPOCH + stored.since,
        }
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

/// Too few masters answered to list or unlock, or the name is too long for a lock.
#[derive(Clone, Debug, Error)]
#[error("can't read or change the locks: {}", self.cause())]
#[non_exhaustive]
pub struct AdminError {
    /// How many masters must answer.
    pub needed: usize,
    /// Each master, with its fault.
    pub report: RoundReport,
    /// What is wrong with the name, if the call was refused before any master was asked. The
    /// `report` is then empty.
    pub invalid: Option<Box<InvalidRequest>>,
}

impl AdminError {
    pub(super) fn no_quorum(needed: usize, report: RoundReport) -> Self {
        Self {
            needed,
            report,
            invalid: None,
        }
    }

    /// Whether trying again can't help: the name is too long, the masters lack a permission or a
    /// command, or their certificates are not trusted.
    pub fn is_permanent(&self) -> bool {
        let may_pass = |fault: &Fault| !fault.is_permanent();
        self.invalid.is_some() || !self.report.has_quorum_despite(self.needed, may_pass)
    }

    fn cause(&self) -> String {
        match self.invalid.as_deref() {
            Some(InvalidRequest::KeyTooLong { length, longest }) => format!(
                "the name has {length} bytes with the key prefix, and no lock has more than \
                 {longest}; check the name"
            ),
            Some(invalid) => invalid.to_string(),
            None => self.report.faults(),
        }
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
