//! What a Redis server does with commands, as far as this library uses it.
//! `scenarios/parity.rs` compares it with a real one.

mod eviction;
mod keys;
pub(crate) mod ledger;
mod lua;
mod memory;
mod replication;
pub(crate) mod resp;
pub(crate) mod sorted_set;
pub(crate) mod store;
pub(crate) mod thread;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use self::eviction::Policy;
use self::eviction::Statistics;
use self::memory::Memory;
use self::replication::Replication;
use self::resp::{Reply, invalidation, message};
use self::store::Store;

/// In milliseconds.
pub(crate) const DAY: u64 = 86_400_000;

/// One server process after the other, at one address.
pub(crate) struct Server {
    pub(crate) store: Store,
    pub(crate) options: Options,
    clients: BTreeMap<i64, Client>,
    /// Which clients have read which keys.
    readers: BTreeMap<Vec<u8>, BTreeSet<i64>>,
    scripts: BTreeMap<String, String>,
    next_client: i64,
    pub(crate) run_id: String,
    pub(crate) replication: Replication,
    /// In milliseconds of its clock.
    pub(crate) started: u64,
    /// It answers, but refuses all commands that need its data.
    pub(crate) is_loading: bool,
    /// It refuses the commands that need more memory, whatever it uses.
    pub(crate) is_out_of_memory: bool,
    pub(crate) refuses_logins: bool,
    /// The connections of other applications, which only `INFO` shows.
    pub(crate) other_connections: usize,
    /// The same for the channels that have subscribers.
    pub(crate) other_channels: usize,
    statistics: Statistics,
    memory: Memory,
    /// What it tells its clients by itself.
    pub(crate) pushes: Vec<(i64, Vec<u8>)>,
    /// The clients that were killed by others.
    pub(crate) killed: Vec<i64>,
}

/// What a server is like.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Options {
    /// It syncs its append-only file always.
    pub(crate) durable: bool,
    /// It is older than RESP3.
    pub(crate) old: bool,
    /// Nobody may kill connections there.
    pub(crate) no_kill: bool,
    /// It has replicas.
    pub(crate) followed: bool,
    /// It has `min-replicas-to-write 1`.
    pub(crate) needs_replica: bool,
    pub(crate) facade: Option<Facade>,
    pub(crate) policy: Policy,
    /// `maxmemory`, in bytes. `INFO` hides it together with the policy.
    pub(crate) max_memory: Option<usize>,
    /// Whatever it uses, it evicts before one command in so many, or never if this is 0.
    pub(crate) evicts_once_in: u32,
    /// A planted fault: it reports `noeviction`, whatever its policy.
    pub(crate) denies_eviction: bool,
    /// `CLIENT TRACKING` is disabled, so it reports no flush.
    pub(crate) no_tracking: bool,
    /// A planted fault: it takes no notice of `NX`.
    pub(crate) ignores_nx: bool,
    /// A planted fault: the same, where the key is a set.
    pub(crate) overwrites_sets: bool,
    /// A planted fault: what takes its place says that it is the same.
    pub(crate) disguised: bool,
    /// A planted fault: it confirms that a counter was raised, and leaves it.
    pub(crate) ignores_raises: bool,
}

/// A hosted service whose `INFO` has the same `run_id` and start after every restart.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facade {
    pub(crate) started: u64,
    pub(crate) shows_replication: bool,
}

/// What there is at the address after a process has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// The same server, which has just started.
    Restarted,
    /// Another server, which has been up for long.
    Another,
    /// A replica, which has been up for long.
    Promoted,
}

#[derive(Default)]
struct Client {
    resp3: bool,
    tracking: Option<Tracking>,
    /// What it reads next is tracked, whatever the rule.
    caching: bool,
    /// The channels that it has subscribed to.
    channels: BTreeSet<Vec<u8>>,
}

/// How a client is told of changes.
#[derive(Clone, Copy)]
struct Tracking {
    /// Only of the keys that it read after `CLIENT CACHING YES`.
    opt_in: bool,
    /// Not of its own.
    no_loop: bool,
}

impl Client {
    fn is_to_be_told(&self) -> bool {
        let tracking = self.tracking;
        tracking.is_some_and(|tracking| !tracking.opt_in || self.caching)
    }
}

/// Who calls, and when.
#[derive(Clone, Copy)]
pub(crate) struct Call {
    pub(crate) client: i64,
    /// In milliseconds of the server's clock.
    pub(crate) now: u64,
    /// Neither `PTTL` nor `PEXPIRE GT` works, as before Redis 7 without `+pttl`.
    pub(crate) cannot_compare_ttls: bool,
}

