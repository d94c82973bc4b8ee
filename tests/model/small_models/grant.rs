//! The core's `Grant` and `History` in terms of ticks left, for `repair/` and `failover/`.
//!
//! The core works with dates, which would make the state space infinite. So a state stores what is
//! left of a grant or an overlap, and each step rebuilds the core's value, lets the core decide,
//! and reads the result back.

use std::sync::LazyLock;
use std::time::Duration;

use crate::core::record::ExtendStep;
use crate::core::{
    Age, ExtendReply, Grant, History, Identity, Lease, Moment, Overlaps, Quarantine, Sighting,
    Takeover, Term,
};

use super::{NOW, ago, count_down, drift, terms, ticks};

/// More ticks than any TTL, margin or overlap of a setting.
const LONG: u8 = 16;

/// Which server made a grant, seen from the server that the holder asks now.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Grantor {
    /// Another server came in between.
    Earlier,
    Previous,
    Same,
    /// The holder has another connection, which is ahead.
    Next,
}

/// The holder's view of the server that it asks, whose overlap has so many ticks left.
pub(crate) fn takeover(overlap: u8) -> Takeover {
    takeover_by(Grantor::Same, overlap)
}

/// Four servers took over in turn, 50 ticks apart. No request is that old.
fn took_over(server: Grantor) -> Moment {
    ago(200 - 50 * server as u8)
}

fn takeover_by(server: Grantor, overlap: u8) -> Takeover {
    static TAKEOVERS: LazyLock<Vec<[Takeover; 4]>> = LazyLock::new(|| {
        let servers = [
            Grantor::Earlier,
            Grantor::Previous,
            Grantor::Same,
            Grantor::Next,
        ];
        let takeovers = |overlap| {
            let mut history = History::default();
            servers.map(|server| {
                let at = took_over(server);
                let ends = NOW.after(ticks(overlap));
                let overlap = match server {
                    Grantor::Same => ends.since(at),
                    _ => Duration::ZERO,
                };
                let term = enter(&mut history, Change::Restart, restarts(overlap), at);
                term.takeover(Quarantine::of(Duration::ZERO)).unwrap()
            })
        };
        (0..=LONG).map(takeovers).collect()
    });
    TAKEOVERS[usize::from(overlap)][server as usize]
}

/// How a server takes another's place.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Change {
    Restart,
    Planned,
    Forced,
}

impl Change {
    /// The overlap and the quarantine of the new server, if the overlap of the old one has
    /// `running` ticks left.
    pub(crate) fn term(self, running: u8, overlaps: Overlaps, ttl: u8) -> (u8, u8) {
        let mut history = History::default();
        let old = enter(&mut history, Self::Restart, restarts(ticks(running)), NOW);
        if self == Self::Planned {
            history.record_redirect(old, ADDRESS);
        }
        let new = enter(&mut history, self, overlaps, NOW);
        let quarantine = new.quarantine(Quarantine::of(ticks(ttl)));
        let quarantine = quarantine.remaining(terms(ttl, 0).ttl(), new.age(), NOW);
        (
            ticks_while(|tick| new.is_in_overlap(NOW.after(tick))),
            quarantine.as_millis().try_into().unwrap(),
        )
    }
}

const ADDRESS: &str = "primary";

/// A server without an identity never continues another.
fn enter(history: &mut History, change: Change, overlaps: Overlaps, now: Moment) -> Term {
    let server = Sighting {
        identity: Identity::default(),
        age: Age::since(now),
        is_promoted: change != Change::Restart,
        address: ADDRESS,
    };
    history.enter(server, overlaps, now)
}

fn restarts(restart: Duration) -> Overlaps {
    Overlaps {
        restart,
        ..Overlaps::default()
    }
}

fn ticks_while(holds: impl Fn(Duration) -> bool) -> u8 {
    (0..LONG).find(|tick| !holds(ticks(*tick))).unwrap()
}

/// What a holder remembers of one master's grant. The default is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct StoredGrant {
    pub left: u8,
    /// By how much the holder believes the key to outlive the grant.
    pub margin: u8,
    /// The rest of its server's overlap, if the key on the previous server is known to outlast
    /// that.
    pub outlasts: u8,
}

impl StoredGrant {
    /// Reads a grant that was just made by a server whose overlap has so many ticks left.
    pub(crate) fn read(grant: Grant, overlap: u8) -> Self {
        let left = ticks_while(|tick| grant.step(None, NOW.after(tick)) == ExtendStep::Extend);
        if left == 0 {
            return Self::default();
        }
        let key = ticks_while(|overlap| {
            grant.counts_in_quarantine(Takeover::new(Age::since(NOW), overlap, NOW), NOW)
        });
        let outlasts = grant.counts_in_quarantine(takeover(LONG), NOW);
        Self {
            left,
            margin: key - left,
            outlasts: if outlasts { overlap } else { 0 },
        }
    }

    pub(crate) fn rebuild(self, grantor: Grantor) -> Grant {
        let mut grant = Grant::default();
        if self.left == 0 {
            return grant;
        }
        if self.outlasts > 0 {
            grant.record(Lease::until(NOW.after(ticks(LONG))), Moment::default());
        }
        let lease = Lease::until(NOW.after(ticks(self.left)));
        let takeover = takeover_by(grantor, 0);
        let then = took_over(grantor).after(ticks(1));
        grant.count(ExtendReply::Extended, Some(takeover), lease, then, then);
        grant.record_margin(lease, ticks(self.margin), drift(0));
        grant
    }

    pub(crate) fn tick(&mut self) {
        count_down(&mut self.left);
        count_down(&mut self.outlasts);
        if self.left == 0 {
            *self = Self::default();
        }
    }
}
