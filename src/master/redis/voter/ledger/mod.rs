//! Opens a server's ledger (`format/ledger.rs`), and decides what it protects there.
//!
//! One rule covers a flush and an evicted ledger: if the ledger's birth is gone, the data is younger
//! than the server, and has a quarantine (S13). Copies make up for all other evictions (S29).

mod past;
mod room;

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ::redis::{Cmd, RedisResult, Value, cmd, from_redis_value};
use futures::future::{OptionFuture, try_join_all};
use tokio::sync::Notify;

pub(super) use self::past::Past;
use self::room::Room;
use super::Info;
use crate::core::{Age, Moment, Quarantine, Ttl};
use crate::format::slot::{self, Hashing};
use crate::format::{key, ledger};
use crate::master::redis::wire::connection::Connection;
use crate::master::redis::wire::script::{BEGIN_LEDGER, TIDY_LEDGER};
use crate::master::redis::wire::server_error::ServerError;
use crate::master::{Eligibility, LedgerParams, Protection};
use crate::runtime::mutex::lock;
use crate::runtime::random;
use crate::settings::risk::Risk;

/// How many expired copies one script removes. That takes a server about a millisecond.
const COPIES_PER_SWEEP: i64 = 256;

/// How many slots' ledgers one sweep visits on a sharded server.
const SLOTS_PER_SWEEP: u16 = 32;

/// About so many connections, of all clients, begin a sweep of a sharded server at each poll.
const SWEEPS_PER_POLL: u32 = 4;

/// Which keys a server can evict when it is full.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Eviction {
    /// Its policy is `noeviction`, or it has no memory limit.
    Never,
    /// Its policy is `volatile-*`.
    KeysWithTtl,
    /// Its policy is hidden or unknown. Most such servers evict only keys with a TTL.
    #[default]
    Hidden,
    /// It can evict the ledger too.
    AllKeys,
}

impl Eviction {
    pub(super) fn may_take_ledger(self) -> bool {
        matches!(self, Self::Hidden | Self::AllKeys)
    }
}

/// The time in a ledger's birth, and a time at which the server still had that ledger. Both are in
/// microseconds of the server's clock, or 0 if they are unknown.
#[derive(Clone, Copy, Default)]
pub(super) struct Sighting {
    born: u64,
    seen: u64,
}

/// What a connection finds out before it opens the ledger.
#[derive(Clone, Copy, Default)]
pub(crate) struct LedgerFacts {
    pub(crate) runs_scripts: bool,
    /// The server pushes a message to the connection when any database is flushed.
    pub(crate) reports_flushes: bool,
    pub(super) past: Past,
    /// What this client has last seen on the same server.
    pub(super) last_seen: Sighting,
    /// A server that no longer evicts may have evicted the keys of these copies.
    has_copies: bool,
}

impl LedgerFacts {
    /// The server's statistics are read after the ledger was found missing, so they show any loss
    /// that can have taken an earlier one. Only then does this take a second round trip.
    pub(crate) async fn read(
        mut self,
        connection: &Connection,
        eligibility: &Eligibility,
    ) -> RedisResult<Self> {
        if eligibility.quarantine == Quarantine::OFF {
            return Ok(self);
        }
        let read = read_start(&ledger::main_key(&eligibility.key_prefix));
        let Ok(start) = ask(connection, read).await? else {
            return Ok(self);
        };
        self.has_copies = has_copies(&start);
        self.past = match parse_birth(&start) {
            Some(_) => Past::MayHaveExisted,
            None => Past::read(connection).await?,
        };
        Ok(self)
    }
}

/// What one connection has found of its server's ledger.
#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) key: Arc<[u8]>,
    /// Whether commands take a key with a live copy for present, and remove the copies that they
    /// outdate. See also [`Self::writes_copies`].
    pub(crate) heeds_copies: bool,
    /// The server refuses a command or a key that copies need.
    refuses_copies: bool,
    /// Set if each slot has its own ledger for copies.
    pub(crate) sharding: Option<Hashing>,
    /// `None` if the quarantine is off, if the server refuses the ledger, or if it has none and this
    /// client only looks.
    pub(crate) birth: Option<Arc<str>>,
    /// The server has refused a birth for now, as it does while it lacks replicas.
    awaits_birth: bool,
    /// Why the server may have lost an earlier ledger, if this one replaces it or is still missing.
    pub(crate) loss: Option<Arc<str>>,
    pub(super) eviction: Eviction,
    is_before_6_2: bool,
    /// The ledger had more expired copies than one script removes.
    had_backlog: bool,
    facts: LedgerFacts,
    /// The server's only database with keys, if it had only one when a poll last read the birth.
    read_in_database: Mutex<Option<u32>>,
    pub(crate) room: Room,
    /// About how many connections all clients of this library have to the server.
    pub(crate) clients: AtomicU32,
    pub(crate) sweep_is_due: Notify,
}

