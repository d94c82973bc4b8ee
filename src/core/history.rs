//! The sequence of servers that have acted as one master (S13).
//!
//! Say B is promoted at 12:00:00, and the old primary A grants locks until 12:00:10. Those ten
//! seconds are B's *overlap*. B knows nothing of these locks, so its quarantine starts when the
//! overlap ends. If C replaces B at 12:00:04, it inherits the rest.

use std::sync::Arc;
use std::time::Duration;

use super::switchover::SeenPrimary;
use super::{Age, Identity, LimitedPause, Moment, Quarantine, Takeover, Ttl};

/// How long a master's previous server may keep granting locks, for each way of replacing the
/// server. This time is called the *overlap*. The default, zero, is for a master that can't fail
/// over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Overlaps {
    /// The overlap if the new server was not a replica, but has restarted or was given a slot.
    pub(crate) restart: Duration,
    /// The overlap if the new server was promoted, and the previous server redirected the client to
    /// the new server. Keys outlive their lease by this time (S22).
    pub(crate) planned: Duration,
    /// The overlap after any other promotion.
    pub(crate) forced: Duration,
}

/// What a new connection found out about a primary.
#[derive(Clone, Debug)]
pub(crate) struct Sighting<'a> {
    /// Recognises the server across connections.
    pub(crate) identity: Identity,
    /// The age that the server reports.
    pub(crate) age: Age,
    /// Whether the server was promoted from a replica.
    pub(crate) is_promoted: bool,
    /// The server's host and port.
    pub(crate) address: &'a str,
}

/// The period in which one server acts as a master, from its start or promotion until the server is
/// replaced. A `Term` is unrelated to the [`Terms`](super::Terms) of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Term {
    age: Age,
    /// For how long after the start of this term the previous server may still grant locks.
    overlap: Duration,
    takeover: Takeover,
    /// Set after a failover that provably lost no write (S27): the age of the data that the old
    /// primary handed over. It then replaces `age`, and the overlap counts as zero.
    inherited_age: Option<Age>,
    /// The time since the server lost its data while it kept running, as in a flush. The data then
    /// has a quarantine of its own, which has no overlap, and which no switchover ends.
    data_age: Option<Age>,
    pause: LimitedPause,
}

impl Term {
    /// The term of a server that was found with this age at `now`.
    pub(crate) fn new(age: Age, overlap: Duration, now: Moment) -> Self {
        Self {
            age,
            overlap,
            takeover: Takeover::new(age, overlap, now),
            inherited_age: None,
            data_age: None,
            pause: LimitedPause::Over,
        }
    }

    /// A lower bound of the age of the server's data. After a switchover, the age includes the
    /// previous primary's term.
    pub(crate) fn age(self) -> Age {
        let (server, data) = (self.server_age(), self.data_age);
        let is_younger = |data: &Age| {
            let both_known = data.known.max(server.known);
            data.at(both_known) < server.at(both_known)
        };
        data.filter(is_younger).unwrap_or(server)
    }

    /// Whether the data is younger than the server, as after a flush.
    pub(crate) fn is_emptied(self) -> bool {
        self.age() != self.server_age()
    }

    /// The time since the data was lost. It is unlimited if no loss is known.
    fn time_since_emptied(self, now: Moment) -> Duration {
        self.data_age.map_or(Duration::MAX, |age| age.at(now))
    }

    /// Like [`age`](Self::age), without regard to a flush.
    pub(super) const fn server_age(self) -> Age {
        match self.inherited_age {
            Some(age) => age,
            None => self.age,
        }
    }

    /// The configured quarantine, plus this term's overlap.
    pub(crate) const fn quarantine(self, configured: Quarantine) -> Quarantine {
        configured.with_overlap(self.overlap())
    }

    /// Sets the progress of the server's limited pause. With `max_pause`, the server votes early
    /// only when that pause is over, and the term is at least as old as the limit.
    #[must_use]
    pub(crate) const fn with_pause(self, pause: LimitedPause) -> Self {
        Self { pause, ..self }
    }

