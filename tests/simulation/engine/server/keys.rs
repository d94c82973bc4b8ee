//! The commands that read and change keys: those that scripts can call, too.

use std::collections::BTreeMap;
use std::iter;
use std::ops::{Bound, RangeInclusive};

use super::replication::WRITES;
use super::resp::Reply;
use super::sorted_set::SortedSet;
use super::store::{Entry, Value};
use super::{Call, Server, not_a_number, number, text};

impl Server {
    /// Executes a command that scripts can call too.
    pub(crate) fn call(&mut self, call: Call, words: &[Vec<u8>]) -> Reply {
        let Some((name, args)) = words.split_first() else {
            return Reply::error("ERR empty command");
        };
        let command = text(name).to_ascii_uppercase();
        if let Some(refusal) = self.refusal(&command) {
            return refusal;
        }
        self.memory.has_written |= WRITES.contains(&&*command);
        match (&*command, args) {
            ("PTTL", _) | ("PEXPIRE", [_, _, _]) if call.cannot_compare_ttls => {
                Reply::error("ERR The user executing the script can't run this command")
            }
            ("GET", [key]) => self.get(call, key),
            ("MGET", keys @ [_, ..]) => {
                let value = |key: &Vec<u8>| match self.get(call, key) {
                    Reply::Error(_) => Reply::Nil,
                    value => value,
                };
                Reply::Array(keys.iter().map(value).collect())
            }
            ("SET", [key, value, options @ ..]) => self.set(call, key, value, options),
            ("DEL", keys @ [_, ..]) => self.del(call, keys),
            ("PEXPIRE", [key, millis]) => match number(millis) {
                Some(millis) => self.expire_at(call, key, call.now as i64 + millis),
                None => not_a_number(),
            },
            ("PEXPIRE", [key, millis, option]) if option == b"GT" => match (
                number(millis),
                self.store
                    .get(key, call.now)
                    .and_then(|entry| entry.expires),
            ) {
                (None, _) => not_a_number(),
                (Some(millis), Some(ends)) if call.now as i64 + millis > ends as i64 => {
                    self.expire_at(call, key, call.now as i64 + millis)
                }
                _ => Reply::Int(0),
            },
            ("PEXPIREAT", [key, time]) => match number(time) {
                Some(time) => self.expire_at(call, key, time),
                None => not_a_number(),
            },
            ("PERSIST", [key]) => self.persist(call, key),
            ("STRLEN", [key]) => match self.get(call, key) {
                Reply::Bulk(text) => Reply::Int(text.len() as i64),
                Reply::Nil => Reply::Int(0),
                error => error,
            },
            ("PTTL", [key]) => self.pttl(call, key),
            ("EXISTS", keys @ [_, ..]) => {
                let found = keys.iter().filter(|key| self.read(call, key).is_some());
                Reply::Int(found.count() as i64)
            }
            ("TYPE", [key]) => Reply::Simple(match self.read(call, key) {
                None => "none",
                Some(Value::Text(_)) => "string",
                Some(Value::Set(_)) => "zset",
                Some(Value::Hash(_)) => "hash",
            }),
            ("TIME", []) => {
                let seconds = call.now / 1000;
                let micros = call.now % 1000 * 1000;
                let words = [seconds, micros].map(|number| Reply::bulk(&number.to_string()));
                Reply::Array(words.into())
            }
            (
                "ZADD" | "ZREM" | "ZSCORE" | "ZCARD" | "ZRANGE" | "ZRANGEBYSCORE"
                | "ZREMRANGEBYSCORE",
                _,
            ) => self.of_set(call, words).unwrap_or_else(|error| error),
            ("HGETALL", [key]) => match self.read(call, key) {
                None => Reply::Array(Vec::new()),
                Some(Value::Hash(fields)) => {
                    let pair = |(field, count): (_, i64)| {
                        [Reply::Bulk(field), Reply::bulk(&count.to_string())]
                    };
                    Reply::Array(fields.into_iter().flat_map(pair).collect())
                }
                Some(_) => wrong_type(),
            },
            ("HINCRBY", [key, field, step]) => match number(step) {
                Some(step) => self.increment(call, key, field, step),
                None => not_a_number(),
            },
            // Only for a prefix, and all in one page.
            ("SCAN", [_, _, _, _, pattern]) => {
                let mut prefix = pattern[..pattern.len() - 1].to_vec();
                prefix.retain(|byte| *byte != b'\\');
                let keys = self.store.living(call.now).map(|(key, _)| key);
                let keys = keys.filter(|key| key.starts_with(&prefix)).cloned();
                Reply::Array(vec![
                    Reply::bulk("0"),
                    Reply::Array(keys.map(Reply::Bulk).collect()),
                ])
            }
            ("PUBLISH", [channel, text]) => self.publish(channel, text),
            ("GET" | "SET" | "DEL" | "PEXPIRE" | "PTTL" | "EVAL" | "EVALSHA", _) => {
                let name = text(name).to_ascii_lowercase();
                Reply::error(format!(
                    "ERR wrong number of arguments for '{name}' command"
                ))
            }
            ("CONFIG", _) => Reply::error("ERR This Redis command is not allowed from scripts"),
            _ => Reply::error(format!("ERR unknown command '{}'", text(name))),
        }
    }

