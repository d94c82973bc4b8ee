//! The scripts that run on the masters, each assembled from one or more files in `master/scripts/`.

use std::sync::LazyLock;

use ::redis::Script;

use crate::format::permits;
use crate::master::{Action, Command};

/// A script as it is sent: without indentation and whole-line comments.
pub(crate) struct LuaScript {
    pub(crate) text: String,
    /// The SHA-1 for `EVALSHA`.
    pub(crate) hash: String,
}

/// Defines a static for each script, whose source is the concatenation of the listed Lua files.
macro_rules! scripts {
    ($($name:ident: $($file:literal),+;)+) => {
        $(pub(crate) static $name: LazyLock<LuaScript> = LazyLock::new(|| {
            LuaScript::of(concat!($(include_str!(concat!("../../scripts/", $file, ".lua"))),+))
        });)+
    };
}

scripts! {
    TAKE_FENCED: "take_fenced";
    TAKE_SHARED: "format/base", "format/lock", "format/queue", "shared/clock", "shared/take", "shared/share";
    RAISE: "raise";
    EXTEND: "extend";
    EXTEND_SHARED: "format/base", "format/lock", "shared/clock", "shared/extend", "shared/share";
    RELEASE: "release";
    RELEASE_AND_WAKE: "format/base", "format/queue", "wake", "release_and_wake";
    RELEASE_SHARED: "format/base", "format/lock", "format/queue", "wake", "shared/release";
    KEEP_SHARED: "format/base", "format/lock", "shared/clock", "shared/keep";
    RELEASE_PERMIT: "format/base", "format/queue", "wake", "permit/offer", "permit/release";
    BATCH: "batch";
    TAKE_EACH_FENCED: "each/begin", "take_fenced", "each/end";
    TAKE_EACH_SHARED: "format/base", "format/lock", "format/queue", "shared/clock", "each/begin", "shared/take", "shared/share", "each/end";
    RELEASE_EACH_SHARED: "format/base", "format/lock", "format/queue", "wake", "each/begin", "shared/release", "each/end";
    JOIN: "format/base", "format/lock", "format/queue", "join/base", "join/plain";
    FAIR_JOIN: "format/base", "format/lock", "format/queue", "join/base", "join/fair";
    JOIN_SEMAPHORE: "format/base", "format/lock", "format/queue", "permit/offer", "permit/join";
    READ: "format/base", "format/lock", "format/queue", "read";
    SWAP: "swap";
    SET_MARKER: "format/base", "set_marker";
    CHECK_PERMISSIONS: "allowed";
    SUBSTITUTES: "substitutes";
}

/// The scripts that each connection loads.
pub(crate) static CALLED_BY_HASH: [&LazyLock<LuaScript>; 10] = [
    &READ,
    &TAKE_FENCED,
    &TAKE_SHARED,
    &RELEASE,
    &RELEASE_AND_WAKE,
    &RELEASE_SHARED,
    &RELEASE_PERMIT,
    &JOIN,
    &FAIR_JOIN,
    &JOIN_SEMAPHORE,
];

/// The script that executes this command; `None` if the command needs no script.
pub(crate) fn for_command(command: &Command) -> Option<&'static LuaScript> {
    Some(match (command.action, command.token.is_shared()) {
        (Action::TakeFenced(_), _) => &TAKE_FENCED,
        (Action::TakeShared(..), _) | (Action::Restore(_), true) => &TAKE_SHARED,
        (Action::Restore(_), false) if command.sets_committed_marker() => &SET_MARKER,
        (Action::Raise { .. }, _) => &RAISE,
        (Action::Extend { .. }, false) => &EXTEND,
        (Action::Extend { .. }, true) => &EXTEND_SHARED,
        (Action::Release, false) => &RELEASE,
        (Action::ReleaseAndWake(_), false) if permits::parse_key(&command.key).is_some() => {
            &RELEASE_PERMIT
        }
        (Action::ReleaseAndWake(_), false) => &RELEASE_AND_WAKE,
        (Action::Release | Action::ReleaseAndWake(_), true) => &RELEASE_SHARED,
        (Action::KeepFor(_), true) => &KEEP_SHARED,
        (Action::KeepFor(_) | Action::Swap(..), _) => &SWAP,
        (Action::Join(join, _), _) if join.order.is_some() => &FAIR_JOIN,
        (Action::Join(..), _) => &JOIN,
        (Action::JoinSemaphore { .. }, _) => &JOIN_SEMAPHORE,
        (Action::Take(_) | Action::Check | Action::ReadMarker | Action::Leave(_), _)
        | (Action::Restore(_), false) => {
            return None;
        }
    })
}

impl LuaScript {
    /// The start of a call: `EVAL` and the source, or `EVALSHA` and the hash.
    pub(crate) fn call(&self, sends_source: bool) -> (&str, &str) {
        if sends_source {
            ("EVAL", &self.text)
        } else {
            ("EVALSHA", &self.hash)
        }
    }

    fn of(files: &str) -> Self {
        let text = strip_comments(files);
        let hash = Script::new(&text).get_hash().to_owned();
        Self { text, hash }
    }
}

fn strip_comments(source: &str) -> String {
    let lines = source.lines().map(str::trim);
    let code: Vec<&str> = lines.filter(|line| !line.starts_with("--")).collect();
    code.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_but_comments_and_indentation_is_left_out() {
        assert_eq!(
            strip_comments("-- one\nif a then\n  -- two\n  return 'x  y'\nend\n"),
            "if a then\nreturn 'x  y'\nend"
        );
    }
}
