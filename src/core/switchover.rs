//! A *switchover* is a failover that provably lost nothing, so the new primary needs no quarantine (S27).
//!
//! Say O is the old primary, X its replication id, and N the new primary. A promotion gives N a new id, and keeps X and the offset
//! at which X ended. O gets the same three values only by a partial resync from N, which N refuses if O has written more. So if
//! the process that was O shows them as a read-only replica, N has all that O ever granted, and O grants nothing any more.
//!
//! Two more conditions remain. O must have been the master until just before, and N just after, or another primary may have granted locks in between.
//! And keys expire by the time of day, so if N's clock is ahead, the short leases that this would endanger must have ended.
//! A clock that was set meanwhile may have been ahead by any amount, and allows no proof.

use std::sync::Arc;
use std::time::Duration;

use super::server_clock::ServerClock;
use super::{Age, Drift, History, Identity, Moment, Term};

/// The old primary must be seen to have stepped down this soon after it was last confirmed as the master.
const STEP_DOWN_WITHIN: Duration = Duration::from_secs(6);

/// The new primary must be found this soon after the step-down: sooner than a third primary could have finished its quarantine.
const SUCCESSOR_WITHIN: Duration = Duration::from_secs(10);

/// A server's replication state, from one reply to `INFO`. `None` stands for a missing field.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Replication {
    /// `run_id`.
    pub process: Option<Arc<str>>,
    /// It is a replica, and has `slave_read_only`.
    pub is_read_only: bool,
    /// `master_replid`.
    pub id: Option<Arc<str>>,
    /// `master_replid2` and `second_repl_offset`: the id that it had before, and where that ended.
    pub previous: Option<(Arc<str>, u64)>,
    /// `server_time_usec`, since 1970.
    pub time: Option<Duration>,
}

impl Replication {
    fn is_same_primary(&self, other: &Self) -> bool {
        (&self.process, &self.id) == (&other.process, &other.id)
    }

    /// Whether its previous replication id is this primary's id.
    fn descends_from(&self, primary: &Self) -> bool {
        matches!(&self.previous, Some((id, _)) if Some(id) == primary.id.as_ref())
    }
}

/// How far a switchover is proved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Switchover {
    /// This client can't prove it.
    Unknown,
    /// It may be proved once the old primary has resynced, and the clocks are compared.
    Possible,
    /// Nothing was lost, but the difference of the clocks, or the old primary's own overlap, needs this much more time.
    ProvedIn(Duration),
    /// The new primary and its predecessors have had all locks for this long.
    Proved(Duration),
}

/// A server that was found as the master.
#[derive(Clone, Debug)]
pub(super) struct Primary {
    server: Replication,
    term: Term,
    found: Moment,
    confirmed: Option<Moment>,
    clock: ServerClock,
    step_down: Option<StepDown>,
}

/// Evidence that a former primary replicates from its successor.
#[derive(Clone, Debug)]
struct StepDown {
    /// The reply that gives the highest lower bound for its clock, and when it arrived.
    server: Replication,
    answered: Moment,
    /// It has granted nothing since then.
    first_answered: Moment,
    /// The successor's clock is ahead by this much at most.
    lead: Option<Duration>,
    /// Its clock, from just before the step-down.
    clock: ServerClock,
}

impl StepDown {
    fn is_for(&self, successor: &Replication) -> bool {
        (&self.server.id, &self.server.previous) == (&successor.id, &successor.previous)
    }

    /// A lower bound of its clock at the later moment `at`.
    fn time(&self, at: Moment) -> Option<Duration> {
        Some(self.server.time?.saturating_add(at.since(self.answered)))
    }
}

impl Primary {
    fn may_step_down(&self, now: Moment) -> bool {
        self.confirmed
            .is_some_and(|at| now.since(at) <= STEP_DOWN_WITHIN)
    }
}

impl History {
    /// Remembers the primary for which [`enter`](Self::enter) has just returned `term`.
    pub fn record_primary(&mut self, server: Replication, term: Term) {
        match &mut self.primary {
            Some(latest) if latest.server.is_same_primary(&server) => latest.term = term,
            _ => {
                self.previous = self.primary.replace(Primary {
                    server,
                    term,
                    found: term.age().known,
                    confirmed: None,
                    clock: ServerClock::default(),
                    step_down: None,
                })
            }
        }
    }

    /// Records that the server of this term was still the master at `at`.
    pub fn record_confirmation(&mut self, term: Term, at: Moment) {
        for primary in self.primary.iter_mut().chain(&mut self.previous) {
            if primary.term.is_same(term) {
                primary.confirmed = primary.confirmed.max(Some(at));
            }
        }
    }

    /// Records the reply of a server that may be a former primary. It counts only if it shows a partial resync from a successor.
    pub fn record_step_down(&mut self, server: &Replication, answered: Moment) {
        for primary in self.primary.iter_mut().chain(&mut self.previous) {
            let has_stepped_down = server.process.is_some()
                && server.process == primary.server.process
                && server.is_read_only
                && server.descends_from(&primary.server);
            let is_in_time = primary.may_step_down(answered);
            match &mut primary.step_down {
                _ if !has_stepped_down => {}
                Some(down) if down.is_for(server) => {
                    if server.time > down.time(answered) {
                        (down.server, down.answered) = (server.clone(), answered);
                    }
                }
                other => {
                    *other = is_in_time.then(|| StepDown {
                        server: server.clone(),
                        answered,
                        first_answered: answered,
                        lead: None,
                        clock: primary.clock.recent(STEP_DOWN_WITHIN, answered),
                    })
                }
            }
        }
    }

