//! The scripts that run on the masters, each assembled from one or more files in `master/scripts/`.

use std::sync::LazyLock;

use ::redis::Script;

use crate::master::{Action, Command};

/// A script as it is sent: without indentation and whole-line comments.
pub(crate) struct LuaScript {
    pub(crate) text: String,
    /// The SHA-1 for `EVALSHA`.
    pub(crate) hash: String,
    /// The same script for a server that can evict keys.
    with_ledger: Option<Box<LuaScript>>,
}

/// The concatenation of these Lua files.
macro_rules! source {
    ($($file:literal),+) => {
        concat!($(include_str!(concat!("../../scripts/", $file, ".lua"))),+)
    };
}

/// Defines the ways to run a script with the ledger. Each has the files that come before the
/// script, and the statement that runs it as the function `script`.
macro_rules! ledger_forms {
    ($($name:ident: $($file:literal),* => $ending:literal;)+) => {
        $(const $name: (&str, &str) = (source!("ledger/base", "ledger/find" $(, $file)*), $ending);)+
    };
}

ledger_forms! {
    READS: => "return script()";
    SETS_TOKEN: "ledger/size", "ledger/sweep", "ledger/forget", "ledger/record", "ledger/restore", "ledger/lock" => "return change_lock(script, ARGV[1])";
    DELETES_TOKEN: "ledger/forget", "ledger/restore", "ledger/release" => "return release_lock(script)";
    SWAPS_TOKEN: "ledger/size", "ledger/sweep", "ledger/forget", "ledger/record", "ledger/restore", "ledger/lock" => "return change_lock(script, ARGV[2])";
    SETS_COUNT: "ledger/size", "ledger/sweep", "ledger/forget", "ledger/record", "ledger/restore", "ledger/lock", "ledger/fenced" => "return change_fenced(script)";
    SETS_SHARE: "ledger/size", "ledger/sweep", "ledger/forget", "ledger/record", "ledger/share" => "return change_share(script)";
}

/// Defines a static for each script, from its Lua files and the way in which it uses the ledger.
macro_rules! scripts {
    ($($name:ident: $($file:literal),+ $(=> $form:ident)?;)+) => {
        $(pub(crate) static $name: LazyLock<LuaScript> = LazyLock::new(|| {
            LuaScript::of(source!($($file),+))$(.add_ledger_form($form))?
        });)+
    };
}

scripts! {
    TAKE_FENCED: "take_fenced" => SETS_COUNT;
    TAKE_SHARED: "format/base", "format/lock", "format/queue", "shared/clock", "shared/take", "shared/share" => SETS_SHARE;
    RAISE: "raise" => SETS_COUNT;
    EXTEND: "extend" => SETS_TOKEN;
    EXTEND_SHARED: "format/base", "format/lock", "shared/clock", "shared/extend", "shared/share" => SETS_SHARE;
    RELEASE: "release" => DELETES_TOKEN;
    RELEASE_AND_WAKE: "format/base", "format/lock", "format/queue", "queue/rule", "queue/release" => DELETES_TOKEN;
    RELEASE_SHARED: "format/base", "format/lock", "format/queue", "queue/rule", "shared/release" => SETS_SHARE;
    KEEP_SHARED: "format/base", "format/lock", "shared/clock", "shared/keep" => SETS_SHARE;
    BATCH: "batch/read", "batch/plain";
    LEDGER_BATCH: "ledger/base", "ledger/find", "ledger/sweep", "ledger/forget", "batch/read", "batch/ledger";
    TAKE_EACH_FENCED: "each/begin", "take_fenced", "each/end";
    TAKE_EACH_SHARED: "format/base", "format/lock", "format/queue", "shared/clock", "each/begin", "shared/take", "shared/share", "each/end";
    RELEASE_EACH_SHARED: "format/base", "format/lock", "format/queue", "queue/rule", "each/begin", "shared/release", "each/end";
    JOIN: "format/base", "format/lock", "format/queue", "queue/rule", "queue/join" => READS;
    READ: "format/base", "format/lock", "format/queue", "read" => READS;
    SWAP: "swap" => SWAPS_TOKEN;
    SET_MARKER: "format/base", "set_marker" => SETS_TOKEN;
    COUNT_FAILURE: "format/base", "format/lock", "count_failure";
    SET: "ledger/base", "ledger/find", "ledger/size", "ledger/sweep", "ledger/forget", "ledger/record", "ledger/restore", "ledger/set";
    CHECK: "ledger/base", "ledger/find", "ledger/get", "ledger/check";
    READ_MARKER: "format/base", "format/lock", "ledger/base", "ledger/find", "ledger/size", "ledger/sweep", "ledger/forget", "ledger/record",
        "ledger/restore", "ledger/lock", "ledger/get", "ledger/read_marker";
    MEASURE_LEDGER: "ledger/base", "ledger/size", "ledger/measure";
    BEGIN_LEDGER: "ledger/begin";
    TIDY_LEDGER: "ledger/base", "ledger/sweep", "ledger/tidy";
    CHECK_PERMISSIONS: "allowed";
    SUBSTITUTES: "substitutes";
}

