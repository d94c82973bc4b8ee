//! A *batch* runs the commands of many locks in one script call. Only commands that are already
//! queued are batched, so no command is delayed to fill a batch.
//!
//! The scripts in `scripts/batch/` release, extend or check exclusive locks, and take them too if the
//! server has a ledger. For fenced and read locks without one, the script of a single lock runs in a
//! loop, between `scripts/each/begin.lua` and `scripts/each/end.lua`.

use std::mem;
use std::ops::Range;
use std::sync::atomic::{AtomicU8, Ordering};

use ::redis::{Cmd, Value};

use crate::core::fnv1a;
use crate::master::redis::session::QueuedCommand;
use crate::master::redis::wire::protocol;
use crate::master::redis::wire::script::{self, BATCH, LEDGER_BATCH, LuaScript};
use crate::master::{Action, Command, LedgerParams};

/// The smallest batch. Fewer commands are cheaper singly, as each batch sends its script's source.
const MIN_BATCH: usize = 3;

/// The kind of a command. Only commands of one class share a batch. Commands for different keys are
/// sorted in the order of these variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum CommandClass {
    /// Sets a holder's missing key again. This stays a plain `SET NX` and is never batched, because
    /// the commands of a refused batch are resent, and a `SET` must not be sent twice (S7).
    Restore,
    /// An extension to this TTL, in milliseconds.
    Extend(u64),
    Release,
    ReleaseShared,
    Check,
    /// An acquisition that needs a script anyway, for the ledger. It has this TTL, in milliseconds.
    Take(u64),
    TakeFenced,
    TakeShared,
    /// Commands that are never batched, such as a plain `SET NX` or joining a queue.
    Other,
}

impl CommandClass {
    fn of(command: &Command) -> Self {
        let ledger = command.server.ledger.as_ref();
        match command.action {
            // A batch gives each lock a copy, without regard to the ledger's size.
            _ if ledger.is_some_and(|ledger| ledger.room.is_some()) => CommandClass::Other,
            Action::Take(ttl) if ledger.is_some() => CommandClass::Take(command.key_life(ttl)),
            Action::TakeFenced(_) | Action::TakeShared(..) | Action::ReleaseAndWake(_)
                if ledger.is_some() =>
            {
                CommandClass::Other
            }
            Action::TakeFenced(_) => CommandClass::TakeFenced,
            Action::TakeShared(_, Some(_)) => CommandClass::TakeShared,
            Action::ReleaseAndWake(_) if command.token.is_shared() => CommandClass::ReleaseShared,
            _ if command.token.is_shared() => CommandClass::Other,
            Action::Restore(_) => CommandClass::Restore,
            Action::Extend { ttl, .. } => CommandClass::Extend(command.key_life(ttl)),
            Action::Release => CommandClass::Release,
            Action::Check => CommandClass::Check,
            _ => CommandClass::Other,
        }
    }

    /// The script that runs this class's single-lock script in a loop.
    fn looping_script(self) -> Option<&'static LuaScript> {
        match self {
            CommandClass::TakeFenced => Some(&script::TAKE_EACH_FENCED),
            CommandClass::TakeShared => Some(&script::TAKE_EACH_SHARED),
            CommandClass::ReleaseShared => Some(&script::RELEASE_EACH_SHARED),
            _ => None,
        }
    }
}

/// A bit set of the kinds of batch: extensions, releases and checks, looping scripts, and takes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct BatchKinds(u8);

/// The calls of a pipeline, each a single command or a batch.
pub(super) struct PipelineCalls {
    /// The positions of the commands in the queue, in the order in which they are sent.
    order: Vec<usize>,
    /// For each call, the range of `order` that holds its commands.
    call_ranges: Vec<Range<usize>>,
}

impl PipelineCalls {
    pub(super) fn len(&self) -> usize {
        self.call_ranges.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &[usize]> {
        self.call_ranges
            .iter()
            .map(|part| &self.order[part.clone()])
    }
}

impl BatchKinds {
    pub(super) const NONE: Self = Self(0);

    fn of(class: CommandClass) -> Self {
        Self(match class {
            CommandClass::Extend(_) => 1,
            CommandClass::Release | CommandClass::Check => 2,
            CommandClass::ReleaseShared | CommandClass::TakeFenced | CommandClass::TakeShared => 4,
            CommandClass::Take(_) => 8,
            CommandClass::Restore | CommandClass::Other => 0,
        })
    }

    fn allows(self, class: CommandClass) -> bool {
        self.0 & Self::of(class).0 != 0
    }

