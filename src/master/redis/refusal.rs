//! What a server's error says about the server, and what the operator can do about it.

use ::redis::{ErrorKind, RedisError};

use super::protocol::describe;
use crate::master::Fault;

/// Error codes with which a server refuses every lock.
const REMEDIES: [(&str, &str); 7] = [
    ("OOM", "free memory or raise maxmemory"),
    (
        "NOREPLICAS",
        "bring back the replicas that min-replicas-to-write asks for",
    ),
    ("MISCONF", "fix the disk that it persists to"),
    (
        "CLUSTERDOWN",
        "restore a majority of primaries, and set cluster-require-full-coverage no",
    ),
    ("ASK", "let the migration of the slot finish"),
    (
        "BUSY",
        "wait for the running script, or end it with SCRIPT KILL",
    ),
    ("LOADING", "wait until it has loaded its data"),
];

/// The fault of a server that answers with this error, if no lock can be acquired there.
pub(super) fn unusable(cause: &str) -> Option<Fault> {
    let code = cause.split(' ').next()?;
    let (_, remedy) = REMEDIES.iter().find(|(known, _)| *known == code)?;
    Some(Fault::Unusable {
        cause: cause.into(),
        remedy,
    })
}

/// Why a connection could not be set up.
pub(super) fn of_connecting(error: &RedisError) -> Fault {
    if error.code() == Some("NOAUTH") {
        return Fault::unreachable(
            "NOAUTH it requires a password, and none was given: put it after a colon, as in redis://:password@host",
        );
    }
    let cause = describe(error);
    unusable(&cause).unwrap_or_else(|| Fault::unreachable(cause))
}

pub(super) fn is_of_login(error: &RedisError) -> bool {
    error.kind() == ErrorKind::AuthenticationFailed
        || matches!(error.code(), Some("WRONGPASS" | "NOAUTH"))
}

/// Whether the server would refuse any command just now. That says nothing about what it supports or who it is.
pub(super) fn is_of_all_commands(error: &RedisError) -> bool {
    matches!(error.code(), Some("BUSY" | "LOADING" | "NOAUTH"))
}

/// Whether the connection leads to the wrong server now: a replica, a node that gave the slot away or one that is cut off
/// from its cluster (S13, S14). Redis 6 wraps errors inside scripts, so the code may be anywhere.
pub(super) fn is_by_no_master(cause: &str) -> bool {
    ["READONLY", "MOVED", "CLUSTERDOWN"]
        .iter()
        .any(|code| cause.contains(code))
}

/// The address in a `MOVED` error.
pub(super) fn moved_to(cause: &str) -> Option<&str> {
    Some(cause.strip_prefix("MOVED ")?.split_once(' ')?.1)
}