/// The scripts that each connection loads.
pub(crate) static CALLED_BY_HASH: [&LazyLock<LuaScript>; 7] = [
    &READ,
    &TAKE_FENCED,
    &TAKE_SHARED,
    &RELEASE,
    &RELEASE_AND_WAKE,
    &RELEASE_SHARED,
    &JOIN,
];

/// The further scripts that are called by hash on a server with a ledger.
pub(crate) static CALLED_BY_HASH_WITH_LEDGER: [&LazyLock<LuaScript>; 6] = [
    &LEDGER_BATCH,
    &SET,
    &CHECK,
    &READ_MARKER,
    &EXTEND,
    &EXTEND_SHARED,
];

/// The script that executes this command; `None` if the command needs no script.
pub(crate) fn for_command(command: &Command) -> Option<&'static LuaScript> {
    match (without_ledger(command), command.action) {
        (script, _) if command.server.ledger.is_none() => script,
        (Some(script), _) => Some(script.with_ledger()),
        (None, Action::Take(_) | Action::Restore(_)) => Some(&SET),
        (None, Action::Check) => Some(&CHECK),
        (None, Action::ReadMarker) => Some(&READ_MARKER),
        (None, _) => None,
    }
}

fn without_ledger(command: &Command) -> Option<&'static LuaScript> {
    Some(match (command.action, command.token.is_shared()) {
        (Action::TakeFenced(_), _) => &TAKE_FENCED,
        (Action::TakeShared(..), _) | (Action::Restore(_), true) => &TAKE_SHARED,
        (Action::Restore(_), false) if command.sets_committed_marker() => &SET_MARKER,
        (Action::Raise { .. }, _) => &RAISE,
        (Action::Extend { .. }, false) => &EXTEND,
        (Action::Extend { .. }, true) => &EXTEND_SHARED,
        (Action::Release, false) => &RELEASE,
        (Action::ReleaseAndWake(_), false) => &RELEASE_AND_WAKE,
        (Action::Release | Action::ReleaseAndWake(_), true) => &RELEASE_SHARED,
        (Action::KeepFor(_), true) => &KEEP_SHARED,
        (Action::KeepFor(_) | Action::Swap(..), _) => &SWAP,
        (Action::Join(_), _) => &JOIN,
        (Action::CountFailure(_), _) => &COUNT_FAILURE,
        (Action::Take(_) | Action::Check | Action::ReadMarker, _) | (Action::Restore(_), false) => {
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
        let with_ledger = None;
        Self {
            text,
            hash,
            with_ledger,
        }
    }

    fn add_ledger_form(self, (start, ending): (&str, &str)) -> Self {
        let source = format!(
            "{start}local function script()\n{}\nend\n{ending}",
            self.text
        );
        let with_ledger = Some(Box::new(Self::of(&source)));
        Self {
            with_ledger,
            ..self
        }
    }

    /// The form for a server that can evict keys. `ledger/base.lua` has its further arguments.
    pub(crate) fn with_ledger(&self) -> &Self {
        self.with_ledger.as_deref().unwrap_or(self)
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
