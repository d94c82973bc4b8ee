//! Finds out which [substitutes](super::substitutes) work on a server that has renamed commands.

use ::redis::{Cmd, RedisResult, cmd};

use super::connection::Connection;
use super::native_compare::NativeCompare;
use super::refused::{Refusals, RefusedCommands};
use super::substitutes::Substitutes;
use crate::format::key;

/// Tries the substitutes of the renamed commands, usually in one round trip. Sends nothing if
/// no command is renamed.
pub(crate) async fn find_substitutes(
    connection: &Connection,
    prefix: &[u8],
    refused: &RefusedCommands,
) -> RedisResult<Substitutes> {
    let key = key::probe(prefix, 0);
    let replaces = async |renamed: &str, substitute: Cmd| -> RedisResult<bool> {
        Ok(refused.is_renamed(renamed) && connection.refusal(substitute).await?.is_none())
    };
    let (del, has_pexpireat, has_time, loads_scripts) = tokio::try_join!(
        replaces("DEL", cmd("UNLINK").arg(&key).take()),
        replaces("PEXPIRE", cmd("PEXPIREAT").arg(&key).arg(1).take()),
        replaces("PEXPIRE", cmd("TIME")),
        replaces("EVAL", cmd("SCRIPT").arg("LOAD").arg("return 1").take()),
    )?;
    let eval = loads_scripts && !refused.contains("EVALSHA");
    if refused.contains("EVAL")
        && !eval
        && NativeCompare::find(connection, prefix, &Refusals::new())
            .await?
            .is_none()
    {
        // Every substitute would need `EVAL`.
        return Ok(Substitutes::default());
    }
    Ok(Substitutes {
        del,
        pexpire: has_pexpireat && has_time,
        eval,
        evalsha: refused.is_renamed("EVALSHA"),
    })
}
