//! A master that is a real server, reached over one multiplexed connection. No other folder names
//! the redis crate. In this table, each module imports only the modules below it.
//!
//! | module | job |
//! |---|---|
//! | `mod.rs`, `network.rs` | implements `Master`, and builds the masters of one `Redlock` |
//! | `query/` | reads locks, lists connections, and checks health |
//! | `link/` | one master across reconnections: its command queue, and the tasks that connect, send, watch the connection and retry releases |
//! | `session/` | one open connection: whether it may vote, and how commands are encoded and their replies delivered |
//! | `voter/` | when a master may vote. All its connections share which server it is, since when that has had its data, and what was logged about it |
//! | `route/` | URLs, discovery, TLS, credentials: everything up to an authenticated connection |
//! | `wire/` | the raw connection; commands, scripts, replies and errors, and the permissions that commands need |

mod link;
mod network;
mod query;
mod route;
mod session;
mod voter;
mod wire;

use std::sync::Arc;
use std::time::Duration;

pub use ::redis as client_crate;
pub(crate) use ::redis::Client as RedisClient;
use futures::future::BoxFuture;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use self::link::Link;
pub(crate) use self::network::Network;
pub(crate) use self::route::timeouts::ConnectionTimeouts;
pub use self::route::url::InvalidUrl;
pub(crate) use self::route::{CredentialSources, Route, TlsFiles};
pub use self::route::{Credentials, CredentialsRequest};
use self::session::Session;
pub(super) use self::session::encoding::Encoded;
pub(super) use self::wire::server_error::ServerError;
use super::{Command, Fault, Master, MasterState, Need, ReplyTo, UnconfirmedRelease};
use crate::core::{Moment, Takeover, Ttl};
use crate::master::read::{ClientList, Content, Cursor, Page, Query, ReadFuture};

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
        self.link.outage()
    }

    fn can_vote(&self) -> bool {
        let votes = |session: Arc<Session>| session.default_vote_fault().is_none();
        self.link.is_connecting() || self.link.session().is_ok_and(votes)
    }

    fn write_refusal(&self) -> Option<Fault> {
        self.link.session().ok()?.write_refusal()
    }

    fn is_unidentified(&self) -> bool {
        let session = self.link.session();
        session.is_ok_and(|session| session.status.generation.is_none())
    }

    fn data_loss(&self, ttl: Ttl) -> Option<Arc<str>> {
        self.link.session().ok()?.data_loss(ttl)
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
        let quarantine = self.link.master_info.eligibility.quarantine;
        self.link.server_term()?.takeover(quarantine)
    }

    fn quarantine(&self, ttl: Ttl) -> Option<Duration> {
        let eligibility = &self.link.master_info.eligibility;
        let server_term = self.link.server_term()?;
        Some(server_term.votes_in(eligibility.quarantine, ttl, eligibility.clock.now()))
    }

    fn full_quarantine(&self, time: Ttl) -> Option<Duration> {
        let eligibility = &self.link.master_info.eligibility;
        Some(eligibility.full_quarantine(time, self.link.server_term()?, eligibility.clock.now()))
    }

    fn backlog(&self) -> usize {
        self.link.backlog.len()
    }

    fn is_connecting(&self) -> bool {
        self.link.is_connecting()
    }

    fn first_connected(&self) -> Option<Instant> {
        self.link.first_connected.get().copied()
    }

    fn is_catching_up(&self, within: Duration) -> bool {
        self.link.is_catching_up(within)
    }

    fn lag(&self, now: Instant) -> Duration {
        self.link.lag(now)
    }

    fn shortest_round_trip(&self) -> Duration {
        self.link.shortest_round_trip()
    }

    fn tracks_keys(&self) -> bool {
        let session = self.link.session();
        session.is_ok_and(|session| {
            session.status.disqualified.is_none() && session.capabilities.tracks_keys
        })
    }

    fn keeps_queues(&self) -> bool {
        self.link.keeps_queues()
    }

    fn server_id(&self) -> Option<u64> {
        let session = self.link.session().ok()?;
        let can_grant = session.status.disqualified.is_none() && session.write_refusal().is_none();
        can_grant.then_some(session.server_hash)
    }

    fn server_time(&self) -> Option<Duration> {
        self.link.server_time()
    }

    fn reply_timeout(&self) -> Duration {
        self.link.reply_timeout()
    }

    fn state(&self, ttl: Ttl) -> BoxFuture<'_, MasterState> {
        Box::pin(query::health::check(&self.link, ttl))
    }

    fn read<'a>(&'a self, query: Query<'a>) -> ReadFuture<'a, Vec<Content>> {
        Box::pin(query::read::read(&self.link, query))
    }

    fn read_free<'a>(&'a self, query: Query<'a>) -> ReadFuture<'a, Vec<Content>> {
        Box::pin(query::read::read_free(&self.link, query))
    }

    fn has_voted_early(&self, timeout: Duration) -> ReadFuture<'_, bool> {
        Box::pin(query::read::has_voted_early(&self.link, timeout))
    }

    fn scan<'a>(&'a self, prefix: &'a [u8], cursor: Cursor) -> ReadFuture<'a, Page> {
        Box::pin(query::read::scan(&self.link, prefix, cursor))
    }

    fn clients(&self) -> ReadFuture<'_, ClientList> {
        Box::pin(query::clients::list(&self.link))
    }

    fn count_markers_without_copy(&self) -> ReadFuture<'_, usize> {
        Box::pin(query::ledger::count_markers_without_copy(&self.link))
    }

    fn address_warning(&self) -> BoxFuture<'_, Option<&'static str>> {
        Box::pin(query::clients::address_warning(&self.link))
    }

    #[cfg(feature = "metrics")]
    fn discovered_server(&self) -> Option<String> {
        self.link.discovery.as_ref()?;
        Some(self.link.session().ok()?.endpoint.name())
    }

    fn report_overdue(&self, need: Need) {
        self.link.report_overdue(need);
    }
}

impl Drop for RedisMaster {
    fn drop(&mut self) {
        self.link.closed.cancel();
    }
}
