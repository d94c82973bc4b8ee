//! Remembers why extensions have failed, so that the warning and the error about a loss can name
//! the cause. No decision about the lock depends on this log.

use std::fmt;
use std::time::Duration;

use crate::core::{Moment, Vote};
use crate::error::report::{MasterReport, RoundReport};
use crate::master::Fault;
use crate::round::claim::Claim;
use crate::round::replies::Replies;

/// What has kept the masters from extending a lock; see
/// [`Guard::extension_faults`](crate::Guard::extension_faults). The `Display` text names each fault
/// once, followed by the masters that had the fault.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExtensionFaults {
    /// Each master's last failure, or a yes vote if the master had no failure. A no vote means that
    /// the master lacked the lock. The report has no latencies.
    pub report: RoundReport,
}

impl fmt::Display for ExtensionFaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.report.extension_faults())
    }
}

/// How each master has replied to the extensions since the lease was last renewed.
#[derive(Clone)]
pub(super) struct ExtensionLog {
    /// The lease's deadline. A master's silence after this time is not counted.
    deadline: Moment,
    masters: Vec<MasterReplyLog>,
}

/// A summary of one master's replies. A later yes does not erase a failure, because masters that
/// agree in different rounds don't make a quorum.
#[derive(Clone, Default)]
struct MasterReplyLog {
    /// The master has said yes to at least one of these extensions.
    has_agreed: bool,
    /// The master's last failure was a no vote without a fault: it did not have our key.
    lacked_lock: bool,
    /// The last fault other than a timeout. Timeouts are left out because they would hide the real
    /// cause: just before the deadline, rounds get so little time that any master times out.
    fault: Option<Fault>,
    /// When the master's current silence began: the time at which its first unanswered extension
    /// was sent.
    unanswered_since: Option<Moment>,
    /// The longest time for which the master was silent before it replied again.
    longest_past_silence: Duration,
}

impl MasterReplyLog {
    /// Adds this master's `vote` and `fault` in one extension. `replies` supplies the time at which
    /// that extension was sent.
    fn record(&mut self, vote: Vote, fault: Option<Fault>, replies: &Replies) {
        match (vote, fault) {
            (Vote::Absent, None | Some(Fault::TimedOut { .. } | Fault::Silent { .. })) => {
                self.unanswered_since.get_or_insert(replies.started());
                return;
            }
            (Vote::Yes, _) => self.has_agreed = true,
            (_, fault) => {
                self.lacked_lock = fault.is_none();
                self.fault = fault;
            }
        }
        if let Some(asked) = self.unanswered_since.take() {
            self.longest_past_silence = self
                .longest_past_silence
                .max(replies.started().since(asked));
        }
    }
}

impl ExtensionLog {
    pub(super) fn new(deadline: Moment, masters: usize) -> Self {
        let masters = vec![MasterReplyLog::default(); masters];
        Self { deadline, masters }
    }

    /// Each master's fault in one extension. If a master lacks the key, the result has the fault of
    /// the `SET` that should have put the key back.
    pub(super) fn faults_of(replies: &Replies, sets: Option<&Replies>) -> Vec<Option<Fault>> {
        let fault_of = |master| match replies.vote(master) {
            Vote::No => sets?.fault(master),
            _ => replies.fault(master),
        };
        (0..replies.masters().all.len()).map(fault_of).collect()
    }

    /// Adds one extension's replies to the log. `faults` is the result of `faults_of` for them. A yes
    /// that took longer than `window` leaves no more than `min_validity`, and so counts as a timeout.
    pub(super) fn record(
        &mut self,
        replies: &Replies,
        faults: Vec<Option<Fault>>,
        window: Duration,
    ) {
        for (master, fault) in faults.into_iter().enumerate() {
            let is_late = replies.arrived(master) >= Some(replies.started().after(window));
            let vote = match replies.vote(master) {
                Vote::Yes if is_late => Vote::Absent,
                vote => vote,
            };
            self.masters[master].record(vote, fault, replies);
        }
    }

    /// Forgets which masters have yet to answer, so that their current silence is not reported as a
    /// fault.
    pub(super) fn forget_silence(&mut self) {
        for log in &mut self.masters {
            log.unanswered_since = None;
        }
    }

    /// Why each master has failed to extend the lock. `None` if none has failed. `has_ended` says
    /// whether the lease is over.
    pub(super) fn report(&self, claim: &Claim, has_ended: bool) -> Option<ExtensionFaults> {
        let masters = claim.masters();
        let short = masters.short_timeout();
        let long = masters.long_timeout(claim.ttl().as_duration());
        let now = masters.clock.now().min(self.deadline);
        let mut reports = Vec::new();
        for (master, log) in masters.all.iter().zip(&self.masters) {
            let silence = log.unanswered_since.map(|asked| now.since(asked));
            let silence = silence.unwrap_or_default();
            let longest = silence.max(log.longest_past_silence);
            // A short lease can run out before a master has been silent for a whole timeout. So
            // once the lease has ended, any silence counts as a fault if the master never agreed.
            let never_agreed = has_ended && !log.has_agreed && !longest.is_zero();
            let fault = if silence >= long {
                Some(Fault::Silent { since: silence })
            } else if log.fault.is_some() || log.lacked_lock {
                // Prefer the known fault to a brief silence, which may only be the client
                // reconnecting.
                log.fault.clone()
            } else {
                (longest >= short || never_agreed).then_some(Fault::Silent { since: longest })
            };
            let vote = match fault {
                Some(_) => Some(Vote::Absent),
                None if log.lacked_lock => Some(Vote::No),
                None => log.has_agreed.then_some(Vote::Yes),
            };
            reports.push(MasterReport {
                address: master.address().clone(),
                vote,
                latency: None,
                fault,
            });
        }
        let report = RoundReport::new(reports);
        let failed = report.count(Vote::Absent) + report.count(Vote::No);
        (failed > 0).then_some(ExtensionFaults { report })
    }
}