    fn get(&mut self, call: Call, key: &[u8]) -> Reply {
        match self.read(call, key) {
            Some(Value::Text(text)) => Reply::Bulk(text),
            Some(_) => wrong_type(),
            None => Reply::Nil,
        }
    }

    /// The value of a key, of which the client is told if it is to be.
    fn read(&mut self, call: Call, key: &[u8]) -> Option<Value> {
        self.expire_key(key, call);
        self.is_read(key, call);
        let entry = self.store.get(key, call.now);
        entry.map(|entry| entry.value.clone())
    }

    fn increment(&mut self, call: Call, key: &[u8], field: &[u8], step: i64) -> Reply {
        self.expire_key(key, call);
        let (mut fields, expires) = match self.store.get(key, call.now).cloned() {
            None => (BTreeMap::new(), None),
            Some(Entry {
                value: Value::Hash(fields),
                expires,
            }) => (fields, expires),
            Some(_) => return wrong_type(),
        };
        let count = match fields.get(field) {
            Some(count) if self.options.ignores_raises && step != 1 => *count,
            count => count.unwrap_or(&0) + step,
        };
        fields.insert(field.to_vec(), count);
        let value = Value::Hash(fields);
        self.store.set(key, Entry { value, expires });
        self.changed(key, Some(call.client));
        Reply::Int(count)
    }

