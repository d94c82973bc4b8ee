//! Marks: keys in which a server says since when it has its data, where its uptime
//! doesn't say it (S13).

use std::time::Duration;

use ::redis::{RedisResult, cmd, from_redis_value};

use crate::core::helper_key;
use crate::master::redis::route::Connection;

/// For how long a mark stays after nobody needs it any more. A server whose mark has
/// expired waits for one more quarantine.
const LIFE: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// What marks are named after that stand for the data of a server which loses nothing
/// by a restart.
pub(super) const DATA: &str = "data";

/// The key of a mark: under the prefix, so that whoever may lock may leave it, and
/// beside a hash tag, so that no lock has this key.
fn key(prefix: &[u8], name: &str) -> Vec<u8> {
    let tagged = [prefix, b"{", name.as_bytes(), b"}"].concat();
    helper_key(&tagged, "since")
}

/// The time in the mark: this one, if there was no mark before. `None` if the server
/// allows no mark.
pub(super) async fn leave(
    connection: &Connection,
    prefix: &[u8],
    name: &str,
    time: Duration,
) -> RedisResult<Option<Duration>> {
    let key = key(prefix, name);
    let mut set = cmd("SET");
    set.arg(&key).arg(time.as_micros() as u64).arg("NX");
    set.arg("PX").arg(LIFE.as_millis() as u64);
    let get = cmd("GET").arg(&key).take();
    let (_, found) =
        tokio::try_join!(biased; connection.ask_optional(set), connection.ask_optional(get))?;
    let micros = found.and_then(|time| from_redis_value(time).ok());
    Ok(micros.map(Duration::from_micros))
}

/// Takes the mark away.
pub(super) async fn remove(connection: &Connection, prefix: &[u8], name: &str) -> RedisResult<()> {
    connection
        .ask_optional(cmd("DEL").arg(key(prefix, name)).take())
        .await?;
    Ok(())
}
