//! Observes the commands that masters execute, and passes them on to the checks and the coverage.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use redquorum::core::is_helper_key;

use crate::engine::clock::{ms, now};
use crate::engine::faults::Event;
use crate::engine::log::Exchange;
use crate::engine::network::{Packet, Set};
use crate::engine::server::ledger::LEDGER;
use crate::engine::server::resp::Reply;
use crate::engine::world::World;
use crate::workload::job::is_marker;

/// What the names of processes in queues begin with.
const PROCESS: &[u8] = b"redquorum:";

/// What is added to the token when a lock stays taken after its release.
const KEPT: &[u8] = b"-kept";

/// Whoever was told of a change, and asks within this time, was woken by it.
const WOKEN: Duration = ms(20);

/// How many arguments `ledger/base.lua` takes from the end.
const LEDGER_ARGUMENTS: usize = 3;

/// What was seen of the commands.
#[derive(Default)]
pub(crate) struct Traffic {
    extended: BTreeSet<Vec<u8>>,
    last: BTreeMap<(usize, i64), Last>,
    told: BTreeMap<(usize, i64), Duration>,
}

/// The last command of a connection.
struct Last {
    at: Duration,
    key: Vec<u8>,
    kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Take,
    Released,
    Other,
}

impl World {
    /// A master has sent a push to a connection.
    pub(crate) fn told(&self, master: usize, client: i64) {
        let told = &mut self.traffic.borrow_mut().told;
        told.insert((master, client), now());
    }

    /// A master has executed a command.
    pub(crate) fn executed(
        &self,
        master: usize,
        client: i64,
        packet: &Packet,
        words: Vec<Vec<u8>>,
        reply: &Reply,
    ) {
        if let Some(runs) = runs_of_batch(&words, reply) {
            self.saw("fenced or read locks were batched");
            for (words, reply) in runs {
                self.executed(master, client, packet, words, reply);
            }
            return;
        }
        if let Some(commands) = commands_of_batch(&words, reply) {
            self.saw("a batch was sent");
            for (words, reply) in commands {
                self.check_command(master, client, packet, &words, &reply);
            }
            return self.log_command(master, client, packet, &without_ledger(words), reply);
        }
        let words = without_ledger(words);
        let words = as_set(&words).unwrap_or(words);
        self.check_command(master, client, packet, &words, reply);
        self.log_command(master, client, packet, &words, reply);
    }

    fn check_command(
        &self,
        master: usize,
        client: i64,
        packet: &Packet,
        words: &[Vec<u8>],
        reply: &Reply,
    ) {
        if let Some(key) = key(words) {
            let is_extension =
                matches!(words, [_, _, keys, _, _, ttl, _] if keys == b"1" && is_number(ttl));
            self.waiters
                .borrow_mut()
                .sent(self, master, packet, key, is_extension);
        }
        self.jobs.borrow_mut().executed(packet, words);
        if is_halfway(words) {
            self.event(Event::Halfway, packet.client);
        }
        if !is_caching_request(words) && !words.get(1).is_some_and(|key| is_helper_key(key)) {
            let kind = self.observe(master, client, packet, words, reply);
            let key = key(words).unwrap_or_default().to_vec();
            let last = Last {
                at: now(),
                key,
                kind,
            };
            let mut traffic = self.traffic.borrow_mut();
            traffic.last.insert((master, client), last);
        }
    }

    fn log_command(
        &self,
        master: usize,
        client: i64,
        packet: &Packet,
        words: &[Vec<u8>],
        reply: &Reply,
    ) {
        let sender = packet.client;
        let exchange = Exchange(words, reply);
        let set = packet.set;
        self.tell(format_args!(
            "c{sender} to m{master} #{client} ({set:?}): {exchange}"
        ));
    }

