use super::{MasterSet, Quorum};

/// What one master says in one round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Vote {
    /// The master did what it was asked: it granted the lock, or found the token and extended or
    /// removed the key.
    Yes,
    /// The master refused: the lock has another holder, or the key does not have the token.
    No,
    /// The master has no vote: the master was unreachable or timed out, the connection broke, or
    /// the reply was an error. The command may still have been executed, or may be executed later.
    Absent,
}

/// The votes of one round. A master's first vote counts; later votes are ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tally {
    quorum: Quorum,
    yes: MasterSet,
    no: MasterSet,
    absent: MasterSet,
}

impl Tally {
    /// A tally without votes.
    pub(crate) const fn new(quorum: Quorum) -> Self {
        Self {
            quorum,
            yes: MasterSet::EMPTY,
            no: MasterSet::EMPTY,
            absent: MasterSet::EMPTY,
        }
    }

    /// Counts a vote. Returns whether this was the master's first vote.
    ///
    /// # Panics
    ///
    /// If there is no such master.
    pub(crate) fn count(&mut self, master: usize, vote: Vote) -> bool {
        assert!(
            master < self.quorum.masters(),
            "there is no master {master}"
        );
        if self.has_voted(master) {
            return false;
        }
        match vote {
            Vote::Yes => self.yes.insert(master),
            Vote::No => self.no.insert(master),
            Vote::Absent => self.absent.insert(master),
        }
    }

    /// Counts every master that has not voted as absent. Call this when the round times out.
    pub(crate) fn close(&mut self) {
        for master in 0..self.quorum.masters() {
            self.count(master, Vote::Absent);
        }
    }

    /// Whether this master's vote was counted.
    pub(crate) const fn has_voted(&self, master: usize) -> bool {
        self.yes.contains(master) || self.no.contains(master) || self.absent.contains(master)
    }

    /// The quorum that decides.
    pub(crate) const fn quorum(&self) -> Quorum {
        self.quorum
    }

    /// The masters that said yes.
    pub(crate) const fn yes(&self) -> MasterSet {
        self.yes
    }

    /// The masters that said no.
    pub(crate) const fn no(&self) -> MasterSet {
        self.no
    }

    /// The masters that have no vote.
    pub(crate) const fn absent(&self) -> MasterSet {
        self.absent
    }

    /// The fewest further votes that could decide the round, timeouts aside. A verdict needs at
    /// least enough votes to block a quorum.
    pub(crate) const fn missing(&self) -> usize {
        let least = self.quorum.masters() - self.quorum.needed() + 1;
        let voted = self.quorum.masters() - self.open();
        if voted < least { least - voted } else { 1 }
    }

    /// How many masters may still vote.
    pub(crate) const fn open(&self) -> usize {
        self.quorum.masters() - self.yes.len() - self.no.len() - self.absent.len()
    }
}
