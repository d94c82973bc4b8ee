//! Types for reading keys and connections from one master.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use super::Fault;
use crate::core::Ttl;
use crate::format::value::Value;
use crate::settings::shared::ConnectionName;

/// About how many keys a server looks at for one [`Page`].
pub(crate) const KEYS_PER_SCAN: usize = 512;

/// Which keys to read, and how.
#[derive(Clone, Copy)]
pub(crate) struct Query<'a> {
    pub(crate) keys: &'a [Arc<[u8]>],
    /// Whether to read all members of a read lock or a queue, or only the first.
    pub(crate) all_members: bool,
    /// If set, the read fails on a master that has no vote on a lock with this TTL.
    pub(crate) voting_on: Option<Ttl>,
    /// The timeout of each command, once connected.
    pub(crate) timeout: Duration,
}

impl<'a> Query<'a> {
    /// Reads only the first member of a set, and also from masters that can't vote.
    pub(crate) fn new(keys: &'a [Arc<[u8]>], timeout: Duration) -> Self {
        Self {
            keys,
            all_members: false,
            voting_on: None,
            timeout,
        }
    }
}

/// What one master has at a key.
#[derive(Clone)]
pub(crate) enum Content {
    Free,
    /// A long string or a value of another type. It is not a lock, so no request waits for it.
    Data,
    /// A string without an expiry. It counts as data, because a wait for the key might never end.
    NoExpiry,
    /// A short string with an expiry, which counts as a lock whoever wrote it.
    Exclusive(Share),
    Shared(Vec<Share>),
    /// The channels of waiting processes.
    Queue(Vec<String>),
}

impl Content {
    pub(crate) fn shares(&self) -> &[Share] {
        match self {
            Self::Exclusive(share) => std::slice::from_ref(share),
            Self::Shared(shares) => shares,
            Self::Free | Self::Data | Self::NoExpiry | Self::Queue(_) => &[],
        }
    }
}

/// One holder of a lock, as one master knows it.
#[derive(Clone)]
pub(crate) struct Share {
    pub(crate) token: String,
    pub(crate) remaining: Duration,
    /// The key is missing, and this was read from its copy in the ledger.
    pub(crate) is_copy: bool,
}

impl Share {
    /// Whether this is a committed marker, or a minimum hold.
    pub(crate) fn is_committed(&self) -> bool {
        Value::is_committed(self.token.as_bytes())
    }
}

/// Some of the keys under a prefix.
pub(crate) struct Page {
    pub(crate) keys: Vec<Arc<[u8]>>,
    /// Where the next page begins. `None` after the last.
    pub(crate) next: Option<Cursor>,
}

/// A position in a scan, which covers the server's keys and then the copies in its ledger.
pub(crate) enum Cursor {
    /// A cursor of `SCAN`. A scan begins at 0.
    Keys(u64),
    /// The lower bound of the remaining copies, for a lexical range.
    Ledger(Vec<u8>),
}

/// The connections to a master's server.
#[derive(Default)]
pub(crate) struct ClientList {
    /// The database that this client uses on the server.
    pub(crate) database: i64,
    /// The connections of clients. Those of replicas and sentinels are left out.
    pub(crate) connections: Vec<ListedConnection>,
}

/// One line of `CLIENT LIST`.
pub(crate) struct ListedConnection {
    /// The connection's `CLIENT ID`.
    pub(crate) id: String,
    /// Where the connection comes from: a host and a port, or the path of a Unix socket and 0.
    pub(crate) address: String,
    pub(crate) database: i64,
    /// `None` unless this library has named the connection.
    pub(crate) name: Option<ConnectionName>,
}

pub(crate) type ReadFuture<'a, T> = BoxFuture<'a, Result<T, Fault>>;