    fn observe(
        &self,
        master: usize,
        client: i64,
        packet: &Packet,
        words: &[Vec<u8>],
        reply: &Reply,
    ) -> Kind {
        let words: Vec<&[u8]> = words.iter().map(|word| &**word).collect();
        match &*words {
            // The record has the lock's token, but is no write to the lock.
            [b"EVAL", _, _, key, ..] if is_marker(key) && key.ends_with(b":since") => {
                self.saw("a failed run was recorded");
            }
            // A read, with the ranks of the members.
            [b"EVAL", .., b"0", b"0" | b"511"] if !words.iter().any(|word| is_process(word)) => {
                self.late_writes.borrow_mut().read(packet.client, reply);
            }
            // The probe of a health check.
            [b"SET", _, _, b"XX"] => {}
            // A question about permissions.
            [b"EVAL", script, ..] if script.starts_with(b"local errors") => {}
            [b"SET", key, token, ..] => {
                self.observe_take(master, client, packet, key, token, reply);
                return Kind::Take;
            }
            [b"EVAL", .., calls, process, _, _, _]
                if is_helper_key(calls) && is_process(process) =>
            {
                self.saw("a process queued");
            }
            [b"EVAL", _, b"2", key, _, token, _, _] => {
                self.renewed(master, packet, key, token);
                if matches!(reply, Reply::Int(2)) {
                    self.saw("a share was refused because others waited");
                }
            }
            // A fenced acquisition, or the raise of its counter.
            [b"EVAL", _, b"2", key, _, token, _, _, _] => self.renewed(master, packet, key, token),
            [b"EVALSHA", ..] => self.saw("a script was not known"),
            [b"EVAL", _, b"3" | b"5", .., token, _] => {
                if matches!(reply, Reply::Int(2)) {
                    self.saw("a process woke the next");
                }
                return self.observe_release(master, packet, token, reply);
            }
            [b"EVAL", _, b"1", _, token] => {
                return self.observe_release(master, packet, token, reply);
            }
            [b"EVAL", _, b"1", _, marker, value, _]
                if marker.ends_with(KEPT) && value.ends_with(KEPT) =>
            {
                self.saw("a marker got its result");
            }
            [b"EVAL", _, b"1", _, token, value, _] if value.ends_with(KEPT) => {
                self.saw("a lock stayed taken after its release");
                self.late_writes
                    .borrow_mut()
                    .released(master, packet, token);
                // Some more releases may follow.
                let leases = &mut self.leases.borrow_mut();
                leases.released(master, token, Duration::MAX);
                if *reply == Reply::Int(1) {
                    leases.kept(master, token);
                }
            }
            // A detach or a resume.
            [b"EVAL", _, b"1", key, _, value, _] if !is_number(value) => {
                self.renewed(master, packet, key, value);
            }
            [b"EVAL", _, b"1", key, token, _] | [b"EVAL", _, b"1", key, token, _, _] => {
                self.extended(master, packet, key, token, reply);
                if self.setting.has_two_sets && packet.set == Set::Library {
                    self.saw("a lock was extended over the library's connection");
                }
                let extended = &mut self.traffic.borrow_mut().extended;
                extended.insert(token.to_vec());
            }
            [b"CLIENT", b"KILL", ..] => match reply {
                Reply::Int(1) => self.saw("a lost connection was killed"),
                Reply::Error(_) => self.saw("a lost connection could not be killed"),
                _ => {}
            },
            _ => {}
        }
        Kind::Other
    }

    fn observe_release(&self, master: usize, packet: &Packet, token: &[u8], reply: &Reply) -> Kind {
        self.late_writes
            .borrow_mut()
            .released(master, packet, token);
        if self.leases.borrow_mut().released(master, token, now()) {
            self.saw("a release was repeated");
            if self.setting.has_two_sets && packet.set == Set::Library {
                self.saw("a release was repeated over another connection");
            }
        }
        match reply {
            Reply::Int(1 | 2) => Kind::Released,
            _ => Kind::Other,
        }
    }

