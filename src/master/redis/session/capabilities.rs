//! Finds out which features a server offers. An old version, an ACL or a proxy may rule some out.

use ::redis::{ErrorKind, RedisError, RedisResult, cmd};

use crate::format::token::ClientName;
use crate::master::Fault;
use crate::master::redis::wire::connection::Connection;
use crate::master::redis::wire::native_compare::NativeCompare;
use crate::master::redis::wire::permissions::remedy_for_scripts;
use crate::master::redis::wire::protocol;
use crate::master::redis::wire::refused::RefusedCommands;
use crate::master::redis::wire::server_error::ServerError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Capabilities {
    /// The server's compare-and-delete command, which releases a lock without a script.
    pub(crate) native_compare: Option<NativeCompare>,
    /// The error with which the server refuses `EVAL`, if it does.
    pub(crate) script_refusal: Option<ServerError>,
    /// `SCRIPT LOAD` worked and no command has a substitute, so scripts can be called with
    /// `EVALSHA`. Otherwise every call sends the source.
    pub(crate) has_loaded_scripts: bool,
    /// `CLIENT TRACKING` works, so the server reports changes to the keys of held locks.
    pub(crate) tracks_keys: bool,
    /// Pub/Sub and scripts work, so the server can wake this client when its turn has come.
    pub(crate) can_wake: bool,
}

impl Capabilities {
    /// Enables tracking, subscribes to wake-ups and loads the scripts, as far as the server allows.
    /// Takes one round trip, or two if the server refuses `SCRIPT LOAD`. Also returns the fault of
    /// a server that refuses scripts, which applies unless a `native_compare` is found.
    pub(crate) async fn negotiate(
        connection: &Connection,
        client: ClientName,
    ) -> RedisResult<(Self, Option<Fault>)> {
        let tracking = cmd("CLIENT")
            .arg(&["TRACKING", "ON", "OPTIN", "NOLOOP"])
            .take();
        let (tracking, caching, subscribed, loads_scripts) = tokio::try_join!(
            biased;
            connection.ask_optional(tracking),
            connection.ask_optional(protocol::track_next_read()),
            subscribe(connection, client),
            connection.load_scripts(false),
        )?;
        let has_loaded_scripts = loads_scripts && connection.substitutes.is_empty();
        let refusal = if has_loaded_scripts {
            None
        } else {
            eval_refusal(connection).await?
        };
        let script_refusal = refusal.as_ref().and_then(ServerError::of);
        let capabilities = Self {
            native_compare: None,
            script_refusal,
            has_loaded_scripts,
            tracks_keys: tracking.is_some() && caching.is_some(),
            can_wake: subscribed && script_refusal.is_none(),
        };
        Ok((capabilities, refusal.as_ref().map(no_release_fault)))
    }

    pub(crate) fn runs_scripts(self) -> bool {
        self.script_refusal.is_none()
    }

    /// The fault of a server that grants locks, but refuses a command for extending or releasing.
    pub(crate) fn upkeep_fault(self, refused: &RefusedCommands) -> Option<Fault> {
        refused
            .fault(self.has_loaded_scripts)
            .filter(|_| self.runs_scripts())
    }
}

/// The fault of a server that refuses `EVAL` with this error, and so can't release a lock.
fn no_release_fault(error: &RedisError) -> Fault {
    let kind = ServerError::of(error);
    let remedy = kind
        .and_then(remedy_for_scripts)
        .unwrap_or("allow +eval +evalsha, and +time to list locks");
    let said = protocol::describe(error);
    let cause = format!("{said}; it allows neither EVAL nor DELIFEQ nor DELEX, so that locks can't be released ({remedy})").into();
    if kind.is_some_and(ServerError::is_permanent) {
        Fault::Rejected { cause }
    } else {
        Fault::NoScripts { cause }
    }
}

/// Why the server refuses `EVAL`, if it does.
async fn eval_refusal(connection: &Connection) -> RedisResult<Option<RedisError>> {
    let script = cmd("EVAL").arg("return 1").arg(0).take();
    let answer = connection.ask(script).await;
    match ServerError::of_answer(&answer) {
        Some(error) if !error.affects_all_commands() => Ok(answer.err()),
        _ => answer.map(|_| None),
    }
}

/// Subscribes to this client's wake-up channel, which needs RESP3. Returns whether that worked.
async fn subscribe(connection: &Connection, client: ClientName) -> RedisResult<bool> {
    match connection.subscribe(&client.channel()).await {
        Ok(()) => Ok(true),
        Err(error) if ServerError::of(&error).is_some_and(ServerError::affects_all_commands) => {
            Err(error)
        }
        Err(error)
            if protocol::is_server_reply(&error)
                || error.kind() == ErrorKind::InvalidClientConfig =>
        {
            protocol::log_refusal("SUBSCRIBE", &error);
            Ok(false)
        }
        Err(error) => Err(error),
    }
}
