//! Acquires a job's lock, and decides whether the job runs or is skipped. The decision depends on
//! the *marker*, the key that records an earlier run.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use super::Once;
use crate::api::finish::finish;
use crate::api::kind::sealed::GuardSet;
use crate::kinds::marker::{self, CommittedMarker, Decision, PendingMarker};
use crate::lease::target::Target;
use crate::lease::{LeaseState, restore_min_validity};
use crate::round::marker::Marker;
use crate::waiting::marker::until_job_has_run;
use crate::waiting::progress::WaitProgress;
use crate::waiting::{Failure, admission};
use crate::{Kind, LockError};

/// How many times `decide_under_lock` may read a marker and decide whether the job runs.
///
/// Each period of a job has its own marker. If the request moves on to a later period while it
/// reads a marker, it must decide again with the later period's marker. That can happen twice in a
/// row: a hung master delays the first read, and the second read begins just before its period
/// ends. The third read then begins early in a period, and so has enough time.
const MAX_DECISIONS_PER_ATTEMPT: usize = 3;

/// A run that may start: the job's lock is held, and the marker shows no earlier run.
pub(super) struct PreparedRun<G> {
    /// The marker as written to the masters, where it does not count as a run until `commit`.
    /// `None` with `until_success`, which writes the marker after the run. This field is declared
    /// before `guard`, so that dropping the struct removes the marker before the lock is released.
    pending: Option<PendingMarker>,
    /// The guard of the job's lock.
    guard: G,
    /// The name and lifetime of the key that records this run.
    marker: Marker,
    /// The request's `min_hold`: how long the lock stays taken even if it is released earlier.
    /// `commit` applies this time, so that it has no effect unless the run starts.
    min_hold: Duration,
}

/// A run that must start now.
pub(super) struct StartedRun<G> {
    /// The guard of the job's lock.
    pub(super) guard: G,
    /// The name and lifetime of the key that records this run.
    pub(super) marker: Marker,
    /// The marker as written to the masters. `None` with `until_success`.
    pub(super) committed: Option<Arc<CommittedMarker>>,
}

impl<G: GuardSet> PreparedRun<G> {
    pub(super) fn lease(&self) -> &Arc<LeaseState> {
        self.guard.first().lease_state()
    }

    /// Commits the pending marker, if there is one, so that other clients skip this run.
    ///
    /// The caller must not `.await` anything between this call and the start of the run. If the
    /// caller were cancelled at such an `.await`, the job would count as run without having
    /// started.
    pub(super) async fn commit(self) -> Result<StartedRun<G>, LockError> {
        let clock = self.lease().masters().clock;
        finish(&clock, pin!(self.commit_or_release()), Result::is_ok).await
    }

    async fn commit_or_release(mut self) -> Result<StartedRun<G>, LockError> {
        let lease = self.guard.first().lease_state();
        let committed = match self.pending.take() {
            Some(pending) => Some(pending.commit(&self.marker, lease).await?),
            // A spawned run may have waited for its runtime since the decision.
            None => restore_min_validity(lease).await.map(|()| None)?,
        };
        lease.claim().keep_taken_for(self.min_hold);
        Ok(StartedRun {
            guard: self.guard,
            marker: self.marker,
            committed,
        })
    }
}

impl<K: Kind> Once<K> {
    /// Acquires the job's lock, and checks the marker. Returns `None` if the job has already run.
    pub(super) async fn prepare_run(&self) -> Result<Option<PreparedRun<K::Guard>>, LockError> {
        let request = &self.request;
        let preparing = pin!(request.run_tracked(|activity| async {
            self.schedule.check(&request.coordinator.settings)?;
            let requested = request.coordinator.wall_time();
            let progress = request.begin_wait()?;
            admission::enter_early(&request.coordinator, activity, &progress).await?;
            // While a quorum of masters hangs, `enter_early` may hold back very many
            // requests. Box the next step, so that each of those waiting futures stays small.
            Box::pin(self.lock_and_decide(requested, &progress)).await
        }));
        let has_lock = |prepared: &_| matches!(prepared, Ok(Some(_)));
        finish(&request.coordinator.clock, preparing, has_lock).await
    }

    /// Acquires the lock, and decides whether the job runs. Retries until the request's wait or
    /// attempts are used up. Returns `None` if the job has already run. `requested` is when the
    /// request began, as time since the Unix epoch.
    async fn lock_and_decide(
        &self,
        requested: Duration,
        progress: &WaitProgress,
    ) -> Result<Option<PreparedRun<K::Guard>>, LockError> {
        let request = &self.request;
        let schedule = &self.schedule;
        let lock = &request.target(&request.resource)?;
        let due_marker = &schedule.due_marker_fn(lock, requested);
        // Validate the name of the marker, the key that records the run. That name is longer than
        // the lock's name, so it may be too long even though the lock's name is valid.
        request.validate(&due_marker().name)?;
        let attempt = || async move {
            admission::enter(&lock.masters, progress).await?;
            let interval = schedule.min_repeat_interval();
            // Stop waiting for the lock as soon as the marker shows that another client has run the
            // job.
            let guard = tokio::select! {
                biased;
                acquired = K::acquire(request, progress) => acquired?,
                () = until_job_has_run(lock, due_marker.clone(), interval, progress) => return Ok(None),
            };
            // If `decide_under_lock` fails, it drops the guard, so the lock is free until the
            // retry. Another client can then try, and may reach the masters that this client could
            // not.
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

    /// Decides from the marker whether the job runs, and returns `None` if the job has already run.
    /// `guard` is the job's lock. `due_marker` returns the marker of the run that the request is
    /// for. For a periodic job, that marker can change as time passes.
    async fn decide_under_lock(
        &self,
        guard: K::Guard,
        due_marker: &impl Fn() -> Marker,
        progress: &WaitProgress,
    ) -> Result<Option<PreparedRun<K::Guard>>, LockError> {
        let lease = guard.first().lease_state();
        // Turn the request's `min_hold` off, so that releasing the lock after a skipped run frees
        // the lock at once. `PreparedRun::commit` turns it on again if the run starts.
        lease.claim().keep_taken_for(Duration::ZERO);
        for _ in 0..MAX_DECISIONS_PER_ATTEMPT {
            let mut marker = due_marker();
            let decision = marker::decide(&mut marker, lease, self.until_success, progress).await?;
            let Decision::Run(pending) = decision else {
                return Ok(None);
            };
            restore_min_validity(lease).await?;
            // Run only if the request is still for the same period. Otherwise decide again for the
            // later period: the earlier period's marker may be missing only because it has just
            // expired.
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

/// Turns a failed request into `Ok` if the job has already run, and otherwise returns the request's
/// error. To find out, reads the marker once more, but only if the request was blocked by another
/// client's lock or half-written marker.
async fn fail_unless_already_ran(
    mut error: LockError,
    lock: &Target<'_>,
    mut marker: Marker,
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
        // The request failed because the lock is busy. But an earlier attempt found the marker
        // half-written (present, but not committed), and the marker still is. Such a marker blocks
        // the lock's current holder too, so report the marker as the cause instead of the busy
        // lock.
        Err(refusal) if refusal.is_busy() && error.is_busy() && progress.met_half_written() => {
            *error.cause_mut() = marker::explain_refusal(&marker, masters, limit, refusal).await;
        }
        _ => {}
    }
    Err(error)
}
