//! How long and how often a request may try. These limits never change.

use std::time::Duration;

use crate::core::Backoff;
use crate::error::InvalidRequest;
use crate::runtime::random;
use crate::settings::{Retry, Wait};

/// What a request waits for. The table in `mod.rs` shows the difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Patience {
    /// For a holder, and through an outage.
    Waits,
    /// Through an outage, but not for a holder.
    FailsIfBusy,
    /// For neither, because the wait is zero.
    TriesOnce,
}

/// The options of a request that limit its wait.
pub(crate) struct WaitLimits {
    /// How long the request may wait. `None` for the default wait, which is longer if masters can
    /// fail over.
    pub(super) wait: Option<Wait>,
    pub(super) max_attempts: Option<u32>,
    /// The request gives up once its attempts have found no quorum for this long.
    pub(super) max_outage: Option<Duration>,
    pub(super) patience: Patience,
    /// The user has set both the number of attempts and the backoff. Such a request is called
    /// *paced*; see `paced.rs`.
    pub(super) is_paced: bool,
    /// The request waits, and is served in order of arrival; see `fair.rs`.
    pub(crate) is_fair: bool,
    backoff: Backoff,
}

impl WaitLimits {
    pub(crate) fn new(
        wait: Option<Wait>,
        retry: Retry,
        max_outage: Option<Duration>,
        fail_if_busy: bool,
        is_fair: bool,
    ) -> Result<Self, InvalidRequest> {
        let patience = match wait {
            Some(Wait::No | Wait::For(Duration::ZERO)) => Patience::TriesOnce,
            _ if fail_if_busy => Patience::FailsIfBusy,
            _ => Patience::Waits,
        };
        Ok(Self {
            wait,
            max_attempts: retry.attempts,
            max_outage,
            patience,
            is_paced: retry.is_paced(),
            is_fair: is_fair && patience == Patience::Waits,
            backoff: retry.backoff()?,
        })
    }

    /// Whether the request does not wait for a holder.
    pub(crate) fn is_immediate(&self) -> bool {
        self.patience != Patience::Waits
    }

    pub(super) fn fails_if_busy(&self) -> bool {
        self.patience == Patience::FailsIfBusy
    }

    /// Whether the request stays out of all queues, and gives up as soon as it finds the lock busy.
    /// It may still repeat an attempt that did not show whether the lock is free (`undecided.rs`).
    pub(crate) fn never_queues(&self) -> bool {
        self.wait == Some(Wait::No) || self.fails_if_busy()
    }

    /// Whether the number of attempts is limited.
    pub(crate) fn has_attempt_limit(&self) -> bool {
        self.max_attempts.is_some()
    }

    /// Whether a request that has made this many attempts must give up.
    pub(super) fn are_used_up_by(&self, attempts: u32) -> bool {
        self.max_attempts.is_some_and(|most| attempts >= most)
    }

    /// Draws a uniformly random delay between zero and a bound ("full jitter"). The bound doubles
    /// with each earlier failure, by default from 5 ms up to 250 ms.
    pub(super) fn jittered_backoff(&self, earlier_failures: u32) -> Duration {
        self.backoff.delay(earlier_failures, random::number())
    }
}