    /// Records that the clock of a primary, or of one that has stepped down, showed `time` between
    /// `asked` and `answered`. Without `asked`, that may be long ago.
    pub fn record_time(
        &mut self,
        server: &Replication,
        time: Option<Duration>,
        asked: Option<Moment>,
        answered: Moment,
    ) {
        let Some(time) = time else { return };
        for primary in self.primary.iter_mut().chain(&mut self.previous) {
            if primary.server.is_same_primary(server) {
                primary.clock.record(time, asked, answered);
            } else if let Some(down) = &mut primary.step_down
                && down.server.is_same_primary(server)
            {
                down.clock.record(time, asked, answered);
            }
        }
    }

    /// Takes the reply of the latest primary to a command sent at `asked`, to compare its clock with its predecessor's. Each
    /// comparison gives an upper bound, so the lowest counts while [both are steady](Self::record_time).
    pub fn record_clock(&mut self, server: &Replication, asked: Moment) {
        let down = self
            .previous
            .as_mut()
            .and_then(|old| old.step_down.as_mut());
        if let Some(down) = down.filter(|down| down.is_for(server) && down.answered <= asked)
            && let (Some(old_time), Some(new_time)) = (down.time(asked), server.time)
        {
            let lead = new_time.saturating_sub(old_time);
            down.lead = Some(down.lead.map_or(lead, |known| known.min(lead)));
        }
    }

    /// Whether this server is the latest primary, and has lost nothing of the one before.
    pub fn switchover(&self, server: &Replication, drift: Drift, now: Moment) -> Switchover {
        let Some(old) = self
            .predecessor(server)
            .filter(|_| !self.has_clock_jumped())
        else {
            return Switchover::Unknown;
        };
        let found = self.primary.as_ref().map_or(now, |new| new.found);
        let (down, lead) = match &old.step_down {
            Some(down)
                if down.is_for(server) && found.since(down.first_answered) <= SUCCESSOR_WITHIN =>
            {
                match down.lead {
                    Some(lead) => (down, lead),
                    None => return Switchover::Possible,
                }
            }
            None if old.may_step_down(now) => return Switchover::Possible,
            _ => return Switchover::Unknown,
        };
        let wait = drift
            .longest_ttl_endangered_by(lead)
            .saturating_sub(now.since(down.first_answered))
            .max(old.term.overlap_left(now));
        match old.term.age_beyond_overlap(now) {
            Some(age) if wait.is_zero() => Switchover::Proved(age),
            _ => Switchover::ProvedIn(wait),
        }
    }

    /// Records some client's proof that the latest primary and its predecessors have had all locks for `age`. Returns the updated
    /// term.
    ///
    /// A client that knew an earlier primary accepts the proof only for that primary's successor, and caps `age` at what it knew of
    /// that primary. One that has seen either clock jump accepts none.
    pub fn continue_term(
        &mut self,
        server: &Replication,
        age: Duration,
        now: Moment,
    ) -> Option<Term> {
        if self.has_clock_jumped() {
            return None;
        }
        let age = match self.previous {
            Some(_) => age.min(self.predecessor(server)?.term.age_beyond_overlap(now)?),
            None => age,
        };
        let latest = self.primary.as_mut();
        let latest = latest.filter(|latest| latest.server.is_same_primary(server))?;
        latest.term = latest.term.continued(Age::known(age, now));
        if let Some((_, term)) = &mut self.last
            && term.is_same(latest.term)
        {
            *term = latest.term;
        }
        Some(latest.term)
    }

    /// Whether this process was the latest primary, or the one before.
    pub(super) fn has_met(&self, server: &Identity) -> bool {
        let mut primaries = self.primary.iter().chain(&self.previous);
        server.process.is_some() && primaries.any(|known| known.server.process == server.process)
    }

    /// Whether the latest primary was promoted from among this server's replicas, and is still in its overlap. An address may lead
    /// to both for that long. To [`enter`](Self::enter) the old one again would count as two more failovers, and cost holders their
    /// margin (S22). So its connection is dropped, which is as safe as a dial that fails.
    #[doc(hidden)]
    pub fn is_superseded(&self, server: &Replication, now: Moment) -> bool {
        let latest = self.primary.as_ref();
        latest.is_some_and(|latest| {
            latest.server.descends_from(server) && latest.term.is_in_overlap(now)
        })
    }

    /// Whether this client has met another primary before the latest.
    pub fn has_previous_primary(&self) -> bool {
        self.previous.is_some()
    }

    fn has_clock_jumped(&self) -> bool {
        let old = self
            .previous
            .as_ref()
            .and_then(|old| old.step_down.as_ref());
        let new = self.primary.as_ref();
        old.is_some_and(|old| old.clock.has_jumped())
            || new.is_some_and(|new| new.clock.has_jumped())
    }

    /// The primary before the latest, if `server` is the latest, and was promoted from among its replicas.
    fn predecessor(&self, server: &Replication) -> Option<&Primary> {
        let (latest, previous) = (self.primary.as_ref()?, self.previous.as_ref()?);
        let is_successor = latest.server.is_same_primary(server)
            && !server.is_read_only
            && server.descends_from(&previous.server);
        is_successor.then_some(previous)
    }
}
