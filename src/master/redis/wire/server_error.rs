//! Classifies a server's errors, so that no other code has to match on their text.
//!
//! An error may quote the name of a user or a key, which could look like an error code. So errors
//! are matched by prefix, never by substring.

use ::redis::{RedisError, RedisResult, Value};

/// Why a server has refused a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServerError {
    /// The key's slot is being migrated.
    Ask,
    /// A script is running.
    Busy,
    /// The node is cut off from its cluster, or a shard has failed.
    ClusterDown,
    /// A fencing counter can't be incremented.
    Counter,
    CrossSlot,
    /// The database does not exist, or the ACL forbids it.
    Database,
    /// The ACL forbids a command, or a channel.
    DeniedCommand,
    /// The ACL forbids a key.
    DeniedKey,
    /// The ledger is not the one that the connection has found, so the server has lost data.
    Emptied,
    Loading,
    /// The server can't write to its disk.
    Misconf,
    Moved,
    NoAuth,
    /// The server knows `EVAL`, but its Lua engine is unloaded or turned off.
    NoLua,
    NoReplicas,
    NoScript,
    OutOfMemory,
    ReadOnly,
    /// No cluster node serves the key's slot.
    SlotNotServed,
    TooManyClients,
    UnknownCommand,
    WrongPassword,
    WrongType,
    Other,
}

/// The prefixes of errors whose code is generic or ambiguous. The first match counts.
const PREFIXES: &[(&str, ServerError)] = &[
    ("CLUSTERDOWN The cluster", ServerError::ClusterDown),
    // Up to Redis 7.0.
    (
        "NOPERM this user has no permissions to access one of the keys",
        ServerError::DeniedKey,
    ),
    (
        "The user executing the script can't access",
        ServerError::DeniedKey,
    ),
    ("The user executing", ServerError::DeniedCommand),
    // Later versions, and Valkey.
    (
        "NOPERM No permissions to access a key",
        ServerError::DeniedKey,
    ),
    (
        "ACL failure in script: No permissions to access a key",
        ServerError::DeniedKey,
    ),
    ("ACL failure in script", ServerError::DeniedCommand),
    (
        "NOPERM No permissions to access database",
        ServerError::Database,
    ),
    // The redis crate drops the error code from a reply to `SELECT`.
    ("this user has no permissions", ServerError::DeniedCommand),
    ("User ", ServerError::DeniedCommand),
    ("No permissions to access database", ServerError::Database),
    ("DB index is out of range", ServerError::Database),
    ("SELECT is not allowed", ServerError::Database),
    (
        "This instance has cluster support disabled",
        ServerError::UnknownCommand,
    ),
    // Valkey 9.1, and Garnet.
    ("Could not find scripting engine", ServerError::NoLua),
    (
        "This instance has Lua scripting support disabled",
        ServerError::NoLua,
    ),
    ("unknown command", ServerError::UnknownCommand),
    ("Unknown command", ServerError::UnknownCommand),
    ("Unknown Redis command", ServerError::UnknownCommand),
    ("hash value is not an integer", ServerError::Counter),
    (
        "increment or decrement would overflow",
        ServerError::Counter,
    ),
    // The answer to `DELEX`.
    ("Key should be of string type", ServerError::WrongType),
    ("max number of clients", ServerError::TooManyClients),
];

impl ServerError {
    /// `None` if the server has not answered with an error.
    pub(crate) fn of_answer(answer: &RedisResult<Value>) -> Option<Self> {
        match answer {
            Ok(Value::ServerError(error)) => Some(Self::of_parts(error.code(), error.details())),
            Ok(_) => None,
            Err(error) => Self::of(error),
        }
    }

    /// Classifies an error reply. `None` if the error is a failure of the connection instead.
    pub(crate) fn of(error: &RedisError) -> Option<Self> {
        Some(Self::of_parts(error.code()?, error.detail()))
    }

    fn of_parts(code: &str, detail: Option<&str>) -> Self {
        Self::of_text(&format!("{code} {}", detail.unwrap_or_default()))
    }

    /// Classifies the text of an error that starts with its code, as a script returns it or a
    /// [`Fault`](crate::Fault) stores it.
    pub(crate) fn of_text(text: &str) -> Self {
        let text = strip_error_wrappers(text);
        if let Some((_, error)) = PREFIXES.iter().find(|(prefix, _)| text.starts_with(prefix)) {
            return *error;
        }
        match text.split(' ').next().unwrap_or_default() {
            "ASK" => Self::Ask,
            "BUSY" => Self::Busy,
            "CLUSTERDOWN" => Self::SlotNotServed,
            "COUNTER" => Self::Counter,
            "CROSSSLOT" => Self::CrossSlot,
            "EMPTIED" => Self::Emptied,
            "LOADING" => Self::Loading,
            "MISCONF" => Self::Misconf,
            "MOVED" => Self::Moved,
            "NOAUTH" => Self::NoAuth,
            "NOPERM" => Self::DeniedCommand,
            "NOREPLICAS" => Self::NoReplicas,
            "NOSCRIPT" => Self::NoScript,
            "OOM" => Self::OutOfMemory,
            "READONLY" => Self::ReadOnly,
            "WRONGPASS" => Self::WrongPassword,
            "WRONGTYPE" => Self::WrongType,
            _ => Self::Other,
        }
    }