impl Server {
    pub(crate) fn new(options: Options, run_id: String, now: u64) -> Self {
        Self {
            store: Store::default(),
            options,
            clients: BTreeMap::new(),
            readers: BTreeMap::new(),
            scripts: BTreeMap::new(),
            next_client: 1,
            replication: Replication::new(run_id.clone()),
            run_id,
            started: now,
            is_loading: false,
            is_out_of_memory: false,
            refuses_logins: false,
            other_connections: 0,
            other_channels: 0,
            statistics: Statistics::default(),
            memory: Memory::default(),
            pushes: Vec::new(),
            killed: Vec::new(),
        }
    }

    /// Begins another process, with the keys that there are.
    pub(crate) fn go_on(&mut self, next: Next, run_id: String, now: u64) {
        let is_old = next != Next::Restarted;
        let is_disguised = self.options.disguised && is_old;
        let run_id = if is_disguised {
            self.run_id.clone()
        } else {
            run_id
        };
        *self = Self {
            store: std::mem::take(&mut self.store),
            ..Self::new(self.options, run_id, if is_old { now - DAY } else { now })
        };
        let is_promoted = next == Next::Promoted && !is_disguised;
        self.replication.previous = is_promoted.then(|| ("its-master".into(), 1));
    }

    pub(crate) fn connect(&mut self) -> i64 {
        let id = self.next_client;
        self.next_client += 1;
        self.clients.insert(id, Client::default());
        id
    }

    pub(crate) fn disconnect(&mut self, client: i64) {
        self.clients.remove(&client);
    }

    pub(crate) fn speaks_resp3(&self, client: i64) -> bool {
        self.clients.get(&client).is_some_and(|client| client.resp3)
    }

    pub(crate) fn flush_scripts(&mut self) {
        self.scripts.clear();
    }

    /// Removes what has expired, as a server does from time to time.
    pub(crate) fn expire(&mut self, now: u64) {
        for key in self.store.expire_all(now) {
            self.changed(&key, None);
        }
    }

    /// Executes a command of a client.
    pub(crate) fn execute(&mut self, call: Call, words: &[Vec<u8>]) -> Reply {
        let Some((name, args)) = words.split_first() else {
            return Reply::error("ERR empty command");
        };
        let name = text(name).to_ascii_uppercase();
        self.evict_now_and_then(call.now);
        self.make_room();
        let reply = self.of_client(call, &name, args, words);
        // `CLIENT CACHING` applies to the next command alone.
        if name != "CLIENT"
            && let Some(client) = self.clients.get_mut(&call.client)
        {
            client.caching = false;
        }
        reply
    }

    /// The same command with the script itself, if it is called by a hash that is known.
    pub(crate) fn in_full(&self, mut words: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
        if let [name, hash, ..] = &mut *words
            && name == b"EVALSHA"
            && let Some(source) = self.scripts.get(&text(hash))
        {
            (*name, *hash) = (b"EVAL".to_vec(), source.clone().into_bytes());
        }
        words
    }

    fn of_client(&mut self, call: Call, name: &str, args: &[Vec<u8>], words: &[Vec<u8>]) -> Reply {
        if self.is_loading && !["CLIENT", "CONFIG", "HELLO", "INFO", "SUBSCRIBE"].contains(&name) {
            return Reply::error("LOADING Redis is loading the dataset in memory");
        }
        match (name, args) {
            ("EVAL", [source, count, rest @ ..]) => {
                let source = text(source);
                self.eval(call, &source, count, rest)
            }
            ("EVALSHA", [hash, count, rest @ ..]) => {
                match self.scripts.get(&text(hash).to_ascii_lowercase()).cloned() {
                    Some(source) => self.eval(call, &source, count, rest),
                    None => Reply::error("NOSCRIPT No matching script. Please use EVAL."),
                }
            }
            ("SCRIPT", [sub, args @ ..]) => self.script(&text(sub).to_ascii_uppercase(), args),
            ("CLIENT", [sub, args @ ..]) => {
                self.client(call, &text(sub).to_ascii_uppercase(), args)
            }
            ("SUBSCRIBE", [channel]) => self.subscribe(call, channel),
            ("HELLO", _) if self.refuses_logins => {
                Reply::error("WRONGPASS invalid username-password pair or user is disabled.")
            }
            ("HELLO", args) => self.hello(call, args),
            ("PING", []) => Reply::Simple("PONG"),
            ("INFO", _) => Reply::Text(self.info(call.now)),
            ("CONFIG", [sub, _]) if text(sub).eq_ignore_ascii_case("GET") => self.config(),
            _ => self.call(call, words),
        }
    }

