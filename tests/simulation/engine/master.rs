//! A simulated master: a server with a clock of its own, on the network.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;
use std::time::Duration;

use redquorum::core::is_helper_key;

use super::clock::{ms, now};
use super::network::{Flaw, Health, Packet, Payload};
use super::sentinel;
use super::server::ledger::LEDGER;
use super::server::resp::{self, Reply};
use super::server::sorted_set::SortedSet;
use super::server::store::{Entry, Value};
use super::server::thread::ServerThread;
use super::server::{Call, DAY, Next, Policy, Server};
use super::world::World;
use crate::workload::application;
use crate::workload::job::is_marker;
use crate::workload::setting::{ENDPOINT_OVERLAP, Planted, Setting};

/// How often a server looks for keys that have expired, in milliseconds.
const CYCLE: u32 = 100;

/// By how much a client may underestimate an uptime, which is in whole seconds of a skewed clock.
const UPTIME_ERROR: Duration = ms(2200);

/// How a master's clock differs from the others'.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Skew {
    pub(crate) offset: Duration,
    /// How much faster it runs than time.
    pub(crate) parts_per_million: i64,
}

impl Skew {
    /// The clock's time, in milliseconds.
    pub(crate) fn read(self, time: Duration) -> u64 {
        let micros = time.as_micros() as i64;
        let gained = micros * self.parts_per_million / 1_000_000;
        (self.offset.as_micros() as i64 + micros + gained) as u64 / 1000
    }
}

pub(crate) struct Master {
    pub(crate) index: usize,
    pub(crate) skew: Cell<Skew>,
    server: RefCell<Server>,
    pub(crate) thread: RefCell<ServerThread>,
    /// When it last came up without some of its data.
    pub(crate) lost_data_at: Cell<Option<Duration>>,
    /// How long that process had been running by then. Its quarantine counts from its start.
    pub(crate) startup: Cell<Duration>,
    pub(crate) has_flushed_scripts: Cell<bool>,
    /// The promotions after which it has followed the new primary by a partial resync.
    pub(crate) switchovers: RefCell<Vec<Duration>>,
    promotions: RefCell<Vec<Duration>>,
    /// By connection.
    sessions: RefCell<BTreeMap<usize, Session>>,
}

struct Session {
    /// As `CLIENT ID` tells it.
    id: i64,
    unread: Vec<u8>,
}

/// What a server that comes up again has kept.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Kept {
    Nothing,
    /// All but what is younger than this.
    AllBut(Duration),
    All,
}

impl Master {
    pub(crate) fn new(index: usize, setting: &Setting) -> Self {
        let skew = setting.skews[index];
        let started = skew.read(Duration::ZERO) - DAY;
        let mut server = Server::new(
            setting.options(index),
            run_id(index, Duration::ZERO),
            started,
        );
        // Earlier clients have used it. After a restart, a client finds no ledger.
        let mut ledger = SortedSet::default();
        ledger.add(format!("begun:{started}000").as_bytes(), 0);
        let (value, expires) = (Value::Set(ledger), None);
        server.store.set(LEDGER, Entry { value, expires });
        Self {
            index,
            skew: Cell::new(skew),
            server: RefCell::new(server),
            thread: RefCell::default(),
            lost_data_at: Cell::new(None),
            startup: Cell::default(),
            has_flushed_scripts: Cell::new(false),
            promotions: RefCell::default(),
            switchovers: RefCell::default(),
            sessions: RefCell::default(),
        }
    }

    fn clock(&self, time: Duration) -> u64 {
        self.skew.get().read(time)
    }

    pub(crate) fn tick(&self, world: &World) {
        let next = || world.network().next_request(self.index);
        while let Some((connection, packet)) = next() {
            match packet.payload {
                // The kernel accepts connections, however busy the server is.
                Payload::Open => self.accept(world, connection),
                _ => self.thread.borrow_mut().push(connection, packet),
            }
            self.work(world);
        }
        self.work(world);
        application::tick(world, self);
        if now().subsec_millis().is_multiple_of(CYCLE)
            && world.network().master(self.index) == Health::Up
        {
            self.server.borrow_mut().expire(self.clock(now()));
            self.notify(world);
        }
    }

    fn work(&self, world: &World) {
        let next = || self.thread.borrow_mut().pop();
        while let Some((connection, packet)) = next() {
            match &packet.payload {
                Payload::Data(bytes) => self.execute(world, connection, &packet, bytes),
                _ => self.disconnect(connection),
            }
        }
    }

