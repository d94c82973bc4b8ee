//! Batches: the commands of many locks as one script call. A batch is what has queued up anyway; nothing waits for one to fill.
//!
//! `batch.lua` releases, extends or checks exclusive locks. The scripts of fenced and read locks run in a loop (`each/`).

use std::mem;
use std::ops::Range;
use std::sync::atomic::{AtomicU8, Ordering};

use ::redis::{Cmd, Value};

use crate::core::fnv1a;
use crate::master::redis::session::Queued;
use crate::master::redis::wire::protocol;
use crate::master::redis::wire::script::{self, BATCH, Source};
use crate::master::{Action, Command};

/// Fewer commands are cheaper one by one, because a batch carries its script.
const MIN_BATCH: usize = 3;

/// What a command does, in the order in which commands for different keys are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    /// A reclaim stays a plain `SET NX`, because a refused batch is sent again and a `SET` must not be (S7).
    Restore,
    /// With this TTL in milliseconds.
    Extend(u64),
    Release,
    ReleaseShared,
    Check,
    TakeFenced,
    TakeShared,
    /// Plain acquisitions, and whatever concerns queues.
    Other,
}

impl Class {
    fn of(command: &Command) -> Self {
        match command.action {
            Action::TakeFenced(_) => Class::TakeFenced,
            Action::TakeShared(_, Some(_)) => Class::TakeShared,
            Action::ReleaseAndWake(_) if command.token.is_shared() => Class::ReleaseShared,
            _ if command.token.is_shared() => Class::Other,
            Action::Restore(_) => Class::Restore,
            Action::Extend { ttl, .. } => Class::Extend(command.key_life(ttl)),
            Action::Release => Class::Release,
            Action::Check => Class::Check,
            _ => Class::Other,
        }
    }

    /// The script that runs this class's single-lock script in a loop.
    fn each(self) -> Option<&'static Source> {
        match self {
            Class::TakeFenced => Some(&script::TAKE_EACH_FENCED),
            Class::TakeShared => Some(&script::TAKE_EACH_SHARED),
            Class::ReleaseShared => Some(&script::RELEASE_EACH_SHARED),
            _ => None,
        }
    }
}

/// A set of kinds of batch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Batches(u8);

/// The calls of a pipeline, each a single command or a batch.
pub(super) struct Calls {
    /// The positions of the commands in the queue, in the order in which they are sent.
    order: Vec<usize>,
    /// The part of `order` that each call has.
    parts: Vec<Range<usize>>,
}

impl Calls {
    pub(super) fn len(&self) -> usize {
        self.parts.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &[usize]> {
        self.parts.iter().map(|part| &self.order[part.clone()])
    }
}

impl Batches {
    pub(super) const NONE: Self = Self(0);

    fn of(class: Class) -> Self {
        Self(match class {
            Class::Extend(_) => 1,
            Class::Release | Class::Check => 2,
            Class::ReleaseShared | Class::TakeFenced | Class::TakeShared => 4,
            Class::Restore | Class::Other => 0,
        })
    }

    fn allows(self, class: Class) -> bool {
        self.0 & Self::of(class).0 != 0
    }

    /// Groups the commands into calls.
    ///
    /// A holder's command may overtake commands for other keys, but none for its own (S7). Other commands overtake nothing. So
    /// `release a, take a, release b, take b` becomes `release [a, b], take a, take b`.
    pub(super) fn arrange(self, commands: &[Queued]) -> Calls {
        let class = |index: usize| Class::of(&commands[index].command);
        let alone = |place: usize| place..place + 1;
        let mut order = Vec::from_iter(0..commands.len());
        let batchable = order.iter().filter(|index| self.allows(class(**index)));
        if batchable.count() < MIN_BATCH {
            let parts = (0..order.len()).map(alone).collect();
            return Calls { order, parts };
        }
        let ranks = ranks(commands);
        order.sort_by_key(|index| ranks[*index]);
        // `batch.lua` reads all keys first, so a key may appear only once. The looping scripts allow repeats.
        let is_alike = |one: &usize, next: &usize| {
            class(*one) == class(*next)
                && (ranks[*one] == ranks[*next] || class(*one).each().is_some())
        };
        let (mut parts, mut end) = (Vec::with_capacity(order.len()), 0);
        for same in order.chunk_by(is_alike) {
            let part = end..end + same.len();
            end = part.end;
            match same.len() >= MIN_BATCH && self.allows(class(same[0])) {
                true => parts.push(part),
                false => parts.extend(part.map(alone)),
            }
        }
        Calls { order, parts }
    }
}

/// Which kinds of batch a connection uses: all, until a reply shows that single commands are cheaper.
#[derive(Default)]
pub(crate) struct Batching {
    given_up: AtomicU8,
}

impl Batching {
    pub(super) fn allowed(&self) -> Batches {
        Batches(!self.given_up.load(Ordering::Relaxed))
    }

