//! How a session uses its server's ledger, which `voter/ledger.rs` has opened.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use ::redis::RedisResult;

use super::{Cause, Session};
use crate::format::ledger;
use crate::master::{Command, LedgerParams};

impl Session {
    /// The ledger that has the copies of this key. `None` if the server keeps no copies.
    pub(crate) fn ledger_key(&self, key: &[u8]) -> Option<Arc<[u8]>> {
        let opened = &self.status.ledger;
        let prefix = &self.master_info.eligibility.key_prefix;
        opened.has_copies.then(|| match opened.is_sharded {
            true => ledger::key_beside(prefix, key).into(),
            false => opened.key.clone(),
        })
    }

    pub(super) fn ledger_params(&self, command: &Command) -> Option<LedgerParams> {
        let key = self.ledger_key(&command.key)?;
        let opened = &self.status.ledger;
        // A release is right whatever the server has lost. On a sharded server, the birth is in
        // another slot.
        let needs_birth = !command.action.is_release() && !opened.is_sharded;
        let birth = opened.birth.clone().filter(|_| needs_birth);
        Some(LedgerParams { key, birth })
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
