//! The commands that a round sends, described without regard to how a server executes them.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use crate::core::Ttl;
use crate::format::key;
use crate::format::swap::Swap;
use crate::format::token::{ClientName, Token};
use crate::format::value::Value;
use crate::master::queue::Join;
use crate::master::redis::Encoded;

/// One command, usually shared by all masters.
pub(crate) struct Command {
    pub(crate) action: Action,
    /// The lock's key: the prefix and the resource.
    pub(crate) key: Arc<[u8]>,
    pub(crate) token: Token,
    /// The TTL of the lease. If this is set, a master that can fail over keeps the key for at least
    /// this TTL plus [`ServerParams::margin`], so the lock survives a planned failover (S22).
    lease_to_outlive: Option<Ttl>,
    pub(crate) demands: Demands,
    pub(crate) server: ServerParams,
    pub(super) encoded: Encoded,
}

/// What a request needs of a master besides its vote. A master that lacks it refuses the request.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) struct Demands {
    /// A job's marker or a minimum hold must outlast the lock.
    pub(crate) lasting_key: bool,
    /// The request is fair, so the master must keep a queue.
    pub(crate) order: bool,
}

/// The parts of a command that differ from server to server.
#[derive(Clone, Default)]
pub(crate) struct ServerParams {
    /// For a fenced lock: an id from `INFO` that changes when the server may have lost writes. A
    /// fencing counter is trusted only if it was written under the same id.
    pub(crate) generation: Option<Arc<str>>,
    /// The hash tag that prefixes all keys, so that they map to this cluster node.
    pub(crate) tag: Option<Arc<str>>,
    /// How much longer than its lease the key lives on this server (S22).
    pub(crate) margin: Duration,
    /// Set if the server can evict keys, so that the command must consult the ledger (S29).
    pub(crate) ledger: Option<LedgerParams>,
}

#[derive(Clone)]
pub(crate) struct LedgerParams {
    pub(crate) key: Arc<[u8]>,
    /// If this is set, the server refuses the command unless its ledger has this birth.
    pub(crate) birth: Option<Arc<str>>,
    /// The size in bytes up to which the ledger gets further copies. `None` for no limit.
    pub(crate) room: Option<u64>,
    pub(crate) is_before_6_2: bool,
}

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
    /// Acquire a read lock with this TTL, unless the key holds another kind of lock. The name, if
    /// given, is that of this process, and makes the request yield to other waiting processes.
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
        /// The TTL to set if the server can't compare `ttl` with the key's remaining time, for
        /// example because it runs no scripts. A late extension could shorten the key there (S10),
        /// so all extensions send the same value: the lock's first TTL, or the rest of its minimum
        /// hold. `None` if that value would be too short; such a server then refuses to extend.
        fixed: Option<Ttl>,
        /// The TTL from which the master's quarantine is computed. It is separate from `ttl`, so
        /// that a short extension does not shorten the quarantine (S13).
        voting_on: Ttl,
    },
    /// Like `Take`, but puts a holder's missing key back, and is allowed in quarantine. The reply
    /// is not a vote; only the reply to the extension that follows is (S9). Markers are written this
    /// way too.
    Restore(Ttl),
    /// Delete the key if its value is the token.
    Release,
    /// Like `Release`, but also take the process with this name out of the lock's queue, and call the
    /// next. With [`Token::none`] it only does that, and for a permit leaves the semaphore's queue too.
    ReleaseAndWake(ClientName),
    /// Release with a minimum hold: if the key has the token, keep the key for this long instead of
    /// deleting it. Wakes no waiter.
    KeepFor(Ttl),
    /// Replace the token with a hand-over ticket's value, or the reverse, and set this TTL.
    Swap(Ttl, Swap),
    /// Join the queue of the lock or the semaphore.
    Join(Join),
    /// Check whether the key has the token, and track the key for an invalidation.
    Check,
    /// Read the marker of a job that runs only once. The reply is yes if the key is free.
    ReadMarker,
    /// Add the token to the [record of a run's failures](crate::format::failure), and give that
    /// this TTL. The record gets no copy in a ledger.
    CountFailure(Ttl),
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

    /// Whether this action tries to acquire a lock, so that a waiting request may repeat it often.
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
            Action::Release | Action::ReleaseAndWake(_) | Action::KeepFor(_)
        )
    }
}

impl Command {
    pub(crate) fn new(action: Action, key: Arc<[u8]>, token: Token) -> Arc<Self> {
        Self::with_failover_margin(None, action, key, token)
    }

