//! Ends the quarantine of a new primary after a *switchover*, a failover that lost no write (S27).
//!
//! A client that was connected to the old primary compares the `INFO` of both servers. If no write
//! was lost, the client stores that proof in a key on the new primary, for all clients to read.

use std::future::{pending, ready};

use ::redis::RedisResult;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use tokio::time::{Instant, sleep, timeout};

use crate::core::Switchover;
use crate::master::redis::link::Link;
use crate::master::redis::route::{Endpoint, Priority};
use crate::master::redis::session::Session;
use crate::master::redis::voter::Info;
use crate::master::redis::wire::connection::Connection;
use crate::runtime::log::{log, text};
use crate::settings::timing::{CONFIRM_INTERVAL, SWITCHOVER_POLL, SWITCHOVER_WAIT};

/// The server of an earlier connection.
pub(crate) struct OldPrimary {
    contact: Contact,
    /// What its last reply has shown. A failure to reach it changes nothing, because a primary's
    /// connections are often closed when it is demoted.
    is_demoted: bool,
}

/// How to reach the old primary.
enum Contact {
    /// The server's own address, as sentinels or cluster nodes announced it.
    At(Box<Endpoint>),
    /// The old connection. Nothing else reaches the server once a fixed address has moved.
    Connected(Connection),
}

impl OldPrimary {
    pub(crate) fn of(link: &Link, ended: &Session) -> Option<Self> {
        let is_demoted = ended.is_demoted();
        let contact = match link.discovery {
            Some(_) => Contact::At(ended.endpoint.clone().into()),
            None if is_demoted => Contact::Connected(ended.connection.clone()),
            None => return None,
        };
        Some(Self {
            contact,
            is_demoted,
        })
    }

    /// Reads the old primary's `INFO`, or returns `None` on an error or a timeout. `kept` stores
    /// the connection, or its unfinished dial, for the next call.
    async fn ask<'a>(&self, link: &'a Link, kept: &mut Option<Connecting<'a>>) -> Option<Info> {
        let asking = async {
            let connection = kept
                .get_or_insert_with(|| self.connect(link))
                .clone()
                .await?;
            Info::ask(&connection).await.ok()
        };
        let info = timeout(link.timeouts.connect, asking).await.ok()?;
        kept.take_if(|_| info.is_none());
        info
    }

    fn connect<'a>(&self, link: &'a Link) -> Connecting<'a> {
        let connecting = match &self.contact {
            Contact::Connected(connection) => ready(Some(connection.clone())).boxed(),
            Contact::At(endpoint) => {
                let dial = link.dialer.begin(endpoint, Priority::Reconnect);
                async { Some(link.dialer.open(dial?).await.ok()?.connection) }.boxed()
            }
        };
        connecting.shared()
    }
}

type Connecting<'a> = Shared<BoxFuture<'a, Option<Connection>>>;

/// Until the server's quarantine is over, tries to prove that the server lost no write when it took
/// over, and checks whether another client has stored such a proof.
pub(crate) async fn watch(link: &Link, session: &Session, old: &mut Option<OldPrimary>) -> ! {
    let began = Instant::now();
    let mut to_old = None;
    while session.may_be_switchover() {
        if let Some(old) = old
            && link.master_info.can_prove_switchover(&session.status)
        {
            let asked = link.master_info.eligibility.clock.now();
            if let Some(info) = old.ask(link, &mut to_old).await {
                old.is_demoted = link.master_info.record_step_down(&info, asked);
            }
        }
        let is_demoted = old.as_ref().is_some_and(|old| old.is_demoted);
        let time_left = SWITCHOVER_WAIT.saturating_sub(began.elapsed());
        let is_proof_imminent = match timeout(link.timeouts.behind, poll_proof(link, session)).await
        {
            Ok(Ok(Switchover::Possible)) => is_demoted && !time_left.is_zero(),
            Ok(Ok(Switchover::ProvedIn(_) | Switchover::Proved(_))) => !time_left.is_zero(),
            Ok(Ok(Switchover::Unknown)) => link.master_info.awaits_proof_by_others(&session.status),
            // Other tasks notice a connection that is broken or silent.
            Ok(Err(_)) | Err(_) => false,
        };
        session.expect_switchover(is_proof_imminent);
        // After `SWITCHOVER_WAIT`, poll less often: a proof then comes only from a slower client,
        // or with clocks that are far apart.
        let late = began.elapsed().saturating_sub(SWITCHOVER_WAIT);
        sleep((late / 4).clamp(SWITCHOVER_POLL, CONFIRM_INTERVAL)).await;
    }
    drop((old.take(), to_old));
    pending().await
}

async fn poll_proof(link: &Link, session: &Session) -> RedisResult<Switchover> {
    let connection = &session.connection;
    let status = &session.status;
    let switchover = link
        .master_info
        .prove_switchover(connection, status)
        .await?;
    if let Some(server_term) = link.master_info.continued_term(connection, status).await? {
        log!(
            INFO,
            master = text(link.route.address()),
            "its new primary has lost nothing, and needs no quarantine of its own"
        );
        session.continue_term(server_term);
        link.enter_term(server_term, link.master_info.eligibility.clock.now());
        link.owner.listener.on_all_changed();
    }
    Ok(switchover)
}
