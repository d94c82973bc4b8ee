//! A *switchover* is a change of primary that loses no write. This module passes the evidence for a
//! switchover to the core, and stores the proof in a stamp on the new primary (S27).
//!
//! A client stores its proof on the new primary for other clients. They ignore the proof if they
//! knew a different old primary, or have seen either server's clock jump.

use std::time::Duration;

use ::redis::RedisResult;

use super::{Info, MasterInfo, ServerStatus, stamp};
use crate::core::{Moment, Quarantine, Replication, Switchover, Term};
use crate::master::redis::wire::connection::Connection;
use crate::runtime::mutex::lock;
use crate::settings::timing::SWITCHOVER_WAIT;

impl MasterInfo {
    /// Records that the server of this term was still the master at `at`.
    pub(crate) fn record_confirmation(&self, server_term: Term, at: Moment) {
        lock(&self.history).record_confirmation(server_term, at);
    }

    /// Records a former primary's `INFO`, requested at `asked`. Returns whether the server has
    /// become a replica.
    pub(crate) fn record_step_down(&self, info: &Info, asked: Moment) -> bool {
        let server = info.replication();
        lock(&self.history).record_step_down(&server, self.eligibility.clock.now());
        self.record_time(&server, server.time, Some(asked));
        info.is_replica
    }

    /// Records a reading of the server's clock that has just arrived.
    pub(super) fn record_time(
        &self,
        server: &Replication,
        time: Option<Duration>,
        asked: Option<Moment>,
    ) {
        lock(&self.history).record_time(server, time, asked, self.eligibility.clock.now());
    }

    async fn ask_primary(&self, connection: &Connection) -> RedisResult<Replication> {
        let asked = self.eligibility.clock.now();
        let server = Info::ask(connection).await?.replication();
        self.record_time(&server, server.time, Some(asked));
        Ok(server)
    }

    /// Whether this client saw enough of the old primary to try to prove that no write was lost.
    pub(crate) fn can_prove_switchover(&self, status: &ServerStatus) -> bool {
        self.judge_switchover(&status.replication, self.eligibility.clock.now())
            != Switchover::Unknown
    }

    /// Whether this client never saw the old primary, and connected so soon after the promotion
    /// that other clients may still store a proof. False after a jump of the server's clock,
    /// because this client would then reject the proof.
    pub(crate) fn awaits_proof_by_others(&self, status: &ServerStatus) -> bool {
        let age = status.server_term.age().at(self.eligibility.clock.now());
        let history = lock(&self.history);
        age < SWITCHOVER_WAIT
            && self.may_be_switchover(&status.replication)
            && !history.has_previous_primary()
            && !history.has_clock_jumped()
    }

    /// Reads the new primary's `INFO`, and judges whether that server has all writes of the old
    /// primary. If so, stores the proof in a stamp for other clients.
    pub(crate) async fn prove_switchover(
        &self,
        connection: &Connection,
        status: &ServerStatus,
    ) -> RedisResult<Switchover> {
        if !self.can_prove_switchover(status) {
            return Ok(Switchover::Unknown);
        }
        let asked = self.eligibility.clock.now();
        let server = self.ask_primary(connection).await?;
        lock(&self.history).record_clock(&server, asked);
        let switchover = self.judge_switchover(&server, asked);
        if let (Switchover::Proved(age), Some(id), Some(time)) =
            (switchover, &server.id, server.time)
        {
            let prefix = &self.eligibility.key_prefix;
            let since = time.saturating_sub(age);
            let (name, eviction) = (stamp::switchover_name(id), status.ledger.eviction);
            stamp::store_if_absent(connection, prefix, &name, since, eviction).await?;
        }
        Ok(switchover)
    }

    /// If any client has stored a proof, returns the server's term extended by its predecessor's.
    pub(crate) async fn continued_term(
        &self,
        connection: &Connection,
        status: &ServerStatus,
    ) -> RedisResult<Option<Term>> {
        let Some(since) = self.read_proof(connection, &status.replication).await? else {
            return Ok(None);
        };
        Ok(self
            .continue_term(&self.ask_primary(connection).await?, since)
            .filter(|server_term| server_term.is_same(status.server_term)))
    }

    /// Reads the stored proof of a switchover, if any. The proof is the time, by the server's
    /// clock, since which the server and its predecessors have lost no lock.
    pub(super) async fn read_proof(
        &self,
        connection: &Connection,
        server: &Replication,
    ) -> RedisResult<Option<Duration>> {
        match &server.id {
            Some(id) if self.may_be_switchover(server) => {
                let prefix = &self.eligibility.key_prefix;
                stamp::find(connection, prefix, &stamp::switchover_name(id)).await
            }
            _ => Ok(None),
        }
    }

    pub(super) fn continue_term(&self, server: &Replication, since: Duration) -> Option<Term> {
        let age = server.time?.saturating_sub(since);
        let now = self.eligibility.clock.now();
        lock(&self.history).continue_term(server, age, now)
    }

    /// Whether the server was promoted, and its `INFO` has all fields that the proof of a
    /// switchover needs. False if the quarantine is off.
    pub(crate) fn may_be_switchover(&self, server: &Replication) -> bool {
        let shows_all = server.previous.is_some() && server.time.is_some();
        shows_all && !server.is_read_only && self.eligibility.quarantine != Quarantine::OFF
    }

    fn judge_switchover(&self, server: &Replication, now: Moment) -> Switchover {
        lock(&self.history).switchover(server, self.eligibility.drift, now)
    }
}
