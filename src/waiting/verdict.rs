//! Decides what a failed attempt means. There is no I/O: if the votes don't show it, [`judge`] asks
//! a [`Question`], and the caller comes back with the answer as new [`Evidence`].

#[cfg(test)]
mod tests;

use std::time::Duration;

use super::limits::Patience;
use crate::core::Vote;
use crate::error::LockError;
use crate::master::Fault;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Somebody else's key is in the way, normally a holder's.
    Busy,
    /// Too few masters have given a usable vote, or their grants did not last long enough.
    Away,
    /// The attempt has not shown whether the lock is free, but another one may do so right now.
    Undecided,
    /// The error is not about the votes. For example, the key holds an application's data.
    Other,
    Ask(Question),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Question {
    /// How do the masters vote that have not replied yet? (`recount.rs`)
    LateVotes,
    /// Can the masters whose connections failed vote now? (`undecided.rs`)
    Connections,
    /// Has one of the rivals in a split vote won? (`undecided.rs`)
    Rivals,
    /// Is the request blocked by a key of its own attempts, or of a rival that gives way to such a
    /// key? (`leftovers.rs`)
    OwnTokens,
}

/// The latest that is known about a failed attempt, in the order in which it becomes known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// The round has just ended, and more votes may arrive.
    FirstVotes,
    /// The other masters have had this `timeout` to vote, and the error has their votes.
    LateVotes {
        timeout: Duration,
    },
    /// The attempt is over, and its key is being released.
    FinalVotes,
    Connections {
        has_quorum: bool,
    },
    RivalHasWon,
    RivalsHaveLeft,
    /// A token stays on too few masters to show a holder. It is a leftover, or belongs to a holder
    /// whose other masters are unreachable. More attempts would only hinder that holder's repair.
    RivalStays,
    /// The time for repeating undecided attempts is over.
    OutOfTime,
    /// A `fail_if_busy` request has released all its locks, and is about to give up.
    GivingUp(Doubt),
    /// A read has shown somebody else's token on a quorum.
    Holder,
    /// A read has shown one of the request's own tokens, or has had too few answers to rule that out.
    /// Or it has shown only a tie, in which the rivals may give way to such a token.
    MayBeOwnToken,
    NoOwnToken(Doubt),
}

/// Whether a key of the request's own attempts may have caused a refusal, its own or a rival's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Doubt {
    #[default]
    None,
    /// A refused attempt has had a grant, or may have had one, and rivals may give way to that key.
    Granted,
    /// There was a fault, or a token that no quorum showed.
    Unchecked,
    /// The same, but a read before the latest attempt has shown none of the request's tokens.
    Checked,
}

pub(super) fn judge(refused: &LockError, evidence: Evidence, patience: Patience) -> Verdict {
    use Evidence::*;
    use Verdict::{Ask, Away, Busy, Other, Undecided};

    let by_votes = match refused {
        LockError::Taken { .. } => Busy,
        LockError::NoQuorum { .. } | LockError::ValidityUsedUp { .. } => Away,
        _ => return Other,
    };
    match evidence {
        FirstVotes if may_late_votes_matter(refused) => Ask(Question::LateVotes),
        LateVotes { timeout } if lacks_voters(refused, timeout, patience) => Away,

        FinalVotes if refused.report().is_some_and(|report| report.is_cut_short) => Undecided,
        // A request that waits will try again anyway. The others must not miss a free lock (P2).
        FinalVotes if patience == Patience::Waits => by_votes,
        FinalVotes if may_be_split(refused) => Ask(Question::Rivals),
        FinalVotes if refused.is_due_to(is_unanswered) => Ask(Question::Connections),
        Connections { has_quorum: true } | RivalsHaveLeft => Undecided,

        // `fail_if_busy` takes "busy" to mean that somebody else does the work. Neither a tie that
        // is still open nor its own key shows that.
        OutOfTime if patience == Patience::FailsIfBusy => Away,
        GivingUp(doubt) if by_votes == Busy && doubt != Doubt::None => Ask(Question::OwnTokens),
        MayBeOwnToken => Away,
        // The request's own key may have been removed between the attempt and the read.
        NoOwnToken(Doubt::Unchecked) => Undecided,

        _ => by_votes,
    }
}

/// A round ends as soon as no quorum can agree, without waiting for the other masters. So the error
/// may say `Taken` after a single no, although all other masters are broken. Or it may blame a
/// master that is down, although all the others lack a permission.
fn may_late_votes_matter(refused: &LockError) -> bool {
    match refused {
        LockError::Taken { report, needed, .. } => report.voters() < *needed,
        LockError::NoQuorum { report, .. } => {
            report.has_fault(Fault::is_permanent)
                && report.masters().iter().any(|master| master.vote.is_none())
                && !refused.is_permanent()
        }
        _ => false,
    }
}

/// A master that has been silent for less than `timeout` may just be slow, and so counts as a voter.
/// But a `fail_if_busy` request does not count that master, because the request can ask again.
fn lacks_voters(refused: &LockError, timeout: Duration, patience: Patience) -> bool {
    let may_be_slow = |fault: &Fault| match fault {
        Fault::Silent { since } => *since < timeout && patience != Patience::FailsIfBusy,
        _ => false,
    };
    match refused {
        LockError::Taken { report, needed, .. } => !report.has_quorum_despite(*needed, may_be_slow),
        _ => false,
    }
}

/// Whether some masters granted the lock, but fewer than a quorum. A connection that broke may have
/// lost a grant. A request without any grant can leave a split vote to its rivals: they retry, and
/// one of them gets the lock.
fn may_be_split(refused: &LockError) -> bool {
    let LockError::Taken { report, needed, .. } = refused else {
        return false;
    };
    let grants = report.count(Vote::Yes);
    let has_broken = report.has_fault(|fault| matches!(fault, Fault::Broken { .. }));
    grants < *needed && (grants > 0 || has_broken)
}

fn is_unanswered(fault: &Fault) -> bool {
    matches!(fault, Fault::Broken { .. } | Fault::TimedOut { .. })
}

/// The faults of the masters that have refused an attempt, if their keys have no holder.
pub(super) fn refusers_as_leftovers(refused: &LockError) -> Vec<(usize, Fault)> {
    let votes = refused
        .report()
        .into_iter()
        .flat_map(|report| report.masters());
    let refusers = votes
        .enumerate()
        .filter(|(_, master)| master.vote == Some(Vote::No));
    Vec::from_iter(refusers.map(|(master, _)| (master, Fault::Leftover)))
}

/// Turns the error into `NoQuorum`, to match the verdict [`Verdict::Away`]. The masters in `faults`
/// no longer count as voters.
pub(super) fn report_as_away(refused: &mut LockError, faults: Vec<(usize, Fault)>) {
    if let LockError::Taken {
        resource,
        needed,
        elapsed,
        report,
        ..
    }
    | LockError::ValidityUsedUp {
        resource,
        needed,
        elapsed,
        report,
        ..
    } = refused
    {
        for (master, fault) in faults {
            report.set_fault(master, fault);
        }
        *refused = LockError::NoQuorum {
            resource: resource.clone(),
            needed: *needed,
            elapsed: *elapsed,
            report: report.clone(),
        };
    }
}
