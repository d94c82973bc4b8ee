//! Remembers why extensions have failed, so that a loss can say why. No decision depends on it.

use std::fmt;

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
    /// The latest reply of each master, without latencies. A no means that it lacks the lock.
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
    masters: Vec<LatestReply>,
}

#[derive(Clone, Default)]
struct LatestReply {
    vote: Option<Vote>,
    fault: Option<Fault>,
    /// When the first extension after that reply was sent. Timeouts are not kept as faults, because
    /// the last rounds of a lease are too short for any master, and would hide the cause.
    unanswered_since: Option<Moment>,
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
            let masters = vec![LatestReply::default(); faults.len()];
            Box::new(Unrenewed { deadline, masters })
        });
        for (master, fault) in faults.into_iter().enumerate() {
            let latest = &mut unrenewed.masters[master];
            match (replies.vote(master), fault) {
                (Vote::Absent, None | Some(Fault::TimedOut { .. } | Fault::Silent { .. })) => {
                    latest.unanswered_since.get_or_insert(replies.started());
                }
                (vote, fault) => {
                    *latest = LatestReply {
                        vote: Some(vote),
                        fault,
                        unanswered_since: None,
                    };
                }
            }
        }
    }

    /// `None` if no master has failed an extension since the lease was last renewed.
    pub(crate) fn extension_faults(&self) -> Option<ExtensionFaults> {
        let masters = self.masters();
        if masters.is_forked() {
            return None;
        }
        let timeout = masters.short_timeout();
        let state = self.state();
        let unrenewed = state.unrenewed.as_ref()?;
        let now = self.now().min(unrenewed.deadline);
        let mut reports = Vec::new();
        for (master, latest) in masters.all.iter().zip(&unrenewed.masters) {
            let silence = latest.unanswered_since.map(|asked| now.since(asked));
            // A short lease can run out before the timeout.
            let has_missed_all = state.loss.is_some() && latest.vote.is_none();
            let silence = silence.filter(|silence| *silence >= timeout || has_missed_all);
            let fault = silence.map(|since| Fault::Silent { since });
            let fault = fault.or_else(|| latest.fault.clone());
            reports.push(MasterReport {
                address: master.address().clone(),
                vote: fault.as_ref().map_or(latest.vote, |_| Some(Vote::Absent)),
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
