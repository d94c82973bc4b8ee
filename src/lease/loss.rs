//! Why a lease is over.

use std::time::Duration;

use thiserror::Error;

use super::LeaseState;
use crate::error::report::{LeaseEnd, RoundReport};
use crate::runtime::incident::IncidentKind;
use crate::runtime::rounded::Rounded;
use crate::settings::timing::SUSPENSION_POLL;

const LOST_IN_A_PAUSE: &str = "locks were lost while this process was paused or overloaded";

/// Why a lock is no longer held. Once a loss is reported,
/// [`Guard::is_valid`](crate::Guard::is_valid) is false.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum LossReason {
    /// The lease reached its deadline: it was not extended, or no quorum confirmed an extension in
    /// time. This is reported shortly *before* the deadline. The log and
    /// [`extension_faults`](crate::Guard::extension_faults) say what kept the extension from each
    /// master.
    #[error("its lease ran out; the warning \"a lock was lost\" in the log says why")]
    Expired,
    /// So many masters no longer have the token that a quorum can't have it: the
    /// key was deleted, evicted, taken by another, or lost in restarts.
    #[error("it was unlocked, deleted or evicted{}", report.faults_suffix())]
    Gone {
        /// What each master said.
        report: RoundReport,
    },
    /// The lock was extended for as long as [`max_hold`](crate::Request::max_hold) allows, and then
    /// came to its deadline.
    #[error("it was held for as long as `max_hold` allows")]
    MaxHold,
    /// The owner released the lock, or dropped its guard.
    #[error("its holder has released it")]
    Released,
    /// The [heartbeat](crate::Request::heartbeat) was overdue, so the lock was not extended, and
    /// came to its deadline.
    #[error("its holder did not call `beat` within the `heartbeat` timeout")]
    MissedHeartbeat,
}

impl LossReason {
    /// Converts the reason to the form that a [`RoundReport`] stores.
    pub(crate) fn end(&self) -> LeaseEnd {
        match self {
            Self::Expired => LeaseEnd::Expired,
            Self::Gone { .. } | Self::Released => LeaseEnd::Gone,
            Self::MaxHold => LeaseEnd::MaxHold,
            Self::MissedHeartbeat => LeaseEnd::MissedHeartbeat,
        }
    }

    /// The reason as a label of metrics.
    #[cfg(feature = "metrics")]
    pub(super) fn label(&self) -> &'static str {
        match self {
            Self::Released => "released",
            Self::Expired => "expired",
            Self::Gone { .. } => "gone",
            Self::MaxHold => "max_hold",
            Self::MissedHeartbeat => "missed_heartbeat",
        }
    }
}

impl LeaseState {
    /// Logs a loss that was noticed this long after the deadline.
    pub(crate) fn log_loss(&self, reason: &LossReason, late_by: Duration) {
        let is_auto_extended = self.state().is_auto_extended;
        let was_paused = is_auto_extended && late_by > SUSPENSION_POLL;
        if was_paused {
            self.forget_silence();
        }
        let faults = self.extension_faults();
        let also = faults
            .as_ref()
            .map_or_else(String::new, |faults| format!("; also, {faults}"));
        let (kind, text) = match (reason, faults) {
            (LossReason::Expired, _) if was_paused => (
                LOST_IN_A_PAUSE,
                format!(
                    "its lease ran out {} ago, while this process was paused or overloaded{also}",
                    Rounded(late_by)
                ),
            ),
            (LossReason::Expired, Some(faults)) => (
                "locks were lost because no quorum extended them",
                format!("its lease ran out, because no quorum extended it: {faults}"),
            ),
            (LossReason::Expired, None) if is_auto_extended => (
                LOST_IN_A_PAUSE,
                "its lease ran out, although no master has failed; check whether this process was \
                 paused or overloaded"
                    .to_owned(),
            ),
            (LossReason::Expired, None) => (
                "locks were lost because they were not extended in time",
                "its lease ran out, because it was not extended in time; use `run` or `auto_extend`"
                    .to_owned(),
            ),
            (LossReason::MaxHold, _) => ("locks were lost because they reached `max_hold`", format!("{reason}{also}")),
            (LossReason::MissedHeartbeat, _) => {
                ("locks were lost because their holders missed a `heartbeat`", format!("{reason}{also}"))
            }
            (LossReason::Gone { .. } | LossReason::Released, _) => {
                ("locks were unlocked, deleted or evicted", reason.to_string())
            }
        };
        self.warn(IncidentKind::Loss(kind), "a lock was lost", Some(text));
    }
}