    /// Takes the process out of the queue of this lock or permit, and calls the next. It is a release
    /// with a token that no lock has, so it deletes nothing.
    pub(crate) fn leave(key: Arc<[u8]>, process: ClientName) -> Arc<Self> {
        Self::new(Action::ReleaseAndWake(process), key, Token::none(false))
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
            demands: Demands::default(),
            server: ServerParams::default(),
            encoded: Encoded::default(),
        })
    }

    /// A copy of this command with one server's parameters.
    pub(crate) fn for_server(&self, server: ServerParams) -> Arc<Self> {
        Arc::new(self.copy(self.action, server))
    }

    /// A copy of this command with these demands.
    pub(crate) fn demanding(&self, demands: Demands) -> Arc<Self> {
        Arc::new(Self {
            demands,
            ..self.copy(self.action, self.server.clone())
        })
    }

    /// A copy of this command that ignores the lock's queue, for a server that can't keep queues.
    pub(crate) fn without_queue(&self) -> Arc<Self> {
        let action = match self.action {
            Action::ReleaseAndWake(_) => Action::Release,
            Action::TakeShared(ttl, _) => Action::TakeShared(ttl, None),
            other => other,
        };
        Arc::new(self.copy(action, self.server.clone()))
    }

    fn copy(&self, action: Action, server: ServerParams) -> Self {
        Self {
            action,
            key: self.key.clone(),
            token: self.token.clone(),
            lease_to_outlive: self.lease_to_outlive,
            demands: self.demands,
            server,
            encoded: Encoded::default(),
        }
    }

    /// Whether the command's script is called with `EVALSHA`, which requires that resending the
    /// command after `NOSCRIPT` is safe. Releasing, extending, reading or joining a queue twice is
    /// harmless. An acquisition is never resent after its release, as its reply is no longer awaited
    /// then (S7). Without a ledger, extensions have short scripts or batches, and reads have none.
    pub(crate) fn is_called_by_hash(&self) -> bool {
        match self.action {
            Action::Release | Action::ReleaseAndWake(_) | Action::Join(_) => true,
            Action::Extend { .. } | Action::Check | Action::ReadMarker => {
                self.server.ledger.is_some()
            }
            action => action.is_part_of_attempt(),
        }
    }

    /// Whether this command records a run that counts, which a full server must accept too.
    pub(crate) fn sets_committed_marker(&self) -> bool {
        matches!(self.action, Action::Restore(_))
            && Value::is_committed(self.token.as_str().as_bytes())
    }

    pub(crate) fn wants_margin(&self) -> bool {
        self.lease_to_outlive.is_some()
    }

    pub(crate) fn without_margin(&self) -> Arc<Self> {
        Self::new(self.action, self.key.clone(), self.token.clone())
    }

    /// The TTL to send, in milliseconds: `ttl`, or the lease plus the server's margin if longer.
    pub(crate) fn key_life(&self, ttl: Ttl) -> u64 {
        let margin = self.server.margin.as_millis() as u64;
        let lease_to_outlive = self.lease_to_outlive.filter(|_| margin > 0);
        let least = lease_to_outlive.map_or(0, |lease| lease.as_millis() + margin);
        ttl.as_millis().max(least)
    }

    pub(crate) fn key_on_server(&self) -> Cow<'_, [u8]> {
        match &self.server.tag {
            None => Cow::Borrowed(&self.key),
            Some(tag) => Cow::Owned([tag.as_bytes(), &self.key].concat()),
        }
    }

    /// The key of the lock's fencing counter.
    pub(crate) fn counter(&self) -> Vec<u8> {
        self.on_server(&key::counter(&self.key))
    }

    /// The key of the lock's queue of waiting processes.
    pub(crate) fn queue(&self) -> Vec<u8> {
        self.on_server(&key::queue(&self.key))
    }

    /// The keys of the queue of a lock or a semaphore, and of that queue's calls.
    pub(crate) fn queue_and_calls(&self, of: &[u8]) -> [Vec<u8>; 2] {
        [key::queue(of), key::calls(of)].map(|key| self.on_server(&key))
    }

    /// Prefixes a key with the server's hash tag, if any.
    pub(crate) fn on_server(&self, key: &[u8]) -> Vec<u8> {
        let tag = self.server.tag.as_deref().unwrap_or_default();
        [tag.as_bytes(), key].concat()
    }
}