    fn accept(&self, world: &World, connection: usize) {
        let mut network = world.network();
        if network.master(self.index) == Health::Down {
            return network.reset(connection);
        }
        let id = self.server.borrow_mut().connect();
        let unread = Vec::new();
        self.sessions
            .borrow_mut()
            .insert(connection, Session { id, unread });
        network.accept(connection);
    }

    fn disconnect(&self, connection: usize) {
        if let Some(session) = self.sessions.borrow_mut().remove(&connection) {
            self.server.borrow_mut().disconnect(session.id);
        }
    }

    fn execute(&self, world: &World, connection: usize, packet: &Packet, bytes: &[u8]) {
        if let Some(session) = self.sessions.borrow_mut().get_mut(&connection) {
            session.unread.extend_from_slice(bytes);
            let call = Call {
                cannot_compare_ttls: false,
                client: session.id,
                now: self.clock(now()),
            };
            let mut server = self.server.borrow_mut();
            let mut replies = Vec::new();
            while let Some(words) = resp::take_request(&mut session.unread) {
                let reply = match world.setting.planted {
                    Planted::NoRepair
                        if words[0] == b"SET"
                            && world
                                .leases
                                .borrow()
                                .was_granted_before(&words[2], packet.sent) =>
                    {
                        Reply::Nil
                    }
                    _ if words[0] == b"SENTINEL" => sentinel::reply(world, self.index, &words),
                    _ => server.execute(call, &words),
                };
                replies.extend(reply.encode(server.speaks_resp3(session.id)));
                world.executed(
                    self.index,
                    session.id,
                    packet,
                    server.in_full(words),
                    &reply,
                );
            }
            if !replies.is_empty() {
                world.network().reply(connection, Payload::Data(replies));
            }
        }
        self.notify(world);
    }

    /// Closes the connections that were killed, and sends pushes.
    pub(crate) fn notify(&self, world: &World) {
        let connection = |id| {
            let sessions = self.sessions.borrow();
            sessions
                .iter()
                .find_map(|(connection, session)| (session.id == id).then_some(*connection))
        };
        let killed = std::mem::take(&mut self.server.borrow_mut().killed);
        for connection in killed.into_iter().filter_map(connection) {
            self.disconnect(connection);
            world.network().reply(connection, Payload::Close);
        }
        for (id, push) in self.server.borrow_mut().pushes.drain(..) {
            if let Some(connection) = connection(id) {
                world.network().reply(connection, Payload::Push(push));
                world.told(self.index, id);
            }
        }
    }
}

/// Faults.
impl Master {
    pub(crate) fn connections(&self) -> Vec<usize> {
        self.sessions.borrow().keys().copied().collect()
    }

    pub(crate) fn reset(&self, world: &World, connection: usize) {
        self.disconnect(connection);
        world.network().reset(connection);
    }

    /// Ends the process. If that is `silent`, its clients get no FIN or RST.
    pub(crate) fn kill(&self, world: &World, silent: bool) {
        world.network().set_master(self.index, Health::Down);
        for connection in self.connections() {
            world.network().spoil(
                connection,
                Flaw {
                    mute: silent,
                    ..Flaw::default()
                },
            );
            self.reset(world, connection);
        }
    }

    /// Has the next process answer.
    pub(crate) fn go_on(&self, world: &World, next: Next, kept: Kept) {
        let time = self.clock(now());
        let mut server = self.server.borrow_mut();
        server.go_on(next, run_id(self.index, now()), time);
        let started = self.lost_data_at.get().unwrap_or_default();
        match kept {
            Kept::Nothing => server.store.clear(),
            Kept::AllBut(tail) => server
                .store
                .go_back_to(now().saturating_sub(tail).max(started)),
            Kept::All => {}
        }
        if kept != Kept::All {
            self.lost_data_at.set(Some(now()));
            self.startup.take();
        }
        if next == Next::Promoted {
            self.promotions.borrow_mut().push(now());
        }
        let mut network = world.network();
        network.set_master(self.index, Health::Up);
        network.replace_server(self.index, next == Next::Another);
        let has_marker = server
            .store
            .living(time)
            .any(|(key, _)| key == b"{data}:since");
        if kept != Kept::All || !has_marker {
            let mature_at = match next {
                Next::Restarted => now() + world.setting.longest_ttl() + UPTIME_ERROR,
                Next::Another | Next::Promoted => Duration::MAX,
            };
            network.quarantine(self.index, mature_at, next == Next::Promoted);
        }
    }

