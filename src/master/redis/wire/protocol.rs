//! Encodes lock commands as Redis commands, and parses their replies.

use ::redis::{Arg, Cmd, RedisError, RedisResult, Value, cmd};

use super::sanitize::sanitize;
use super::script::{self, LuaScript};
use super::server_error::ServerError;
use crate::core::Ttl;
use crate::format::{permits, value};
use crate::master::queue::Advice;
use crate::master::{Action, Answer, Command, Fault, LedgerParams, Reply};
use crate::runtime::log::log;

/// The script keeps fencing counters below this, as larger numbers are inexact in Lua and JSON.
const COUNT_LIMIT: i64 = 1 << 53;

/// Encodes a command. With `sends_source`, a script is sent with `EVAL` instead of `EVALSHA`.
pub(crate) fn encode(command: &Command, sends_source: bool) -> Cmd {
    match (script::for_command(command), command.action) {
        (None, Action::Take(ttl) | Action::Restore(ttl)) => set_if_free(command, ttl),
        (Some(script), _) => {
            let script = script.call(sends_source || !command.is_called_by_hash());
            let mut call = Cmd::with_capacity(9, script.1.len() + room_for_arguments(command));
            call.arg(script);
            match &command.server.ledger {
                Some(ledger) => add_arguments_with_ledger(&mut call, command, ledger),
                None => add_arguments(&mut call, command),
            }
            call
        }
        (None, _) => cmd("GET").arg(&*command.key_on_server()).take(),
    }
}

/// About how many bytes the keys and arguments of the command's script take.
fn room_for_arguments(command: &Command) -> usize {
    148 + 2 * command.key.len() + command.token.as_str().len()
}

/// `SET key token NX PX ttl`.
pub(crate) fn set_if_free(command: &Command, ttl: Ttl) -> Cmd {
    let mut set = Cmd::with_capacity(6, 52 + command.key.len() + command.token.as_str().len());
    set.arg(("SET", &*command.key_on_server(), command.token.as_str()));
    set.arg(("NX", "PX", command.key_life(ttl)));
    set
}

/// Encodes one call of a script that loops over these commands. All the commands must have the same
/// number of keys and arguments.
pub(crate) fn call_each<'a>(
    script: &LuaScript,
    commands: impl Iterator<Item = &'a Command>,
) -> Cmd {
    // Each command adds its key count, its keys and its arguments to `all`. The call lists all keys
    // first, and then all arguments.
    let mut all = Cmd::new();
    let mut runs = 0;
    for command in commands {
        add_arguments(&mut all, command);
        runs += 1;
    }
    let width = all.args_iter().len() / runs;
    let mut call = Cmd::with_capacity(4 + width * runs, script.text.len() + 256 * runs);
    let keys = key_count(&all);
    call.arg(script.call(true)).arg(keys * runs);
    for positions in [1..1 + keys, 1 + keys..width] {
        for (index, word) in all.args_iter().enumerate() {
            if let Arg::Simple(word) = word
                && positions.contains(&(index % width))
            {
                call.arg(word);
            }
        }
    }
    call.arg(runs);
    call
}

/// `CLIENT CACHING YES`: requests invalidations for the keys that the next command reads.
pub(crate) fn track_next_read() -> Cmd {
    let mut caching = cmd("CLIENT");
    caching.arg("CACHING").arg("YES");
    caching
}

