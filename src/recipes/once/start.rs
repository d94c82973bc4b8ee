//! Decides whether a request runs its job.

use std::time::Duration;

use tokio::time::sleep;

use super::Once;
use super::marker::Marker;
use crate::api::kind::sealed::Held;
use crate::core::Refusal;
use crate::timing::{FIRST_MARKER_POLL, POLL_INTERVAL};
use crate::waiting::limits::Failure;
use crate::{Guard, Kind, LockError, Request};

impl<K: Kind> Once<K> {
    /// The job's lock and the run's marker; `None` if the job has already run. The caller must start the run without another `.await`.
    pub(super) async fn start(&self) -> Result<Option<(K::Guard, Marker)>, LockError> {
        self.schedule.check()?;
        let requested = self.request.coordinator.wall_time();
        self.request.check(&self.request.resource)?;
        self.request.check(&self.marker(requested).name().into())?;
        let limits = &self.request.limits()?;
        let run = || async move {
            let request = match limits.attempts() > 0 {
                true => self.request.clone().wait(limits.left()),
                false => self.request.clone(),
            };
            let Some(guard) = self.lock_unless_done(request, requested).await? else {
                return Ok(None);
            };
            let marker = self.marker(requested);
            if marker.is_committed().await {
                return Ok(None);
            }
            match self.claim(&marker, guard.first(), requested).await {
                Ok(()) => Ok(Some((guard, marker))),
                Err(error) if self.is_done_despite(&error, requested).await => Ok(None),
                Err(error) if error.report().is_none() => Err(error.into()),
                // Another client may have better luck with the masters.
                Err(error) => Err(Failure::Retry(error)),
            }
        };
        limits.retry(run).await
    }

    async fn lock_unless_done(
        &self,
        request: Request<K>,
        requested: Duration,
    ) -> Result<Option<K::Guard>, LockError> {
        let acquired = tokio::select! {
            biased;
            acquired = request.into_future() => acquired,
            () = self.until_done(requested) => return Ok(None),
        };
        match acquired {
            Ok(guard) => Ok(Some(guard)),
            Err(error) if self.is_done_despite(&error, requested).await => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Acquires the marker, and commits it unless only success counts. Only the holder of the job's lock does, so there are no
    /// split votes.
    async fn claim(
        &self,
        marker: &Marker,
        job: &Guard,
        requested: Duration,
    ) -> Result<(), LockError> {
        let life = match self.until_success {
            true => Duration::ZERO,
            false => marker.life(),
        };
        let pending = marker.acquire(life).await?;
        // After a pause of this process, its period may be so old that another run's marker has expired.
        if job.loss().is_some() || self.marker(requested).name() != marker.name() {
            let (claim, terms) = (pending.state().claim(), marker.terms());
            claim.keep_taken_for(Duration::ZERO);
            return Err(claim.refused(Refusal::TooLate, claim.report(), job.resource(), terms));
        }
        if !self.until_success {
            marker.commit(pending, job);
        }
        Ok(())
    }

    /// Lets a waiter leave as soon as the marker is committed, instead of when it gets the lock.
    async fn until_done(&self, requested: Duration) {
        let longest = POLL_INTERVAL.min(self.schedule.span() / 10);
        let mut pause = FIRST_MARKER_POLL;
        loop {
            sleep(pause).await;
            if self.marker(requested).is_committed().await {
                return;
            }
            pause = longest.min(2 * pause);
        }
    }

    async fn is_done_despite(&self, error: &LockError, requested: Duration) -> bool {
        error.is_busy() && self.marker(requested).is_committed().await
    }

    /// The marker that a request from this time competes for now.
    fn marker(&self, requested: Duration) -> Marker {
        Marker::new(&self.request, &self.schedule, requested)
    }
}
