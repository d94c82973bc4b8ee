//! A *switchover* is a failover that provably lost nothing, so the new primary needs no quarantine
//! (S27).
//!
//! Say O is the old primary, X its replication id, and N the new primary. A promotion gives N a new
//! id, and keeps X and the offset at which X ended. O gets the same three values only by a partial
//! resync from N, which N refuses if O has written more. So if the server instance O shows them as
//! a read-only replica, N has all that O ever granted, and O grants nothing any more.
//!
//! Two more conditions remain. O must have been the master until just before, and N just after, or
//! another primary may have granted locks in between. And keys expire by the time of day, so if N's
//! clock is ahead, the short leases that this would endanger must have ended. A clock that was set
//! meanwhile may have been ahead by any amount, and allows no proof.
//!
//! If O was itself promoted, the proof also waits until the overlap of that failover has ended.
//!
//! With the default drift, a client waits for 200 × d if the new primary's clock may be ahead by d.
//! Any lease that still lasts then has a drift allowance of at least 2 × d.

use std::sync::Arc;
use std::time::Duration;

use super::server_clock::ServerClock;
use super::{Age, Drift, History, Identity, Moment, Term};

/// The old primary must be seen to have stepped down this soon after it was last confirmed as the
/// master.
const STEP_DOWN_WITHIN: Duration = Duration::from_secs(6);

/// The new primary must be found this soon after the step-down: sooner than a third primary could
/// have finished its quarantine.
const SUCCESSOR_WITHIN: Duration = Duration::from_secs(10);

/// A server's replication state, from one reply to `INFO`. `None` stands for a missing field.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub(crate) struct Replication {
    /// The id of the server process, `run_id`.
    pub(crate) process: Option<Arc<str>>,
    /// The server is a replica, and has `slave_read_only`.
    pub(crate) is_read_only: bool,
    /// The current replication id, `master_replid`.
    pub(crate) id: Option<Arc<str>>,
    /// `master_replid2` and `second_repl_offset`: the server's previous replication id, and the
    /// offset at which that id ended.
    pub(crate) previous: Option<(Arc<str>, u64)>,
    /// The server's clock, `server_time_usec`, as the time since 1970.
    pub(crate) time: Option<Duration>,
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

/// The state of the proof that a failover lost no write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub(crate) enum Switchover {
    /// This client can't prove that nothing was lost.
    Unknown,
    /// A proof may succeed once the old primary has resynced, and the clocks are compared.
    Possible,
    /// Nothing was lost, but the difference of the clocks, or the old primary's own overlap, needs
    /// this much more time.
    ProvedIn(Duration),
    /// The new primary and its predecessors have had all locks for this long.
    Proved(Duration),
}

/// What this client knows of a server that it has seen as the master's primary.
#[derive(Clone, Debug)]
pub(super) struct SeenPrimary {
    server: Replication,
    server_term: Term,
    found_at: Moment,
    confirmed_at: Option<Moment>,
    clock: ServerClock,
    step_down: Option<StepDown>,
}

/// Evidence that a former primary replicates from its successor.
#[derive(Clone, Debug)]
struct StepDown {
    /// Of the former primary's replies to `INFO`, the one that gives the highest lower bound for
    /// its clock.
    server: Replication,
    /// When the reply in `server` arrived.
    answered: Moment,
    /// When the former primary was first seen as a replica. It has granted no lock since.
    first_answered: Moment,
    /// An upper bound of how far the new primary's clock is ahead of the former primary's. `None`
    /// until they are compared.
    clock_ahead_by: Option<Duration>,
    /// The readings of the former primary's clock. Jumps from long before the step-down are
    /// ignored.
    clock: ServerClock,
}

impl StepDown {
    fn replicates_from(&self, successor: &Replication) -> bool {
        (&self.server.id, &self.server.previous) == (&successor.id, &successor.previous)
    }

    /// The earliest time that the former primary's clock can show at the later moment `at`.
    fn earliest_clock_time(&self, at: Moment) -> Option<Duration> {
        Some(self.server.time?.saturating_add(at.since(self.answered)))
    }
}

