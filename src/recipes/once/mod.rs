//! Runs a job once per period.
//!
//! Two ordinary locks do that. The job's own lock keeps runs from overlapping. Its holder then acquires the
//! period's marker, and leaves it behind as a minimum hold. A holder that finds the marker taken skips the run.

use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::sleep;

use crate::api::section::hold;
use crate::core::Vote;
use crate::format::key;
use crate::format::value::{State, Value};
use crate::timing::{LONGEST_PERIOD, PERIOD_SKEW, SHORTEST_PERIOD};
use crate::{
    Fenced, Guard, HoldError, Inspection, InvalidRequest, Kind, LeaseHandle, LockError, Plain,
    Request,
};

impl Request<Plain> {
    /// Grants the lock at most once per period, among all clients. The others get `None`.
    ///
    /// The period is 100 ms to 366 days, in whole milliseconds. Periods count from the Unix epoch on the caller's
    /// wall clock, and begin early by the [skew](OncePer::skew). A run belongs to the period in which the request
    /// is first polled, and uses that period up even if it fails. A request that is still waiting when the following
    /// period ends competes for the current period instead.
    ///
    /// The lock is [extended automatically](Self::auto_extend), so runs don't overlap. The [wait](Self::wait)
    /// limits how long to wait for the run of an earlier period.
    pub fn once_per(self, period: Duration) -> OncePer {
        OncePer::new(self, period)
    }
}

impl Request<Fenced> {
    /// Like `once_per` of a plain request, with a fencing token; see [`OncePer`].
    pub fn once_per(self, period: Duration) -> OncePer<Fenced> {
        OncePer::new(self, period)
    }
}

/// A request made by [`Request::once_per`]. Await it for an `Option<`[`Run`]`>`, or call [`hold`](Self::hold).
///
/// # Errors
///
/// As for a [`Request`]. The cause [`LockError::Taken`] means that an earlier run still holds the lock or, if the
/// request does not wait, that another client is just starting this one.
///
/// # Cancel safety
///
/// Dropping the future releases the lock. If the marker was being written, the period may be used up.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct OncePer<K = Plain> {
    request: Request<K>,
    period: Duration,
    skew: Duration,
}

/// The right to run a job in one period.
#[derive(Debug)]
#[non_exhaustive]
#[must_use = "the lock is released as soon as the run is dropped"]
pub struct Run<G = Guard> {
    /// The job's lock. Keep it until the job ends.
    pub guard: G,
    /// The nominal start of the period: a multiple of the period after the Unix epoch.
    pub period_start: SystemTime,
    /// The name of the period's marker. [Unlock](crate::Redlock::unlock) it to allow another run in this period.
    pub marker: Vec<u8>,
}

impl<K: Kind> OncePer<K> {
    fn new(request: Request<K>, period: Duration) -> Self {
        let fraction = Duration::from_nanos((period.subsec_nanos() % 1_000_000).into());
        Self {
            request: request.auto_extend(),
            period: period - fraction,
            skew: PERIOD_SKEW.min(period / 2),
        }
    }

    /// How long before its nominal start a period begins, so that a host that starts early counts for the right
    /// one. The default is 30 s, or half the period if that is less. It must be less than the period, and the
    /// same in all clients.
    pub fn skew(mut self, skew: Duration) -> Self {
        self.skew = skew;
        self
    }

    /// Runs the section under the lock, or returns `None` if this period already has its run.
    ///
    /// # Errors
    ///
    /// As for [`Request::hold`].
    pub async fn hold<F, S>(self, section: F) -> Result<Option<S::Output>, HoldError<S::Output>>
    where
        F: FnOnce(LeaseHandle) -> S,
        S: Future,
        K::Guard: Into<Guard>,
    {
        let finish_on_loss = self.request.options.finish_on_loss;
        match self.await? {
            Some(run) => hold(vec![run.guard.into()], section, finish_on_loss)
                .await
                .map(Some),
            None => Ok(None),
        }
    }

