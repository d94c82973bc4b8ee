//! The debug log of rounds: one line each, with the verdict, its reason and every master's reply.

use super::replies::Replies;
use crate::core::{AcquireVerdict, ExtendVerdict, LeaseLoss, Refusal, ReleaseVerdict};
use crate::error::as_text;
use crate::runtime::log::{log, text};

const NO_QUORUM: &str = "no quorum, as too few masters voted";

/// A verdict that the log can show.
pub(crate) trait Explained {
    /// The verdict, followed by its reason.
    fn explained(self, replies: &Replies) -> &'static str;
}

impl Replies {
    /// Logs the end of a round. `purpose` is what the masters were asked to do.
    pub(crate) fn log_verdict(&self, purpose: &str, key: &[u8], verdict: impl Explained + Copy) {
        log!(
            DEBUG,
            target: "redquorum::round",
            key = as_text(key),
            needed = self.masters().settings.quorum.needed(),
            replies = text(self.report()),
            "{purpose}: {}",
            verdict.explained(self)
        );
    }
}

/// For rounds that the core does not judge.
impl Explained for &'static str {
    fn explained(self, _: &Replies) -> &'static str {
        self
    }
}

impl Explained for AcquireVerdict {
    fn explained(self, replies: &Replies) -> &'static str {
        let quorum = replies.masters().settings.quorum;
        let failed = replies.replied().intersection(replies.unanswered());
        match self.outcome() {
            Ok(_) => "granted, as a quorum agreed in time",
            // A no can decide the round just before further faults are counted.
            Err(Refusal::Taken) if quorum.is_blocked_by(failed.len()) => NO_QUORUM,
            Err(Refusal::Taken) => "refused, as the masters that said no leave no quorum",
            Err(Refusal::NoQuorum) => NO_QUORUM,
            Err(Refusal::TooLate) => "too late, as the round used up the validity",
        }
    }
}

impl Explained for ExtendVerdict {
    fn explained(self, _: &Replies) -> &'static str {
        match self {
            Self::Renewed(_) => "confirmed, as a quorum agreed in time",
            Self::Lost(LeaseLoss::Gone) => "lost, as too many masters lack the lock",
            Self::Lost(LeaseLoss::Expired) => "too late, as the deadline has passed",
            Self::Unknown | Self::Pending => NO_QUORUM,
        }
    }
}

impl Explained for ReleaseVerdict {
    fn explained(self, _: &Replies) -> &'static str {
        match self {
            Self::Released => "released, as a quorum had the lock",
            Self::NotHeld => "not held, as too many masters lacked the lock",
            Self::Unconfirmed | Self::Pending => "unconfirmed, as too few masters agreed",
        }
    }
}
