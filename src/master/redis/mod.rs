//! A real master, over one multiplexed connection. This folder is the only
//! place that names the redis crate.
//!
//! Each row imports only the rows below it.
//!
//! | module | job |
//! |---|---|
//! | `mod.rs`, `network.rs` | implements `Master`, and builds the masters of one `Redlock` |
//! | `query/` | reads locks, lists connections, and checks health |
//! | `link/` | one master across reconnections: its command queue, and the tasks that connect, send, watch the connection and retry releases |
//! | `session/` | one open connection: whether it may vote, and how commands are encoded and their replies delivered |
//! | `server_info/` | what all connections to a master share: which server it is, since when it has had its data, and what was logged about it |
//! | `route/` | URLs, discovery, TLS, credentials: everything up to an authenticated connection |
//! | `wire/` | the raw connection; commands, scripts, replies and errors, and the permissions that commands need |

mod link;
mod network;
mod query;
mod route;
mod server_info;
mod session;
mod wire;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

pub use ::redis as client_crate;
pub(crate) use ::redis::Client as RedisClient;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use self::link::{Link, LinkState};
pub(crate) use self::network::Network;
pub(crate) use self::route::timeouts::ConnectionTimeouts;
pub use self::route::url::InvalidUrl;
pub(crate) use self::route::{CredentialSources, Route, TlsFiles};
pub use self::route::{Credentials, CredentialsRequest};
pub(super) use self::session::encoding::Encoded;
pub(crate) use self::wire::refusal::is_login_refusal;
pub(super) use self::wire::server_error::ServerError;
use super::{Command, Fault, Master, MasterState, Need, ReplyTo, UnconfirmedRelease};
use crate::core::{Moment, Takeover, Ttl};
use crate::master::read::{ClientList, Content, Page, Query, ReadFuture};

pub(crate) struct RedisMaster {
    link: Arc<Link>,
    supervisor: AbortHandle,
}

impl RedisMaster {
    fn new(link: Link) -> Self {
        let link = Arc::new(link);
        Self {
            supervisor: link::supervisor::start(&link),
            link,
        }
    }
}

impl Master for RedisMaster {
    fn address(&self) -> &Arc<str> {
        self.link.route.address()
    }

    fn send(&self, command: &Arc<Command>, now: Moment, need: Need, reply: ReplyTo) {
        self.link.send(command, now, need, reply);
    }

    fn outage(&self) -> Option<Fault> {
        match self.link.state() {
            LinkState::Up(_) | LinkState::Connecting => None,
            state => Some(state.fault()),
        }
    }

    fn can_vote(&self) -> bool {
        match self.link.state() {
            LinkState::Up(session) => session.default_vote_fault().is_none(),
            state => matches!(state, LinkState::Connecting),
        }
    }

    fn write_refusal(&self) -> Option<Fault> {
        self.link.session().ok()?.write_refusal()
    }

    fn send_unawaited(&self, release: &Arc<Command>) {
        self.link.send_unawaited(release);
    }

    fn retry_release(&self, release: UnconfirmedRelease) {
        self.link.unconfirmed.push(release);
    }

    fn remember_release(&self, release: UnconfirmedRelease) {
        self.link.recent_releases.push(release);
    }

    fn has_ended(&self) -> bool {
        self.supervisor.is_finished()
    }

    fn takeover(&self) -> Option<Takeover> {
        self.link.takeover()
    }

    fn full_quarantine(&self, time: Ttl) -> Option<Duration> {
        self.link.full_quarantine(time)
    }

    fn backlog(&self) -> usize {
        self.link.backlog.len()
    }

    fn is_connecting(&self) -> bool {
        matches!(self.link.state(), LinkState::Connecting)
    }

    fn first_connected(&self) -> Option<Instant> {
        self.link.first_connected.get().copied()
    }

    fn is_catching_up(&self, within: Duration) -> bool {
        match self.link.state() {
            LinkState::Up(_) | LinkState::Connecting => true,
            LinkState::Silent { .. } => self.link.backlog.silence() < within,
            LinkState::Down { .. } => false,
        }
    }

    fn tracks_keys(&self) -> bool {
        let session = self.link.session();
        session.is_ok_and(|session| {
            session.status.disqualified.is_none() && session.capabilities.tracks_keys
        })
    }

    fn queue_server_id(&self) -> Option<u64> {
        let session = self.link.session().ok()?;
        let is_able = session.status.disqualified.is_none() && session.can_wake();
        is_able.then_some(session.server_hash)
    }

    fn reply_timeout(&self) -> Duration {
        self.link.reply_timeout()
    }

    fn responds(&self) -> Pin<Box<dyn Future<Output = bool> + Send + '_>> {
        Box::pin(self.link.responds())
    }

    fn state(&self, ttl: Ttl) -> Pin<Box<dyn Future<Output = MasterState> + Send + '_>> {
        Box::pin(query::health::check(&self.link, ttl))
    }

    fn read<'a>(&'a self, query: Query<'a>) -> ReadFuture<'a, Vec<Content>> {
        Box::pin(query::read::read(&self.link, query))
    }

    fn has_voted_early(&self, timeout: Duration) -> ReadFuture<'_, bool> {
        Box::pin(query::read::has_voted_early(&self.link, timeout))
    }

    fn scan<'a>(&'a self, prefix: &'a [u8], cursor: u64) -> ReadFuture<'a, Page> {
        Box::pin(query::read::scan(&self.link, prefix, cursor))
    }

    fn clients(&self) -> ReadFuture<'_, ClientList> {
        Box::pin(query::clients::list(&self.link))
    }

    #[cfg(feature = "metrics")]
    fn discovered_server(&self) -> Option<String> {
        self.link.discovery.as_ref()?;
        Some(self.link.session().ok()?.endpoint.name())
    }

    fn report_silence(&self, redial_after: Duration) {
        self.link.report_silence(redial_after);
    }
}

impl Drop for RedisMaster {
    fn drop(&mut self) {
        self.link.closed.cancel();
    }
}
