//! Checks that a master's host name leads to only one server. The check costs a dial for each of
//! the name's addresses, so only `redquorum status` runs it.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::join_all;
use tokio::time::timeout;

use crate::master::redis::link::Link;
use crate::master::redis::route::Dial;
use crate::master::redis::session::Session;
use crate::master::redis::voter::Info;
use crate::master::redis::wire::connection::Connection;
use crate::settings::timing::SINGLE_TRY_TIMEOUT;

/// Compares the session's server with the server at each address. Even a single address is dialled,
/// because it may be a load balancer. A server that does not answer in time is left out.
pub(super) async fn leads_to_unrelated_servers(link: &Link, session: &Session) -> bool {
    if link.discovery.is_some() {
        return false;
    }
    let dials = link.dialer.begin_at_each_address(&session.endpoint);
    let dials = timeout(SINGLE_TRY_TIMEOUT, dials).await.unwrap_or_default();
    if dials.is_empty() {
        return false;
    }
    let ask = |dial| timeout(SINGLE_TRY_TIMEOUT, dial_and_identify(link, dial));
    let (own, others) = tokio::join!(
        timeout(SINGLE_TRY_TIMEOUT, identify(&session.connection)),
        join_all(dials.into_iter().map(ask)),
    );
    let ids = others.into_iter().chain([own]).filter_map(|id| id.ok()?);
    BTreeSet::from_iter(ids).len() > 1
}

async fn dial_and_identify(link: &Link, dial: Dial) -> Option<Arc<str>> {
    let dialled = link.dialer.open(dial).await.ok()?;
    dialled.dial.succeed();
    identify(&dialled.connection).await
}

async fn identify(connection: &Connection) -> Option<Arc<str>> {
    Info::ask(connection).await.ok()?.original_primary_id()
}
