use thiserror::Error;

use super::MasterSet;

/// The number of masters, and how many of them must agree: always more than half.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Quorum {
    masters: usize,
    needed: usize,
}

impl Quorum {
    /// The smallest safe quorum of this many masters: 3 of 5, and 3 of 4.
    ///
    /// # Errors
    ///
    /// [`InvalidQuorum`] if there are no masters, or more than
    /// [`MasterSet::CAPACITY`].
    pub(crate) fn majority(masters: usize) -> Result<Self, InvalidQuorum> {
        Self::new(masters, smallest_majority(masters))
    }

    /// A quorum of `needed` out of `masters`.
    ///
    /// # Errors
    ///
    /// [`InvalidQuorum`] unless `masters / 2 < needed <= masters`, or if there
    /// are no masters, or more than [`MasterSet::CAPACITY`].
    pub(crate) fn new(masters: usize, needed: usize) -> Result<Self, InvalidQuorum> {
        if masters == 0 {
            return Err(InvalidQuorum::NoMasters);
        }
        if masters > MasterSet::CAPACITY {
            return Err(InvalidQuorum::TooManyMasters { masters });
        }
        let smallest = smallest_majority(masters);
        if needed < smallest || needed > masters {
            return Err(InvalidQuorum::OutOfRange {
                needed,
                masters,
                smallest,
            });
        }
        Ok(Self { masters, needed })
    }

    /// The number of masters.
    pub(crate) const fn masters(self) -> usize {
        self.masters
    }

    /// How many masters must agree.
    pub(crate) const fn needed(self) -> usize {
        self.needed
    }

    /// Whether this many votes are a quorum.
    pub(crate) const fn is_met_by(self, votes: usize) -> bool {
        votes >= self.needed
    }

    /// Whether a quorum is out of reach when this many masters don't agree.
    pub(crate) const fn is_blocked_by(self, votes: usize) -> bool {
        votes > self.masters - self.needed
    }
}

/// The smallest number that is more than half of `masters`.
fn smallest_majority(masters: usize) -> usize {
    #[cfg(redquorum_break)]
    if crate::core::broken::is_broken("quorum") {
        return masters / 2;
    }
    masters / 2 + 1
}

/// Why a quorum is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum InvalidQuorum {
    /// There are no masters.
    #[error("no masters were given")]
    NoMasters,
    /// There are more masters than a round can count.
    #[error(
        "{masters} masters are too many; at most {} can be used",
        MasterSet::CAPACITY
    )]
    TooManyMasters {
        /// How many masters were given.
        masters: usize,
    },
    /// The quorum is not more than half of the masters, or exceeds their number.
    #[error(
        "a quorum of {needed} of {masters} masters is {}; the smallest that is safe is {smallest}",
        if needed > masters { "more than there are" } else { "not more than half" }
    )]
    OutOfRange {
        /// The quorum that was asked for.
        needed: usize,
        /// How many masters there are.
        masters: usize,
        /// The smallest quorum that is safe.
        smallest: usize,
    },
}
