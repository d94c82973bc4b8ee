//! Why a lease is over.

use std::time::Duration;

use thiserror::Error;

use super::ExtensionFaults;
use crate::error::report::{LeaseEnd, RoundReport};
use crate::text::Rounded;

/// The text that follows the count when many losses are logged as one line, as in "12 locks were
/// lost while …". Used if a lease ran out because this process was paused or overloaded.
const LOST_IN_A_PAUSE: &str = "locks were lost while this process was paused or overloaded";

/// Why a lock is no longer held. Once a loss is reported,
/// [`Guard::is_valid`](crate::Guard::is_valid) is false.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum LossReason {
    /// The lease reached its deadline: the lock was not extended, or no quorum confirmed an
    /// extension in time. The loss is reported shortly *before* the deadline. The log and
    /// [`extension_faults`](crate::Guard::extension_faults) say why each master failed to extend
    /// the lock.
    #[error("its lease ran out; the warning \"a lock was lost\" in the log says why")]
    Expired,
    /// The key is gone from so many masters that the others make no quorum. The key was deleted,
    /// evicted, overwritten by another client, or lost in restarts.
    #[error("it was unlocked, deleted or evicted{}", report.faults_suffix())]
    Gone {
        /// What each master said.
        report: RoundReport,
    },
    /// The lock was extended for as long as [`max_hold`](crate::Request::max_hold) allows, and then
    /// came to its deadline.
    #[error("it was held for as long as `max_hold` allows")]
    MaxHold,
    /// The holder released the lock, or dropped its guard.
    #[error("its holder has released it")]
    Released,
    /// The [heartbeat](crate::Request::heartbeat) was overdue, so the lock was not extended, and
    /// came to its deadline.
    #[error("its holder did not call `beat` within the `heartbeat` timeout")]
    MissedHeartbeat,
}

impl LossReason {
    /// Converts the reason to the form that a [`RoundReport`] stores.
    pub(crate) fn to_lease_end(&self) -> LeaseEnd {
        match self {
            Self::Expired => LeaseEnd::Expired,
            Self::Gone { .. } | Self::Released => LeaseEnd::Gone,
            Self::MaxHold => LeaseEnd::MaxHold,
            Self::MissedHeartbeat => LeaseEnd::MissedHeartbeat,
        }
    }

    /// Why a lock was not held at its release, which has this report.
    pub(crate) fn of_release(report: RoundReport) -> Self {
        match report.lease_end {
            Some(LeaseEnd::Expired) => Self::Expired,
            Some(LeaseEnd::MaxHold) => Self::MaxHold,
            Some(LeaseEnd::MissedHeartbeat) => Self::MissedHeartbeat,
            Some(LeaseEnd::Gone) | None => Self::Gone { report },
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

/// Returns the two texts for the warning about a loss. The first is a summary, which is logged with
/// a count if many locks are lost at once. The second is the cause of this one loss.
///
/// `paused_for` is how long after the deadline the process has noticed the loss. It is `Some` only
/// if the delay is so long that the process must have been paused or overloaded.
pub(super) fn describe(
    reason: &LossReason,
    faults: Option<ExtensionFaults>,
    is_auto_extended: bool,
    paused_for: Option<Duration>,
) -> (&'static str, String) {
    let also = faults
        .as_ref()
        .map_or_else(String::new, |faults| format!("; also, {faults}"));
    match (reason, faults, paused_for) {
        (LossReason::Expired, _, Some(late_by)) => (
            LOST_IN_A_PAUSE,
            format!(
                "its lease ran out {} ago, while this process was paused or overloaded{also}",
                Rounded(late_by)
            ),
        ),
        (LossReason::Expired, Some(faults), _) => (
            "locks were lost because no quorum extended them",
            format!("its lease ran out, because no quorum extended it: {faults}"),
        ),
        (LossReason::Expired, None, _) if is_auto_extended => (
            LOST_IN_A_PAUSE,
            "its lease ran out, although no master has failed; check whether this process was \
             paused or overloaded"
                .to_owned(),
        ),
        (LossReason::Expired, None, _) => (
            "locks were lost because they were not extended in time",
            "its lease ran out, because it was not extended in time; extend it sooner, or use a \
             request without `ttl`, whose lock is extended for you"
                .to_owned(),
        ),
        (LossReason::MaxHold, _, _) => (
            "locks were lost because they reached `max_hold`",
            format!("{reason}{also}"),
        ),
        (LossReason::MissedHeartbeat, _, _) => (
            "locks were lost because their holders missed a `heartbeat`",
            format!("{reason}{also}"),
        ),
        (LossReason::Gone { .. } | LossReason::Released, _, _) => (
            "locks were unlocked, deleted or evicted",
            reason.to_string(),
        ),
    }
}