impl Ledger {
    /// Reads the ledger, and gives it a birth if it has none.
    pub(super) async fn open(
        connection: &Connection,
        eligibility: &Eligibility,
        info: &Info,
        facts: LedgerFacts,
    ) -> RedisResult<Self> {
        let mut opened = Self {
            key: ledger::main_key(&eligibility.key_prefix).into(),
            eviction: info.eviction,
            is_before_6_2: info.is_before_6_2,
            facts,
            ..Self::default()
        };
        let wants_birth = facts.runs_scripts && eligibility.quarantine != Quarantine::OFF;
        let wants_copies =
            facts.runs_scripts && (info.eviction != Eviction::Never || facts.has_copies);
        let since_loss = match wants_birth {
            true => facts.past.time_since_loss(connection, info).await?,
            false => None,
        };
        let begin = || match eligibility.only_looks {
            true => read_start(&opened.key),
            false => begin(&opened.key, since_loss, facts.last_seen),
        };
        let most = COPIES_PER_SWEEP * i64::from(!eligibility.only_looks);
        let tidy = || opened.tidy(opened.key.clone(), most);
        let (begun, tidied, sharding) = tokio::join!(
            biased;
            OptionFuture::from(wants_birth.then(|| ask(connection, begin()))),
            OptionFuture::from(wants_copies.then(|| ask(connection, tidy()))),
            OptionFuture::from(wants_copies.then(|| find_sharding(connection, eligibility))),
        );
        if let Some((tidied, sharding)) = tidied.transpose()?.zip(sharding.transpose()?) {
            opened.sharding = sharding.unwrap_or(Some(Hashing::FirstBraces));
            opened.refuses_copies = is_impossible(&tidied) || sharding.is_err();
            // A user that may not write can still read the copies of others.
            let may_read = eligibility.only_looks && tidied == Err(ServerError::DeniedCommand);
            opened.heeds_copies = sharding.is_ok() && (may_read || !opened.refuses_copies);
            opened.had_backlog = tidied == Ok(Value::Int(COPIES_PER_SWEEP));
        }
        if let Some(begun) = begun.transpose()? {
            opened.birth = begun.as_ref().ok().and_then(parse_birth);
            opened.awaits_birth = begun.is_err() && !is_impossible(&begun);
            let is_lost = match &opened.birth {
                Some(birth) => ledger::emptied_at(birth).is_some(),
                None => since_loss.is_some_and(|age| {
                    let now = eligibility.clock.now();
                    let left =
                        eligibility
                            .quarantine
                            .remaining(Ttl::MIN, Age::known(age, now), now);
                    begun.is_ok() && !left.is_zero()
                }),
            };
            // A cache that evicts any key loses its ledger whenever no client runs.
            let is_accepted = info.may_have_evicted_ledger() && eligibility.accepts(Risk::Eviction);
            opened.loss = (is_lost && !is_accepted).then(|| info.cause_of_lost_ledger());
        }
        Ok(opened)
    }

    /// Completes a handshake: finds out how much room there is, before the first run asks for it.
    pub(super) async fn start(
        &self,
        connection: &Connection,
        eligibility: &Eligibility,
        info: &Info,
    ) -> RedisResult<()> {
        self.record_poll(info);
        if self.had_backlog {
            self.sweep_is_due.notify_one();
        }
        if self.has_ledger_per_slot() {
            self.room
                .sample(connection, &eligibility.key_prefix)
                .await?;
        }
        Ok(())
    }

    /// Records what the handshake or a poll has found, and starts the background work that is due.
    fn record_poll(&self, info: &Info) {
        self.room.record_memory(info);
        self.clients.store(info.own_connections, Relaxed);
        if self.has_ledger_per_slot()
            && random::fraction() * f64::from(info.own_connections) < f64::from(SWEEPS_PER_POLL)
        {
            self.sweep_is_due.notify_one();
            self.room.renew_sample();
        }
    }

    /// This ledger as a sighting, if it was found after `info` was read.
    pub(super) fn sighting(&self, info: &Info) -> Sighting {
        let born = self
            .birth
            .as_deref()
            .and_then(|birth| birth.rsplit(':').next()?.parse().ok());
        let times = born.zip(info.time.map(|time| time.as_micros() as u64));
        times.map_or_else(Sighting::default, |(born, seen)| Sighting { born, seen })
    }

    pub(crate) fn has_ledger_per_slot(&self) -> bool {
        self.heeds_copies && self.sharding.is_some()
    }