    /// Groups the commands into calls.
    ///
    /// A holder's command may overtake commands for other keys, but none for its own key (S7).
    /// Other commands overtake nothing. So `release a, take a, release b, take b` becomes `release
    /// [a, b], take a, take b`.
    pub(super) fn arrange(self, commands: &[QueuedCommand]) -> PipelineCalls {
        let class = |index: usize| CommandClass::of(&commands[index].command);
        let alone = |place: usize| place..place + 1;
        let mut order = Vec::from_iter(0..commands.len());
        let batchable = order.iter().filter(|index| self.allows(class(**index)));
        if batchable.count() < MIN_BATCH {
            let call_ranges = (0..order.len()).map(alone).collect();
            return PipelineCalls { order, call_ranges };
        }
        let sort_keys = sort_keys(commands);
        order.sort_by_key(|index| sort_keys[*index]);
        // A batch reads or writes all keys together, so a key may appear only once. The looping scripts
        // allow repeats.
        let is_alike = |one: &usize, next: &usize| {
            class(*one) == class(*next)
                && (sort_keys[*one] == sort_keys[*next] || class(*one).looping_script().is_some())
        };
        let mut call_ranges = Vec::with_capacity(order.len());
        let mut end = 0;
        for same in order.chunk_by(is_alike) {
            let part = end..end + same.len();
            end = part.end;
            if same.len() >= MIN_BATCH && self.allows(class(same[0])) {
                call_ranges.push(part)
            } else {
                call_ranges.extend(part.map(alone))
            }
        }
        PipelineCalls { order, call_ranges }
    }
}

/// The kinds of batch that a connection uses. A kind is disabled once single commands prove
/// cheaper.
#[derive(Default)]
pub(crate) struct BatchPolicy {
    disabled_kinds: AtomicU8,
}

impl BatchPolicy {
    pub(super) fn allowed(&self) -> BatchKinds {
        BatchKinds(!self.disabled_kinds.load(Ordering::Relaxed))
    }

    /// Splits a batch's reply into the reply that each command would have got alone. The entry of a
    /// failed command is `None`, and that command must be resent to get its error. The whole result
    /// is `None` if the reply can't have come from the script.
    pub(super) fn split_reply<'a>(
        &self,
        batch: impl ExactSizeIterator<Item = &'a Command> + Clone,
        answer: Value,
    ) -> Option<Vec<Option<Value>>> {
        let class = CommandClass::of(batch.clone().next()?);
        let size = batch.len();
        let (results, prefers_single) = match answer {
            Value::Array(replies) if class.looping_script().is_some() => {
                let unless_failed = |reply| (reply != Value::Int(-1)).then_some(reply);
                let results: Vec<_> = replies.into_iter().map(unless_failed).collect();
                let has_failed = results.contains(&None);
                (results, has_failed)
            }
            Value::BulkString(text) if class.looping_script().is_none() => {
                let digits = text.strip_suffix(b"!").unwrap_or(&text);
                let mut tokens = batch.map(|command| command.token.as_str());
                let alone = |digit: &u8| match (class, digit, tokens.next()?) {
                    (CommandClass::Check | CommandClass::Take(_), b'0', _) => Some(Value::Nil),
                    (CommandClass::Take(_), b'1', _) => Some(Value::Okay),
                    (CommandClass::Check, b'1', token) => Some(Value::BulkString(token.into())),
                    (_, b'0' | b'1', _) => Some(Value::Int((digit - b'0').into())),
                    _ => None,
                };
                let results: Option<_> = digits
                    .iter()
                    .map(alone)
                    .map(|value| value.map(Some))
                    .collect();
                (results?, digits.len() < text.len())
            }
            _ => return None,
        };
        if prefers_single {
            self.disabled_kinds
                .fetch_or(BatchKinds::of(class).0, Ordering::Relaxed);
        }
        (results.len() == size).then_some(results)
    }
}

/// The sort key of each command: a stage number and a class. A command gets a higher stage than the
/// previous command for the same key, so sorting keeps those two in order.
fn sort_keys(commands: &[QueuedCommand]) -> Vec<(usize, CommandClass)> {
    // A hash collision is harmless: it only keeps two commands in order.
    let keys: Vec<u64> = commands
        .iter()
        .map(|queued| fnv1a(&queued.command.key))
        .collect();
    let mut sort_keys: Vec<(usize, CommandClass)> = Vec::with_capacity(commands.len());
    let mut last_stage = 0;
    // Most keys occur only once. `may_repeat` is a small Bloom filter that saves the linear search
    // for an earlier command with the same key.
    let mut may_repeat = [false; 1024];
    for (index, queued) in commands.iter().enumerate() {
        let may_be_repeat = mem::replace(&mut may_repeat[keys[index] as usize % 1024], true);
        let earlier = if may_be_repeat { &keys[..index] } else { &[] };
        let previous = earlier.iter().rposition(|key| *key == keys[index]);
        let stage = previous.map_or(0, |previous| sort_keys[previous].0 + 1);
        last_stage = last_stage.max(stage);
        sort_keys.push(match CommandClass::of(&queued.command) {
            CommandClass::Take(_)
            | CommandClass::TakeFenced
            | CommandClass::TakeShared
            | CommandClass::Other => (last_stage, CommandClass::Other),
            class => (stage, class),
        });
    }
    sort_keys
}