    fn observe_take(
        &self,
        master: usize,
        client: i64,
        packet: &Packet,
        key: &[u8],
        token: &[u8],
        reply: &Reply,
    ) {
        let is_copy = is_marker(key)
            && token.ends_with(KEPT)
            && self.late_writes.borrow().may_copy(packet.client, token);
        if !is_copy {
            self.renewed(master, packet, key, token);
        }
        if self.traffic.borrow().extended.contains(token) {
            self.saw("a key was given back");
        }
        if *reply == Reply::Okay && self.follows(master, client, key, Kind::Released) {
            self.saw("a lock was handed on within a process");
        }
        let told = self.traffic.borrow_mut().told.remove(&(master, client));
        if told.is_some_and(|told| told + WOKEN > now()) {
            self.saw("a waiter was woken");
        }
    }

    /// Whether the connection's last command was of this kind, at this very time.
    fn follows(&self, master: usize, client: i64, key: &[u8], kind: Kind) -> bool {
        let traffic = self.traffic.borrow();
        let last = traffic.last.get(&(master, client));
        last.is_some_and(|last| last.at == now() && last.key == key && last.kind == kind)
    }

    fn extended(&self, master: usize, packet: &Packet, key: &[u8], token: &[u8], reply: &Reply) {
        let is_refused = matches!(reply, Reply::Error(_));
        if !self.leases.borrow_mut().extended(master, token, is_refused) {
            self.renewed(master, packet, key, token);
        }
    }

    /// Where connections can't be killed, what strays may come after a release.
    fn renewed(&self, master: usize, packet: &Packet, key: &[u8], token: &[u8]) {
        if self.setting.no_kill || !self.leases.borrow_mut().renewed(master, key, token) {
            return;
        }
        self.saw("a release overtook a write");
        if !self
            .late_writes
            .borrow_mut()
            .written(master, packet, key, token)
        {
            let token = String::from_utf8_lossy(token);
            self.breaks(format!("S12: m{master} was sent {token} after its release"));
        }
    }
}

type Words = Vec<Vec<u8>>;

/// The command that a server without a ledger would get in place of this one.
fn without_ledger(mut words: Words) -> Words {
    let script = words.get(1).filter(|_| words[0] == b"EVAL");
    let script = script.map_or(Cow::Borrowed(""), |script| String::from_utf8_lossy(script));
    let is_set = script.contains("is_taken and redis.call('SET', KEYS[1], ARGV[1], 'NX'");
    let is_get = script.contains("local function get()");
    if !script.is_empty() && words.get(3).is_some_and(|key| key == LEDGER) {
        return vec![b"LEDGER".to_vec(), words.swap_remove(3)];
    } else if !script.contains("local ledger,") {
        return words;
    }
    let keys: usize = String::from_utf8_lossy(&words[2]).parse().unwrap();
    words.truncate(words.len() - LEDGER_ARGUMENTS);
    words.remove(2 + keys);
    words[2] = (keys - 1).to_string().into();
    let word = |text: &str| text.as_bytes().to_vec();
    match &words[3..] {
        [key, _] if is_get => vec![word("GET"), key.clone()],
        [key, token, ttl] if is_set => {
            vec![
                word("SET"),
                key.clone(),
                token.clone(),
                word("NX"),
                word("PX"),
                ttl.clone(),
            ]
        }
        _ => words,
    }
}

/// The `SET NX` that a call of `set_marker.lua` stands for.
fn as_set(words: &[Vec<u8>]) -> Option<Words> {
    let [eval, _, keys, key, value, ttl] = words else {
        return None;
    };
    let set: [&[u8]; 6] = [b"SET", key, value, b"NX", b"PX", ttl];
    (eval == b"EVAL" && keys == b"1" && value.ends_with(KEPT))
        .then(|| set.map(<[u8]>::to_vec).into())
}