impl SeenPrimary {
    fn was_recently_confirmed(&self, now: Moment) -> bool {
        self.confirmed_at
            .is_some_and(|at| now.since(at) <= STEP_DOWN_WITHIN)
    }
}

impl History {
    /// Remembers the primary for which [`enter`](Self::enter) has just returned `server_term`.
    pub(crate) fn record_primary(&mut self, server: Replication, server_term: Term) {
        match &mut self.primary {
            Some(latest) if latest.server.is_same_primary(&server) => {
                latest.server_term = server_term
            }
            _ => {
                self.previous = self.primary.replace(SeenPrimary {
                    server,
                    server_term,
                    found_at: server_term.server_age().known,
                    confirmed_at: None,
                    clock: ServerClock::default(),
                    step_down: None,
                })
            }
        }
    }

    /// Records that the server of this term was still the master at `at`.
    pub(crate) fn record_confirmation(&mut self, server_term: Term, at: Moment) {
        for primary in self.primary.iter_mut().chain(&mut self.previous) {
            if primary.server_term.is_same(server_term) {
                primary.confirmed_at = primary.confirmed_at.max(Some(at));
            }
        }
    }

    /// Records the reply of a server that may be a former primary. The reply counts only if it
    /// shows a partial resync from a successor.
    pub(crate) fn record_step_down(&mut self, server: &Replication, answered: Moment) {
        for primary in self.primary.iter_mut().chain(&mut self.previous) {
            let has_stepped_down = server.process.is_some()
                && server.process == primary.server.process
                && server.is_read_only
                && server.descends_from(&primary.server);
            let is_in_time = primary.was_recently_confirmed(answered);
            match &mut primary.step_down {
                _ if !has_stepped_down => {}
                Some(step_down) if step_down.replicates_from(server) => {
                    if server.time > step_down.earliest_clock_time(answered) {
                        step_down.server = server.clone();
                        step_down.answered = answered;
                    }
                }
                other => {
                    *other = is_in_time.then(|| StepDown {
                        server: server.clone(),
                        answered,
                        first_answered: answered,
                        clock_ahead_by: None,
                        clock: primary
                            .clock
                            .without_jumps_older_than(STEP_DOWN_WITHIN, answered),
                    })
                }
            }
        }
    }