    /// Has a process answer that started this long ago, and could not be reached until now.
    pub(crate) fn restart_slowly(&self, world: &World, kept: Kept, startup: Duration) {
        self.go_on(world, Next::Restarted, kept);
        self.server().started = self.clock(now() - startup);
        if kept != Kept::All {
            self.startup.set(startup);
        }
    }

    /// Sets a key that lives for an hour, as a client that has died may have.
    pub(crate) fn plant(&self, key: &str, token: &str) {
        let entry = Entry {
            value: Value::Text(token.into()),
            expires: Some(self.clock(now()) + 3_600_000),
        };
        self.server.borrow_mut().store.set(key.as_bytes(), entry);
    }

    /// Executes a command whose words are separated by spaces, as another library would.
    pub(crate) fn run(&self, line: &str) {
        let client = self.run_on_new_connection(line);
        self.server().disconnect(client);
    }

    /// Subscribes a client that never reads, and whose connection stays open.
    pub(crate) fn subscribe_for_good(&self, channel: &str) {
        self.run_on_new_connection(&format!("SUBSCRIBE {channel}"));
    }

    fn run_on_new_connection(&self, line: &str) -> i64 {
        let mut server = self.server();
        let call = Call {
            client: server.connect(),
            now: self.clock(now()),
            cannot_compare_ttls: false,
        };
        server.execute(call, &Vec::from_iter(line.split(' ').map(Vec::from)));
        call.client
    }

    pub(crate) fn evict(&self, world: &World, is_chosen: impl Fn(&[u8]) -> bool) {
        self.server().evict(self.clock(now()), is_chosen);
        if self.server().options.policy == Policy::AllKeys {
            world.network().lose_ledger(self.index);
        }
        self.notify(world);
    }

    /// Flushes the database of the locks, or another one.
    pub(crate) fn flush(&self, world: &World, has_locks: bool) {
        self.server().flush(has_locks);
        if has_locks {
            world.network().lose_ledger(self.index);
        }
        self.notify(world);
    }

    pub(crate) fn flush_scripts(&self) {
        self.has_flushed_scripts.set(true);
        self.server.borrow_mut().flush_scripts();
    }
}

/// Replication.
impl Master {
    /// Takes over the keys that another server had at that time. Their expiry is a time of day, so
    /// it goes by this clock now.
    pub(crate) fn copy_keys(&self, world: &World, from: &Master, then: Duration) {
        let mut keys = from.server.borrow().store.snapshot(then);
        let time = from.clock(then);
        keys.retain(|_, entry| entry.expires.is_none_or(|expires| expires >= time));
        self.server
            .borrow_mut()
            .replace_keys(keys, self.clock(now()));
        self.notify(world);
    }

    /// Promotes a replica that has the writes of `primary` until `then`. That time stands for the
    /// offset.
    pub(crate) fn promote(&self, world: &World, primary: &Master, then: Duration) {
        self.copy_keys(world, primary, then);
        let previous = (
            primary.server().replication.id.clone(),
            then.as_millis() as u64,
        );
        self.server().promote(run_id(self.index, now()), previous);
    }

    /// Takes the ids of a new primary, as a replica does that has synced with it. Returns whether
    /// that was a partial resync, which needs that this server has no write that the primary lacks.
    pub(crate) fn take_ids(&self, primary: &Master) -> bool {
        let mut server = self.server();
        let primary = &primary.server().replication;
        let is_partial = primary.previous.as_ref().is_some_and(|(id, end)| {
            *id == server.replication.id
                && server.store.snapshot(ms(*end)) == server.store.snapshot(now())
        });
        server.replication.id = primary.id.clone();
        server.replication.previous = primary.previous.clone().filter(|_| is_partial);
        is_partial
    }

    pub(crate) fn server(&self) -> RefMut<'_, Server> {
        self.server.borrow_mut()
    }

    pub(crate) fn demote(&self) {
        self.server.borrow_mut().replication.is_replica = true;
    }

    pub(crate) fn set_replicas(&self, count: u32) {
        self.server.borrow_mut().replication.replicas = count;
    }

    /// The server hears from one of its replicas for the last time, but the connection stays open.
    pub(crate) fn lose_touch_with_replica(&self) {
        let replication = &mut self.server().replication;
        replication.replicas -= 1;
        replication.silent_replicas.push(now());
    }
}