/// The commands that one call of a script in `batch/` stands for, with their replies.
fn commands_of_batch(words: &[Vec<u8>], reply: &Reply) -> Option<Vec<(Words, Reply)>> {
    let [eval, script, count, rest @ ..] = words else {
        return None;
    };
    let script = String::from_utf8_lossy(script);
    if eval != b"EVAL" || !script.contains("local action, millis") {
        return None;
    }
    let count: usize = String::from_utf8_lossy(count).parse().ok()?;
    let (keys, arguments) = rest.split_at(count);
    let locks = count - usize::from(script.contains("local ledger,"));
    let millis = arguments.get(locks + 1).map_or(&[][..], |millis| millis);
    let command = |index: usize| {
        let (key, token) = (&*keys[index], &*arguments[index]);
        let (words, yes, no): (&[&[u8]], _, _) = match &*arguments[locks] {
            b"take" => (
                &[b"SET", key, token, b"NX", b"PX", millis],
                Reply::Okay,
                Reply::Nil,
            ),
            b"extend" => (
                &[b"EVAL", b"run", b"1", key, token, millis, millis],
                Reply::Int(1),
                Reply::Int(0),
            ),
            b"release" => (
                &[b"EVAL", b"run", b"1", key, token],
                Reply::Int(1),
                Reply::Int(0),
            ),
            _ => (&[b"GET", key], Reply::Bulk(token.to_vec()), Reply::Nil),
        };
        let reply = match reply {
            Reply::Bulk(digits) if digits[index] == b'1' => yes,
            Reply::Bulk(_) => no,
            refusal => refusal.clone(),
        };
        (words.iter().map(|word| word.to_vec()).collect(), reply)
    };
    Some((0..locks).map(command).collect())
}

/// The commands that one call of `each/` stands for, with their replies.
fn runs_of_batch<'a>(words: &[Vec<u8>], reply: &'a Reply) -> Option<Vec<(Words, &'a Reply)>> {
    let [eval, script, count, rest @ .., runs] = words else {
        return None;
    };
    script
        .strip_suffix(b"return replies")
        .filter(|_| eval == b"EVAL")?;
    let runs: usize = String::from_utf8_lossy(runs).parse().ok()?;
    let count: usize = String::from_utf8_lossy(count).parse().ok()?;
    let (keys, args) = rest.split_at(count);
    let head = [
        eval.clone(),
        b"run".to_vec(),
        (count / runs).to_string().into(),
    ];
    let each = keys
        .chunks(count / runs)
        .zip(args.chunks(args.len() / runs))
        .enumerate();
    let each = each.map(|(index, (keys, args))| match reply {
        Reply::Array(replies) => ([&head, keys, args].concat(), &replies[index]),
        refusal => ([&head, keys, args].concat(), refusal),
    });
    Some(each.collect())
}

/// The acquisition or commit of a marker, or a swap to a ticket.
fn is_halfway(words: &[Vec<u8>]) -> bool {
    match words {
        [set, key, value, ..] if set == b"SET" => is_marker(key) && !value.ends_with(KEPT),
        [eval, _, _, key, _, value, _] if eval == b"EVAL" => {
            value.ends_with(b"-ticket") || is_marker(key) && value.ends_with(KEPT)
        }
        _ => false,
    }
}

fn is_number(word: &[u8]) -> bool {
    word.iter().all(u8::is_ascii_digit)
}

fn is_process(word: &[u8]) -> bool {
    word.starts_with(PROCESS) && !word.starts_with(b"redquorum:resume:")
}

/// `CLIENT CACHING` asks to track what the next command reads, so it is a part of that command.
fn is_caching_request(words: &[Vec<u8>]) -> bool {
    matches!(words, [client, caching, ..] if client == b"CLIENT" && caching == b"CACHING")
}

fn key(words: &[Vec<u8>]) -> Option<&[u8]> {
    let index = match &**words.first()? {
        b"SET" | b"GET" => 1,
        b"EVAL" | b"EVALSHA" => 3,
        _ => return None,
    };
    words.get(index).map(|key| &**key)
}