    /// Whether commands keep copies of their keys. A server that no longer evicts needs no new ones.
    pub(crate) fn writes_copies(&self) -> bool {
        self.heeds_copies && self.eviction != Eviction::Never
    }

    /// The parameters of a script that accepts the ledger `key` with any birth.
    pub(crate) fn params(&self, key: Arc<[u8]>, room: Option<u64>) -> LedgerParams {
        LedgerParams {
            key,
            birth: None,
            room,
            is_before_6_2: self.is_before_6_2,
        }
    }

    /// The script that removes up to so many expired copies from the ledger `key`.
    fn tidy(&self, key: Arc<[u8]>, most: i64) -> Cmd {
        let params = self.params(key, None);
        let arguments = (&TIDY_LEDGER.text, 1, &*params.key, most, params.arguments());
        cmd("EVAL").arg(arguments).take()
    }

    /// Removes some expired copies, and returns whether there seem to be more. On a sharded server,
    /// the sweep begins at `next_slot`, and advances it.
    pub(crate) async fn sweep(
        &self,
        connection: &Connection,
        prefix: &[u8],
        next_slot: &mut u16,
    ) -> RedisResult<bool> {
        let tidy = |key, most| connection.ask(self.tidy(key, most));
        if self.sharding.is_none() {
            let removed = tidy(self.key.clone(), COPIES_PER_SWEEP).await?;
            return Ok(removed == Value::Int(COPIES_PER_SWEEP));
        }
        let sweeps = (0..SLOTS_PER_SWEEP).map(async |step| {
            let slot = usize::from(next_slot.wrapping_add(step)) % slot::SLOTS;
            tidy(ledger::key_of_slot(prefix, slot).into(), COPIES_PER_SWEEP).await
        });
        let removed = try_join_all(sweeps).await?;
        if !removed.contains(&Value::Int(COPIES_PER_SWEEP)) {
            *next_slot = next_slot.wrapping_add(SLOTS_PER_SWEEP);
        }
        Ok(removed.iter().any(|count| *count != Value::Int(0)))
    }

    /// Whether the server would evict the birth if nobody used it for a while.
    pub(crate) fn is_evictable(&self) -> bool {
        self.eviction == Eviction::AllKeys && self.birth.is_some()
    }

    /// Whether the ledger has the same birth as when it was opened, if it had one.
    pub(crate) async fn is_still_there(&self, connection: &Connection) -> RedisResult<bool> {
        Ok(self.birth.is_none()
            || parse_birth(&connection.ask(read_start(&self.key)).await?) == self.birth)
    }

    /// Whether a poll can spare the server a read of the birth. A flush would have been reported, and
    /// after `SWAPDB` the ledger would show as a key of another database.
    fn is_in_place(&self, info: &Info) -> bool {
        let has_stayed = *lock(&self.read_in_database) == info.only_database;
        has_stayed
            && info.only_database.is_some()
            && self.facts.reports_flushes
            && !info.has_evicted
    }

    /// The periodic check, which also removes expired copies.
    pub(super) async fn is_unchanged(
        &self,
        connection: &Connection,
        eligibility: &Eligibility,
        info: &Info,
    ) -> RedisResult<bool> {
        self.record_poll(info);
        if eligibility.only_looks || !(self.heeds_copies || self.awaits_birth) {
            if self.birth.is_none() || self.is_in_place(info) {
                return Ok(true);
            }
            // A client that has not yet noticed a change of the policy may have written copies.
            let start = connection.ask(read_start(&self.key)).await?;
            let misses_copies = has_copies(&start) && !self.heeds_copies && !self.refuses_copies;
            let is_unchanged = parse_birth(&start) == self.birth && !misses_copies;
            *lock(&self.read_in_database) = info.only_database.filter(|_| is_unchanged);
            return Ok(is_unchanged);
        }
        // Only a handshake replaces a birth, because it has the client's latest sighting.
        let mut facts = LedgerFacts {
            last_seen: Sighting::default(),
            ..self.facts
        };
        if self.awaits_birth || self.eviction == Eviction::Never {
            facts = facts.read(connection, eligibility).await?;
        }
        if self.birth.is_some() || matches!(self.facts.past, Past::MayHaveExisted) {
            facts.past = Past::MayHaveExisted;
        }
        let now = Self::open(connection, eligibility, info, facts).await?;
        if now.had_backlog {
            self.sweep_is_due.notify_one();
        }
        Ok((now.heeds_copies, now.sharding, &now.birth)
            == (self.heeds_copies, self.sharding, &self.birth))
    }

