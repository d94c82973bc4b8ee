//! Marks: keys that store since when a server has had its data, for when its uptime does not show that (S13).

use std::time::Duration;

use ::redis::{Cmd, RedisResult, Value, cmd};

use crate::format::{key, value};
use crate::master::redis::route::Connection;
use crate::timing::MARK_LIFE;

/// The name of the mark on a server that loses nothing in a restart.
pub(super) const DATA: &str = "data";

/// The name of the mark which records that the primary with this replication id has lost nothing (S27).
pub(super) fn switchover(id: &str) -> String {
    format!("switchover-{id}")
}

/// The time in the mark, if there is one.
pub(super) async fn find(
    connection: &Connection,
    prefix: &[u8],
    name: &str,
) -> RedisResult<Option<Duration>> {
    read(connection, &key::mark(prefix, name)).await
}

/// Sets the mark to `time` unless it exists, and returns the stored time. `None` if the server refuses the mark, or has other data
/// at its key.
pub(super) async fn leave(
    connection: &Connection,
    prefix: &[u8],
    name: &str,
    time: Duration,
) -> RedisResult<Option<Duration>> {
    let key = key::mark(prefix, name);
    let set = set(&key, time);
    let (_, found) =
        tokio::try_join!(biased; connection.ask_optional(set), read(connection, &key))?;
    Ok(found)
}

pub(super) fn set(key: &[u8], time: Duration) -> Cmd {
    let mut set = cmd("SET");
    set.arg(key).arg(time.as_micros() as u64).arg("NX");
    set.arg("PX").arg(MARK_LIFE.as_millis() as u64);
    set
}

/// Deletes the mark, but no other data (S21).
pub(super) async fn remove(connection: &Connection, prefix: &[u8], name: &str) -> RedisResult<()> {
    let key = key::mark(prefix, name);
    if read(connection, &key).await?.is_some() {
        connection.ask_optional(cmd("DEL").arg(key).take()).await?;
    }
    Ok(())
}

pub(super) async fn read(connection: &Connection, key: &[u8]) -> RedisResult<Option<Duration>> {
    Ok(
        match connection.ask_optional(cmd("GET").arg(key).take()).await? {
            Some(Value::BulkString(text)) => value::mark_time(&text),
            _ => None,
        },
    )
}