    pub(crate) fn is_denial(self) -> bool {
        matches!(self, Self::DeniedCommand | Self::DeniedKey)
    }

    /// Whether the server lacks a permission or a feature, so that retrying can't help.
    pub(crate) fn is_permanent(self) -> bool {
        self.is_denial()
            || matches!(
                self,
                Self::UnknownCommand | Self::NoLua | Self::CrossSlot | Self::Database
            )
    }

    /// Whether the server would refuse any command just now. Such an error says nothing about the
    /// server's features or identity.
    pub(crate) fn affects_all_commands(self) -> bool {
        matches!(self, Self::Busy | Self::Loading | Self::NoAuth)
    }

    /// Whether the connection leads to the wrong server now: a replica, a node that gave the slot
    /// away or one that is cut off from its cluster (S13, S14).
    pub(crate) fn is_not_master(self) -> bool {
        matches!(
            self,
            Self::ReadOnly | Self::Moved | Self::ClusterDown | Self::SlotNotServed
        )
    }
}

/// Removes the generic code `ERR`, and the prefix that Redis 6 adds to an error inside a script.
fn strip_error_wrappers(mut text: &str) -> &str {
    loop {
        text = text.trim_start_matches([' ', '-']);
        text = if let Some(rest) = text.strip_prefix("ERR ") {
            rest
        } else if let Some(rest) = text.strip_prefix("Error running script (call to ") {
            rest.split_once("):").map_or("", |(_, rest)| rest)
        } else if let Some(rest) = text.trim_start_matches('@').strip_prefix("user_script:") {
            rest.split_once(':').map_or("", |(_, rest)| rest)
        } else {
            return text;
        };
    }
}

#[cfg(test)]
mod tests {
    use super::ServerError::*;
    use super::*;

    const IN_SCRIPT: &str =
        "ERR Error running script (call to f_0a1b): @user_script:3: @user_script: 3:";

    #[test]
    fn errors_of_all_versions_are_recognised() {
        for (text, error) in [
            (
                "READONLY You can't write against a read only replica.",
                ReadOnly,
            ),
            (
                "-READONLY You can't write against a read only replica.",
                ReadOnly,
            ),
            ("-NOREPLICAS Not enough good replicas to write.", NoReplicas),
            (
                "WRONGTYPE Operation against a key holding the wrong kind of value",
                WrongType,
            ),
            ("ERR hash value is not an integer", Counter),
            ("CLUSTERDOWN The cluster is down", ClusterDown),
            ("CLUSTERDOWN Hash slot not served", SlotNotServed),
            (
                "ERR CROSSSLOT Keys in request don't hash to the same slot",
                CrossSlot,
            ),
            (
                "NOPERM this user has no permissions to run the 'set' command",
                DeniedCommand,
            ),
            (
                "NOPERM this user has no permissions to access one of the keys used as arguments",
                DeniedKey,
            ),
            ("NOPERM No permissions to access a key", DeniedKey),
            (
                "The user executing the script can't run this command or subcommand",
                DeniedCommand,
            ),
            ("ERR unknown command 'SCAN'", UnknownCommand),
            ("ERR Could not find scripting engine 'lua'", NoLua),
            ("", Other),
        ] {
            assert_eq!(ServerError::of_text(text), error, "{text}");
            assert_eq!(
                ServerError::of_text(&format!("{IN_SCRIPT} {text}")),
                error,
                "{text}"
            );
        }
    }

    #[test]
    fn no_name_changes_the_meaning_of_an_error() {
        for name in [
            "APP_READONLY",
            "MOVED",
            "CLUSTERDOWN",
            "NOREPLICAS",
            "WRONGTYPE",
            "user_script:1:",
            "key",
        ] {
            let denial = format!("User {name} has no permissions to run the 'set' command");
            for text in [
                format!("NOPERM {denial}"),
                format!("ERR ACL failure in script: {denial}"),
            ] {
                assert_eq!(ServerError::of_text(&text), DeniedCommand, "{text}");
            }
            let text = format!("ERR the key {name} is in use");
            assert_eq!(ServerError::of_text(&text), Other, "{text}");
        }
    }
}
