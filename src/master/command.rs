use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use crate::core::Ttl;
use crate::format::key;
use crate::format::swap::Swap;
use crate::format::token::{ClientName, Token};
use crate::master::queue::{Join, Score};
use crate::master::redis::Encoded;

/// One command, usually shared by all masters.
pub(crate) struct Command {
    pub(crate) action: Action,
    /// The lock's key: the prefix and the resource.
    pub(crate) key: Arc<[u8]>,
    pub(crate) token: Token,
    /// If set, the key on a master that can fail over lives for at least this TTL plus the server's
    /// margin, so that the lock survives a planned failover (S22).
    lease_to_outlive: Option<Ttl>,
    pub(crate) server: ServerParams,
    pub(super) encoded: Encoded,
}

/// The server-specific parts of a command.
#[derive(Clone, Default)]
pub(crate) struct ServerParams {
    /// For a fenced lock: an id from `INFO` that changes when the server may have lost writes. A
    /// fencing counter is trusted only if it was written under the same id.
    pub(crate) generation: Option<Arc<str>>,
    /// The hash tag that prefixes all keys, so that they map to this cluster node.
    pub(crate) tag: Option<Arc<str>>,
    /// How much longer than its lease the key lives on this server (S22).
    pub(crate) margin: Duration,
}

/// The parameters of a fenced acquisition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FencedParams {
    pub(crate) ttl: Ttl,
    /// The TTL to give the lock's fencing counter.
    pub(crate) life: Ttl,
}

/// What a command does with its key and token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Set the key to the token with this TTL, if the key does not exist.
    Take(Ttl),
    /// Like `Take`, and increment the fencing counter. The reply is the new count.
    TakeFenced(FencedParams),
    /// Acquire a read lock with this TTL, unless the key holds another kind of lock. If this
    /// process's name is given, other processes in the lock's queue go first.
    TakeShared(Ttl, Option<ClientName>),
    /// Raise the fencing counter to `count` if the key has the token. The reply is no if the
    /// counter is higher.
    Raise {
        count: u64,
        /// The TTL to give the fencing counter.
        life: Ttl,
    },
    /// Raise the key's TTL to `ttl` if the key has the token and less time left.
    Extend {
        ttl: Ttl,
        /// The fallback for a server that can't compare TTLs, and so sets the TTL unconditionally:
        /// the lock's first TTL, or the rest of its minimum hold. With this fixed value, the order
        /// in which extensions arrive does not matter (S10). `None` if the value would be too
        /// short; such a server then refuses the extension.
        fixed: Option<Ttl>,
        /// The TTL from which the master's quarantine is computed. It is separate from `ttl`, so
        /// that a short extension does not shorten the quarantine (S13).
        voting_on: Ttl,
    },
    /// Like `Take`, but also allowed in quarantine. It is not a vote; only the extension that
    /// follows it is (S9).
    Restore(Ttl),
    /// Delete the key if its value is the token.
    Release,
    /// Like `Release`, and wake the next process in the queue after this one.
    ReleaseAndWake(ClientName),
    /// Release with a minimum hold: if the key has the token, keep the key for this long instead of
    /// deleting it. Wakes no waiter.
    KeepFor(Ttl),
    /// Replace the token with the value of a ticket, or the reverse, and give the key this TTL.
    Swap(Ttl, Swap),
    /// Join the lock's queue. The score is the one last seen for the first waiter. If that waiter's
    /// score is unchanged, it counts as unresponsive and loses its place.
    Join(Join, Option<Score>),
    /// Find up to `wanted` free permits of the semaphore, or else join its queue.
    JoinSemaphore {
        join: Join,
        permits: u16,
        wanted: u8,
    },
    /// Leave the semaphore's queue.
    Leave(ClientName),
    /// Check whether the key has the token, and track the key for an invalidation.
    Check,
    /// Read a marker: yes if the key is free.
    ReadMarker,
}

impl Action {
    /// The TTL of an action that acquires, extends, restores or swaps a key.
    pub(crate) fn ttl(self) -> Option<Ttl> {
        match self {
            Action::Take(ttl) | Action::TakeFenced(FencedParams { ttl, .. }) => Some(ttl),
            Action::Swap(ttl, _) => Some(ttl),
            Action::TakeShared(ttl, _) | Action::Extend { ttl, .. } | Action::Restore(ttl) => {
                Some(ttl)
            }
            _ => None,
        }
    }

