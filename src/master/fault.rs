//! Why a master gave no answer, and whether the configuration is to blame.

use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;

use super::redis::ServerError;
use crate::settings::risk::Risk;
use crate::settings::timing::SWITCHOVER_POLL;
use crate::text::Rounded;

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
    /// The master was not asked, because it has not replied since a command became overdue.
    #[error("no answer for {}", Rounded(*since))]
    Silent {
        /// How long the master has been silent.
        since: Duration,
    },
    /// The master was not asked, because it has too many unanswered commands. The limit is 32 768
    /// for a request, and 262 144 for an extension or a release.
    #[error(
        "{commands} commands are unanswered (reduce the load, or find out why the server is slow)"
    )]
    Overloaded {
        /// How many commands are unanswered.
        commands: usize,
    },
    /// The master was not asked, because there is no connection to it.
    #[error("{cause}")]
    Unreachable {
        /// Why the last attempt to connect failed.
        cause: Arc<str>,
    },
    /// The connection broke before the answer came. The command may have been applied, or may be
    /// applied later.
    #[error("the connection broke: {cause}")]
    Broken {
        /// The error that broke the connection.
        cause: Arc<str>,
    },
    /// The server recently started or replaced another, and may lack locks that were granted
    /// before. The master was not asked for a lock, or its yes to an extension did not count.
    #[error("in quarantine for {}", describe_quarantine_left(*remaining))]
    Quarantined {
        /// How long the master still has no vote on a lock with this TTL. That is the rest of its
        /// whole [pause](crate::guide::operations#failover), which after a failover is longer than
        /// the quarantine alone. While the client expects proof that a failover lost no writes, a
        /// request is told 50 ms at most.
        remaining: Duration,
    },
    /// The master was not asked, because its server is a replica.
    #[error(
        "it is a replica (unless a failover is under way, the address must be that of its primary)"
    )]
    Replica,
    /// The master was not asked, because another master is the same server and has that vote.
    #[error("the same server as {other}, which has its vote")]
    SameServer {
        /// The address of the other master.
        other: Arc<str>,
    },
    /// The master was not asked for a fenced lock. Its `INFO` shows no id, so the client can't
    /// detect that a fencing counter was rolled back. Plain locks are not affected.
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
        /// The server's own words. If a permission is missing, the ACL rules that the command needs
        /// follow in brackets.
        cause: Arc<str>,
    },
    /// The master was not asked, because the [provider](crate::Builder::credentials) failed or
    /// timed out, or a password file can't be read. The client keeps retrying.
    #[error("no credentials: {cause}")]
    Credentials {
        /// What failed.
        cause: Arc<str>,
    },
    /// The server answers, but grants no locks, or no read locks, in its present state or role. A
    /// health check or a handshake finds this. A refused command is [`Rejected`](Self::Rejected).
    #[error("{cause} ({remedy})")]
    Unusable {
        /// What is wrong, usually in the server's own words.
        cause: Arc<str>,
        /// What an operator can do.
        remedy: &'static str,
    },
    /// The master was not asked, because its TLS certificate is rejected, or the program lacks a
    /// crypto provider or a TLS feature. Once this client has logged in at the master, the same
    /// error is [`Unreachable`](Self::Unreachable) instead, because certificates rotate.
    #[error("{cause}")]
    #[non_exhaustive]
    Untrusted {
        /// What is wrong with the certificate, and the remedy.
        cause: Arc<str>,
    },
    /// The master was not asked, because it refuses scripts with an unknown error, and has no other
    /// way to release a lock. A known error is [`Rejected`](Self::Rejected) instead.
    #[error("the server refused: {cause}")]
    #[non_exhaustive]
    NoScripts {
        /// The server's own words, and the remedy.
        cause: Arc<str>,
    },
    /// The master was not asked for a new lock, because that lock would not be safe. Held locks are
    /// still extended and released there. [`accept_risk`](crate::Builder::accept_risk) lifts the
    /// refusal.
    #[error("{cause}; or accept the risk `{risk}`")]
    #[non_exhaustive]
    Unsafe {
        /// The risk to accept.
        risk: Risk,
        /// What can go wrong, and the remedy.
        cause: Arc<str>,
    },
    /// A [`fail_if_busy`](crate::Request::fail_if_busy) request has found the key of a failed
    /// attempt: its own, or a rival's in a tie. The key stays until it is released or expires.
    /// It can also be the key of a holder whose other masters are slow, down or just restarted.
    #[error(
        "the key of a failed attempt is still there (try again once it is released or has expired)"
    )]
    Leftover,
}

/// An error in the configuration of the client or the server. When a client starts, such an error
/// is not worth waiting out. Later the error may pass, for example as credentials rotate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mistake {
    /// The password or the client's certificate is refused.
    Login,
    /// One node of a cluster is listed as an independent master.
    ClusterNode,
    Other,
}

/// A fault from connecting or from a health check, and the mistake behind it, if any. The mistake
/// is kept apart because the variants of [`Fault`] are public, and can't get another field.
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

/// A very short time is only a lower bound, because it may be the time until the next poll (S27).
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

    pub(crate) fn cluster_node() -> Self {
        Fault::Unusable {
            cause: "it is one node of a cluster".into(),
            remedy: "stop all clients first, then configure it under `cluster`, not `masters`, \
                as by REDQUORUM_CLUSTER and REDQUORUM_CLUSTER_MASTERS, or --cluster and --cluster-masters",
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

    /// `cause` must be the server's own words, because the error is later classified by that text.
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
            | Fault::Unsafe { .. }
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
