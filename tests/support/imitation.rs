//! Makes a real Redis look like another server, by editing requests, and its `INFO` on the way to
//! the client.

use std::net::SocketAddr;

use super::{relay, resp};

#[derive(Clone, Copy)]
pub struct Imitation {
    /// These fields are missing.
    without: &'static [&'static str],
    /// These fields are all zeros.
    zeros: &'static [&'static str],
    /// In place of each of these fields there is another line, which must not be longer.
    replaced: &'static [(&'static str, &'static str)],
    /// The request to send in place of this one, if any.
    rewrite: fn(&[&[u8]]) -> Option<redis::Cmd>,
}

impl Imitation {
    const REDIS: Self = Self::without(&[]);

    pub const DRAGONFLY: Self = Self {
        rewrite: with_numeric_scores,
        ..Self::without(&["run_id", "master_replid2", "server_time_usec"])
    };
    /// With `--cache_mode`.
    pub const DRAGONFLY_CACHE: Self = Self {
        replaced: &[
            ("maxmemory_policy", "maxmemory_policy:eviction"),
            ("maxmemory", "maxmemory:9"),
        ],
        ..Self::DRAGONFLY
    };
    pub const GARNET: Self = Self {
        replaced: &[("redis_git_sha1", "garnet_version:1.0.0")],
        ..Self::zeros(&["master_replid"])
    };
    pub const KVROCKS: Self = Self {
        replaced: &[("redis_build_id", "kvrocks_version:2.14.0")],
        ..Self::without(&["run_id", "master_replid", "master_replid2"])
    };
    /// KeyDB numbers its versions from 6.3, which Redis never had.
    pub const KEYDB: Self = Self {
        replaced: &[("redis_version", "redis_version:6.3.4")],
        ..Self::REDIS
    };
    /// The role does not fit into its own line.
    pub const KEYDB_ACTIVE_REPLICA: Self = Self {
        replaced: &[("redis_build_id", "role:active-replica")],
        ..Self::without(&["role"])
    };
    pub const UPSTASH: Self = Self {
        replaced: &[("redis_build_id", "upstash_version:1.14.1")],
        ..Self::REDIS
    };
    pub const REDIS_6_0: Self = Self {
        replaced: &[("redis_version", "redis_version:6.0.9")],
        rewrite: without_new_ranges,
        ..Self::without(&["server_time_usec"])
    };
    pub const REDIS_6_2_6: Self = Self {
        replaced: &[("redis_version", "redis_version:6.2.6")],
        ..Self::REDIS
    };
    pub const REDIS_6_2_7: Self = Self {
        replaced: &[("redis_version", "redis_version:6.2.7")],
        ..Self::REDIS
    };
    /// A sharded database of Redis Software, where `DEL` and `MGET` may cross slots, but no script.
    pub const SHARDED: Self = Self {
        rewrite: in_one_slot,
        ..Self::REDIS
    };

    /// Such a database that compares slots, and takes the text in a key's last braces for its hash tag.
    pub const STANDARD_HASHING: Self = Self {
        rewrite: in_one_slot_by_last_braces,
        ..Self::REDIS
    };

    /// Such a database with the `INFO` of Redis Cloud 6, whose uptime can count from 1970.
    pub const REDIS_CLOUD: Self = Self {
        without: &[
            "uptime_in_seconds",
            "master_replid",
            "master_replid2",
            "repl_backlog_active",
        ],
        replaced: &[("redis_build_id", "uptime_in_seconds:1700000000")],
        ..Self::SHARDED
    };

    pub const fn without(fields: &'static [&'static str]) -> Self {
        Self {
            without: fields,
            zeros: &[],
            replaced: &[],
            rewrite: |_| None,
        }
    }

    pub const fn rewriting(rewrite: fn(&[&[u8]]) -> Option<redis::Cmd>) -> Self {
        Self {
            rewrite,
            ..Self::REDIS
        }
    }

    pub const fn zeros(fields: &'static [&'static str]) -> Self {
        Self {
            zeros: fields,
            ..Self::REDIS
        }
    }

    /// Listens at the returned address until the runtime ends.
    pub async fn in_front_of(self, server: SocketAddr) -> SocketAddr {
        let edit_request = move |frame: &mut Vec<u8>| {
            if let Some(other) = (self.rewrite)(&resp::words(frame)) {
                *frame = other.get_packed_command();
            }
        };
        let edit_reply = move |frame: &mut Vec<u8>| {
            let lines = frame.split_mut(|byte| b"\r\n".contains(byte));
            lines.for_each(|line| self.edit(line));
        };
        relay::in_front_of(server, edit_request, edit_reply).await
    }

    /// Keeps the length, so that the frame stays valid.
    fn edit(self, line: &mut [u8]) {
        let is = |field: &str| line.starts_with(format!("{field}:").as_bytes());
        if self.without.iter().any(|field| is(field)) {
            line.fill(b'#');
        } else if let Some(field) = self.zeros.iter().find(|field| is(field)) {
            line[field.len() + 1..].fill(b'0');
        } else if let Some((_, other)) = self.replaced.iter().find(|(field, _)| is(field)) {
            line.fill(b' ');
            line[..other.len()].copy_from_slice(other.as_bytes());
        }
    }
}