    /// Whether a request may send this action again and again while it waits.
    pub(crate) fn is_part_of_attempt(self) -> bool {
        matches!(
            self,
            Action::Take(_) | Action::TakeFenced(_) | Action::TakeShared(..)
        )
    }

    pub(crate) fn uses_counter(self) -> bool {
        matches!(self, Action::TakeFenced(_) | Action::Raise { .. })
    }

    /// Whether this action gives up a lock or a place in a queue. Such commands are always sent;
    /// others are dropped once nobody awaits their reply.
    pub(crate) fn is_release(self) -> bool {
        matches!(
            self,
            Action::Release | Action::ReleaseAndWake(_) | Action::KeepFor(_) | Action::Leave(_)
        )
    }

    /// Whether it can be sent with `EVALSHA`, and resent after `NOSCRIPT`. Releasing or joining a
    /// queue twice is harmless. An acquisition is never resent after its release, because its reply
    /// is no longer awaited by then (S7).
    pub(crate) fn is_called_by_hash(self) -> bool {
        matches!(
            self,
            Action::TakeFenced(_)
                | Action::TakeShared(..)
                | Action::Release
                | Action::ReleaseAndWake(_)
                | Action::Join(..)
                | Action::JoinSemaphore { .. }
        )
    }
}

impl Command {
    pub(crate) fn new(action: Action, key: Arc<[u8]>, token: Token) -> Arc<Self> {
        Self::with_failover_margin(None, action, key, token)
    }

    /// A command whose key outlives a lease of this TTL on masters that can fail over.
    pub(crate) fn with_failover_margin(
        lease_to_outlive: Option<Ttl>,
        action: Action,
        key: Arc<[u8]>,
        token: Token,
    ) -> Arc<Self> {
        Arc::new(Self {
            action,
            key,
            token,
            lease_to_outlive,
            server: ServerParams::default(),
            encoded: Encoded::default(),
        })
    }

    /// A copy of this command with one server's parameters.
    pub(crate) fn for_server(&self, server: ServerParams) -> Arc<Self> {
        self.copy(self.action, server)
    }

    /// A copy of this command that does not touch the queue of waiters, for a server that keeps
    /// none.
    pub(crate) fn without_queue(&self) -> Arc<Self> {
        let action = match self.action {
            Action::ReleaseAndWake(_) => Action::Release,
            Action::TakeShared(ttl, _) => Action::TakeShared(ttl, None),
            other => other,
        };
        self.copy(action, self.server.clone())
    }

    fn copy(&self, action: Action, server: ServerParams) -> Arc<Self> {
        Arc::new(Self {
            action,
            key: self.key.clone(),
            token: self.token.clone(),
            lease_to_outlive: self.lease_to_outlive,
            server,
            encoded: Encoded::default(),
        })
    }

    pub(crate) fn wants_margin(&self) -> bool {
        self.lease_to_outlive.is_some()
    }

    pub(crate) fn without_margin(&self) -> Arc<Self> {
        Self::new(self.action, self.key.clone(), self.token.clone())
    }

    /// The TTL to send, in milliseconds: `ttl`, or the lease plus this server's margin if that is
    /// longer.
    pub(crate) fn key_life(&self, ttl: Ttl) -> u64 {
        let margin = self.server.margin.as_millis() as u64;
        let lease_to_outlive = self.lease_to_outlive.filter(|_| margin > 0);
        let least = lease_to_outlive.map_or(0, |lease| lease.as_millis() + margin);
        ttl.as_millis().max(least)
    }

    /// The lock's key on the server.
    pub(crate) fn key_on_server(&self) -> Cow<'_, [u8]> {
        match &self.server.tag {
            None => Cow::Borrowed(&self.key),
            Some(tag) => Cow::Owned([tag.as_bytes(), &self.key].concat()),
        }
    }

    /// The key of the lock's counter.
    pub(crate) fn counter(&self) -> Vec<u8> {
        self.on_server(&key::counter(&self.key))
    }

    /// The key of the queue of processes.
    pub(crate) fn queue(&self) -> Vec<u8> {
        self.on_server(&key::queue(&self.key))
    }

    /// Prefixes a key with the server's hash tag, if any.
    pub(crate) fn on_server(&self, key: &[u8]) -> Vec<u8> {
        let tag = self.server.tag.as_deref().unwrap_or_default();
        [tag.as_bytes(), key].concat()
    }
}