    /// Splits a batch's reply into the reply that each command would have got alone. A failed command has `None`, and must be resent
    /// to get its error. Returns `None` if the reply is not from the script.
    pub(super) fn results<'a>(
        &self,
        batch: impl ExactSizeIterator<Item = &'a Command> + Clone,
        answer: Value,
    ) -> Option<Vec<Option<Value>>> {
        let (class, size) = (Class::of(batch.clone().next()?), batch.len());
        let (results, prefers_single) = match answer {
            Value::Array(replies) if class.each().is_some() => {
                let unless_failed = |reply| (reply != Value::Int(-1)).then_some(reply);
                let results: Vec<_> = replies.into_iter().map(unless_failed).collect();
                let has_failed = results.contains(&None);
                (results, has_failed)
            }
            Value::BulkString(text) if class.each().is_none() => {
                let digits = text.strip_suffix(b"!").unwrap_or(&text);
                let mut tokens = batch.map(|command| command.token.as_str());
                let alone = |digit: &u8| match (class, digit, tokens.next()?) {
                    (Class::Check, b'0', _) => Some(Value::Nil),
                    (Class::Check, b'1', token) => Some(Value::BulkString(token.into())),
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
            self.given_up
                .fetch_or(Batches::of(class).0, Ordering::Relaxed);
        }
        (results.len() == size).then_some(results)
    }
}

/// The sort key of each command. Its stage is later than that of the previous command for the same key.
fn ranks(commands: &[Queued]) -> Vec<(usize, Class)> {
    // A hash collision is harmless: it only keeps two commands in order.
    let keys: Vec<u64> = commands
        .iter()
        .map(|queued| fnv1a(&queued.command.key))
        .collect();
    let mut ranks: Vec<(usize, Class)> = Vec::with_capacity(commands.len());
    // Most keys come once. This filter spares them the search.
    let (mut last_stage, mut may_repeat) = (0, [false; 1024]);
    for (index, queued) in commands.iter().enumerate() {
        let earlier = match mem::replace(&mut may_repeat[keys[index] as usize % 1024], true) {
            true => &keys[..index],
            false => &[],
        };
        let previous = earlier.iter().rposition(|key| *key == keys[index]);
        let stage = previous.map_or(0, |previous| ranks[previous].0 + 1);
        last_stage = last_stage.max(stage);
        ranks.push(match Class::of(&queued.command) {
            Class::TakeFenced | Class::TakeShared | Class::Other => (last_stage, Class::Other),
            class => (stage, class),
        });
    }
    ranks
}

/// The call for one batch. It has the script in full, so that a flushed script cache can't reorder it.
pub(super) fn call<'a>(batch: impl ExactSizeIterator<Item = &'a Command> + Clone) -> Cmd {
    let first = batch.clone().next().expect("a batch is not empty");
    if let Some(script) = Class::of(first).each() {
        return protocol::call_each(script, batch);
    }
    let bytes =
        BATCH.text.len() + batch.len() * (first.key.len() + first.token.as_str().len() + 16);
    let mut call = Cmd::with_capacity(4 + 2 * batch.len(), bytes);
    call.arg(BATCH.call(true)).arg(batch.len());
    for command in batch.clone() {
        call.arg(&*command.key_on_server());
    }
    for command in batch {
        call.arg(command.token.as_str());
    }
    match Class::of(first) {
        Class::Extend(millis) => call.arg(millis),
        Class::Release => call.arg("release"),
        _ => call.arg("check"),
    };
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
        let queued = |(action, key): &(usize, u8)| Queued {
            command: Command::new(actions[*action], [*key].into(), Token::none(false)),
            reply: ReplyTo::nobody(),
        };
        let queue: Vec<_> = given.iter().map(queued).collect();
        let calls = Batching::default().allowed().arrange(&queue);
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
