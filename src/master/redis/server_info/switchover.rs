//! Passes the evidence for a switchover to the core, and stores the result in a mark on the new primary (S27).

use std::time::Duration;

use ::redis::RedisResult;

use super::{Info, ServerRecord, ServerStatus, mark};
use crate::core::{Moment, Quarantine, Replication, Switchover, Term};
use crate::master::redis::route::Connection;
use crate::runtime::mutex::lock;
use crate::timing::SWITCHOVER_WAIT;

impl ServerRecord {
    /// Records that the server of this term was still the master at `at`.
    pub(crate) fn confirmed(&self, term: Term, at: Moment) {
        lock(&self.history).record_confirmation(term, at);
    }

    /// Records a former primary's reply to a request at `asked`. Returns whether it is a replica.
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

    /// Whether this client knows enough of the previous primary to have a chance of the proof.
    pub(crate) fn can_prove(&self, status: &ServerStatus) -> bool {
        self.judge(&status.replication, self.eligibility.clock.now()) != Switchover::Unknown
    }

    /// Whether this client is new, and came so soon after the promotion that others may still be proving a switchover.
    pub(crate) fn awaits_others(&self, status: &ServerStatus) -> bool {
        let age = status.term.age().at(self.eligibility.clock.now());
        age < SWITCHOVER_WAIT
            && self.may_be_switchover(&status.replication)
            && !lock(&self.history).has_previous_primary()
    }

    /// Asks the new primary for its part of the proof, and leaves the mark if the proof is complete.
    pub(crate) async fn prove(
        &self,
        connection: &Connection,
        status: &ServerStatus,
    ) -> RedisResult<Switchover> {
        if !self.can_prove(status) {
            return Ok(Switchover::Unknown);
        }
        let asked = self.eligibility.clock.now();
        let server = self.ask_primary(connection).await?;
        lock(&self.history).record_clock(&server, asked);
        let switchover = self.judge(&server, asked);
        if let (Switchover::Proved(age), Some(id), Some(time)) =
            (switchover, &server.id, server.time)
        {
            let (prefix, since) = (&self.eligibility.key_prefix, time.saturating_sub(age));
            mark::leave(connection, prefix, &mark::switchover(id), since).await?;
        }
        Ok(switchover)
    }

    /// The term of this server, if a client has marked it as continuing that of its predecessor.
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
            .filter(|term| term.is_same(status.term)))
    }

    /// Since when, by its clock, the server and its predecessors have had all locks, if that was proved.
    pub(super) async fn read_proof(
        &self,
        connection: &Connection,
        server: &Replication,
    ) -> RedisResult<Option<Duration>> {
        match &server.id {
            Some(id) if self.may_be_switchover(server) => {
                let prefix = &self.eligibility.key_prefix;
                mark::find(connection, prefix, &mark::switchover(id)).await
            }
            _ => Ok(None),
        }
    }

    pub(super) fn continue_term(&self, server: &Replication, since: Duration) -> Option<Term> {
        let (age, now) = (
            server.time?.saturating_sub(since),
            self.eligibility.clock.now(),
        );
        lock(&self.history).continue_term(server, age, now)
    }

    /// Whether it was promoted, and shows all that the proof needs.
    pub(crate) fn may_be_switchover(&self, server: &Replication) -> bool {
        let shows_all = server.previous.is_some() && server.time.is_some();
        shows_all && !server.is_read_only && self.eligibility.quarantine != Quarantine::OFF
    }

    fn judge(&self, server: &Replication, now: Moment) -> Switchover {
        lock(&self.history).switchover(server, self.eligibility.drift, now)
    }
}
