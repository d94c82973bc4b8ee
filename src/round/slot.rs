//! What became of one command on one master.

use std::num::NonZeroU64;
use std::time::Duration;

use crate::core::record::TakeStatus;
use crate::core::{Moment, TieReply, Vote};
use crate::error::report::MasterReport;
use crate::master::{Answer, Fault, Master, Reply};

/// The state of the command on one master. Kept small, because a lease stores one for each master.
pub(super) enum Slot {
    Awaited,
    /// `latency` is in nanoseconds, plus one. It is `None` if the master was not asked.
    Replied {
        reply: Result<Answer, Box<Fault>>,
        latency: Option<NonZeroU64>,
        margin_millis: u32,
    },
    /// This master is not among the recipients.
    Unsent,
}

impl Slot {
    pub(super) fn new(reply: Reply, latency: Option<Duration>, margin_millis: u32) -> Self {
        let nanos = |latency: Duration| NonZeroU64::MIN.saturating_add(latency.as_nanos() as u64);
        Slot::Replied {
            reply: reply.map_err(Box::new),
            latency: latency.map(nanos),
            margin_millis,
        }
    }

    pub(super) fn answer(&self) -> Option<Answer> {
        match self {
            Slot::Replied { reply, .. } => reply.as_ref().ok().copied(),
            _ => None,
        }
    }

    pub(super) fn fault(&self) -> Option<&Fault> {
        match self {
            Slot::Replied { reply, .. } => reply.as_ref().err().map(Box::as_ref),
            _ => None,
        }
    }

    pub(super) fn latency(&self) -> Option<Duration> {
        match *self {
            Slot::Replied { latency, .. } => Some(Duration::from_nanos(latency?.get() - 1)),
            _ => None,
        }
    }

    /// By how much the key outlives its lease on this master (S22).
    pub(super) fn margin(&self) -> Duration {
        match *self {
            Slot::Replied { margin_millis, .. } => Duration::from_millis(margin_millis.into()),
            _ => Duration::ZERO,
        }
    }

    /// The connection broke before the reply, or was closed because the server has stepped down.
    pub(super) fn is_broken(&self) -> bool {
        self.fault().is_some_and(Fault::ends_connection)
    }

    /// Reads this as the reply to a request for a lock that was sent at `started`.
    pub(super) fn as_take(&self, started: Moment) -> TakeStatus {
        match self.latency() {
            Some(latency) if self.has_agreed() => TakeStatus::Granted {
                arrived: started.after(latency),
                margin: self.margin(),
            },
            _ if self.may_have_agreed() && self.is_broken() => TakeStatus::Broken,
            _ if self.may_have_agreed() => TakeStatus::Unanswered,
            _ if self.is_outage() || self.is_broken() => TakeStatus::Missed,
            _ => TakeStatus::Declined,
        }
    }

    pub(super) fn vote(&self) -> Vote {
        match self.answer() {
            Some(answer) if answer.is_no() => Vote::No,
            Some(Answer::InQuarantine(_)) | None => Vote::Absent,
            Some(_) => Vote::Yes,
        }
    }

    pub(super) fn as_tie_reply(&self) -> TieReply {
        match self {
            Slot::Awaited => TieReply::Awaited,
            _ if self.is_outage() => TieReply::Skipped,
            _ => TieReply::Voted(self.vote()),
        }
    }

    pub(super) fn has_agreed(&self) -> bool {
        let is_yes = |answer: Answer| !answer.is_no() && !matches!(answer, Answer::Advice(_));
        self.answer().is_some_and(is_yes)
    }

    pub(super) fn may_have_agreed(&self) -> bool {
        match self {
            Slot::Awaited => true,
            Slot::Unsent => false,
            Slot::Replied { reply, .. } => match reply {
                Ok(answer) => !answer.is_no(),
                Err(fault) => !fault.did_nothing(),
            },
        }
    }

    pub(super) fn is_outage(&self) -> bool {
        use Fault::{Rejected, Replica, Silent, Unreachable, Untrusted, Unusable};
        let fault = self.fault().filter(|_| self.latency().is_none());
        matches!(
            fault,
            Some(
                Silent { .. }
                    | Unreachable { .. }
                    | Untrusted { .. }
                    | Rejected { .. }
                    | Unusable { .. }
                    | Replica
            )
        )
    }

    /// Why the master has no vote, as a message should give it.
    pub(super) fn reported_fault(&self, master: &dyn Master) -> Option<Fault> {
        match (self.answer(), self.fault()) {
            (Some(Answer::InQuarantine(remaining)), _) => Some(Fault::Quarantined { remaining }),
            // If the command timed out waiting for a connection, report why there is none.
            (_, Some(late @ Fault::TimedOut { .. })) => match master.outage() {
                None | Some(Fault::Silent { .. }) => Some(late.clone()),
                outage => outage,
            },
            (_, fault) => fault.cloned(),
        }
    }

    pub(super) fn report(&self, master: &dyn Master) -> MasterReport {
        MasterReport {
            address: master.address().clone(),
            vote: matches!(self, Slot::Replied { .. }).then(|| self.vote()),
            latency: self.latency(),
            fault: self.reported_fault(master),
        }
    }
}