    fn subscribe(&mut self, call: Call, channel: &[u8]) -> Reply {
        let Some(client) = self.clients.get_mut(&call.client) else {
            return Reply::error("ERR no such client");
        };
        client.channels.insert(channel.to_vec());
        let name = Reply::bulk("subscribe");
        let count = client.channels.len() as i64;
        Reply::Push(vec![name, Reply::Bulk(channel.to_vec()), Reply::Int(count)])
    }

    /// Says how many heard it.
    fn publish(&mut self, channel: &[u8], text: &[u8]) -> Reply {
        let clients = self.clients.iter();
        let listeners = clients.filter(|(_, client)| client.channels.contains(channel));
        let pushes: Vec<_> = listeners
            .map(|(id, _)| (*id, message(channel, text)))
            .collect();
        let heard = pushes.len() as i64;
        self.pushes.extend(pushes);
        Reply::Int(heard)
    }

    /// A key that is over is removed when somebody asks for it, as if he had done it.
    fn expire_key(&mut self, key: &[u8], call: Call) {
        self.store.touch(key);
        if self.store.expire(key, call.now) {
            self.changed(key, Some(call.client));
        }
    }

    fn is_read(&mut self, key: &[u8], call: Call) {
        let client = self.clients.get(&call.client);
        if client.is_some_and(Client::is_to_be_told) {
            let readers = self.readers.entry(key.to_vec()).or_default();
            readers.insert(call.client);
        }
    }

    /// Tells those who have read the key, but not the one who changed it.
    fn changed(&mut self, key: &[u8], by: Option<i64>) {
        for reader in self.readers.remove(key).unwrap_or_default() {
            let Some(client) = self.clients.get(&reader) else {
                continue;
            };
            let Some(tracking) = client.tracking else {
                continue;
            };
            let itself = by == Some(reader) && tracking.no_loop;
            if client.resp3 && !itself {
                self.pushes.push((reader, invalidation(key)));
            }
        }
    }

    fn eval(&mut self, call: Call, source: &str, count: &[u8], rest: &[Vec<u8>]) -> Reply {
        let keys = match number(count) {
            Some(count) if count < 0 => {
                return Reply::error("ERR Number of keys can't be negative");
            }
            Some(count) if count as usize > rest.len() => {
                return Reply::error("ERR Number of keys can't be greater than number of args");
            }
            Some(count) => count as usize,
            None => return not_a_number(),
        };
        if !self.scripts.values().any(|known| known == source) {
            if let Err(broken) = lua::check(source) {
                return broken;
            }
            self.scripts.insert(lua::hash(source), source.to_owned());
        }
        let call = Call {
            // Only for extensions, so that clients can still read locks.
            cannot_compare_ttls: self.options.old && source.contains("'GT'"),
            ..call
        };
        let (keys, args) = rest.split_at(keys);
        self.store.begin_script(keys);
        let reply = lua::run(self, call, source, keys, args);
        self.store.end_script(args, call.now);
        reply
    }

    fn script(&mut self, sub: &str, args: &[Vec<u8>]) -> Reply {
        match (sub, args) {
            ("LOAD", [source]) => {
                let source = text(source);
                if let Err(broken) = lua::check(&source) {
                    return broken;
                }
                let hash = lua::hash(&source);
                self.scripts.insert(hash.clone(), source);
                Reply::bulk(&hash)
            }
            ("FLUSH", _) => {
                self.flush_scripts();
                Reply::Okay
            }
            ("EXISTS", hashes) => {
                let exists = |hash: &Vec<u8>| i64::from(self.scripts.contains_key(&text(hash)));
                Reply::Array(hashes.iter().map(exists).map(Reply::Int).collect())
            }
            _ => Reply::error(format!("ERR unknown subcommand '{sub}'")),
        }
    }

