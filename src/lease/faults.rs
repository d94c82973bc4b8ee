//! Remembers why extensions have failed, so that a loss can say why. No decision depends on it.

use std::fmt;
use std::time::Duration;

use super::LeaseState;
use crate::core::{Moment, Vote};
use crate::master::Fault;
use crate::report::{MasterReport, RoundReport};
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

/// The masters' replies to the extensions of a lease that none of them has renewed yet.
pub(super) struct Unrenewed {
    deadline: Moment,
    masters: Vec<History>,
}

/// A yes erases no failure, because masters that agree in different rounds are no quorum.
#[derive(Clone, Default)]
struct History {
    has_agreed: bool,
    lacked_lock: bool,
    /// The last fault other than a timeout. The last rounds of a lease are too short for any
    /// master, so their timeouts would hide the cause.
    fault: Option<Fault>,
    /// When the first extension after the last reply was sent.
    unanswered_since: Option<Moment>,
    /// The longest silence that a reply has ended.
    earlier_silence: Duration,
}

impl History {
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
            self.earlier_silence = self.earlier_silence.max(replies.started().since(asked));
        }
    }
}

impl LeaseState {
    /// Records the replies that an extension has so far, and the faults of the `SET`s before it.
    pub(super) fn record_replies(&self, replies: &Replies, sets: Option<&Replies>) {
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
        let unrenewed = state.unrenewed.get_or_insert_with(|| {
            let masters = vec![History::default(); faults.len()];
            Box::new(Unrenewed { deadline, masters })
        });
        for (master, fault) in faults.into_iter().enumerate() {
            unrenewed.masters[master].record(replies.vote(master), fault, replies);
        }
    }

    /// Called after a pause of this process, in which it could hear no reply.
    pub(super) fn forget_silence(&self) {
        if let Some(unrenewed) = &mut self.state().unrenewed {
            for history in &mut unrenewed.masters {
                history.unanswered_since = None;
            }
        }
    }

    /// `None` if no master has failed an extension since the lease was last renewed.
    pub(crate) fn extension_faults(&self) -> Option<ExtensionFaults> {
        let masters = self.masters();
        if masters.is_forked() {
            return None;
        }
        let short = masters.short_timeout();
        let long = masters.verdict_timeout(self.claim.ttl().as_duration());
        let state = self.state();
        let unrenewed = state.unrenewed.as_ref()?;
        let now = self.now().min(unrenewed.deadline);
        let mut reports = Vec::new();
        for (master, history) in masters.all.iter().zip(&unrenewed.masters) {
            let silence = history.unanswered_since.map(|asked| now.since(asked));
            let silence = silence.unwrap_or_default();
            let longest = silence.max(history.earlier_silence);
            // A short lease can run out before any timeout.
            let has_missed_all = state.loss.is_some() && !history.has_agreed && !longest.is_zero();
            let fault = if silence >= long {
                Some(Fault::Silent { since: silence })
            } else if history.fault.is_some() || history.lacked_lock {
                // It may seem silent for a moment, while the client reconnects.
                history.fault.clone()
            } else {
                (longest >= short || has_missed_all).then_some(Fault::Silent { since: longest })
            };
            let vote = match fault {
                Some(_) => Some(Vote::Absent),
                None if history.lacked_lock => Some(Vote::No),
                None => history.has_agreed.then_some(Vote::Yes),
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