    fn of_set(&mut self, call: Call, words: &[Vec<u8>]) -> Result<Reply, Reply> {
        let words: Vec<&[u8]> = words.iter().map(|word| &**word).collect();
        Ok(match &*words {
            [b"ZADD", key, b"XX", _, b""] => self.change_set(call, key, |_| 0)?,
            [b"ZADD", key, pairs @ ..] => {
                let pair = |pair: &[&[u8]]| Some((number(pair[0])?, pair.get(1)?.to_vec()));
                let pairs: Option<Vec<_>> = pairs.chunks(2).map(pair).collect();
                let pairs = pairs.ok_or_else(not_a_number)?;
                self.change_set(call, key, |set| {
                    let add = |(score, member): &(i64, Vec<u8>)| i64::from(set.add(member, *score));
                    pairs.iter().map(add).sum()
                })?
            }
            [b"ZREM", key, members @ ..] => self.change_set(call, key, |set| {
                members
                    .iter()
                    .map(|member| i64::from(set.remove(member)))
                    .sum()
            })?,
            [
                b"ZRANGE",
                key,
                [b'[' | b'(', ..],
                [b'(', end @ ..],
                b"BYLEX",
                limit @ ..,
            ] => {
                let most = limit.last().and_then(|most| number(most));
                let start = match words[2] {
                    [b'[', start @ ..] => Bound::Included(start),
                    start => Bound::Excluded(&start[1..]),
                };
                let set = self.read_set(call, key)?;
                let within = set.by_name(start).take_while(|(member, _)| *member < end);
                let most = most.map_or(usize::MAX, |most| most as usize);
                members(&Vec::from_iter(within.take(most)), &[])
            }
            [b"ZREMRANGEBYSCORE", key, least, most] => {
                let range = scores(least, most)?;
                self.change_set(call, key, |set| set.remove_all(&range))?
            }
            [b"ZSCORE", key, member] => match self.read_set(call, key)?.score(member) {
                Some(score) => Reply::bulk(&score.to_string()),
                None => Reply::Nil,
            },
            [b"ZCARD", key] => Reply::Int(self.read_set(call, key)?.len() as i64),
            [b"ZRANGE", key, first, last, with_scores @ ..]
                if with_scores.iter().all(|word| word == b"WITHSCORES") =>
            {
                let (first, last) = number(first).zip(number(last)).ok_or_else(not_a_number)?;
                let set = self.read_set(call, key)?;
                // A negative rank counts from the end.
                let rank = |rank: i64| rank + if rank < 0 { set.len() as i64 } else { 0 };
                let (start, end) = (rank(first).max(0), (rank(last) + 1).max(0));
                let all = set.in_order();
                members(
                    all.iter().take(end as usize).skip(start as usize),
                    with_scores,
                )
            }
            [b"ZRANGEBYSCORE", key, least, most, with_scores @ ..] => {
                let range = scores(least, most)?;
                let set = self.read_set(call, key)?;
                let all = set.in_order();
                let within = all.iter().filter(|(_, score)| range.contains(score));
                members(within, with_scores)
            }
            _ => Reply::error("ERR not simulated: this command of sets"),
        })
    }

    fn read_set(&mut self, call: Call, key: &[u8]) -> Result<SortedSet, Reply> {
        match self.read(call, key) {
            Some(Value::Set(set)) => Ok(set),
            Some(_) => Err(wrong_type()),
            None => Ok(SortedSet::default()),
        }
    }

    /// Changes a set, which is there for as long as it has members; says what the change says.
    fn change_set(
        &mut self,
        call: Call,
        key: &[u8],
        change: impl FnOnce(&mut SortedSet) -> i64,
    ) -> Result<Reply, Reply> {
        self.expire_key(key, call);
        let (mut set, expires) = match self.store.get(key, call.now).cloned() {
            None => (SortedSet::default(), None),
            Some(Entry {
                value: Value::Set(set),
                expires,
            }) => (set, expires),
            Some(_) => return Err(wrong_type()),
        };
        let before = set.clone();
        let said = change(&mut set);
        if set != before {
            if set.is_empty() {
                self.store.remove(key);
            } else {
                let value = Value::Set(set);
                self.store.set(key, Entry { value, expires });
            }
            self.changed(key, Some(call.client));
        }
        Ok(Reply::Int(said))
    }

    fn set(&mut self, call: Call, key: &[u8], value: &[u8], options: &[Vec<u8>]) -> Reply {
        // What it can't understand never gets as far as to look for the key.
        let options = match SetOptions::parse(options) {
            Ok(options) => options,
            Err(reply) => return reply,
        };
        self.expire_key(key, call);
        let taken = self.store.get(key, call.now);
        let is_ignored = |entry: &Entry| match entry.value {
            Value::Text(_) | Value::Hash(_) => self.options.ignores_nx,
            Value::Set(_) => self.options.ignores_nx || self.options.overwrites_sets,
        };
        if options.if_present && taken.is_none() {
            return Reply::Nil;
        }
        if options.if_absent && taken.is_some_and(|entry| !is_ignored(entry)) {
            return Reply::Nil;
        }
        let entry = Entry {
            value: Value::Text(value.to_vec()),
            expires: options.millis.map(|millis| call.now + millis),
        };
        self.store.set(key, entry);
        self.changed(key, Some(call.client));
        Reply::Okay
    }

