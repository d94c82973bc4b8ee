//! Lists the commands and keys that each feature needs, and turns them into the ACL rules that
//! errors and health checks tell the operator to add.

use super::server_error::ServerError;
use crate::format::key;
use crate::master::{Action, Command};

/// The commands that one feature needs. Each entry is a sample call, which is harmless if `KEY` is
/// replaced by a key that does not exist.
pub(crate) type RequiredCommands = &'static [&'static str];

pub(crate) const FENCED_LOCKS: RequiredCommands = &[
    "EXISTS KEY",
    "HGETALL KEY",
    "HINCRBY KEY field none",
    "TIME",
];

/// What a fenced lock calls on its counter.
pub(crate) const COUNTERS: RequiredCommands = &[
    "DEL KEY",
    "HGETALL KEY",
    "HINCRBY KEY field none",
    "PEXPIRE KEY 1",
];

pub(crate) const READ_LOCKS: RequiredCommands = &[
    "EXISTS KEY",
    "PEXPIREAT KEY 1",
    "TIME",
    "TYPE KEY",
    "ZADD KEY XX 1 member",
    "ZRANGE KEY 0 0",
    "ZRANGEBYSCORE KEY 0 0",
    "ZREM KEY member",
    "ZREMRANGEBYSCORE KEY 0 0",
    "ZSCORE KEY member",
];

pub(crate) const LISTING: RequiredCommands =
    &["PTTL KEY", "SCAN 0 COUNT 1", "TIME", "ZRANGE KEY 0 0"];

/// What the queues of waiters need besides the commands of read locks, and the ACL rules for that.
pub(crate) const QUEUES: RequiredCommands = &["PUBLISH redquorum:none none"];
pub(crate) const QUEUE_RULES: &str = "+subscribe +publish &redquorum:*";

/// The ACL rules for the commands that every kind of lock needs.
const LOCKS: &str = "+set +get +del +pexpire +eval +evalsha";

const NO_LUA: &str = "start the server with Lua scripting, which is unloaded or turned off";

/// The remedy for a server that refuses `EVAL` with this error, if no permission would help.
pub(crate) fn remedy_for_scripts(error: ServerError) -> Option<&'static str> {
    match error {
        ServerError::NoLua => Some(NO_LUA),
        ServerError::UnknownCommand => {
            Some("undo the renaming of EVAL, or use a server with scripts")
        }
        _ => None,
    }
}

/// The rules that allow these commands, as in `+exists +time`.
pub(crate) fn rules<'a>(calls: impl IntoIterator<Item = &'a &'a str>) -> String {
    let name = |call: &&str| format!("+{}", call.split(' ').next().unwrap_or(call).to_lowercase());
    calls.into_iter().map(name).collect::<Vec<_>>().join(" ")
}

/// The ACL key pattern for locks. `prefix` is as the server sees it, including a cluster's `tag`.
pub(crate) fn lock_key_rule(prefix: &[u8], tag: Option<&str>) -> String {
    pattern(tag, strip_tag(tag, prefix))
}

/// The ACL key pattern for fencing counters and wait queues. Unless the prefix has a hash tag,
/// these keys start with a brace, which keeps each key in the slot of its lock.
pub(crate) fn helper_key_rule(prefix: &[u8], tag: Option<&str>) -> String {
    let prefix = strip_tag(tag, prefix);
    if key::counter(&[prefix, b"any"].concat()).starts_with(prefix) {
        pattern(tag, prefix)
    } else {
        pattern(tag, &[b"{", prefix].concat())
    }
}

/// The key of an unused fenced lock and the key of its counter, as the server sees them.
pub(crate) fn sample_keys(prefix: &[u8], tag: Option<&str>) -> [Vec<u8>; 2] {
    let lock = [strip_tag(tag, prefix), b"redquorum:probe"].concat();
    let counter = key::counter(&lock);
    [lock, counter].map(|key| [tag.unwrap_or_default().as_bytes(), &key].concat())
}

fn strip_tag<'a>(tag: Option<&str>, prefix: &'a [u8]) -> &'a [u8] {
    &prefix[tag.map_or(0, str::len)..]
}

fn pattern(tag: Option<&str>, start: &[u8]) -> String {
    let tag = tag.map_or("", |_| "{*}");
    format!("~{tag}{}", String::from_utf8_lossy(&key::glob(start)))
}

/// The remedy for a denied or unsupported command. Servers seldom name what they refused.
pub(crate) fn remedy(error: ServerError, command: &Command, prefix: &[u8]) -> Option<String> {
    let tag = command.server.tag.as_deref();
    let is_fenced = command.action.uses_counter();
    let is_shared = command.token.is_shared() || matches!(command.action, Action::TakeShared(..));
    Some(match error {
        ServerError::DeniedKey => {
            let locks = lock_key_rule(prefix, tag);
            let helpers = helper_key_rule(prefix, tag);
            if is_fenced && helpers != locks {
                format!("a fenced lock has a counter beside its key: allow {locks} {helpers}")
            } else {
                format!("allow {locks}")
            }
        }
        ServerError::NoLua => NO_LUA.into(),
        ServerError::CrossSlot => "on a sharded server, use no stray } in this lock's name".into(),
        _ if !error.is_permanent() || error == ServerError::Database => return None,
        ServerError::UnknownCommand => {
            "undo the renaming of the command, which the log or `redquorum status` names".into()
        }
        _ if is_fenced => format!("fenced locks need {} {LOCKS}", rules(FENCED_LOCKS)),
        _ if is_shared => format!("read locks need {} {LOCKS}", rules(READ_LOCKS)),
        _ => format!("locks need {LOCKS}"),
    })
}

/// Like [`remedy`], for a query.
pub(crate) fn remedy_for_reading(
    error: ServerError,
    prefix: &[u8],
    tag: Option<&str>,
) -> Option<String> {
    match error {
        ServerError::DeniedKey => Some(format!("allow {}", lock_key_rule(prefix, tag))),
        ServerError::NoLua => Some(NO_LUA.into()),
        ServerError::DeniedCommand | ServerError::UnknownCommand => {
            Some(format!("listing locks needs {} +get +eval", rules(LISTING)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_patterns_follow_the_prefix_and_the_topology() {
        for (prefix, tag, locks, helpers) in [
            ("", None, "~*", "~*"),
            ("app:lock:", None, "~app:lock:*", "~{app:lock:*"),
            ("app:{lock}:", None, "~app:{lock}:*", "~app:{lock}:*"),
            ("a[1]", None, r"~a\[1\]*", r"~{a\[1\]*"),
            ("{7}lock:", Some("{7}"), "~{*}lock:*", "~{*}{lock:*"),
        ] {
            assert_eq!(lock_key_rule(prefix.as_bytes(), tag), locks);
            assert_eq!(helper_key_rule(prefix.as_bytes(), tag), helpers);
        }
    }
}
