//! Acquires a job's lock, and decides from the run's marker whether the job runs or is skipped.

use std::sync::Arc;
use std::time::Duration;

use super::Once;
use crate::api::kind::sealed::GuardSet;
use crate::kinds::marker::{self, Decision, PendingMarker};
use crate::lease::LeaseState;
use crate::lease::target::Target;
use crate::round::marker::Marker;
use crate::waiting::hang;
use crate::waiting::marker::until_job_has_run;
use crate::waiting::progress::{Failure, WaitProgress};
use crate::{Kind, LockError};

/// How many times one attempt may decide whether the job runs. The decision is repeated if a later
/// period has become due meanwhile. The first decision may be delayed by a hung master, and the
/// second decision may begin just before its period ends. The third decision has a whole period of
/// time.
const MAX_DECISIONS_PER_ATTEMPT: usize = 3;

/// A run that may start: the job's lock is held, and the marker shows no earlier run.
pub(super) struct PreparedRun<G> {
    /// The marker that is written but not committed yet; `None` with `until_success`. This field is
    /// declared before `guard`, so that a drop removes the marker before the lock is released.
    pending: Option<PendingMarker>,
    guard: G,
    marker: Marker,
    /// The request's minimum hold, which applies only if the run starts.
    min_hold: Duration,
}

impl<G: GuardSet> PreparedRun<G> {
    pub(super) fn lease(&self) -> &Arc<LeaseState> {
        self.guard.first().lease_state()
    }

    /// Commits any pending marker, and returns the job's lock and the marker. The caller must start
    /// the run without another `.await`, where a cancellation would leave a committed marker
    /// without a run.
    pub(super) async fn commit(mut self) -> Result<(G, Marker), LockError> {
        let lease = self.guard.first().lease_state();
        if let Some(pending) = self.pending.take() {
            pending.commit(&self.marker, lease).await?;
        }
        lease.claim().keep_taken_for(self.min_hold);
        Ok((self.guard, self.marker))
    }
}

impl<K: Kind> Once<K> {
    /// Acquires the job's lock, and checks the marker. Returns `None` if the job has already run.
    pub(super) async fn prepare_run(&self) -> Result<Option<PreparedRun<K::Guard>>, LockError> {
        let request = &self.request;
        let preparing = request.run_tracked(|activity| async {
            self.schedule.check()?;
            let requested = request.coordinator.wall_time();
            let progress = request.begin_wait()?;
            hang::delay_during_hang(&request.coordinator, activity, &progress).await;
            // Boxed, so that the request's future is small while it waits for hung masters above.
            Box::pin(self.lock_and_decide(requested, &progress)).await
        });
        preparing.await
    }

    /// Acquires the lock and decides whether the job runs, with retries until the request reaches
    /// its limits. Returns `None` if the job has already run. `requested` is when the request
    /// began, as time since the Unix epoch.
    async fn lock_and_decide(
        &self,
        requested: Duration,
        progress: &WaitProgress,
    ) -> Result<Option<PreparedRun<K::Guard>>, LockError> {
        let request = &self.request;
        let schedule = &self.schedule;
        let lock = &request.target(&request.resource)?;
        let due_marker = &schedule.due_marker_fn(lock, requested);
        // The marker's key is longer than the lock's key, so it needs a check of its own.
        request.validate(&due_marker().name)?;
        let attempt = || async move {
            let interval = schedule.min_repeat_interval();
            // A waiting request needs no lock once another client has committed the marker.
            let guard = tokio::select! {
                biased;
                acquired = K::acquire(request, progress) => acquired?,
                () = until_job_has_run(lock, due_marker.clone(), interval, progress) => return Ok(None),
            };
            // If the decision fails, the lock is released before the retry, because another client
            // may be able to reach the masters.
            let decided = self.decide_under_lock(guard, due_marker, progress).await;
            decided.map_err(Failure::Retry)
        };
        match progress.run_with_restarts(attempt).await {
            Err(error) => {
                Box::pin(fail_unless_already_ran(error, lock, due_marker(), progress)).await?;
                Ok(None)
            }
            decided => decided,
        }
    }

    /// Decides from the marker whether the job runs. `guard` is the job's lock. `due_marker`
    /// returns the marker that is due now.
    async fn decide_under_lock(
        &self,
        guard: K::Guard,
        due_marker: &impl Fn() -> Marker,
        progress: &WaitProgress,
    ) -> Result<Option<PreparedRun<K::Guard>>, LockError> {
        let lease = guard.first().lease_state();
        // Clear the minimum hold, so that a skipped run frees the lock at once. `commit` sets it
        // again if the run starts.
        lease.claim().keep_taken_for(Duration::ZERO);
        for _ in 0..MAX_DECISIONS_PER_ATTEMPT {
            let marker = due_marker();
            let decision = marker::decide(&marker, lease, self.until_success, progress).await?;
            let Decision::Run(pending) = decision else {
                return Ok(None);
            };
            if lease.loss().is_some() {
                break;
            }
            // If a later period is due by now, decide again: the marker of the earlier period may
            // be missing only because it has just expired.
            if marker.period_start.is_none() || due_marker().name == marker.name {
                let min_hold = self.request.options.min_hold;
                return Ok(Some(PreparedRun {
                    pending,
                    guard,
                    marker,
                    min_hold,
                }));
            }
        }
        Err(lease.refuse_as_too_late())
    }
}

/// Reads the marker once more if the request failed because of another client's lock or
/// half-written marker. Returns `Ok` if the marker shows that the job has already run, and
/// otherwise returns the request's error.
async fn fail_unless_already_ran(
    mut error: LockError,
    lock: &Target<'_>,
    marker: Marker,
    progress: &WaitProgress,
) -> Result<(), LockError> {
    if !matches!(
        error.cause(),
        LockError::Taken { .. } | LockError::HalfWritten { .. }
    ) {
        return Err(error);
    }
    let masters = &lock.masters;
    let limit = progress.round_timeout(masters, lock.terms.ttl().as_duration());
    match marker.is_committed(masters, limit, limit).await {
        Ok(true) => return Ok(()),
        // The half-written marker also blocks whoever holds the lock now, so report the marker as
        // the cause.
        Err(refusal) if refusal.is_busy() && error.is_busy() && progress.met_half_written() => {
            *error.cause_mut() = marker::explain_refusal(&marker, masters, limit, refusal).await;
        }
        _ => {}
    }
    Err(error)
}
