//! The interface to one master, and its two implementations: Redis and in-memory.
//!
//! A master keeps its commands in order (S7): [`Master::send`] puts them on one FIFO queue. A command other than a release is dropped
//! if its reply is no longer awaited when its turn comes. So to give up a lock, first stop awaiting the outstanding replies, and then
//! send the release.

mod command;
mod eligibility;
mod fault;
mod forecast;
mod health;
#[cfg(feature = "testing")]
mod memory;
mod persistence;
pub(crate) mod queue;
pub(crate) mod read;
mod redis;
mod reply;
mod unconfirmed;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::Instant;

use self::read::{Content, Page, Pending, Query};
use crate::core::{Moment, Takeover, Ttl};
use crate::format::token::ProcessName;

pub(crate) use self::eligibility::Eligibility;
pub use self::redis::client_crate;
pub(crate) use self::redis::{CredentialSources, Network, RedisClient, Route, Timeouts, TlsFiles};
pub use self::redis::{Credentials, CredentialsRequest, InvalidUrl};
pub(crate) use command::{Action, Ask, Command, ForServer};
pub use fault::Fault;
pub(crate) use forecast::{ClusterSetup, Policy, Setup};
pub use forecast::{Forecast, Incident, Survives};
pub use health::{MasterState, MasterStates};
#[cfg(feature = "testing")]
pub use memory::MemoryMaster;
pub use persistence::MarkerIncident;
pub(crate) use persistence::Persistence;
pub(crate) use reply::{Inbox, ReplyTo};
pub(crate) use unconfirmed::{
    Confirmations, ConnectionId, RecentReleases, UnconfirmedRelease, UnconfirmedReleases,
};

/// One of the N independent masters.
pub(crate) trait Master: Send + Sync {
    /// The master's name in reports. Never contains a password.
    fn address(&self) -> &Arc<str>;

    /// Queues a command behind all earlier ones. It is sent at once, or when the connection in progress is ready. If the master can't
    /// vote, nothing is sent and the reply is the fault. `now` is the time before the round's first send.
    fn send(&self, command: &Arc<Command>, now: Moment, need: Need, reply: ReplyTo);

    /// Why it is skipped unless it is [needed](Need::Needed): it is silent or has no connection.
    fn outage(&self) -> Option<Fault>;

    /// Whether it would be asked for a lock with the default TTL.
    fn can_vote(&self) -> bool;

    /// Why its server refuses all writes, as far as is known without asking.
    fn write_refusal(&self) -> Option<Fault> {
        None
    }

    /// Queues a release without awaiting its reply, even if the master is [silent](Fault::Silent). Does nothing if it is unreachable.
    fn send_unawaited(&self, release: &Arc<Command>);

    /// Retries an unconfirmed release as soon as the master is reachable, before any acquisition.
    fn retry_release(&self, release: UnconfirmedRelease);

    /// Stores a release, to resend it if another server takes over before the key would have expired.
    fn remember_release(&self, release: UnconfirmedRelease);

    /// Whether the connection's task has ended with its runtime.
    fn has_ended(&self) -> bool;

    /// When the server of the latest connection took over (S20). `None` without a quarantine, or if it is not known.
    fn takeover(&self) -> Option<Takeover>;

    /// How long until the server of the latest connection has had the same data for this time, and is out of quarantine (S13),
    /// whatever `max_pause` says. `None` if no server is known.
    fn full_quarantine(&self, time: Ttl) -> Option<Duration>;

    /// How many commands it has yet to answer.
    fn backlog(&self) -> usize;

    /// Whether a connection is being made, and commands wait for it.
    fn is_connecting(&self) -> bool;

    /// When it was first connected; `None` before that, or if it needs no connection.
    fn first_connected(&self) -> Option<Instant>;

    /// Whether a late reply is still to be expected: it is connecting, or has answered something within this time. Time in which this
    /// process was too busy to read replies does not count.
    fn is_catching_up(&self, within: Duration) -> bool;

    /// Whether it sends invalidations for keys that were [checked](Action::Check).
    fn tracks(&self) -> bool;

    /// An id of the server that is the same for all clients. `None` if the server can't wake this process from a lock's queue.
    fn queue_server(&self) -> Option<u64>;

    /// The usual upper bound on its reply time. After this time, callers that have a choice try the next master.
    fn reply_timeout(&self) -> Duration;

    /// Checks its health, and whether it can vote on a lock with this TTL. Must be polled in a tokio runtime.
    fn state(&self, ttl: Ttl) -> Pin<Box<dyn Future<Output = MasterState> + Send + '_>>;

    /// Reads the content of each key. Must be polled in a tokio runtime.
    fn read<'a>(&'a self, query: Query<'a>) -> Pending<'a, Vec<Content>>;

    /// Whether a client with `max_pause` may have let the server vote in its quarantine (S24).
    fn has_voted_early(&self, timeout: Duration) -> Pending<'_, bool>;

    /// One page of the keys under a prefix. The first has cursor 0. Must be polled in a tokio runtime.
    fn scan<'a>(&'a self, prefix: &'a [u8], cursor: u64) -> Pending<'a, Page>;

    /// Reports that a command got no reply within the short timeout. The master is skipped until it replies again. After
    /// `replace_after`, the connection is replaced if a new one responds.
    fn report_silence(&self, replace_after: Duration);
}

/// Whether a round can do without a master.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// It is skipped during an [outage](Master::outage).
    Optional,
    /// The command goes over a silent connection too. Without a connection, it waits for an early attempt to make one.
    Needed,
}

/// Receives a master's notifications and connection events.
pub(crate) trait Listener: Send + Sync {
    /// A tracked key was set, deleted or has expired. The invalidation is sent once: read the key again to get the next one.
    fn on_changed(&self, key: &[u8]);

    /// Notifications may have been missed, for example during a reconnection. Any key may have changed, and must be read again to be
    /// tracked.
    fn on_all_changed(&self);

    /// The lock was released, and this process is next in its queue. Returns whether a local task waits for it.
    fn on_woken(&self, key: &[u8]) -> bool;

    /// Another process waits for a lock that this one holds or held. Returns whether a local task holds or awaits the lock, and so
    /// will wake that process.
    fn on_wanted(&self, key: &[u8]) -> bool;

    /// The connection was lost, and with it this process's places in the master's queues.
    fn on_disconnected(&self);
}

/// Begins to connect to one of the masters.
pub(crate) type Opener = Box<dyn Fn(Caller) -> Arc<dyn Master> + Send + Sync>;

/// The client that a connection belongs to.
pub(crate) struct Caller {
    pub(crate) listener: Box<dyn Listener>,
    /// This process's name in the queues of locks and in its tokens.
    pub(crate) process: ProcessName,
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
    /// It extended the key, but is in quarantine for this long. The core decides what that counts for (S20).
    InQuarantine(Duration),
    /// The release succeeded, and woke another process that waited for the lock.
    WokeAnother,
    /// What a waiter should do next.
    Advice(queue::Advice),
    /// The key's value did not meet the command's condition.
    No,
    /// The read lock was available, but was refused because others wait for the lock.
    OthersWait,
    /// The marker is committed.
    Committed,
}

impl Answer {
    pub(crate) fn is_no(self) -> bool {
        matches!(self, Answer::No | Answer::OthersWait | Answer::Committed)
    }
}
