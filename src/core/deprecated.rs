//! Released items that the library no longer uses.
#![allow(deprecated)]

use std::time::Duration;

use super::{
    AcquireRound, Age, ExtendRound, History, Identity, Lease, Moment, Overlaps, Sighting, Tally,
    Vote,
};

/// Which server is at one address, and since when, across all connections to the address.
#[deprecated(note = "use `History`")]
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct Tenure(History);

impl Tenure {
    /// Records that a connection has reached `server` at `now`, and returns the age that counts for
    /// its quarantine. `says` is the age that the server reports. See [`History::enter`].
    pub fn find(&mut self, server: Identity, says: Age, now: Moment) -> Age {
        let server = Sighting {
            identity: server,
            age: says,
            is_promoted: false,
            address: "",
        };
        self.0.enter(server, Overlaps::default(), now).age()
    }
}

/// A master's age, and whether it is exempt from the quarantine.
#[deprecated(note = "pass an `Age` to `Quarantine::remaining`")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct Evidence {
    /// For how long the master has been up.
    pub age: Age,
    /// Whether the master syncs every grant to disk before it replies.
    pub keeps_all: bool,
}

/// For callers of [`Quarantine::remaining`](super::Quarantine::remaining) that pass evidence.
impl From<&Evidence> for Age {
    fn from(evidence: &Evidence) -> Self {
        if evidence.keeps_all {
            Age::known(Duration::MAX, Moment::default())
        } else {
            evidence.age
        }
    }
}

/// For callers of [`Quarantine::remaining`](super::Quarantine::remaining) that pass a clock.
impl<F: FnOnce() -> Moment> From<F> for Moment {
    fn from(clock: F) -> Self {
        clock()
    }
}

impl Age {
    /// The larger of two ages of one server instance.
    #[deprecated(note = "use `Tenure::find`")]
    pub fn or_older(self, other: Age) -> Age {
        let both_known = self.known.max(other.known);
        std::cmp::max_by_key(other, self, |age| age.at(both_known))
    }
}

impl Lease {
    /// Whichever of the two leases ends first.
    #[deprecated(note = "compare the deadlines")]
    pub fn shorter(self, other: Lease) -> Lease {
        Lease::until(self.deadline().min(other.deadline()))
    }
}

impl AcquireRound {
    /// A copy of this round for retrying the masters that voted no. The copy keeps the start time
    /// and the other votes. Earlier grants still count, because the lease runs from the start of
    /// the first attempt.
    #[deprecated(note = "count each master's latest reply in a new round with the same start")]
    #[must_use]
    pub fn again(&self) -> Self {
        let mut tally = Tally::new(self.tally().quorum());
        for master in self.tally().yes().iter() {
            tally.count(master, Vote::Yes);
        }
        for master in self.tally().absent().iter() {
            tally.count(master, Vote::Absent);
        }
        Self::undecided(self.operation, tally)
    }
}

impl ExtendRound {
    /// The old lease or the requested lease, whichever ends first.
    #[deprecated(note = "an extension never shortens a key, so the old lease stands")]
    pub fn standing(&self) -> Lease {
        let extend = &self.operation;
        extend.old.shorter(extend.terms.lease(extend.started))
    }
}

/// The probability that a contender asks for a lock that has become free, in a time slot of one
/// round trip.
#[deprecated(note = "waiters queue instead; use `Backoff` to spread retries")]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct Spread {
    level: u32,
}

/// Two steps of the level halve the probability.
const STEP: u32 = 32;

impl Spread {
    /// Restores a saved [`level`](Self::level).
    pub fn at(level: u32) -> Self {
        Self {
            level: level.min(2 * STEP * STEP),
        }
    }

    /// The whole state as one number, which [`at`](Self::at) restores.
    pub const fn level(self) -> u32 {
        self.level
    }

    /// Lowers the probability: somebody asked in this slot.
    pub fn taken(&mut self) {
        self.level = self.decayed() + 2 * STEP;
    }

    /// Raises the probability: nobody asked in this slot, nor in the `before` slots before it.
    pub fn idle(&mut self, before: u32) {
        let fall = before.saturating_add(1).saturating_mul(STEP);
        self.level = self.decayed().saturating_sub(fall);
    }

    /// Whether to ask in this slot, given a random number. Each missed release doubles the
    /// probability.
    pub fn asks(self, missed: u32, random: u64) -> bool {
        /// The square root of a half, times 2³².
        const ROOT: u64 = 3_037_000_500;
        let steps = (self.level / STEP).saturating_sub(missed.saturating_mul(2));
        let chance = (1 << 32) >> (steps / 2);
        let chance = match steps % 2 {
            0 => chance,
            _ => (chance * ROOT) >> 32,
        };
        random >> 32 < chance
    }

    fn decayed(self) -> u32 {
        self.level - self.level / STEP
    }
}
