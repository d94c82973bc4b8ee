//! Which masters have a vote (S13, S14): the part that is the same for all kinds
//! of masters.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::{Action, Answer, Fault, Reply};
use crate::core::{Drift, Moment, Quarantine, Term, Ttl};
use crate::events::Observer;
use crate::format::swap::Swap;
use crate::runtime::clock::Clock;
use crate::runtime::mutex::lock;
use crate::runtime::per_process::Inherited;
use crate::settings::LongestOverlap;

/// How one coordinator decides which of its masters have a vote.
#[derive(Clone)]
pub(crate) struct Eligibility {
    pub(crate) clock: Clock,
    pub(crate) quarantine: Quarantine,
    pub(crate) drift: Drift,
    pub(crate) longest_overlap: LongestOverlap,
    pub(crate) voters: Arc<Voters>,
    pub(crate) observer: Observer,
    /// The log says that a master is in quarantine, and no master has regained its vote since.
    pub(crate) is_quarantine_logged: Arc<AtomicBool>,
    /// The prefix of all keys.
    pub(crate) key_prefix: Arc<[u8]>,
}

impl Eligibility {
    /// The fault for this action if the master is in quarantine, where it is not asked to grant locks.
    pub(crate) fn refusal(&self, action: Action, term: Term, now: Moment) -> Option<Fault> {
        match action {
            Action::Take(ttl) | Action::TakeShared(ttl, _) => self.quarantined(ttl, term, now),
            Action::Swap(ttl, Swap::Resume(..)) => {
                Fault::quarantine(self.full_quarantine(ttl, term, now))
            }
            Action::TakeFenced(ask) => self.quarantined(ask.ttl, term, now),
            _ => None,
        }
    }

    /// Marks a yes to an extension from a master that was in quarantine when it was asked.
    pub(crate) fn mark_quarantine(
        &self,
        action: Action,
        reply: Reply,
        term: Term,
        asked: Moment,
    ) -> Reply {
        if let (Action::Extend { voting_on, .. }, Ok(Answer::Yes)) = (action, &reply)
            && let Some(Fault::Quarantined { remaining }) = self.quarantined(voting_on, term, asked)
        {
            return Ok(Answer::InQuarantine(remaining));
        }
        reply
    }

    /// Why a master in this term has no vote on a lock with this TTL, if it has none yet.
    pub(crate) fn quarantined(&self, ttl: Ttl, term: Term, now: Moment) -> Option<Fault> {
        Fault::quarantine(term.votes_in(self.quarantine, ttl, now))
    }

    /// For how long it would still have no vote without `max_pause`.
    pub(crate) fn full_quarantine(&self, ttl: Ttl, term: Term, now: Moment) -> Duration {
        term.votes_in(self.quarantine.in_full(), ttl, now)
    }
}

/// Which master has the vote of which server, by the server's `run_id` (S14).
#[derive(Default)]
pub(crate) struct Voters(Inherited<HashMap<Arc<str>, Voter>>);

struct Voter {
    master: usize,
    address: Arc<str>,
}

impl Voters {
    /// Gives the server's vote to this master, or returns the address of the master that has it. The first master keeps the vote
    /// until it connects to another server, even while unreachable. So no server can vote under two names in one round.
    pub(crate) fn claim(
        &self,
        run_id: &Arc<str>,
        master: usize,
        address: &Arc<str>,
    ) -> Result<(), Arc<str>> {
        let mut voters = lock(&self.0);
        voters.retain(|id, voter| voter.master != master || id == run_id);
        let voter = voters.entry(run_id.clone()).or_insert_with(|| Voter {
            master,
            address: address.clone(),
        });
        match voter.master == master {
            true => Ok(()),
            false => Err(voter.address.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> Arc<str> {
        text.into()
    }

    #[test]
    fn s14_a_server_has_one_vote_under_whatever_name() {
        let voters = Voters::default();
        let (first, second) = (text("127.0.0.1:6379"), text("localhost:6379"));
        let before = text("before");
        assert_eq!(voters.claim(&before, 0, &first), Ok(()));
        assert_eq!(voters.claim(&before, 1, &second), Err(first.clone()));
        assert_eq!(voters.claim(&before, 0, &first), Ok(()), "again");

        // The server restarts, and is reached under its other name first.
        let after = text("after");
        assert_eq!(voters.claim(&after, 1, &second), Ok(()));
        assert_eq!(voters.claim(&after, 0, &first), Err(second));
    }

    #[test]
    fn s14_servers_that_are_not_the_same_have_a_vote_each() {
        let voters = Voters::default();
        for (master, id) in ["a", "b", "c"].into_iter().enumerate() {
            assert_eq!(voters.claim(&text(id), master, &text(id)), Ok(()));
        }
        // One moves to another server: its former one is free for others.
        assert_eq!(voters.claim(&text("d"), 0, &text("a")), Ok(()));
        assert_eq!(voters.claim(&text("a"), 1, &text("b")), Ok(()));
    }
}