fn refusal(error: &str) -> redis::Cmd {
    let script = "return redis.error_reply(ARGV[1])";
    redis::cmd("EVAL").arg((script, 0, error)).take()
}

/// Refuses a script whose keys have different hash tags.
fn in_one_slot(words: &[&[u8]]) -> Option<redis::Cmd> {
    refuse_unless_alike(words, |key| {
        let tag = key
            .split_once('{')
            .and_then(|(_, rest)| rest.split_once('}'));
        tag.map_or(key, |(tag, _)| tag).to_owned()
    })
}

fn in_one_slot_by_last_braces(words: &[&[u8]]) -> Option<redis::Cmd> {
    refuse_unless_alike(words, |key| {
        let tag = key
            .rsplit_once('}')
            .and_then(|(rest, _)| rest.rsplit_once('{'));
        let bytes = tag.map_or(key, |(_, tag)| tag).bytes();
        let crc16 = bytes.fold(0, |sum: u16, byte| {
            let step = |sum: u16, _| (sum << 1) ^ ((sum >> 15) * 0x1021);
            (0..8).fold(sum ^ (u16::from(byte) << 8), step)
        });
        crc16 % 16_384
    })
}

/// Refuses a script unless `slot` is the same for all its keys.
fn refuse_unless_alike<T: PartialEq>(words: &[&[u8]], slot: fn(&str) -> T) -> Option<redis::Cmd> {
    let [b"EVAL" | b"EVALSHA", _, count, rest @ ..] = words else {
        return None;
    };
    let keys = &rest[..String::from_utf8_lossy(count).parse().unwrap()];
    let tag = |key: &[u8]| slot(&String::from_utf8_lossy(key));
    let other = keys.iter().find(|key| tag(key) != tag(keys[0]))?;
    let other = String::from_utf8_lossy(other);
    Some(refusal(&format!(
        "CROSSSLOT Keys in request don't hash to the same slot (violating-key='{other}')"
    )))
}

/// Refuses the options that `ZRANGE` got in Redis 6.2. Scripts must come in full for that.
fn without_new_ranges(words: &[&[u8]]) -> Option<redis::Cmd> {
    const PRELUDE: &[u8] = b"local real = redis
        local function old(call) return function(...)
          local name, _, _, _, option = ...
          if name == 'ZRANGE' and option and option ~= 'WITHSCORES' then error('ERR syntax error') end
          return call(...)
        end end
        local redis = {call = old(real.call), pcall = old(real.pcall), error_reply = real.error_reply}
        ";
    match words {
        [b"ZRANGE", _, _, _, option, ..] if *option != b"WITHSCORES" => {
            Some(refusal("ERR syntax error"))
        }
        _ => with_prelude(PRELUDE, words),
    }
}

/// Gives scripts the scores of sorted sets as numbers. Scripts must come in full for that.
fn with_numeric_scores(words: &[&[u8]]) -> Option<redis::Cmd> {
    const PRELUDE: &[u8] = b"local real = redis
        local function numeric(call) return function(...)
          local reply = call(...)
          if select(select('#', ...), ...) == 'WITHSCORES' then
            for index = 2, #reply, 2 do reply[index] = tonumber(reply[index]) end
          end
          return ... == 'ZSCORE' and tonumber(reply or '') or reply
        end end
        local redis = {call = numeric(real.call), pcall = numeric(real.pcall), error_reply = real.error_reply}
        ";
    with_prelude(PRELUDE, words)
}

fn with_prelude(prelude: &[u8], words: &[&[u8]]) -> Option<redis::Cmd> {
    match words {
        [b"SCRIPT", ..] => Some(refusal("ERR scripts must come in full")),
        [b"EVAL", script, rest @ ..] => Some(
            redis::cmd("EVAL")
                .arg([prelude, script].concat())
                .arg(rest)
                .take(),
        ),
        _ => None,
    }
}
