//! Lists the connections to a master's server.

use ::redis::{cmd, from_redis_value};
use tokio::time::timeout;

use super::host_name::leads_to_unrelated_servers;
use crate::master::Fault;
use crate::master::read::{ClientList, ListedConnection};
use crate::master::redis::link::Link;
use crate::master::redis::voter::UNRELATED_SERVERS_WARNING;
use crate::master::redis::wire::protocol::{describe, is_server_reply};
use crate::master::redis::wire::server_error::ServerError;
use crate::settings::shared::ConnectionName;
use crate::settings::timing::SINGLE_TRY_TIMEOUT;

pub(crate) async fn list(link: &Link) -> Result<ClientList, Fault> {
    let session = link.ready(link.timeouts.short).await?;
    let after = SINGLE_TRY_TIMEOUT;
    let reply = session.connection.ask(cmd("CLIENT").arg("LIST").take());
    let reply = timeout(after, reply)
        .await
        .map_err(|_| Fault::TimedOut { after })?;
    let reply = reply.map_err(|error| {
        let cause = describe(&error);
        if !is_server_reply(&error) {
            return Fault::broken(cause);
        }
        let is_denied = ServerError::of(&error) == Some(ServerError::DeniedCommand);
        Fault::rejected(&cause, is_denied.then(|| "allow +client|list".to_owned()))
    })?;
    let text: String = from_redis_value(reply).unwrap_or_default();
    let connections: Vec<_> = text.lines().filter_map(parse).collect();
    // This client's own name must be listed, unless a proxy shows only the proxy's connections.
    if !connections.iter().any(|listed| listed.name.is_some()) {
        let cause = "its CLIENT LIST shows no names, not even this client's";
        return Err(Fault::rejected(cause, None));
    }
    Ok(ClientList {
        database: link.route.database(),
        connections,
    })
}

/// Warns if the master's clients may be connected to different servers.
pub(crate) async fn address_warning(link: &Link) -> Option<&'static str> {
    let session = link.session().ok()?;
    let is_split = leads_to_unrelated_servers(link, &session).await;
    is_split.then_some(UNRELATED_SERVERS_WARNING)
}

/// Parses a line of `CLIENT LIST`. `None` if the peer is a replica, a primary or a sentinel.
fn parse(line: &str) -> Option<ListedConnection> {
    let field = |key| line.split(' ').find_map(|field| field.strip_prefix(key));
    let name = field("name=")?;
    let is_replication = field("flags=").is_some_and(|flags| flags.contains(['S', 'M']));
    if is_replication || name.starts_with("sentinel-") {
        return None;
    }
    Some(ListedConnection {
        id: field("id=").unwrap_or_default().to_owned(),
        address: field("addr=").unwrap_or_default().to_owned(),
        database: field("db=").and_then(|db| db.parse().ok()).unwrap_or(0),
        name: ConnectionName::parse(name),
    })
}
