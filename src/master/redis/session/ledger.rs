//! How a session uses its server's ledger, which `voter/ledger/` has opened.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use ::redis::RedisResult;

use super::{Cause, Session};
use crate::core::Ttl;
use crate::format::{ledger, marker};
use crate::master::{Action, Answer, Command, Fault, LedgerParams, Reply};
use crate::settings::risk::Risk;
use crate::text::Size;

impl Session {
    /// The ledger that has the copies of this key. `None` if the server has no copies.
    pub(crate) fn ledger_for_reading(&self, key: &[u8]) -> Option<LedgerParams> {
        let opened = &self.status.ledger;
        let prefix = &self.master_info.eligibility.key_prefix;
        let key = opened.heeds_copies.then(|| match opened.sharding {
            Some(hashing) => ledger::key_of_slot(prefix, hashing.slot_of(key)).into(),
            None => opened.key.clone(),
        })?;
        Some(opened.params(key, Some(0)))
    }

    pub(super) fn ledger_params(&self, command: &Command) -> Option<LedgerParams> {
        let mut params = self.ledger_for_reading(&command.key)?;
        let opened = &self.status.ledger;
        // A release is right whatever the server has lost. On a sharded server, the birth is in
        // another slot.
        if !command.action.is_release() && opened.sharding.is_none() {
            params.birth = opened.birth.clone();
        }
        // The bound applies where a run begins, so a job that is running gets its copy. With the
        // risk accepted no run is refused, so the bound applies to the copy itself.
        let begins_run = command.action == Action::ReadMarker;
        let is_bounded =
            begins_run || self.accepts_eviction() && marker::job_of(&command.key).is_some();
        if opened.writes_copies() {
            params.room = opened.room.for_one_ledger().filter(|_| is_bounded);
        }
        if begins_run && opened.sharding.is_some() {
            opened.room.record_run();
        }
        Some(params)
    }

    /// The reply to a read of a marker that is missing, if a ledger of this size has no room for it.
    pub(super) fn reply_without_room(&self, size: u64) -> Reply {
        let opened = &self.status.ledger;
        if !opened.writes_copies() || self.accepts_eviction() {
            return Ok(Answer::Yes);
        }
        let cause = format!(
            "its ledger of locks and markers takes about {} and is limited to a quarter of its memory for data, so a new run is \
             refused until markers expire: remember runs for less time, give the server more memory, or set \
             its maxmemory-policy to noeviction",
            Size(opened.room.total(size))
        );
        let (risk, cause) = (Risk::Eviction, cause.into());
        Err(Fault::Unsafe { risk, cause })
    }

    /// Why the server may have lost its data while it kept running, if that costs it its vote on a
    /// lock with this TTL, or will once a client has given the ledger a birth.
    pub(crate) fn data_loss(&self, ttl: Ttl) -> Option<Arc<str>> {
        let (opened, term) = (&self.status.ledger, self.server_term());
        let eligibility = &self.master_info.eligibility;
        let quarantine = eligibility.quarantine_fault(ttl, term, eligibility.clock.now());
        let matters = opened.birth.is_none() || term.is_emptied() && quarantine.is_some();
        opened.loss.clone().filter(|_| matters)
    }

    fn accepts_eviction(&self) -> bool {
        self.master_info.eligibility.accepts(Risk::Eviction)
    }

    /// Fails, and ends the session, if a flush that the server has reported has taken the ledger.
    /// Await this before a reply counts (S13). It sends nothing unless there is a new report.
    pub(crate) async fn confirm_data(&self) -> RedisResult<()> {
        let reported = self.connection.flushes.load(SeqCst);
        if reported == self.harmless_flushes.load(SeqCst) {
            return Ok(());
        }
        let is_there = Box::pin(self.status.ledger.is_still_there(&self.connection));
        // Any error counts as a loss, because the replies that it holds up can't be trusted.
        if !is_there.await.unwrap_or(false) {
            self.end(Cause::Changed);
            return Err(io::Error::other(Cause::Changed.to_string()).into());
        }
        self.harmless_flushes.fetch_max(reported, SeqCst);
        Ok(())
    }
}
