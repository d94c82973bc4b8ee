//! Opens a server's ledger (`format/ledger.rs`), and decides what it protects there.
//!
//! One rule covers a flush and an evicted ledger: if the ledger's birth is gone, the data is younger
//! than the server, and has a quarantine (S13). Copies make up for all other evictions (S29).

use std::sync::Arc;
use std::time::Duration;

use ::redis::{Cmd, RedisResult, Value, cmd, from_redis_value};
use futures::future::OptionFuture;

use super::Info;
use crate::core::{Age, Moment, Quarantine};
use crate::format::{key, ledger};
use crate::master::redis::wire::connection::Connection;
use crate::master::redis::wire::script::{BEGIN_LEDGER, TIDY_LEDGER};
use crate::master::redis::wire::server_error::ServerError;
use crate::master::{Eligibility, Protection};

/// Which keys a server can evict when it is full.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Eviction {
    /// Its policy is `noeviction`, or it has no memory limit.
    Never,
    /// Its policy is `volatile-*`. That is also assumed if the policy is hidden or unknown.
    #[default]
    KeysWithTtl,
    /// It can evict the ledger too.
    AllKeys,
}

/// Whether a ledger that is missing when it is opened may have existed before.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Past {
    /// There is none, and the server has neither been flushed nor evicted a key.
    Untouched,
    /// There is none, and the server has evicted keys.
    Evictions,
    /// There is or was a ledger, or the server has been flushed.
    #[default]
    MayHaveExisted,
}

/// What a connection finds out before it opens the ledger.
#[derive(Clone, Copy, Default)]
pub(crate) struct LedgerFacts {
    pub(crate) runs_scripts: bool,
    /// The server reports each flush to this connection.
    pub(crate) reports_flushes: bool,
    pub(super) past: Past,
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
        let members: Vec<Vec<u8>> = from_redis_value(start.clone()).unwrap_or_default();
        self.has_copies = members.iter().any(|member| !ledger::is_birth(member));
        self.past = Past::MayHaveExisted;
        if parse_birth(&start).is_none() {
            let statistics = Info::ask_statistics(connection).await?;
            self.past = match (statistics.has_flushed, statistics.has_evicted) {
                (true, _) => Past::MayHaveExisted,
                (false, true) => Past::Evictions,
                (false, false) => Past::Untouched,
            };
        }
        Ok(self)
    }
}

/// What one connection has found of its server's ledger.
#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) key: Arc<[u8]>,
    /// Whether commands keep copies of their keys, and put evicted keys back.
    pub(crate) has_copies: bool,
    /// Each slot has its own ledger for copies.
    pub(crate) is_sharded: bool,
    /// `None` if the quarantine is off, or if the server refuses the ledger.
    pub(crate) birth: Option<Arc<str>>,
    /// The server has refused a birth for now, as it does while it lacks replicas.
    awaits_birth: bool,
    pub(super) eviction: Eviction,
    facts: LedgerFacts,
}

