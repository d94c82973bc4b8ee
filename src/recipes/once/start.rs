//! Decides whether a request runs its job.

use std::sync::Arc;
use std::time::Duration;

use super::Once;
use crate::api::kind::sealed::Held;
use crate::kinds::marker::{self, Decision, Pending};
use crate::lease::LeaseState;
use crate::lease::target::Target;
use crate::round::marker::Marker;
use crate::waiting::limits::{Failure, WaitLimits};
use crate::waiting::marker::until_run;
use crate::{Kind, LockError};

/// For how many periods one attempt decides. The first decision may wait for a hung master, and the
/// second may begin just before its period ends. The third has a whole period.
const DECISIONS: usize = 3;

/// The right to run a job.
pub(super) struct Start<G> {
    /// The uncommitted marker; `None` with `until_success`. Declared first, so that a drop removes it before the lock is released.
    pending: Option<Pending>,
    guard: G,
    marker: Marker,
    min_hold: Duration,
}

impl<G: Held> Start<G> {
    pub(super) fn lease(&self) -> &Arc<LeaseState> {
        self.guard.first().state()
    }

    /// Commits any pending marker, and returns the job's lock and the marker. The caller must start the run without another `.await`.
    pub(super) async fn commit(mut self) -> Result<(G, Marker), LockError> {
        let job = self.guard.first().state();
        if let Some(pending) = self.pending.take() {
            pending.commit(&self.marker, job).await?;
        }
        job.claim().keep_taken_for(self.min_hold);
        Ok((self.guard, self.marker))
    }
}

impl<K: Kind> Once<K> {
    /// `None` if the job has already run.
    pub(super) async fn start(&self) -> Result<Option<Start<K::Guard>>, LockError> {
        self.request.serve(|| self.decide()).await
    }

    async fn decide(&self) -> Result<Option<Start<K::Guard>>, LockError> {
        let (request, schedule) = (&self.request, &self.schedule);
        schedule.check()?;
        let (lock, limits) = (&request.target(&request.resource)?, &request.limits()?);
        let due = &schedule.markers(lock);
        request.check(&due().name)?;
        let attempt = || async move {
            let guard = tokio::select! {
                biased;
                acquired = K::acquire(request, limits) => acquired?,
                () = until_run(lock, due.clone(), schedule.span(), limits) => return Ok(None),
            };
            // After a failure the lock is released, since another client may have better luck with the masters.
            let decided = self.decide_under(guard, lock, due, limits).await;
            decided.map_err(Failure::Retry)
        };
        match limits.retry(attempt).await {
            Err(error) => {
                Box::pin(fail_unless_run(error, lock, due(), limits)).await?;
                Ok(None)
            }
            decided => decided,
        }
    }

    /// Decides while it holds the job's lock. `due` returns the marker that is due now.
    async fn decide_under(
        &self,
        guard: K::Guard,
        lock: &Target<'_>,
        due: &impl Fn() -> Marker,
        limits: &WaitLimits,
    ) -> Result<Option<Start<K::Guard>>, LockError> {
        let job = guard.first().state();
        // Only a run that starts has the minimum hold.
        job.claim().keep_taken_for(Duration::ZERO);
        for _ in 0..DECISIONS {
            let marker = due();
            let decision = marker::decide(&marker, job, self.until_success, limits).await?;
            let Decision::Run(pending) = decision else {
                return Ok(None);
            };
            if job.loss().is_some() {
                break;
            }
            // If another period is due by now, the marker of this one's run may have expired.
            if marker.period_start.is_none() || due().name == marker.name {
                let min_hold = self.request.options.min_hold;
                return Ok(Some(Start {
                    pending,
                    guard,
                    marker,
                    min_hold,
                }));
            }
        }
        Err(lock.too_late(job))
    }
}

/// Reads the marker once more for a request that others have refused. `Ok` proves a run.
async fn fail_unless_run(
    mut error: LockError,
    lock: &Target<'_>,
    marker: Marker,
    limits: &WaitLimits,
) -> Result<(), LockError> {
    if !matches!(
        error.cause(),
        LockError::Taken { .. } | LockError::HalfWritten { .. }
    ) {
        return Err(error);
    }
    let masters = &lock.masters;
    let limit = limits.round_timeout(masters, lock.terms.ttl().as_duration());
    match marker.is_committed(masters, limit, limit).await {
        Ok(true) => return Ok(()),
        // The lock's holder is refused by the same marker.
        Err(pending) if pending.is_busy() && error.is_busy() && limits.met_half_written() => {
            *error.cause_mut() = marker::explain_refusal(&marker, masters, limit, pending).await;
        }
        _ => {}
    }
    Err(error)
}