    /// The age of a birth that follows a loss of data. `time` is the server's clock, in a reply that
    /// was received by `answered`.
    pub(super) fn emptied(&self, time: Option<Duration>, answered: Moment) -> Option<Age> {
        let since = ledger::emptied_at(self.loss.as_ref().and(self.birth.as_deref())?)?;
        Some(Age::known(
            time.unwrap_or_default().saturating_sub(since),
            answered,
        ))
    }

    pub(crate) fn protection(&self, eligibility: &Eligibility) -> Protection {
        let lacks_birth = self.birth.is_none()
            && eligibility.quarantine != Quarantine::OFF
            && !eligibility.only_looks;
        match self.eviction {
            Eviction::Never => Protection::NoEviction,
            _ if self.refuses_copies || !self.heeds_copies => Protection::NoLedger,
            Eviction::KeysWithTtl => Protection::Ledger,
            Eviction::Hidden => Protection::LedgerUnderHiddenPolicy,
            Eviction::AllKeys if lacks_birth => Protection::NoLedger,
            // Nothing would show that the ledger of one slot was evicted.
            Eviction::AllKeys if self.sharding.is_some() => Protection::EvictableLedgers,
            Eviction::AllKeys => Protection::EvictableLedger,
        }
    }
}

/// The script that gives the ledger a birth unless it has one. `since_loss` is the least time since
/// an earlier ledger may have been lost.
fn begin(key: &[u8], since_loss: Option<Duration>, last: Sighting) -> Cmd {
    let start = since_loss.map_or(ledger::BEGUN, |_| ledger::EMPTIED);
    let age = since_loss.unwrap_or_default().as_micros() as u64;
    let arguments = (&BEGIN_LEDGER.text, 1, key, start, age, last.born, last.seen);
    cmd("EVAL").arg(arguments).take()
}

/// How the server computes slots, if it is sharded. The inner error means that it does so in an
/// unknown way, and would refuse each command with a ledger.
async fn find_sharding(
    connection: &Connection,
    eligibility: &Eligibility,
) -> RedisResult<Result<Option<Hashing>, ServerError>> {
    let prefix = &eligibility.key_prefix;
    // Some sharded services refuse keys of different slots only in scripts.
    let is_one_slot = async |one: &[u8], other: &[u8]| {
        let script = cmd("EVAL").arg(("return 1", 2, one, other)).take();
        RedisResult::Ok(ask(connection, script).await? != Err(ServerError::CrossSlot))
    };
    if is_one_slot(&key::probe(prefix, 0), &key::probe(prefix, 1)).await? {
        return Ok(Ok(None));
    }
    for (hashing, tags) in [
        (Hashing::LastBraces, "none}{other"),
        (Hashing::FirstBraces, "none"),
    ] {
        let key = key::server_stamp(prefix, tags);
        if is_one_slot(&key, &ledger::key_of_slot(prefix, hashing.slot_of(&key))).await? {
            return Ok(Ok(Some(hashing)));
        }
    }
    Ok(Err(ServerError::CrossSlot))
}

/// Reads the birth, and the first copy.
fn read_start(key: &[u8]) -> Cmd {
    read_ranks(key, 0, 1)
}

fn read_ranks(key: &[u8], first: u64, last: u64) -> Cmd {
    cmd("ZRANGE").arg((key, first, last)).take()
}

/// Whether the reply to [`read_start`] has a copy.
fn has_copies(start: &Value) -> bool {
    let members: Vec<Vec<u8>> = from_redis_value(start.clone()).unwrap_or_default();
    members.iter().any(|member| !ledger::is_birth(member))
}

/// A reply, or why the server has refused the command.
type Answer = Result<Value, ServerError>;

async fn ask(connection: &Connection, command: Cmd) -> RedisResult<Answer> {
    let answer = connection.ask(command).await;
    match ServerError::of_answer(&answer) {
        Some(error) if !error.affects_all_commands() => Ok(Err(error)),
        _ => answer.map(Ok),
    }
}

/// Whether the server will go on refusing the ledger: its ACL forbids it, the server is too old for
/// its commands, or the key has other data (S21).
fn is_impossible(answer: &Answer) -> bool {
    let is_lasting = |error| matches!(error, ServerError::WrongType | ServerError::Other);
    matches!(answer, Err(error) if error.is_permanent() || is_lasting(*error))
}

/// The birth in a reply that is one member, or a list that begins with one.
fn parse_birth(reply: &Value) -> Option<Arc<str>> {
    let member = reply.as_sequence().map_or(Some(reply), <[Value]>::first)?;
    let member: String = from_redis_value(member.clone()).ok()?;
    ledger::is_birth(member.as_bytes()).then(|| member.into())
}