    /// For how long the server still has no vote on a lock with this TTL.
    pub(crate) fn votes_in(self, configured: Quarantine, ttl: Ttl, now: Moment) -> Duration {
        let full = self
            .quarantine(configured.in_full())
            .remaining(ttl, self.server_age(), now)
            .max(configured.in_full().remaining(ttl, self.age(), now));
        let Some(limit) = configured.max_pause() else {
            return full;
        };
        // Use the greater age: the age inherited in a switchover can be less than the term's own,
        // and must not lengthen the pause.
        let age = self.age.at(now).max(self.server_age().at(now));
        let age = age.min(self.time_since_emptied(now));
        let limited = limit
            .saturating_sub(age)
            .max(self.pause.remaining(limit, now));
        limited.min(full)
    }

    /// When this term began. `None` without a quarantine, because nothing may be reclaimed then
    /// (S20).
    pub(crate) fn takeover(self, configured: Quarantine) -> Option<Takeover> {
        let takeover = match self.inherited_age {
            Some(proved) => self.takeover.with_overlap_ended(proved.known),
            None => self.takeover,
        };
        (configured != Quarantine::OFF).then_some(takeover)
    }

    /// Whether a previous server may still grant locks.
    pub(crate) fn is_in_overlap(self, now: Moment) -> bool {
        !self.overlap_left(now).is_zero()
    }

    /// Whether this term continues the term of the previous primary, after a switchover (S27).
    pub(crate) const fn is_continued(self) -> bool {
        self.inherited_age.is_some()
    }

    /// Whether both values describe the same term, even if one value has more recent information.
    pub(crate) fn is_same(self, other: Self) -> bool {
        (self.age, self.data_age) == (other.age, other.data_age)
    }

    const fn overlap(self) -> Duration {
        match self.inherited_age {
            Some(_) => Duration::ZERO,
            None => self.overlap,
        }
    }

    pub(super) fn overlap_left(self, now: Moment) -> Duration {
        self.overlap().saturating_sub(self.server_age().at(now))
    }

    /// The time since the overlap ended, that is, since a previous server could last grant locks.
    /// `None` during the overlap.
    pub(super) fn age_beyond_overlap(self, now: Moment) -> Option<Duration> {
        let age = self.server_age().at(now).checked_sub(self.overlap())?;
        Some(age.min(self.time_since_emptied(now)))
    }

    pub(super) fn with_inherited_age(self, age: Age) -> Self {
        let inherited_age = self.inherited_age.or(Some(age));
        Self {
            inherited_age,
            ..self
        }
    }

    /// Returns `next`, adjusted for a connection that used this term's server until `now`: if the
    /// server differs, the takeover counts from `now`. Another connection may have found the new
    /// server seconds ago, while this connection still got grants from the old server.
    #[must_use]
    pub(crate) fn followed_by(self, next: Self, now: Moment) -> Self {
        let mut takeover = self.takeover.followed_by(next.takeover);
        if !self.is_same(next) {
            takeover = takeover.followed_by(Takeover::new(Age::since(now), Duration::ZERO, now));
        }
        Self { takeover, ..next }
    }
}

/// What one client has seen of one master, over all connections to the master.
#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    pub(super) latest_server: Option<(Identity, Term)>,
    /// The latest primary and the one before it, for the proof of a switchover.
    pub(super) primary: Option<SeenPrimary>,
    pub(super) previous: Option<SeenPrimary>,
    /// The birth of the ledger that was last seen on the latest server.
    birth: Option<Arc<str>>,
    /// Where the latest server has redirected this client to.
    redirected_to: Option<String>,
}

impl History {
    /// Records that a connection has found this primary at `now`, and returns the primary's term.
    ///
    /// The reported age is trusted only for the first server seen. A server that replaces another
    /// starts at age zero.
    pub(crate) fn enter(&mut self, server: Sighting<'_>, overlaps: Overlaps, now: Moment) -> Term {
        let is_redirected = self.redirected_to.take().is_some_and(|to| {
            // A redirect may lack the host.
            let port = server
                .address
                .rfind(':')
                .map(|colon| &server.address[colon..]);
            to == server.address || Some(&*to) == port
        });
        // A recently started server that is promoted again can look as if it had restarted from a
        // snapshot. If we know its instance id, it has not restarted.
        let is_promoted = server.is_promoted
            || server.identity.promotion.is_some() && self.was_recent_primary(&server.identity);
        let overlap = match (is_promoted, is_redirected) {
            (false, _) => overlaps.restart,
            (true, true) => overlaps.planned,
            (true, false) => overlaps.forced,
        };
        let server_term = match &self.latest_server {
            None => Term::new(server.age, overlap, now),
            Some((known, server_term)) if server.identity.continues(known) => *server_term,
            Some((_, server_term)) => {
                self.birth = None;
                let inherited = server_term.overlap_left(now);
                let mut next = Term::new(Age::since(now), overlap.max(inherited), now);
                next.takeover.previous_at = server_term.takeover.at;
                next
            }
        };
        self.latest_server = Some((server.identity, server_term));
        server_term
    }