/// Turns an error reply into `None`, for commands that a server may not know or allow. Only a
/// connection error stays an error.
pub(crate) fn none_if_refused(answer: RedisResult<Value>) -> RedisResult<Option<Value>> {
    match answer {
        Ok(value) => Ok(Some(value)),
        Err(error) if is_server_reply(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Like [`none_if_refused`], and logs a refusal.
pub(crate) fn log_if_refused(
    command: &Cmd,
    answer: RedisResult<Value>,
) -> RedisResult<Option<Value>> {
    if let Err(error) = &answer
        && is_server_reply(error)
    {
        log_refusal(&name(command), error);
    }
    none_if_refused(answer)
}

pub(crate) fn log_refusal(command: &str, error: &RedisError) {
    log!(
        DEBUG,
        cause = describe(error),
        "the server refused the optional command {command}"
    );
}

/// The command's name with its subcommand, and without arguments.
fn name(command: &Cmd) -> String {
    let mut words = command.args_iter().filter_map(|word| match word {
        Arg::Simple(word) => str::from_utf8(word).ok(),
        _ => None,
    });
    match (words.next().unwrap_or_default(), words.next()) {
        (name @ ("CLIENT" | "CONFIG" | "SCRIPT" | "SENTINEL"), Some(subcommand)) => {
            format!("{name} {subcommand}")
        }
        (name, _) => name.to_owned(),
    }
}

/// Like [`add_arguments`], with the ledger as the last key, and its arguments last.
fn add_arguments_with_ledger(script: &mut Cmd, command: &Command, ledger: &LedgerParams) {
    let mut own = Cmd::with_capacity(8, room_for_arguments(command));
    add_arguments(&mut own, command);
    let count = key_count(&own);
    let mut words = own.args_iter().skip(1).filter_map(|word| match word {
        Arg::Simple(word) => Some(word),
        _ => None,
    });
    script.arg(count + 1);
    for key in words.by_ref().take(count) {
        script.arg(key);
    }
    script.arg(&*ledger.key);
    for argument in words {
        script.arg(argument);
    }
    script.arg(ledger.arguments());
}

impl LedgerParams {
    /// The arguments that `ledger/base.lua` takes.
    pub(crate) fn arguments(&self) -> (&str, String, u8) {
        let room = self.room.map(|room| room.to_string()).unwrap_or_default();
        let birth = self.birth.as_deref().unwrap_or_default();
        (birth, room, self.is_before_6_2.into())
    }

    /// Reads up to so many members between two lexical bounds.
    pub(crate) fn range(&self, from: &[u8], to: &[u8], most: usize) -> Cmd {
        let (name, option) = match self.is_before_6_2 {
            true => ("ZRANGEBYLEX", None),
            false => ("ZRANGE", Some("BYLEX")),
        };
        let arguments = (&*self.key, from, to, option, "LIMIT", 0, most);
        cmd(name).arg(arguments).take()
    }
}

/// The number of keys, with which [`add_arguments`] has begun.
fn key_count(arguments: &Cmd) -> usize {
    let count = arguments.args_iter().next().and_then(|word| match word {
        Arg::Simple(word) => str::from_utf8(word).ok()?.parse().ok(),
        _ => None,
    });
    count.expect("the number of keys comes first")
}

/// Adds the number of keys, the keys and the arguments of the command's script.
fn add_arguments(script: &mut Cmd, command: &Command) {
    let key = &*command.key_on_server();
    let token = command.token.as_str();
    // The arguments of both counter scripts. `generation` is always set here, because a session
    // refuses fenced commands on a server without one. A `None` would add no argument.
    let counter = |number: u64, life: Ttl| {
        let generation = command.server.generation.as_deref();
        (
            2,
            key,
            command.counter(),
            token,
            number,
            life.as_millis(),
            generation,
        )
    };
    match command.action {
        Action::TakeFenced(ask) => script.arg(counter(command.key_life(ask.ttl), ask.life)),
        Action::Raise { count, life } => script.arg(counter(count, life)),
        Action::TakeShared(ttl, Some(client)) => {
            let arguments = (token, command.key_life(ttl), client.channel());
            script.arg((2, key, command.queue(), arguments))
        }
        Action::Extend { ttl, fixed, .. } if !command.token.is_shared() => {
            let fixed = fixed.map(|fixed| command.key_life(fixed));
            script.arg((1, key, token, command.key_life(ttl), fixed))
        }
        Action::Take(ttl)
        | Action::TakeShared(ttl, None)
        | Action::Restore(ttl)
        | Action::CountFailure(ttl)
        | Action::Extend { ttl, .. } => script.arg((1, key, token, command.key_life(ttl))),
        Action::ReleaseAndWake(client) => {
            let queue = command.queue_and_calls(&command.key);
            match permits::parse_key(&command.key).filter(|_| !command.token.is_shared()) {
                Some((semaphore, _)) => {
                    script.arg((5, key, &queue, &command.queue_and_calls(&semaphore)))
                }
                None => script.arg((3, key, &queue)),
            }
            .arg((token, client.channel()))
        }
        Action::KeepFor(ttl) => {
            let kept = command.token.min_hold_value();
            script.arg((1, key, token, kept, command.key_life(ttl)))
        }
        Action::Swap(ttl, swap) => {
            let life = command.key_life(swap.life(ttl));
            script.arg((1, key, swap.values(&command.token), life))
        }
        Action::Join(join) => {
            script.arg(2 + join.permits.max(1));
            if join.permits == 0 {
                script.arg(key);
            }
            for number in 0..join.permits {
                script.arg(&*permits::permit(key, number));
            }
            script.arg(&command.queue_and_calls(&command.key));
            script.arg((
                join.client_name.channel(),
                join.score,
                join.wanted,
                join.patience_millis,
            ))
        }
        _ => script.arg((1, key, token)),
    };
}

/// Parses the reply to a command. A reply that the command can't produce means that requests and
/// replies are out of step, which ends the connection.
pub(crate) fn parse_reply(command: &Command, answer: RedisResult<Value>) -> Reply {
    match (command.action, answer.and_then(Value::extract_error)) {
        (Action::Take(_) | Action::Restore(_), Ok(Value::Okay)) => Ok(Answer::Yes),
        (Action::Take(_) | Action::Restore(_), Ok(Value::Nil)) => Ok(Answer::No),
        (Action::TakeShared(..), Ok(Value::Int(2))) => Ok(Answer::No),
        (Action::TakeFenced(_), Ok(Value::Int(count))) => parse_count(count),
        (Action::TakeFenced(_) | Action::Raise { .. }, Ok(Value::Nil)) => Ok(Answer::No),
        (Action::ReleaseAndWake(_), Ok(Value::Int(2))) => Ok(Answer::WokeAnother),
        (Action::Join(_), Ok(Value::Nil)) => Ok(Answer::No),
        (Action::Join(_), Ok(value)) => parse_advice(&value),
        // These are replies to `SET … IFEQ`, which is used on a server without scripts, or come from
        // `change_lock` in `ledger/lock.lua`.
        (action, Ok(Value::Okay)) if may_be_conditional_set(action) => Ok(Answer::Yes),
        (action, Ok(Value::Nil)) if may_be_conditional_set(action) => Ok(Answer::No),
        (_, Ok(Value::Int(answer @ 0..=1))) if !never_replies_with_integer(command) => {
            Ok(match answer {
                0 => Answer::No,
                _ => Answer::Yes,
            })
        }
        (Action::Check, Ok(Value::BulkString(value)))
            if value == command.token.as_str().as_bytes() =>
        {
            Ok(Answer::Yes)
        }
        (Action::Check, Ok(Value::BulkString(_) | Value::Nil)) => Ok(Answer::No),
        (Action::ReadMarker, Ok(Value::Nil)) => Ok(Answer::Yes),
        (Action::ReadMarker, Ok(Value::BulkString(marker))) => {
            Ok(if value::Value::is_committed(&marker) {
                Answer::Committed
            } else {
                Answer::No
            })
        }
        (_, Ok(_)) => Err(mismatched_reply()),
        (action, Err(error)) => parse_error(action, &error),
    }
}

fn parse_advice(value: &Value) -> Reply {
    let items = value.as_sequence().unwrap_or_default();
    let number = |item: &Value| match item {
        Value::Int(number) => Some(*number),
        _ => None,
    };
    let numbers: Option<Vec<i64>> = items.iter().map(number).collect();
    let advice = numbers.and_then(|numbers| Advice::parse(&numbers));
    advice.map(Answer::Advice).ok_or_else(mismatched_reply)
}

/// The fault for a reply that can't belong to its command. The reply is not quoted, because it may
/// be an application's data.
fn mismatched_reply() -> Fault {
    Fault::broken("an answer to another command")
}

fn may_be_conditional_set(action: Action) -> bool {
    matches!(
        action,
        Action::Swap(..)
            | Action::Extend { .. }
            | Action::KeepFor(_)
            | Action::Release
            | Action::ReleaseAndWake(_)
    )
}

/// Whether the command replies like a plain `SET` or `GET`.
fn never_replies_with_integer(command: &Command) -> bool {
    match command.action {
        Action::Restore(_) => !command.token.is_shared(),
        action => matches!(action, Action::Take(_) | Action::Check | Action::ReadMarker),
    }
}

fn parse_count(count: i64) -> Reply {
    match u64::try_from(count) {
        Ok(exact) if count < COUNT_LIMIT => Ok(Answer::Counted(exact)),
        _ => Err(Fault::broken(format!(
            "a count that the script doesn't give: {count}"
        ))),
    }
}

fn parse_error(action: Action, error: &RedisError) -> Reply {
    let cause = describe(error).into();
    // `Raise` reads the lock's key first, so its `WRONGTYPE` may come from a read lock there rather
    // than from the counter.
    let is_counter_error = action.uses_counter() && !matches!(action, Action::Raise { .. });
    match ServerError::of(error) {
        // After a loss of data, only a new connection finds out when the server may vote again.
        None | Some(ServerError::Emptied) => Err(Fault::Broken { cause }),
        Some(ServerError::Counter) if action.uses_counter() => Err(Fault::Counter { cause }),
        Some(ServerError::WrongType) if is_counter_error => Err(Fault::Counter { cause }),
        // The key is not a lock at all, so its value is not the token.
        Some(ServerError::WrongType) => Ok(Answer::No),
        Some(_) => Err(Fault::Rejected { cause }),
    }
}

/// Whether the error is a reply from the server, so that the connection still works.
pub(crate) fn is_server_reply(error: &RedisError) -> bool {
    error.code().is_some()
}

/// The error as one short line. A server's error keeps its original wording.
pub(crate) fn describe(error: &RedisError) -> String {
    sanitize(error_text(error))
}

/// The error's text. An "unknown command" error quotes the arguments, which may include a password,
/// so they are cut off.
fn error_text(error: &RedisError) -> String {
    let mut text = match (error.code(), error.detail()) {
        (Some(code), Some(detail)) => format!("{code} {detail}"),
        _ => error.to_string(),
    };
    if let Some(arguments) = text.find(", with args") {
        text.truncate(arguments);
    }
    // Cut off the script's hash and line number, which mean nothing to a user.
    if let Some(place) = text
        .rfind(" script: ")
        .filter(|at| text[*at..].contains("on @user_script"))
    {
        text.truncate(place);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::token::Token;

    #[test]
    fn an_integer_is_no_answer_to_a_set() {
        for action in [Action::Take(Ttl::MIN), Action::Restore(Ttl::MIN)] {
            let command = Command::new(action, [1].into(), Token::none(false));
            assert_eq!(
                parse_reply(&command, Ok(Value::Int(1))),
                Err(mismatched_reply())
            );
        }
    }

    #[test]
    fn s16_a_count_that_is_not_exact_is_none() {
        assert_eq!(
            parse_count(COUNT_LIMIT - 1),
            Ok(Answer::Counted((1 << 53) - 1))
        );
        for count in [COUNT_LIMIT, i64::MAX, -1] {
            assert!(
                matches!(parse_count(count), Err(Fault::Broken { .. })),
                "{count}"
            );
        }
    }
}