    fn del(&mut self, call: Call, keys: &[Vec<u8>]) -> Reply {
        let mut removed = 0;
        for key in keys {
            self.expire_key(key, call);
            if self.store.remove(key) {
                self.changed(key, Some(call.client));
                removed += 1;
            }
        }
        Reply::Int(removed)
    }

    fn expire_at(&mut self, call: Call, key: &[u8], time: i64) -> Reply {
        self.expire_key(key, call);
        let Some(entry) = self.store.get(key, call.now).cloned() else {
            return Reply::Int(0);
        };
        if time <= call.now as i64 {
            self.store.remove(key);
        } else {
            let expires = Some(time as u64);
            self.store.set(key, Entry { expires, ..entry });
        }
        self.changed(key, Some(call.client));
        Reply::Int(1)
    }

    fn persist(&mut self, call: Call, key: &[u8]) -> Reply {
        self.expire_key(key, call);
        let entry = self.store.get(key, call.now);
        let Some(mut entry) = entry.filter(|entry| entry.expires.is_some()).cloned() else {
            return Reply::Int(0);
        };
        entry.expires = None;
        self.store.set(key, entry);
        self.changed(key, Some(call.client));
        Reply::Int(1)
    }

    fn pttl(&mut self, call: Call, key: &[u8]) -> Reply {
        self.expire_key(key, call);
        self.is_read(key, call);
        Reply::Int(match self.store.get(key, call.now) {
            None => -2,
            Some(entry) => entry
                .expires
                .map_or(-1, |expires| (expires - call.now) as i64),
        })
    }
}

#[derive(Default)]
struct SetOptions {
    if_absent: bool,
    if_present: bool,
    millis: Option<u64>,
}

impl SetOptions {
    fn parse(words: &[Vec<u8>]) -> Result<Self, Reply> {
        let mut options = Self::default();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            match &*text(word).to_ascii_uppercase() {
                "NX" => options.if_absent = true,
                "XX" => options.if_present = true,
                "PX" => match words.next().map(|millis| number(millis)) {
                    Some(Some(millis)) if millis > 0 => options.millis = Some(millis as u64),
                    Some(Some(_)) => {
                        return Err(Reply::error("ERR invalid expire time in 'set' command"));
                    }
                    Some(None) => return Err(not_a_number()),
                    None => return Err(Reply::error("ERR syntax error")),
                },
                _ => return Err(Reply::error("ERR syntax error")),
            }
        }
        Ok(options)
    }
}

/// Members of a set, with their scores if that is asked for.
fn members<'a>(
    some: impl IntoIterator<Item = &'a (&'a [u8], i64)>,
    with_scores: &[&[u8]],
) -> Reply {
    let words = some.into_iter().flat_map(|(member, score)| {
        let score = (!with_scores.is_empty()).then(|| Reply::bulk(&score.to_string()));
        iter::once(Reply::Bulk(member.to_vec())).chain(score)
    });
    Reply::Array(words.collect())
}

/// The scores from one to another. One behind a bracket is not among them.
fn scores(least: &[u8], most: &[u8]) -> Result<RangeInclusive<i64>, Reply> {
    let score = |word: &[u8], inwards: i64| match word {
        b"-inf" => Some(i64::MIN),
        b"+inf" => Some(i64::MAX),
        [b'(', score @ ..] => Some(number(score)? + inwards),
        score => number(score),
    };
    let least = score(least, 1);
    let most = score(most, -1);
    let range = least.zip(most).map(|(least, most)| least..=most);
    range.ok_or_else(|| Reply::error("ERR min or max is not a float"))
}

fn wrong_type() -> Reply {
    Reply::error("WRONGTYPE Operation against a key holding the wrong kind of value")
}