    async fn acquire(self) -> Result<Option<Run<K::Guard>>, LockError> {
        let Self { period, skew, .. } = self;
        if !(SHORTEST_PERIOD..=LONGEST_PERIOD).contains(&period) || skew >= period {
            return Err(InvalidRequest::Period { period, skew }.into());
        }
        let requested = self.current();
        self.request.check(&self.marker(requested).into())?;
        let quorum = self.request.coordinator.settings.quorum;
        let mut limits = self.request.limits()?;
        let mut request = self.request.clone();
        while let Some(guard) = self.lock_unless_marked(request, requested).await? {
            let start = self.due(requested);
            match self.mark(start).await {
                // This process was paused for so long that another run's marker may have expired.
                Ok(()) if self.due(start) != start => {}
                Ok(()) => {
                    let (period_start, marker) = (UNIX_EPOCH + start, self.marker(start));
                    return Ok(Some(Run {
                        guard,
                        period_start,
                        marker,
                    }));
                }
                // No other library has a lock at a marker's key.
                Err(LockError::Taken {
                    resource, report, ..
                }) if report.met_foreign_value && quorum.is_blocked_by(report.count(Vote::No)) => {
                    return Err(LockError::NotALock { resource, report });
                }
                // Only a committed marker shows that the period had its run.
                Err(error) if is_taken(&error) && self.is_marked(requested).await => break,
                Err(error) if error.report().is_none() => return Err(error),
                Err(error) => limits.count(error)?,
            }
            // Another client may have better luck with the masters.
            drop(guard);
            limits.pause().await;
            request = self.request.clone().wait(limits.left());
        }
        Ok(None)
    }

    async fn lock_unless_marked(
        &self,
        request: Request<K>,
        requested: Duration,
    ) -> Result<Option<K::Guard>, LockError> {
        let acquired = tokio::select! {
            biased;
            acquired = request.into_future() => acquired,
            () = self.until_marked(requested) => return Ok(None),
        };
        match acquired {
            Ok(guard) => Ok(Some(guard)),
            Err(error) if is_taken(&error) && self.is_marked(requested).await => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Writes the marker. Only the holder of the job's lock does, so there are no split votes.
    async fn mark(&self, start: Duration) -> Result<(), LockError> {
        let request = self.request.plain(&self.marker(start));
        request
            .survive_failover(false)
            .min_hold(self.marker_life(start))
            .try_once()
            .await
            .map(drop)
    }

    /// Lets a waiter leave as soon as another client starts the run, instead of when that run ends.
    async fn until_marked(&self, requested: Duration) {
        let longest = Duration::from_secs(1).min(self.period / 10);
        let mut pause = SHORTEST_PERIOD / 10;
        loop {
            sleep(pause).await;
            if self.is_marked(requested).await {
                return;
            }
            pause = longest.min(2 * pause);
        }
    }

    async fn is_marked(&self, requested: Duration) -> bool {
        let marker = [self.marker(self.due(requested))];
        match self.request.coordinator.inspect(&marker).await.pop() {
            // Without the suffix, it is an attempt that may still fail.
            Some(Inspection::Held(holders)) => holders
                .iter()
                .filter_map(|holder| Value::parse(&holder.token))
                .any(|value| value.state == State::MinHold),
            _ => false,
        }
    }

    /// The nominal start of the current period, since the epoch.
    fn current(&self) -> Duration {
        let now = self.now().as_millis();
        Duration::from_millis((now - now % self.period.as_millis()) as u64)
    }

    /// The period that a request competes for: its own, for as long as that period's marker is sure to exist.
    fn due(&self, requested: Duration) -> Duration {
        match self.current() {
            current if current > requested + self.period => current,
            _ => requested,
        }
    }

    /// A marker outlives its period by two more: one for requests that had to wait, and one for hosts whose clocks are behind.
    fn marker_life(&self, start: Duration) -> Duration {
        (start + 3 * self.period).saturating_sub(self.now())
    }

    fn now(&self) -> Duration {
        UNIX_EPOCH.elapsed().unwrap_or_default() + self.skew
    }

    fn marker(&self, start: Duration) -> Vec<u8> {
        key::marker(&self.request.resource, self.period, start)
    }
}

fn is_taken(error: &LockError) -> bool {
    matches!(error.cause(), LockError::Taken { .. })
}

impl<K: Kind> IntoFuture for OncePer<K> {
    type Output = Result<Option<Run<K::Guard>>, LockError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.acquire())
    }
}
