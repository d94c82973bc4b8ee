//! A held lock in little memory, for a process that leaves very many locks to expire.

use std::sync::Arc;

use super::telemetry::{self, Intent};
use super::{LeaseState, LossReason, monitor};
use crate::coordinator::{Coordinator, Masters};
use crate::core::record::Summary;
use crate::core::{MasterSet, Moment};
use crate::format::token::Token;
use crate::master::{Action, Command};
use crate::round::claim::Claim;
use crate::round::replies::Replies;

/// An exclusive lock without a monitor. Its owner must wake it for a repair (S20), an extension or a
/// release. If it is dropped, the key stays until it expires.
pub(crate) struct Dormant {
    token: Box<str>,
    summary: Summary,
}

impl LeaseState {
    /// Ends this state and returns the lock, unless its monitor has not yet run or has work to do.
    pub(crate) fn make_dormant(&self) -> Option<Dormant> {
        if !(self.schedule.is_watching() && self.schedule.is_at_rest()) {
            return None;
        }
        let (masters, lease) = (self.claim.background_masters(), self.lease());
        let summary = self.with_record(|record, now| record.summary(&*masters, lease, now))?;
        (self.end(LossReason::Released) == LossReason::Released).then(|| {
            self.claim.abandon();
            let token = self.claim.token().as_str().into();
            Dormant { token, summary }
        })
    }
}

impl Dormant {
    /// Whether the key must be set on a master that has returned or was replaced.
    pub(crate) fn needs_repair(&self, masters: &Masters, now: Moment) -> bool {
        let record = self.summary.record(masters.all.len());
        let lacking = record.repairable(masters, now);
        let lacking = lacking.union(record.reclaimable(masters, now));
        self.summary.lease.is_valid(now) && !lacking.is_empty()
    }

    /// Holds the lock again, over the connections of the library's thread.
    pub(crate) fn wake(
        self,
        coordinator: &Arc<Coordinator>,
        masters: &Arc<Masters>,
        resource: Arc<[u8]>,
    ) -> Arc<LeaseState> {
        let Self { token, summary } = self;
        let masters = &coordinator.background_masters(masters);
        let (key, token) = (coordinator.key(&resource), Token::stored(&token, false));
        let command = Command::new(Action::Take(summary.ttl), key, token);
        let takes = Replies::send_to(MasterSet::EMPTY, masters, &command);
        let claim = Claim::new(coordinator, &command, takes, false);
        claim.with_record(|record| *record = summary.record(masters.all.len()));
        let lease = LeaseState::new(claim, resource, summary.lease);
        telemetry::start_hold(&lease, Intent::KeepOrLetExpire);
        monitor::start(&lease);
        lease
    }
}
