//! What a server supports and allows this user. Old versions, ACLs and proxies each take something away.

use ::redis::{ErrorKind, RedisResult, cmd};

use crate::format::token::ProcessName;
use crate::master::Fault;
use crate::master::redis::route::Connection;
use crate::master::redis::wire::comparing::Comparing;
use crate::master::redis::wire::permissions::remedy_for_scripts;
use crate::master::redis::wire::protocol;
use crate::master::redis::wire::server_error::ServerError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Capabilities {
    /// Its command to delete a lock without a script.
    pub(crate) comparing: Option<Comparing>,
    /// Why it runs no scripts, if so.
    pub(crate) script_refusal: Option<ServerError>,
    /// Scripts are loaded and can be called by hash. Otherwise they are always sent in full.
    pub(crate) knows_scripts: bool,
    /// It reports changes of the keys that were checked.
    pub(crate) tracks: bool,
    /// It can wake this process from the queue of a lock.
    pub(crate) wakes: bool,
}

impl Capabilities {
    /// Turns on what the server offers, in one round trip; two if it refuses `SCRIPT LOAD`.
    pub(crate) async fn negotiate(
        connection: &Connection,
        prefix: &[u8],
        process: ProcessName,
    ) -> RedisResult<Self> {
        let tracking = cmd("CLIENT")
            .arg(&["TRACKING", "ON", "OPTIN", "NOLOOP"])
            .take();
        let (tracking, caching, subscribed, knows_scripts, comparing) = tokio::try_join!(
            biased;
            connection.ask_optional(tracking),
            connection.ask_optional(protocol::track_next_read()),
            subscribe(connection.clone(), process),
            protocol::load(connection),
            Comparing::find(connection, prefix),
        )?;
        let script_refusal = if knows_scripts {
            None
        } else {
            eval_refusal(connection).await?
        };
        Ok(Self {
            comparing,
            script_refusal,
            knows_scripts,
            tracks: tracking.is_some() && caching.is_some(),
            wakes: subscribed && script_refusal.is_none(),
        })
    }

    pub(crate) fn takes_scripts(self) -> bool {
        self.script_refusal.is_none()
    }

    /// The fault of a server that has no way to release a lock.
    pub(crate) fn fault(self) -> Option<Fault> {
        let error = self.script_refusal.filter(|_| self.comparing.is_none())?;
        // The code makes the fault permanent.
        let cause =
            "NOPERM it allows neither EVAL nor DELIFEQ nor DELEX, so that locks can't be released";
        let remedy = remedy_for_scripts(error).unwrap_or("allow +eval +evalsha");
        Some(Fault::rejected(cause, Some(remedy.to_owned())))
    }
}

/// Why the server refuses `EVAL`, if it does.
pub(crate) async fn eval_refusal(connection: &Connection) -> RedisResult<Option<ServerError>> {
    let script = cmd("EVAL").arg("return 1").arg(0).take();
    let answer = connection.ask(script).await;
    match ServerError::of_answer(&answer) {
        Some(error) if !error.affects_all_commands() => Ok(Some(error)),
        _ => answer.map(|_| None),
    }
}

/// Subscribes to this process's wake-up channel. Returns whether that worked, which takes RESP3.
async fn subscribe(mut connection: Connection, process: ProcessName) -> RedisResult<bool> {
    match connection.subscribe(process.channel()).await {
        Ok(()) => Ok(true),
        Err(error) if ServerError::of(&error).is_some_and(ServerError::affects_all_commands) => {
            Err(error)
        }
        Err(error)
            if protocol::is_server_reply(&error)
                || error.kind() == ErrorKind::InvalidClientConfig =>
        {
            tracing::debug!(cause = protocol::describe(&error), "goes on without");
            Ok(false)
        }
        Err(error) => Err(error),
    }
}