    /// Records that the clock of a primary, or of one that has stepped down, showed `time` between
    /// `asked` and `answered`. If `asked` is `None`, the reading may be arbitrarily old.
    pub(crate) fn record_time(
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
            } else if let Some(step_down) = &mut primary.step_down
                && step_down.server.is_same_primary(server)
            {
                step_down.clock.record(time, asked, answered);
            }
        }
    }

    /// Takes the reply of the latest primary to a command sent at `asked`, to compare the primary's
    /// clock with the previous primary's clock. Each comparison gives an upper bound of the
    /// difference, so the lowest bound counts while [neither clock jumps](Self::record_time).
    pub(crate) fn record_clock(&mut self, server: &Replication, asked: Moment) {
        let step_down = self
            .previous
            .as_mut()
            .and_then(|old| old.step_down.as_mut());
        if let Some(step_down) = step_down
            .filter(|step_down| step_down.replicates_from(server) && step_down.answered <= asked)
            && let (Some(old_time), Some(new_time)) =
                (step_down.earliest_clock_time(asked), server.time)
        {
            let clock_ahead_by = new_time.saturating_sub(old_time);
            step_down.clock_ahead_by = Some(
                step_down
                    .clock_ahead_by
                    .map_or(clock_ahead_by, |known| known.min(clock_ahead_by)),
            );
        }
    }

    /// Whether this server is the latest primary, and provably has every write of the previous
    /// primary.
    pub(crate) fn switchover(&self, server: &Replication, drift: Drift, now: Moment) -> Switchover {
        let Some(old) = self
            .predecessor(server)
            .filter(|_| !self.has_clock_jumped())
        else {
            return Switchover::Unknown;
        };
        let found_at = self.primary.as_ref().map_or(now, |new| new.found_at);
        let (step_down, clock_ahead_by) = match &old.step_down {
            Some(step_down)
                if step_down.replicates_from(server)
                    && found_at.since(step_down.first_answered) <= SUCCESSOR_WITHIN =>
            {
                match step_down.clock_ahead_by {
                    Some(clock_ahead_by) => (step_down, clock_ahead_by),
                    None => return Switchover::Possible,
                }
            }
            None if old.was_recently_confirmed(now) => return Switchover::Possible,
            _ => return Switchover::Unknown,
        };
        let wait = drift
            .longest_ttl_endangered_by(clock_ahead_by)
            .saturating_sub(now.since(step_down.first_answered))
            .max(old.server_term.overlap_left(now));
        match old.server_term.age_beyond_overlap(now) {
            Some(age) if wait.is_zero() => Switchover::Proved(age),
            _ => Switchover::ProvedIn(wait),
        }
    }

    /// Records some client's proof that the latest primary and its predecessors have had all locks
    /// for `age`. Returns the updated term.
    ///
    /// A client that knew an earlier primary accepts the proof only for that primary's successor,
    /// and caps `age` at what it knew of that primary. A client that has seen either server's clock
    /// jump accepts no proof.
    pub(crate) fn continue_term(
        &mut self,
        server: &Replication,
        age: Duration,
        now: Moment,
    ) -> Option<Term> {
        if self.has_clock_jumped() {
            return None;
        }
        let age = match self.previous {
            Some(_) => age.min(
                self.predecessor(server)?
                    .server_term
                    .age_beyond_overlap(now)?,
            ),
            None => age,
        };
        let latest = self.primary.as_mut();
        let latest = latest.filter(|latest| latest.server.is_same_primary(server))?;
        latest.server_term = latest.server_term.with_inherited_age(Age::known(age, now));
        if let Some((_, server_term)) = &mut self.latest_server
            && server_term.is_same(latest.server_term)
        {
            *server_term = latest.server_term;
        }
        Some(latest.server_term)
    }

    /// Whether this server instance was the latest primary, or the one before.
    pub(super) fn was_recent_primary(&self, server: &Identity) -> bool {
        let mut primaries = self.primary.iter().chain(&self.previous);
        server.process.is_some() && primaries.any(|known| known.server.process == server.process)
    }

    /// Whether the latest primary was promoted from among this server's replicas, and the overlap
    /// has not ended. An address may lead to both servers during the overlap. To
    /// [`enter`](Self::enter) the old server again would count as two more failovers, and the extra
    /// TTL of holders' keys would no longer count (S22). So the connection to the old server is
    /// dropped, which is as safe as a failure to connect.
    pub(crate) fn is_superseded(&self, server: &Replication, now: Moment) -> bool {
        let latest = self.primary.as_ref();
        latest.is_some_and(|latest| {
            latest.server.descends_from(server) && latest.server_term.is_in_overlap(now)
        })
    }

    /// Whether this client has met another primary before the latest.
    pub(crate) fn has_previous_primary(&self) -> bool {
        self.previous.is_some()
    }

    /// Whether the clock of the latest primary, or of its predecessor, was seen to jump.
    pub(crate) fn has_clock_jumped(&self) -> bool {
        let old = self
            .previous
            .as_ref()
            .and_then(|old| old.step_down.as_ref());
        let new = self.primary.as_ref();
        old.is_some_and(|old| old.clock.has_jumped())
            || new.is_some_and(|new| new.clock.has_jumped())
    }

    /// The primary before the latest, if `server` is the latest, and was promoted from among its
    /// replicas.
    fn predecessor(&self, server: &Replication) -> Option<&SeenPrimary> {
        let latest = self.primary.as_ref()?;
        let previous = self.previous.as_ref()?;
        let is_successor = latest.server.is_same_primary(server)
            && !server.is_read_only
            && server.descends_from(&previous.server);
        is_successor.then_some(previous)
    }
}
