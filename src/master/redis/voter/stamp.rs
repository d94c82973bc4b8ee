//! A *stamp* is a key that records since when a server has had its data. The quarantine is computed
//! from the stamp if the uptime does not show that time, for example after a promotion (S13).
//!
//! A stamp's key is `<prefix>{<name>}:since`, and its value is in Unix microseconds. Released
//! clients read and write these names, so they can't change:
//!
//! | name | content |
//! |---|---|
//! | `<server>` | The time since which the server has kept its data without loss. The key is kept for a year, or for ever if the server can evict keys. |
//! | `corrected-<server>` | A second timestamp, written if the first lies in the future because the server's clock was set back. Clients use the earlier of the two times. |
//! | `switchover-<replication id>` | Written once a client has proved that a switchover lost no data. The value is the time since which this primary and its predecessors have kept the data. |
//! | `writable-<id>` | Written by a client with `max_pause` when it finds that the server accepts writes. When the time `max_pause` has passed since then, the client cuts the quarantine short. |
//! | `voting-<id>` | Written by a client with `max_pause` to record that it has ended this server's quarantine early. |
//!
//! `<id>` is the server's `run_id`, or its replication id (`master_replid`) if the server is a
//! promoted replica. `<server>` is:
//!
//! - Normally, the server's `master_replid`, or its `run_id` if it reports no `master_replid`.
//! - `<run_id>-<master_replid>` if the server reports a false uptime.
//! - The word `data` if the server saves every write to disk, so that its restarts need no
//!   quarantine.

use std::time::Duration;

use ::redis::{Cmd, RedisResult, Value, cmd};

use super::ledger::Eviction;
use crate::format::{key, value};
use crate::master::redis::wire::connection::Connection;
use crate::settings::timing::{CLOCK_SET_BACK_BY, SERVER_STAMP_TTL};

/// Since when a server has had its data, by its own clock.
#[derive(Clone, Copy)]
pub(super) struct Stamp {
    /// The time that was stored first, which also identifies the data.
    pub(super) first: Duration,
    /// The same as `first`, or an earlier time if the clock has been set back since.
    pub(super) corrected: Duration,
}

impl From<Duration> for Stamp {
    fn from(first: Duration) -> Self {
        Self {
            first,
            corrected: first,
        }
    }
}

/// The name of the stamp on a server that loses nothing in a restart.
pub(super) const DURABLE_DATA: &str = "data";

/// The name of the stamp that proves a switchover to the primary with this replication id (S27).
pub(super) fn switchover_name(id: &str) -> String {
    format!("switchover-{id}")
}

/// Returns the server's stamp, and stores it first if it is missing. `time` is the server's clock.
///
/// If that clock is set back, the stamp lies in the future, and each new client would take the
/// server for new until the clock has caught up. So a second stamp is written, with the current
/// time. The first stamp stays, because it shows other clients that the clock has jumped (S27).
pub(super) async fn date_server(
    connection: &Connection,
    prefix: &[u8],
    name: &str,
    time: Duration,
    eviction: Eviction,
) -> RedisResult<Option<Stamp>> {
    let second_name = format!("corrected-{name}");
    let (first, mut second) = tokio::try_join!(
        biased;
        store_if_absent(connection, prefix, name, time, eviction),
        find(connection, prefix, &second_name),
    )?;
    // Another client may have stored the stamp a moment after `time` was read.
    let is_in_future = |since: Duration| since > time.saturating_add(CLOCK_SET_BACK_BY);
    if first.is_some_and(is_in_future) && second.is_none_or(is_in_future) {
        // The second stamp may be in the future too, if the clock was set back twice.
        remove(connection, prefix, &second_name).await?;
        second = store_if_absent(connection, prefix, &second_name, time, eviction).await?;
    }
    Ok(first.map(|first| Stamp {
        first,
        corrected: second.map_or(first, |second| second.min(first)),
    }))
}

/// The time in the stamp with this name, if the stamp exists.
pub(super) async fn find(
    connection: &Connection,
    prefix: &[u8],
    name: &str,
) -> RedisResult<Option<Duration>> {
    read(connection, &key::server_stamp(prefix, name)).await
}

/// Sets the stamp to `time` unless it exists, and returns the stored time. `None` if the server
/// refuses the stamp, or has other data at its key.
pub(super) async fn store_if_absent(
    connection: &Connection,
    prefix: &[u8],
    name: &str,
    time: Duration,
    eviction: Eviction,
) -> RedisResult<Option<Duration>> {
    let key = key::server_stamp(prefix, name);
    // With a TTL the stamp could be evicted, and each new client would then wait for a whole pause.
    let life = (eviction == Eviction::Never).then_some(SERVER_STAMP_TTL);
    let set = set_command(&key, time, life);
    let (_, found) =
        tokio::try_join!(biased; connection.ask_optional(set), read(connection, &key))?;
    Ok(found)
}

pub(super) fn set_command(key: &[u8], time: Duration, life: Option<Duration>) -> Cmd {
    let mut set = cmd("SET");
    set.arg(key).arg(time.as_micros() as u64).arg("NX");
    set.arg(life.map(|life| ("PX", life.as_millis() as u64)));
    set
}

/// Deletes the server stamp. A value at its key that is not a stamp is left alone (S21).
pub(super) async fn remove(connection: &Connection, prefix: &[u8], name: &str) -> RedisResult<()> {
    let key = key::server_stamp(prefix, name);
    if read(connection, &key).await?.is_some() {
        connection.ask_optional(cmd("DEL").arg(key).take()).await?;
    }
    Ok(())
}

pub(super) async fn read(connection: &Connection, key: &[u8]) -> RedisResult<Option<Duration>> {
    Ok(
        match connection.ask_optional(cmd("GET").arg(key).take()).await? {
            Some(Value::BulkString(text)) => value::parse_stamp(&text),
            _ => None,
        },
    )
}
