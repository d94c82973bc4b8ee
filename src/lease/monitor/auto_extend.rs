//! When the monitor extends a lock: periodically if the lock has automatic extension (S12), and
//! whenever the holder calls `reserve`.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::coordinator::Masters;
use crate::coordinator::watches::Watcher;
use crate::core::{MasterSet, Moment, Renewal, Terms};
use crate::error::ExtendError;
use crate::lease::LeaseState;
use crate::lease::extend::{background_timeout, extend, extend_in_parallel};
use crate::runtime::random;
use crate::settings::timing::{EXTENSION_GRID, REPAIR_PAUSE};

/// How many reports of a changed key may each prompt a further try of one extension, before such
/// tries are paced. A full master may evict the key, and report that, each time that it is put back.
const PROMPT_TRIES: u32 = 8;

/// The pause between the paced tries.
const PACE: Duration = Duration::from_millis(100);

/// The timing of one lock's extensions.
pub(super) struct ExtensionTiming {
    /// The TTL, drift and minimum validity that each extension asks for.
    terms: Terms,
    /// When to retry an extension that got no verdict, because too few masters answered.
    retry_at: Option<Moment>,
    /// How many tries reports have prompted since the last successful extension.
    prompted_tries: u32,
    /// Each extension is sent a little early, at a multiple of [`EXTENSION_GRID`], so that the
    /// extensions of many locks share one batch of commands.
    aligns_to_batches: bool,
}

impl ExtensionTiming {
    /// If `batches_extensions` is set, the lock's extensions are sent a little early, together with
    /// those of other locks. A lock with a short TTL ignores the flag, because sending early would
    /// make its extensions much more frequent.
    pub(super) fn new(terms: Terms, batches_extensions: bool) -> Self {
        Self {
            terms,
            retry_at: None,
            prompted_tries: 0,
            aligns_to_batches: batches_extensions
                && Renewal::new(terms).period() >= 10 * EXTENSION_GRID,
        }
    }

    /// The time until the next extension is due. `None` if none is wanted or allowed: the lease
    /// then runs out, unless `reserve` or a late heartbeat resumes the extensions.
    pub(super) fn due_in(&self, lease: &LeaseState) -> Option<Duration> {
        let now = lease.now();
        if !lease.may_extend() {
            return None;
        }
        let retry = self
            .retry_at
            .map_or(Duration::ZERO, |retry| retry.since(now));
        if lease.wants_extension() {
            return Some(retry);
        }
        if !lease.limits.is_auto_extended() {
            return None;
        }
        let mut pause = Renewal::new(self.terms).pause(lease.lease().validity(now));
        if self.aligns_to_batches {
            let past_grid =
                now.after(pause).since(Moment::default()).as_nanos() % EXTENSION_GRID.as_nanos();
            pause = pause.saturating_sub(Duration::from_nanos(past_grid as u64));
        }
        Some(pause.max(retry))
    }

    /// Whether the next extension is due now.
    pub(super) fn is_due(&self, lease: &LeaseState) -> bool {
        self.due_in(lease) == Some(Duration::ZERO)
    }

    /// Brings a pending retry forward. Call this when a master has reconnected or reported a change
    /// of the key, because the extension may succeed now.
    pub(super) fn retry_soon(&mut self, now: Moment) {
        let is_paced = self.prompted_tries >= PROMPT_TRIES;
        let soon = now.after(if is_paced { PACE } else { REPAIR_PAUSE });
        if self.retry_at.is_some_and(|retry_at| soon < retry_at) {
            self.retry_at = Some(soon);
            self.prompted_tries += 1;
        }
    }

    /// Whether an extension may be sent before it is due. The answer is no if extensions are not
    /// wanted or allowed at all. It is also no if the extension would shorten the lease, which can
    /// happen after the holder has called `extend` with a longer TTL.
    pub(super) fn may_extend_early(&self, lease: &LeaseState) -> bool {
        self.due_in(lease).is_some()
            && self.terms.lease(lease.now()).deadline() >= lease.lease().deadline()
    }

    /// Extends the lease, and does so again if a master has failed over during the round. The old
    /// primary may have answered the first round. The second round makes sure that the new primary
    /// has the key, with the extra TTL that lets the lock survive the next failover (S22).
    pub(super) async fn extend(&mut self, lease: &Arc<LeaseState>, masters: &Arc<Masters>) {
        loop {
            let began = lease.now();
            self.extend_once(lease, masters).await;
            let mut takeovers = masters.all.iter().filter_map(|master| master.takeover());
            let repeats = lease.claim.has_margin
                && self.retry_at.is_none()
                && takeovers.any(|takeover| takeover.is_failover_after(began))
                && lease.expire_if_due().is_ok()
                && self.may_extend_early(lease);
            if !repeats {
                return;
            }
        }
    }

    /// Makes one attempt to extend the lease, and counts the result in the metrics. If the attempt
    /// shows neither a renewal nor a loss, sets `retry_at`. Despite the name, the attempt may send
    /// further extensions while the first one waits for a hung master.
    async fn extend_once(&mut self, lease: &Arc<LeaseState>, masters: &Arc<Masters>) {
        self.retry_at = None;
        // While the first extension waits for a hung master, another master may become usable,
        // perhaps only for a moment: it reconnects, or another client's key there goes away. The
        // schedule reports such a master as a *suspect*. `second_extension` then extends the lease
        // in parallel, to use that chance.
        let mut consumed_suspects = MasterSet::EMPTY;
        let mut tries = self.prompted_tries;
        let second_extension = async {
            loop {
                lease.schedule.until_suspect_added().await;
                let suspects = lease.schedule.take_suspects();
                consumed_suspects = consumed_suspects.union(suspects);
                let repairable =
                    lease.with_record(|record, now| record.repairable(&**masters, now));
                if suspects.intersection(repairable).is_empty() || self.due_in(lease).is_none() {
                    continue;
                }
                if Box::pin(extend_in_parallel(lease, masters, self.terms)).await {
                    return Ok(lease.remaining());
                }
                tries += 1;
                if tries >= PROMPT_TRIES {
                    Box::pin(sleep(PACE)).await;
                }
            }
        };
        let extended = tokio::select! {
            biased;
            extended = extend(lease, masters, self.terms, background_timeout(lease, masters)) => extended,
            extended = second_extension => extended,
        };
        self.prompted_tries = if extended.is_ok() { 0 } else { tries };
        // `second_extension` has taken these masters off the list of those that may have lost the
        // key. Put them back, because the monitor has yet to check the key on them.
        if !consumed_suspects.is_empty() {
            lease.clone().suspect(consumed_suspects);
        }
        // The metrics don't count an extension that was cancelled by the lock's release.
        #[cfg(feature = "metrics")]
        if extended.is_ok() || lease.loss() != Some(crate::LossReason::Released) {
            crate::lease::telemetry::count_extension(&extended);
        }
        // A loss needs no handling here: the round has ended the lease and logged the loss.
        if let Err(ExtendError::Unknown { .. }) = extended {
            let left = lease.remaining();
            let pause = Renewal::retry(left, random::number()).unwrap_or(left);
            self.retry_at = Some(lease.now().after(pause));
        }
    }
}