    /// Records the birth of the ledger on the server for which [`enter`](Self::enter) has just
    /// returned `server_term`, and returns the updated term. `emptied` is the age of a birth that
    /// follows a loss of data.
    ///
    /// If this client has seen another birth there, the server has lost its data. It then counts
    /// as restarted at `now`, so it has a quarantine, in which holders reclaim their locks (S20).
    pub(crate) fn record_ledger(
        &mut self,
        mut server_term: Term,
        birth: Option<Arc<str>>,
        emptied: Option<Age>,
        now: Moment,
    ) -> Term {
        match std::mem::replace(&mut self.birth, birth) {
            known if known == self.birth => {}
            None => server_term.data_age = emptied.or(server_term.data_age),
            Some(_) => {
                let mut takeover = Takeover::new(Age::since(now), Duration::ZERO, now);
                takeover.previous_at = server_term.takeover.at;
                server_term.takeover = server_term.takeover.followed_by(takeover);
                server_term.data_age = Some(Age::since(now));
            }
        }
        if let Some((_, latest)) = &mut self.latest_server {
            *latest = server_term;
        }
        server_term
    }

    /// Whether this client has seen a ledger on the server instance with this id.
    pub(crate) fn has_seen_ledger(&self, process: Option<&str>) -> bool {
        let latest = self.latest_server.as_ref();
        self.birth.is_some() && latest.is_some_and(|(known, _)| known.process.as_deref() == process)
    }

    /// Whether no server was found yet.
    pub(crate) fn is_empty(&self) -> bool {
        self.latest_server.is_none()
    }

    /// Records that a connection found a replica, so the next primary begins a new term. The
    /// exception is a replica that is known to be another server instance than the latest primary:
    /// an address may lead to both for a while.
    pub(crate) fn record_replica(&mut self, process: Option<&str>, now: Moment) {
        let unknown = (
            Identity::default(),
            Term::new(Age::since(now), Duration::ZERO, now),
        );
        let (known, _) = self.latest_server.get_or_insert(unknown);
        if process.is_none() || process == known.process.as_deref() {
            *known = Identity::default();
        }
    }

