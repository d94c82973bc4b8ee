use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;

use super::redis::ServerError;
use crate::runtime::rounded::Rounded;
use crate::settings::timing::SWITCHOVER_POLL;

const AVOID_READ_LOCKS: &str = "use a plain lock, or Redis or Valkey";

/// Why a master has no vote in a round.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Fault {
    /// No reply came within the timeout. The command may have been applied, or may yet be.
    #[error("no answer within {}", Rounded(*after))]
    TimedOut {
        /// How long the answer was awaited.
        after: Duration,
    },
    /// It was not asked, because an earlier command is unanswered and no reply has come since.
    #[error("no answer for {}", Rounded(*since))]
    Silent {
        /// For how long.
        since: Duration,
    },
    /// It was not asked, because it is too far behind: 32 768 commands for a request, 262 144 for
    /// an extension or a release.
    #[error(
        "{commands} commands are unanswered (reduce the load, or find out why the server is slow)"
    )]
    Overloaded {
        /// How many commands are unanswered.
        commands: usize,
    },
    /// It was not asked: there is no connection to it.
    #[error("{cause}")]
    Unreachable {
        /// Why the last attempt to connect failed.
        cause: Arc<str>,
    },
    /// The connection broke before the answer came. The command may have been
    /// applied, or may yet be.
    #[error("the connection broke: {cause}")]
    Broken {
        /// The error that broke it.
        cause: Arc<str>,
    },
    /// It recently started or replaced another server, and may lack locks that were granted before.
    /// It was not asked for a lock, or its yes to an extension did not count.
    #[error("in quarantine for {}", describe_quarantine_left(*remaining))]
    Quarantined {
        /// For how long it still has no vote on a lock with this TTL. While a switchover may yet be
        /// proved, a request is told 50 ms at most.
        remaining: Duration,
    },
    /// It was not asked: it is a replica of another server.
    #[error(
        "it is a replica (unless a failover is under way, the address must be that of its primary)"
    )]
    Replica,
    /// It was not asked: it is the same server as another of the masters, which
    /// has its vote.
    #[error("the same server as {other}, which has its vote")]
    SameServer {
        /// The other's address.
        other: Arc<str>,
    },
    /// It was not asked for a fenced lock: its `INFO` shows no id, so the client can't detect that
    /// its counter was rolled back. Plain locks are not affected.
    #[error(
        "its INFO is forbidden or has no ids, so it grants no fenced locks, which elections need too (allow +info)"
    )]
    NoGeneration,
    /// The lock's fencing counter can't be incremented: somebody else has set it to 2^53, or to
    /// other data. The server neither granted the lock nor extended the counter's TTL. A key that
    /// is not a counter is left as it is.
    #[error("the lock's counter can't count: {cause} (give the lock another name)")]
    Counter {
        /// The server's own words.
        cause: Arc<str>,
    },
    /// The server answered with an error, and did nothing.
    #[error("the server refused: {cause}")]
    Rejected {
        /// The server's own words. If it lacks a permission, the ACL rules that the command needs
        /// follow in brackets.
        cause: Arc<str>,
    },
    /// It was not asked: the [provider](crate::Builder::credentials) failed or timed out, or a
    /// password file can't be read. The client keeps retrying.
    #[error("no credentials: {cause}")]
    Credentials {
        /// What failed.
        cause: Arc<str>,
    },
    /// The server answers, but grants no locks in its present state or role, or no read locks. Found
    /// by a health check or while connecting; a command that it refuses is [`Rejected`](Self::Rejected).
    #[error("{cause} ({remedy})")]
    Unusable {
        /// What is wrong, as a rule in the server's own words.
        cause: Arc<str>,
        /// What an operator can do.
        remedy: &'static str,
    },
    /// It was not asked: its TLS certificate is rejected, or the program lacks a crypto provider or
    /// a TLS feature, and this client has never logged in there. Later on that is
    /// [`Unreachable`](Self::Unreachable), because certificates rotate.
    #[error("{cause}")]
    #[non_exhaustive]
    Untrusted {
        /// What is wrong with the certificate, and the remedy.
        cause: Arc<str>,
    },
    /// It was not asked: it refuses scripts with an error that this library does not know, and has
    /// no other way to release a lock. A known refusal is [`Rejected`](Self::Rejected).
    #[error("the server refused: {cause}")]
    #[non_exhaustive]
    NoScripts {
        /// The server's own words, and the remedy.
        cause: Arc<str>,
    },
    /// A [`fail_if_busy`](crate::Request::fail_if_busy) request has found the key of an attempt that
    /// failed: its own, or a rival's in a tie. The key goes with its release, or when it expires.
    #[error(
        "the key of a failed attempt is still there (try again once it is released or has expired)"
    )]
    Leftover,
}

