//! Records that a run of an `until_success` job has failed, for operators. No decision depends on
//! the record, and nothing waits for it.

use crate::core::Ttl;
use crate::format::failure;
use crate::lease::LeaseState;
use crate::master::{Action, Command};
use crate::round::marker::Marker;
use crate::round::replies::Replies;

/// Counts a failure when it is dropped, which covers a section that panics or is cancelled.
pub(super) struct FailureOnDrop<'a> {
    pub(super) marker: &'a Marker,
    /// The lease of the job's lock.
    pub(super) job: &'a LeaseState,
}

impl Drop for FailureOnDrop<'_> {
    fn drop(&mut self) {
        // A forked child must not report on its parent's run (S17).
        if self.job.masters().is_forked() {
            return;
        }
        let claim = self.job.claim();
        let masters = claim.live_masters();
        if let Ok(life) = Ttl::new(self.marker.life(&masters)) {
            let key = failure::key(&self.marker.key).into();
            let command = Command::new(Action::CountFailure(life), key, claim.token().clone());
            Replies::send(&masters, &command).settle_in_background();
        }
    }
}
