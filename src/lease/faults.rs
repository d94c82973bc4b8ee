//! Remembers why extensions have failed, so that a loss can say why. No decision depends on it.

use std::fmt;
use std::time::Duration;

use super::LeaseState;
use crate::core::{Moment, Vote};
use crate::error::report::{MasterReport, RoundReport};
use crate::master::Fault;
use crate::round::replies::Replies;

/// What has kept the masters from extending a lock; see
/// [`Guard::extension_faults`](crate::Guard::extension_faults). Its text names each fault once,
/// followed by its masters.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExtensionFaults {
    /// Each master's last failure, or its yes if it had none. A no means that it lacked the lock.
    /// There are no latencies.
    pub report: RoundReport,
}

impl fmt::Display for ExtensionFaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.report.extension_faults())
    }
}

/// How each master has replied to the extensions since the lease was last renewed.
pub(super) struct ExtensionLog {
    deadline: Moment,
    masters: Vec<MasterReplyLog>,
}

/// A summary of one master's replies. A later yes does not erase a failure, because masters that
/// agree in different rounds don't make a quorum.
#[derive(Clone, Default)]
struct MasterReplyLog {
    has_agreed: bool,
    lacked_lock: bool,
    /// The last fault other than a timeout. The last rounds of a lease are too short for any
    /// master, so their timeouts would hide the cause.
    fault: Option<Fault>,
    /// When the oldest extension that the master has left unanswered since its last reply was sent.
    unanswered_since: Option<Moment>,
    /// The longest time for which the master was silent before it replied again.
    longest_past_silence: Duration,
}

impl MasterReplyLog {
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

impl LeaseState {
    /// Records the replies that an extension has so far, and the faults of the `SET`s before it.
    pub(super) fn record_extension_replies(&self, replies: &Replies, sets: Option<&Replies>) {
        let masters = 0..replies.masters().all.len();
        let faults: Vec<_> = masters
            .map(|master| match replies.vote(master) {
                Vote::No => sets?.fault(master),
                _ => replies.fault(master),
            })
            .collect();
        let mut state = self.state();
        if state.loss.is_some() {
            return;
        }
        let deadline = state.lease.deadline();
        let extension_log = state.extension_log.get_or_insert_with(|| {
            let masters = vec![MasterReplyLog::default(); faults.len()];
            Box::new(ExtensionLog { deadline, masters })
        });
        for (master, fault) in faults.into_iter().enumerate() {
            extension_log.masters[master].record(replies.vote(master), fault, replies);
        }
    }

    /// Stops blaming the masters for unanswered extensions. Called after this process was paused,
    /// when it could not have read their replies.
    pub(super) fn forget_silence(&self) {
        if let Some(extension_log) = &mut self.state().extension_log {
            for log in &mut extension_log.masters {
                log.unanswered_since = None;
            }
        }
    }

    /// Why each master has failed to extend the lock. `None` if no master has failed an extension
    /// since the lease was last renewed.
    pub(crate) fn extension_faults(&self) -> Option<ExtensionFaults> {
        let masters = self.masters();
        if masters.is_forked() {
            return None;
        }
        let short = masters.short_timeout();
        let long = masters.long_timeout(self.claim.ttl().as_duration());
        let state = self.state();
        let extension_log = state.extension_log.as_ref()?;
        let now = self.now().min(extension_log.deadline);
        let mut reports = Vec::new();
        for (master, log) in masters.all.iter().zip(&extension_log.masters) {
            let silence = log.unanswered_since.map(|asked| now.since(asked));
            let silence = silence.unwrap_or_default();
            let longest = silence.max(log.longest_past_silence);
            // A short lease can run out before any timeout does. A master that never agreed in that
            // time is reported as silent too.
            let has_missed_all = state.loss.is_some() && !log.has_agreed && !longest.is_zero();
            let fault = if silence >= long {
                Some(Fault::Silent { since: silence })
            } else if log.fault.is_some() || log.lacked_lock {
                // Prefer the known fault to a brief silence, which may only be the client
                // reconnecting.
                log.fault.clone()
            } else {
                (longest >= short || has_missed_all).then_some(Fault::Silent { since: longest })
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

    /// Adds the faults of the extensions to the report of an error that announces the loss.
    pub(crate) fn explain_loss(&self, mut report: RoundReport) -> RoundReport {
        report.extensions = self.extension_faults().map(|faults| faults.report.into());
        report
    }
}