impl Ledger {
    /// Reads the ledger, and gives it a birth if it has none.
    pub(super) async fn open(
        connection: &Connection,
        eligibility: &Eligibility,
        eviction: Eviction,
        facts: LedgerFacts,
    ) -> RedisResult<Self> {
        let prefix = &eligibility.key_prefix;
        let mut opened = Self {
            key: ledger::main_key(prefix).into(),
            eviction,
            facts,
            ..Self::default()
        };
        let wants_birth = facts.runs_scripts && eligibility.quarantine != Quarantine::OFF;
        let wants_copies = facts.runs_scripts && (eviction != Eviction::Never || facts.has_copies);
        let start = match (facts.past, eviction) {
            (Past::MayHaveExisted, _) | (Past::Evictions, Eviction::AllKeys) => ledger::EMPTIED,
            _ => ledger::BEGUN,
        };
        let begin = || {
            cmd("EVAL")
                .arg((&BEGIN_LEDGER.text, 1, &*opened.key, start))
                .take()
        };
        let tidy = || {
            cmd("EVAL")
                .arg((&TIDY_LEDGER.text, 1, &*opened.key, ""))
                .take()
        };
        // Some sharded services refuse keys of different slots only in scripts.
        let keys = || (key::probe(prefix, 0), key::probe(prefix, 1));
        let two_slots = || cmd("EVAL").arg(("return 1", 2, keys())).take();
        let (begun, tidied, two_slots) = tokio::join!(
            biased;
            OptionFuture::from(wants_birth.then(|| ask(connection, begin()))),
            OptionFuture::from(wants_copies.then(|| ask(connection, tidy()))),
            OptionFuture::from(wants_copies.then(|| ask(connection, two_slots()))),
        );
        opened.has_copies = tidied
            .transpose()?
            .is_some_and(|tidied| !is_impossible(&tidied));
        opened.is_sharded = two_slots.transpose()? == Some(Err(ServerError::CrossSlot));
        if opened.is_sharded && opened.has_copies {
            // A service that computes slots in another way would refuse each command with a ledger.
            let key = key::server_stamp(prefix, "none");
            let keys = (&key, ledger::key_beside(prefix, &key));
            let same_slot = cmd("EVAL").arg(("return 1", 2, keys)).take();
            opened.has_copies = ask(connection, same_slot).await? != Err(ServerError::CrossSlot);
        }
        if let Some(begun) = begun.transpose()? {
            opened.birth = begun.as_ref().ok().and_then(parse_birth);
            opened.awaits_birth = begun.is_err() && !is_impossible(&begun);
        }
        Ok(opened)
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

    /// The periodic check, which also removes expired copies. It sends nothing if the server evicts
    /// nothing, and reports flushes by itself.
    pub(super) async fn is_unchanged(
        &self,
        connection: &Connection,
        eligibility: &Eligibility,
    ) -> RedisResult<bool> {
        let has_birth = self.birth.is_some();
        let may_miss_flush = has_birth && !self.facts.reports_flushes;
        if !(self.has_copies || self.awaits_birth || may_miss_flush) {
            return Ok(true);
        }
        let mut facts = self.facts;
        if self.awaits_birth || self.has_copies && self.eviction == Eviction::Never {
            facts = facts.read(connection, eligibility).await?;
        }
        if has_birth || self.facts.past == Past::MayHaveExisted {
            facts.past = Past::MayHaveExisted;
        }
        let now = Self::open(connection, eligibility, self.eviction, facts).await?;
        Ok((now.has_copies, now.is_sharded, &now.birth)
            == (self.has_copies, self.is_sharded, &self.birth))
    }

    /// The age of a birth that follows a loss of data. `time` is the server's clock, in a reply that
    /// was received by `answered`.
    pub(super) fn emptied(&self, time: Option<Duration>, answered: Moment) -> Option<Age> {
        let since = ledger::emptied_at(self.birth.as_deref()?)?;
        Some(Age::known(
            time.unwrap_or_default().saturating_sub(since),
            answered,
        ))
    }

    pub(crate) fn protection(&self, eligibility: &Eligibility) -> Protection {
        let lacks_birth = self.birth.is_none() && eligibility.quarantine != Quarantine::OFF;
        match self.eviction {
            Eviction::Never => Protection::NoEviction,
            _ if !self.has_copies => Protection::NoLedger,
            Eviction::KeysWithTtl => Protection::Ledger,
            Eviction::AllKeys if lacks_birth => Protection::NoLedger,
            // Nothing would show that the ledger of one slot was evicted.
            Eviction::AllKeys if self.is_sharded => Protection::EvictableLedgers,
            Eviction::AllKeys => Protection::EvictableLedger,
        }
    }
}

/// Reads the birth, and the first copy.
fn read_start(key: &[u8]) -> Cmd {
    cmd("ZRANGE").arg((key, 0, 1)).take()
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