    /// Records that the server of this term has redirected to its successor, and so grants no more
    /// locks.
    pub(crate) fn record_redirect(&mut self, by: Term, to: &str) {
        if self
            .latest_server
            .as_ref()
            .is_some_and(|(_, server_term)| server_term.is_same(by))
        {
            self.redirected_to = Some(to.to_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::Replication;

    const CLUSTER: Overlaps = Overlaps {
        restart: Duration::from_secs(10),
        planned: Duration::from_secs(10),
        forced: Duration::from_secs(25),
    };

    fn at(second: u64) -> Moment {
        Moment::from_origin(Duration::from_secs(second))
    }

    fn enter(history: &mut History, second: u64, address: &str, is_promoted: bool) -> (Term, u64) {
        let identity = Identity {
            process: Some(address.into()),
            ..Identity::default()
        };
        let server = Sighting {
            identity,
            age: Age::since(at(second)),
            is_promoted,
            address,
        };
        let server_term = history.enter(server, CLUSTER, at(second));
        (server_term, server_term.overlap.as_secs())
    }

    #[test]
    fn s13_neither_a_reconnect_nor_a_second_change_cuts_an_overlap_short() {
        let history = &mut History::default();
        assert_eq!(enter(history, 0, "a", false).1, 10);
        assert_eq!(enter(history, 100, "b", true).1, 25);
        assert_eq!(enter(history, 101, "b", false).1, 25);
        assert_eq!(enter(history, 103, "c", false).1, 22);
        assert_eq!(enter(history, 120, "d", false).1, 10);
    }

    #[test]
    fn s13_only_a_redirect_from_the_previous_server_to_the_new_one_shortens_the_overlap() {
        let history = &mut History::default();
        let (a, _) = enter(history, 0, "a", false);
        history.record_redirect(a, "b");
        assert_eq!(enter(history, 100, "b", true).1, 10);
        assert_eq!(enter(history, 101, "b", true).1, 10);
        history.record_redirect(a, "c");
        let (c, overlap) = enter(history, 200, "c", true);
        assert_eq!(overlap, 25);
        history.record_redirect(c, "other");
        assert_eq!(enter(history, 300, "d", true).1, 25);
    }

    #[test]
    fn s13_a_process_that_was_met_before_and_shows_a_promotion_has_not_restarted() {
        for (process, overlap) in [("a", 25), ("b", 25), ("c", 10)] {
            let history = &mut History::default();
            for (second, known) in [(0, "a"), (20, "b")] {
                let (server_term, _) = enter(history, second, known, false);
                let server = Replication {
                    process: Some(known.into()),
                    ..Replication::default()
                };
                history.record_primary(server, server_term);
            }
            // It looks like a primary that has restarted from a snapshot.
            let server = Sighting {
                identity: Identity {
                    process: Some(process.into()),
                    promotion: Some("new".into()),
                    data: None,
                },
                age: Age::since(at(50)),
                is_promoted: false,
                address: process,
            };
            let server_term = history.enter(server, CLUSTER, at(50));
            assert_eq!(server_term.overlap.as_secs(), overlap, "{process}");
        }
    }

    #[test]
    fn s22_only_the_parent_of_the_latest_primary_is_superseded_and_only_in_the_overlap() {
        let server = |id: &str, parent: &str| Replication {
            id: Some(id.into()),
            previous: Some((parent.into(), 1)),
            ..Replication::default()
        };
        let history = &mut History::default();
        assert!(!history.is_superseded(&server("a", "none"), at(0)));
        let (server_term, overlap) = enter(history, 100, "b", true);
        history.record_primary(server("b", "a"), server_term);
        let is_superseded =
            |id, parent, second| history.is_superseded(&server(id, parent), at(second));
        assert!(is_superseded("a", "none", 99 + overlap));
        assert!(!is_superseded("a", "none", 100 + overlap));
        for (id, parent) in [("b", "a"), ("sibling", "a"), ("child", "b")] {
            assert!(!is_superseded(id, parent, 101), "{id}");
        }
    }

    #[test]
    fn s27_a_proof_does_not_lengthen_a_limited_pause() {
        let limit = Duration::from_secs(3);
        let quarantine = Quarantine::of(10 * limit).with_max_pause(Some(limit));
        let (server_term, _) = enter(&mut History::default(), 0, "a", true);
        let server_term = server_term.with_inherited_age(Age::since(at(2)));
        assert_eq!(
            server_term.votes_in(quarantine, Ttl::new(limit).unwrap(), at(3)),
            Duration::ZERO
        );
    }

    #[test]
    fn s13_a_redirect_names_a_whole_address_or_a_whole_port() {
        for (to, overlap) in [
            ("110.0.0.1:7000", 10),
            (":7000", 10),
            ("10.0.0.1:7000", 25),
            (":000", 25),
        ] {
            let history = &mut History::default();
            let (first, _) = enter(history, 0, "a", false);
            history.record_redirect(first, to);
            assert_eq!(
                enter(history, 100, "110.0.0.1:7000", true).1,
                overlap,
                "{to}"
            );
        }
    }

    #[test]
    fn s13_a_term_ends_when_its_server_may_have_been_a_replica() {
        for (replica, age) in [(Some("a"), 0), (None, 0), (Some("b"), 9)] {
            let history = &mut History::default();
            enter(history, 0, "a", false);
            history.record_replica(replica, at(5));
            assert_eq!(enter(history, 9, "a", false).0.age.at(at(9)).as_secs(), age);
        }
    }
}