/// Encodes one batch. Without a ledger that needs `EVAL`: after `NOSCRIPT` the commands would be resent,
/// and a later `SET NX` would overtake them. With one, all later commands get `NOSCRIPT` too.
pub(super) fn call<'a>(
    batch: impl ExactSizeIterator<Item = &'a Command> + Clone,
    sends_source: bool,
) -> Cmd {
    let first = batch.clone().next().expect("a batch is not empty");
    if let Some(script) = CommandClass::of(first).looping_script() {
        return protocol::call_each(script, batch);
    }
    let ledger = first.server.ledger.as_ref();
    let script = match ledger {
        Some(_) => LEDGER_BATCH.call(sends_source),
        None => BATCH.call(true),
    };
    let bytes = script.1.len() + batch.len() * (first.key.len() + first.token.as_str().len() + 16);
    let mut call = Cmd::with_capacity(9 + 2 * batch.len(), 128 + bytes);
    call.arg(script)
        .arg(batch.len() + usize::from(ledger.is_some()));
    for command in batch.clone() {
        call.arg(&*command.key_on_server());
    }
    call.arg(ledger.map(|ledger| &*ledger.key));
    for command in batch {
        call.arg(command.token.as_str());
    }
    match CommandClass::of(first) {
        CommandClass::Take(millis) => call.arg(("take", millis)),
        CommandClass::Extend(millis) => call.arg(("extend", millis)),
        CommandClass::Release => call.arg("release"),
        _ => call.arg("check"),
    };
    call.arg(ledger.map(LedgerParams::arguments));
    call
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;
    use crate::core::Ttl;
    use crate::format::token::Token;
    use crate::master::ReplyTo;

    const TAKE: usize = 0;
    const RELEASE: usize = 1;
    const RESTORE: usize = 2;
    const EXTEND: usize = 3;

    /// For each call, the indices of the given `(action, key)` pairs in it.
    fn arranged(given: &[(usize, u8)]) -> Vec<Vec<usize>> {
        let [taken, longer] = [1, 2].map(|seconds| Ttl::new(Duration::from_secs(seconds)).unwrap());
        let extend = |ttl| Action::Extend {
            ttl,
            fixed: None,
            voting_on: ttl,
        };
        let actions = [
            Action::Take(taken),
            Action::Release,
            Action::Restore(taken),
            extend(taken),
            extend(longer),
            Action::Check,
        ];
        let queued = |(action, key): &(usize, u8)| QueuedCommand {
            command: Command::new(actions[*action], [*key].into(), Token::none(false)),
            reply: ReplyTo::nobody(),
        };
        let queue: Vec<_> = given.iter().map(queued).collect();
        let calls = BatchPolicy::default().allowed().arrange(&queue);
        calls.iter().map(Vec::from).collect()
    }

    #[test]
    fn hand_overs_and_reclaims_are_batched() {
        let pairs =
            |first, second| arranged(&[0, 1, 2].map(|key| [(first, key), (second, key)]).concat());
        assert_eq!(pairs(RELEASE, TAKE), [&[0, 2, 4][..], &[1], &[3], &[5]]);
        assert_eq!(pairs(RESTORE, EXTEND), [&[0][..], &[2], &[4], &[1, 3, 5]]);
    }

    proptest! {
        #[test]
        fn s07_commands_for_one_key_keep_their_order(given in prop::collection::vec((0..6_usize, 0..12_u8), 0..65)) {
            let calls = arranged(&given);
            let order = calls.concat();
            prop_assert_eq!(order.len(), given.len());
            for (place, first) in order.iter().enumerate() {
                for overtaken in order[place..].iter().filter(|later| *later < first) {
                    prop_assert_ne!(given[*first].1, given[*overtaken].1);
                    prop_assert_ne!(given[*first].0, TAKE);
                }
            }
            for call in calls {
                prop_assert!(call.iter().all(|index| given[*index].0 == given[call[0]].0));
            }
        }
    }
}