/// What the checks ask.
impl Master {
    /// Whether the tokens in a key pass the test at all times between these two. The future is what
    /// expiry makes of the present.
    pub(crate) fn always(
        &self,
        key: &str,
        from: Duration,
        to: Duration,
        test: impl Fn(&[&[u8]]) -> bool,
    ) -> bool {
        let server = self.server.borrow();
        let Some(history) = server.store.history(key.as_bytes()) else {
            return test(&[]);
        };
        history
            .during(from, to)
            .all(|(start, end, entry)| match entry {
                None => test(&[]),
                Some(entry) => [start, end]
                    .iter()
                    .all(|time| test(&entry.tokens(self.clock(*time)))),
            })
    }

    /// Whether the key was a read lock at any time between these two.
    pub(crate) fn was_shared(&self, key: &str, from: Duration, to: Duration) -> bool {
        let server = self.server.borrow();
        let history = server.store.history(key.as_bytes()).into_iter();
        history
            .flat_map(|history| history.during(from, to))
            .filter_map(|(.., entry)| entry.as_ref())
            .any(|entry| matches!(entry.value, Value::Set(_)))
    }

    pub(crate) fn holds(&self, key: &str, token: &str, from: Duration, to: Duration) -> bool {
        self.always(key, from, to, |tokens| tokens.contains(&token.as_bytes()))
    }

    /// Whether the key was given a later expiry since this time, with the token in it.
    pub(crate) fn was_extended(&self, key: &str, token: &str, since: Duration) -> bool {
        let server = self.server.borrow();
        let Some(history) = server.store.history(key.as_bytes()) else {
            return false;
        };
        let expiry = |time| {
            let entry = history.at(time).as_ref()?;
            let has_token = entry.tokens(self.clock(time)).contains(&token.as_bytes());
            entry.expires.filter(|_| has_token)
        };
        expiry(since).is_some() && expiry(now()) > expiry(since)
    }

    /// The first token that a key has now.
    pub(crate) fn token(&self, key: &str) -> Option<String> {
        let server = self.server.borrow();
        let time = self.clock(now());
        let mut present = server.store.present(time);
        let (_, entry) = present.find(|(name, _)| *name == key.as_bytes())?;
        let tokens = entry.tokens(time);
        Some(String::from_utf8_lossy(tokens.first()?).into_owned())
    }

    /// When a key first had the token, at this time or later.
    pub(crate) fn first_holds(&self, key: &str, token: &str, from: Duration) -> Option<Duration> {
        let server = self.server.borrow();
        let mut history = server.store.history(key.as_bytes())?.during(from, now());
        history.find_map(|(start, _, entry)| {
            let tokens = entry.as_ref()?.tokens(self.clock(start));
            tokens.contains(&token.as_bytes()).then_some(start)
        })
    }

    pub(crate) fn was_promoted(&self, from: Duration, to: Duration) -> bool {
        let promotions = self.promotions.borrow();
        promotions.iter().any(|time| (from..=to).contains(time))
    }

    /// What the present server must add to its quarantine.
    pub(crate) fn overlap(&self) -> Duration {
        ENDPOINT_OVERLAP * u32::from(self.server.borrow().replication.previous.is_some())
    }

    /// The keys of locks that live, if only in the ledger, with their values.
    pub(crate) fn keys(&self) -> Vec<String> {
        let now = self.clock(now());
        let server = self.server.borrow();
        let living = server.store.present(now);
        let living = living.filter(|(key, _)| !is_helper_key(key) && !is_marker(key));
        living
            .map(|(key, entry)| {
                let left = entry.expires.map(|expires| expires - now);
                let key = String::from_utf8_lossy(key);
                format!("m{}: {key}={} for {left:?} ms", self.index, entry.value)
            })
            .collect()
    }

    pub(crate) fn has_queue(&self) -> bool {
        let server = self.server.borrow();
        server
            .store
            .living(self.clock(now()))
            .any(|(key, _)| key.ends_with(b":queue"))
    }
}

fn run_id(master: usize, started: Duration) -> String {
    format!("a{master}{:038}", started.as_millis())
}