    fn client(&mut self, call: Call, sub: &str, args: &[Vec<u8>]) -> Reply {
        let words: Vec<String> = args
            .iter()
            .map(|arg| text(arg).to_ascii_uppercase())
            .collect();
        match (sub, &*words) {
            ("ID", []) => Reply::Int(call.client),
            ("SETNAME", [_]) => Reply::Okay,
            ("SETINFO", _) => Reply::error("ERR unknown subcommand 'SETINFO'"),
            ("TRACKING", [on, options @ ..]) if on == "ON" && !self.options.no_tracking => {
                if let Some(client) = self.clients.get_mut(&call.client) {
                    let has = |wanted: &str| options.iter().any(|option| option == wanted);
                    client.tracking = Some(Tracking {
                        opt_in: has("OPTIN"),
                        no_loop: has("NOLOOP"),
                    });
                }
                Reply::Okay
            }
            ("CACHING", [value]) if value == "YES" => match self.clients.get_mut(&call.client) {
                Some(client) if client.tracking.is_some_and(|tracking| tracking.opt_in) => {
                    client.caching = true;
                    Reply::Okay
                }
                _ => Reply::error(
                    "ERR CLIENT CACHING can be called only when the client is in tracking mode \
                     with OPTIN or OPTOUT mode enabled",
                ),
            },
            ("KILL", [by, _]) if by == "ID" && self.options.no_kill => {
                Reply::error("NOPERM this user has no permissions to run the 'client|kill' command")
            }
            ("KILL", [by, id]) if by == "ID" => {
                let id = id.parse().unwrap_or_default();
                let there = self.clients.contains_key(&id);
                if there {
                    self.killed.push(id);
                }
                Reply::Int(there.into())
            }
            _ => Reply::error(format!("ERR unknown subcommand '{sub}'")),
        }
    }

    fn hello(&mut self, call: Call, args: &[Vec<u8>]) -> Reply {
        if self.options.old {
            return Reply::error("ERR unknown command 'HELLO'");
        }
        let proto = match args.first().map(|proto| number(proto)) {
            None => 2,
            Some(Some(proto @ (2 | 3))) => proto,
            Some(_) => return Reply::error("NOPROTO unsupported protocol version"),
        };
        if let Some(client) = self.clients.get_mut(&call.client) {
            client.resp3 = proto == 3;
        }
        Reply::Map(vec![
            ("server", Reply::bulk("redis")),
            ("version", Reply::bulk("7.0.15")),
            ("proto", Reply::Int(proto)),
            ("id", Reply::Int(call.client)),
            ("mode", Reply::bulk("standalone")),
            ("role", Reply::bulk("master")),
            ("modules", Reply::Array(Vec::new())),
        ])
    }

    fn info(&self, now: u64) -> String {
        let (run_id, started) = match &self.options.facade {
            // The first two digits name the master.
            Some(facade) => (&self.run_id[..2], facade.started),
            None => (&*self.run_id, self.started),
        };
        let keyspace = match self.store.living(now).next() {
            Some(_) => "db0:keys=1\r\n",
            None => "",
        };
        // No two clients share a channel.
        let channels = self.clients.values().flat_map(|client| &client.channels);
        format!(
            "# Server\r\nredis_version:7.0.15\r\nrun_id:{run_id}\r\n\
             server_time_usec:{}\r\nuptime_in_seconds:{}\r\n\r\n\
             # Clients\r\nconnected_clients:{}\r\n\r\n\
             # Stats\r\npubsub_channels:{}\r\n\r\n\
             # Memory\r\n{}{}\r\n\
             # Persistence\r\nloading:{}\r\naof_enabled:{}\r\n\r\n\
             # Replication\r\n{}\r\n\
             # Keyspace\r\n{keyspace}",
            (now - self.replication.hidden_lead) * 1000,
            // Both are whole seconds of its clock.
            now / 1000 - started / 1000,
            self.clients.len() + self.other_connections,
            channels.count() + self.other_channels,
            self.memory_info(),
            self.eviction_info(),
            u8::from(self.is_loading),
            u8::from(self.options.durable),
            self.replication_info(),
        )
    }

    fn config(&self) -> Reply {
        let appendfsync = if self.options.durable {
            "always"
        } else {
            "everysec"
        };
        Reply::Map(vec![
            ("appendfsync", Reply::bulk(appendfsync)),
            ("no-appendfsync-on-rewrite", Reply::bulk("no")),
        ])
    }
}

fn not_a_number() -> Reply {
    Reply::error("ERR value is not an integer or out of range")
}

fn number(word: &[u8]) -> Option<i64> {
    std::str::from_utf8(word).ok()?.parse().ok()
}

pub(crate) fn text(word: &[u8]) -> String {
    // The lossy conversion is much slower.
    str::from_utf8(word).map_or_else(
        |_| String::from_utf8_lossy(word).into_owned(),
        str::to_owned,
    )
}