/// An error in the configuration of the client or the server. At a client's start, waiting does not
/// help against one. Later it may, for example because credentials rotate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mistake {
    /// The password or the client's certificate is refused.
    Login,
    /// One node of a cluster is listed as an independent master.
    ClusterNode,
    Other,
}

/// A fault from connecting or from a health check, and the mistake behind it, if any. The variants
/// of [`Fault`] are public, and can't get another field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Diagnosis {
    pub(crate) fault: Fault,
    pub(crate) mistake: Option<Mistake>,
}

impl From<Fault> for Diagnosis {
    fn from(fault: Fault) -> Self {
        fault.due_to(None)
    }
}

/// While a switchover may yet be proved, the time is only that until the next try.
fn describe_quarantine_left(remaining: Duration) -> String {
    let bound = if remaining <= SWITCHOVER_POLL {
        "at least "
    } else {
        ""
    };
    format!("{bound}another {}", Rounded(remaining))
}

impl Fault {
    /// [`Fault::Quarantined`] with this time left, or `None` if the time is zero.
    pub(crate) fn quarantine(remaining: Duration) -> Option<Self> {
        (!remaining.is_zero()).then_some(Self::Quarantined { remaining })
    }

    pub(crate) fn unreachable(cause: impl Into<Arc<str>>) -> Self {
        Fault::Unreachable {
            cause: cause.into(),
        }
    }

    /// The fault of a read lock on a server whose `SET NX` ignores other types.
    pub(crate) fn no_read_locks() -> Self {
        Fault::Unusable {
            cause: "it grants no read locks, because its SET NX would let a writer in beside them"
                .into(),
            remedy: AVOID_READ_LOCKS,
        }
    }

    /// The fault of a node of a cluster that is listed as an independent master.
    pub(crate) fn cluster_node() -> Self {
        Fault::Unusable {
            cause: "it is one node of a cluster".into(),
            remedy: "configure it under `cluster`, not `masters`",
        }
    }

    pub(crate) fn broken(cause: impl Into<Arc<str>>) -> Self {
        Fault::Broken {
            cause: cause.into(),
        }
    }

    pub(crate) fn due_to(self, mistake: impl Into<Option<Mistake>>) -> Diagnosis {
        Diagnosis {
            fault: self,
            mistake: mistake.into(),
        }
    }

    /// `cause` must be the server's own words, because they classify the fault.
    pub(crate) fn rejected(cause: &str, remedy: Option<String>) -> Self {
        let cause = remedy.map_or_else(
            || cause.into(),
            |remedy| format!("{cause} ({remedy})").into(),
        );
        Fault::Rejected { cause }
    }

    /// Whether this fault lasts until an operator fixes it. A refused login does not count, because
    /// credentials rotate.
    pub(crate) fn is_permanent(&self) -> bool {
        match self {
            Fault::Rejected { cause } => ServerError::of_text(cause).is_permanent(),
            Fault::Counter { .. }
            | Fault::NoGeneration
            | Fault::NoScripts { .. }
            | Fault::Unusable {
                remedy: AVOID_READ_LOCKS,
                ..
            }
            | Fault::Untrusted { .. } => true,
            _ => false,
        }
    }

    /// Whether the master is slow or in quarantine, so that waiting longer may be enough.
    pub(crate) fn may_only_need_time(&self) -> bool {
        matches!(
            self,
            Fault::TimedOut { .. } | Fault::Silent { .. } | Fault::Quarantined { .. }
        )
    }

    /// The cause alone, for a message that already says that there is no connection.
    pub(crate) fn cause(&self) -> Arc<str> {
        match self {
            Fault::Unreachable { cause } | Fault::Untrusted { cause } => cause.clone(),
            other => other.to_string().into(),
        }
    }

    /// Whether this fault makes the client reconnect: the connection broke, or the server is no
    /// longer the primary.
    pub(crate) fn ends_connection(&self) -> bool {
        match self {
            Fault::Rejected { cause } => ServerError::of_text(cause).is_not_master(),
            fault => matches!(fault, Fault::Broken { .. }),
        }
    }

    /// Whether the server certainly left the lock unchanged.
    pub(crate) fn did_nothing(&self) -> bool {
        !matches!(self, Fault::TimedOut { .. } | Fault::Broken { .. })
    }
}
