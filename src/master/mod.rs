//! The [`Master`] trait, through which a round talks to one master. `redis/` implements the trait
//! for real servers, and `memory/` for tests. A [`Command`] goes in, and a [`Reply`] comes back
//! through an [`Inbox`]. The reply is an [`Answer`], or a [`Fault`] that says why there is none.
//!
//! A master keeps its commands in order (S7): [`Master::send`] puts them on one FIFO queue. A
//! command other than a release is dropped if nobody awaits its reply by the time it would be
//! written. So to give up a lock, first stop awaiting the outstanding replies, and then send the
//! release.

mod command;
mod eligibility;
mod fault;
#[cfg(feature = "testing")]
mod memory;
mod protection;
pub(crate) mod queue;
pub(crate) mod read;
mod redis;
mod reply;
mod state;
mod unconfirmed;
mod warning;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::time::Instant;

use self::read::{ClientList, Content, Cursor, Page, Query, ReadFuture};
use crate::core::{Moment, Takeover, Ttl};
use crate::format::token::ClientName;

pub(crate) use self::eligibility::Eligibility;
pub use self::redis::client_crate;
pub(crate) use self::redis::{
    ConnectionTimeouts, CredentialSources, Network, RedisClient, Route, TlsFiles,
};
pub use self::redis::{Credentials, CredentialsRequest, InvalidUrl};
pub(crate) use command::{Action, Command, Demands, FencedParams, LedgerParams, ServerParams};
pub use fault::Fault;
pub(crate) use fault::{Diagnosis, Mistake};
#[cfg(feature = "testing")]
pub use memory::MemoryMaster;
pub(crate) use protection::{LedgerState, Protection};
pub(crate) use reply::{Inbox, LateReplies, ReplyTo};
pub use state::MasterState;
pub(crate) use state::{ClusterSetup, Persistence, Setup};
pub(crate) use unconfirmed::{
    Confirmations, ConnectionId, RecentReleases, UnconfirmedRelease, UnconfirmedReleases,
};
pub(crate) use warning::WarningCallback;
pub use warning::{Topic, Warning};

/// One of the N independent masters.
pub(crate) trait Master: Send + Sync {
    /// The master's name in reports. Never contains a password.
    fn address(&self) -> &Arc<str>;

    /// Queues a command behind all earlier ones. The command is sent at once, or when the
    /// connection in progress is ready. If the master can't vote, nothing is sent and the reply is
    /// the fault. `now` is the time before the round's first send.
    fn send(&self, command: &Arc<Command>, now: Moment, need: Need, reply: ReplyTo);

    /// The fault if this master is silent or has no connection. Rounds then skip the master, unless
    /// it is [needed](Need::Needed) for a quorum.
    fn outage(&self) -> Option<Fault>;

    /// Whether this master can currently vote on a lock with the default TTL.
    fn can_vote(&self) -> bool;

    /// The fault if the server is already known to refuse all writes. Sends no command.
    fn write_refusal(&self) -> Option<Fault> {
        None
    }

    /// Whether the connected server hides its ids, so that each new connection has a pause.
    fn is_unidentified(&self) -> bool {
        false
    }

    /// Why the server is in quarantine for a lock with this TTL, if the cause is a loss of its data.
    fn data_loss(&self, _: Ttl) -> Option<Arc<str>> {
        None
    }

    /// Queues a release without awaiting its reply, even if the master is [silent](Fault::Silent).
    /// Does nothing if the master is unreachable.
    fn send_unawaited(&self, release: &Arc<Command>);

    /// Retries an unconfirmed release as soon as the master is reachable, before any acquisition.
    fn retry_release(&self, release: UnconfirmedRelease);

    /// Stores a release, to be resent if another server takes over within the key's TTL.
    fn remember_release(&self, release: UnconfirmedRelease);

    /// Whether the connection's task has ended with its runtime.
    fn has_ended(&self) -> bool;

    /// When the current server became this master, by a restart or a failover (S20). `None` if the
    /// quarantine is off, or if the time is unknown.
    fn takeover(&self) -> Option<Takeover>;

    /// How long the current server stays in quarantine for a lock with this TTL (S13). `None` if no
    /// server is known.
    fn quarantine(&self, ttl: Ttl) -> Option<Duration>;

    /// Like [`Self::quarantine`] for a TTL of `time`, but ignoring `max_pause`.
    fn full_quarantine(&self, time: Ttl) -> Option<Duration>;

    fn backlog(&self) -> usize;

    /// The age of the oldest command that this master has not answered. Zero if there is none.
    fn lag(&self, now: Instant) -> Duration;

