//! Decides whether a master may vote. A new server must first wait out its *quarantine* (S13), and
//! a server that is listed twice votes only once (S14).

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::{Action, Answer, Fault, Reply, WarningCallback};
use crate::core::{Drift, Moment, Quarantine, Term, Ttl};
use crate::format::swap::Swap;
use crate::runtime::clock::Clock;
use crate::runtime::mutex::lock;
use crate::runtime::per_process::Inherited;
use crate::settings::LongestOverlap;
use crate::settings::risk::Risk;

/// The settings and shared state by which one `Redlock` decides which masters may vote.
#[derive(Clone)]
pub(crate) struct Eligibility {
    pub(crate) clock: Clock,
    pub(crate) quarantine: Quarantine,
    pub(crate) drift: Drift,
    pub(crate) longest_overlap: LongestOverlap,
    pub(crate) voters: Arc<Voters>,
    pub(crate) on_warning: WarningCallback,
    /// Set when a quarantine is logged, and cleared when any master regains its vote, so that only
    /// one master logs the warning.
    pub(crate) is_quarantine_logged: Arc<AtomicBool>,
    pub(crate) key_prefix: Arc<[u8]>,
    pub(crate) accepted_risks: BTreeSet<Risk>,
    pub(crate) has_several_masters: bool,
    /// The client takes no locks, so it neither creates nor changes a ledger.
    pub(crate) only_looks: bool,
}

impl Eligibility {
    pub(crate) fn accepts(&self, risk: Risk) -> bool {
        self.accepted_risks.contains(&risk)
    }

    /// Returns [`Fault::Quarantined`] if this action would grant a lock or a turn while the master
    /// is in quarantine. The command is then not sent.
    pub(crate) fn quarantine_refusal(
        &self,
        action: Action,
        server_term: Term,
        now: Moment,
    ) -> Option<Fault> {
        match action {
            Action::Take(ttl) | Action::TakeShared(ttl, _) => {
                self.quarantine_fault(ttl, server_term, now)
            }
            Action::Swap(ttl, Swap::Resume(..)) => {
                Fault::quarantine(self.full_quarantine(ttl, server_term, now))
            }
            Action::Join(join) => self.quarantine_fault(join.ttl, server_term, now),
            Action::TakeFenced(ask) => self.quarantine_fault(ask.ttl, server_term, now),
            _ => None,
        }
    }

    /// Turns a successful extension into [`Answer::InQuarantine`] if the master was in quarantine
    /// at `asked`, the time of sending. Other replies are unchanged.
    pub(crate) fn flag_quarantined_extension(
        &self,
        action: Action,
        reply: Reply,
        server_term: Term,
        asked: Moment,
    ) -> Reply {
        if let (Action::Extend { voting_on, .. }, Ok(Answer::Yes)) = (action, &reply)
            && let Some(Fault::Quarantined { remaining }) =
                self.quarantine_fault(voting_on, server_term, asked)
        {
            return Ok(Answer::InQuarantine(remaining));
        }
        reply
    }

    /// Returns [`Fault::Quarantined`] if the server is too new to vote on a lock with this TTL.
    pub(crate) fn quarantine_fault(
        &self,
        ttl: Ttl,
        server_term: Term,
        now: Moment,
    ) -> Option<Fault> {
        Fault::quarantine(server_term.votes_in(self.quarantine, ttl, now))
    }

    /// How much of the server's quarantine would be left if `max_pause` did not shorten it.
    pub(crate) fn full_quarantine(&self, ttl: Ttl, server_term: Term, now: Moment) -> Duration {
        server_term.votes_in(self.quarantine.in_full(), ttl, now)
    }
}

/// Maps each server's `run_id` to the configured master that votes for it, so that a server listed
/// under two addresses votes once (S14).
#[derive(Default)]
pub(crate) struct Voters(Inherited<HashMap<Arc<str>, Voter>>);

struct Voter {
    master: usize,
    address: Arc<str>,
}

impl Voters {
    /// Gives the server's vote to this master, or returns the address of the master that has the
    /// vote. The first master keeps the vote until it connects to another server, even while it is
    /// unreachable. So no server can vote under two names in one round.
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
        if voter.master == master {
            Ok(())
        } else {
            Err(voter.address.clone())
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
        let first = text("127.0.0.1:6379");
        let second = text("localhost:6379");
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
        // Master 0 moves to another server, so master 1 may claim its former server.
        assert_eq!(voters.claim(&text("d"), 0, &text("a")), Ok(()));
        assert_eq!(voters.claim(&text("a"), 1, &text("b")), Ok(()));
    }
}