    /// The part of the lag that is due to distance rather than load. Zero if unknown.
    fn shortest_round_trip(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether a connection is being made, and commands wait for it.
    fn is_connecting(&self) -> bool;

    /// When the master first connected. `None` before then, and for an in-memory master.
    fn first_connected(&self) -> Option<Instant>;

    /// Whether an overdue reply is still worth waiting for: the master is connecting, is not
    /// silent, has answered some command in the last `within`, or may be about to get a new
    /// connection. Time in which this process was too busy to read replies does not count.
    fn is_catching_up(&self, within: Duration) -> bool;

    /// Whether the server reports changes (`CLIENT TRACKING`) to [checked](Action::Check) keys.
    fn tracks_keys(&self) -> bool;

    /// Whether the connected server keeps queues for this client, and can call it.
    fn keeps_queues(&self) -> bool;

    /// A number that all clients give the connected server. `None` if the server is silent, or could
    /// not grant a lock.
    fn server_id(&self) -> Option<u64>;

    /// An estimate of the time that the server's clock shows now, since the Unix epoch.
    fn server_time(&self) -> Option<Duration>;

    /// The master's usual longest reply time, or zero without a responsive connection.
    fn reply_timeout(&self) -> Duration;

    /// Runs a health check, which includes whether this master can vote on a lock with this TTL.
    /// Must be polled in a tokio runtime.
    fn state(&self, ttl: Ttl) -> BoxFuture<'_, MasterState>;

    /// Reads the content of each key. Must be polled in a tokio runtime.
    fn read<'a>(&'a self, query: Query<'a>) -> ReadFuture<'a, Vec<Content>>;

    /// Like [`read`](Self::read), for a caller that only asks which keys are free. Any other key may
    /// be reported as [`Content::Data`], which is cheaper to find out.
    fn read_free<'a>(&'a self, query: Query<'a>) -> ReadFuture<'a, Vec<Content>> {
        self.read(query)
    }

    /// Whether a client with `max_pause` may have let the server vote in its quarantine (S24).
    fn has_voted_early(&self, timeout: Duration) -> ReadFuture<'_, bool>;

    /// One page of the keys under a prefix, including evicted ones. Must be polled in a tokio runtime.
    fn scan<'a>(&'a self, prefix: &'a [u8], cursor: Cursor) -> ReadFuture<'a, Page>;

    /// The connections to the server. Must be polled in a tokio runtime.
    fn clients(&self) -> ReadFuture<'_, ClientList> {
        Box::pin(std::future::ready(Ok(ClientList::default())))
    }

    /// Searches for markers that have no copy in the ledger. That scans the database, so it is not
    /// part of the routine health check.
    fn count_markers_without_copy(&self) -> ReadFuture<'_, usize> {
        Box::pin(std::future::ready(Ok(0)))
    }

    /// A warning if the master's host name leads to several unrelated servers. The check opens new
    /// connections, so it is not part of the routine health check.
    fn address_warning(&self) -> BoxFuture<'_, Option<&'static str>> {
        Box::pin(std::future::ready(None))
    }

    /// The current server's address, if the master is behind Sentinel or in a cluster.
    #[cfg(feature = "metrics")]
    fn discovered_server(&self) -> Option<String> {
        None
    }

    /// Reports that a reply is overdue. The master is skipped until it replies again.
    fn report_overdue(&self, need: Need);
}

/// Whether a round can do without a master.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// The master is skipped during an [outage](Master::outage).
    Optional,
    /// The command is sent even if the connection is silent. If there is no connection, the master
    /// reconnects early and the command waits for that.
    Needed,
}

/// Receives a master's notifications and connection events.
pub(crate) trait Listener: Send + Sync {
    /// A tracked key was set, was deleted or has expired. The server reports only the first change
    /// after each read of the key.
    fn on_changed(&self, key: &[u8]);

    /// Notifications may have been missed, for example during a reconnection. Any key may have
    /// changed, and must be read again to be tracked.
    fn on_all_changed(&self);

    /// It is this process's turn for the key, as far as this master knows: now, or when a minimum
    /// `hold` has ended. Returns whether a local task waits for the key or holds it. If not, the process
    /// must leave the queue.
    fn on_called(&self, key: &[u8], hold: Option<Duration>) -> bool;

    /// This process must join the key's queue again. Returns whether a local task will do that.
    fn on_reminded(&self, key: &[u8]) -> bool;

    /// This process has answered a message by leaving the key's queue. A task that has joined before
    /// that has lost its entry.
    fn on_left(&self, key: &[u8]);

    /// Another process waits for a lock that this process holds or held. Returns whether a local
    /// task holds or awaits the lock, and so will call the other process.
    fn on_wanted(&self, key: &[u8]) -> bool;

    /// The connection was lost, so the master's calls no longer reach this process.
    fn on_disconnected(&self);

    /// Handles a [message](ClientName::channel) of a queue. If no local task will act on it, calls
    /// `leave`, which must take the process out of the key's queue on this master.
    fn on_message(&self, kind: &[u8], key: &[u8], leave: &mut dyn FnMut()) {
        let is_handled = match kind {
            b"free" => self.on_called(key, None),
            b"join" => self.on_reminded(key),
            b"wanted" => self.on_wanted(key),
            _ => queue::parse_hold(kind).is_none_or(|hold| self.on_called(key, Some(hold))),
        };
        if !is_handled {
            leave();
            self.on_left(key);
        }
    }
}

/// Begins to connect to one of the masters.
pub(crate) type Opener = Box<dyn Fn(ConnectionOwner) -> Arc<dyn Master> + Send + Sync>;

/// The client that a connection belongs to.
pub(crate) struct ConnectionOwner {
    pub(crate) listener: Box<dyn Listener>,
    /// The client's name in lock queues and in tokens. Each set of connections has its own name.
    pub(crate) client_name: ClientName,
    /// The runtime that drives the connection.
    pub(crate) runtime: Handle,
}

/// The result of one command on one master.
pub(crate) type Reply = Result<Answer, Fault>;

/// A reply that is not a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    /// The command succeeded.
    Yes,
    /// The fenced lock was granted, with this counter value.
    Counted(u64),
    /// The master extended the key, but stays in quarantine for this long. The core decides whether
    /// the reply counts as a vote (S20).
    InQuarantine(Duration),
    /// The release succeeded, and another process is due.
    WokeAnother,
    /// The reply to joining a lock's queue, which tells the waiter what to do next.
    Advice(queue::Advice),
    /// The key's value did not meet the command's condition.
    No,
    /// The reply to [`Action::ReadMarker`] if the marker is committed: the job has already run.
    Committed,
}

impl Answer {
    pub(crate) fn is_no(self) -> bool {
        matches!(self, Answer::No | Answer::Committed)
    }
}
