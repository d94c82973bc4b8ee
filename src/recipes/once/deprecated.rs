//! The deprecated `once_per`. It is easy to misuse: a caller that ignores a `None` result runs the
//! job on every host.

#![allow(deprecated)]

use std::pin::Pin;
use std::time::{Duration, SystemTime};

use super::Once;
use crate::api::section::run_and_release;
use crate::{Fenced, Guard, HoldError, Kind, LeaseHandle, LockError, Plain, Request, Wait};

impl Request<Plain> {
    /// Makes a job that runs once in each period, like [`once_every`](Self::once_every). Both
    /// methods record runs in the same keys on the masters. Awaiting the request gives `None` if
    /// the job has already run in this period.
    #[deprecated(
        note = "use `once_every(period).run(..)`: here a job runs on every host if the `None` is ignored"
    )]
    pub fn once_per(self, period: Duration) -> OncePer {
        OncePer(self.once_every(period))
    }
}

impl Request<Fenced> {
    /// Like `once_per` on a plain request, but the lock has a fencing token.
    #[deprecated(
        note = "use `once_every(period).run(..)`: here a job runs on every host if the `None` is ignored"
    )]
    pub fn once_per(self, period: Duration) -> OncePer<Fenced> {
        OncePer(self.once_every(period))
    }
}

/// A request made by [`Request::once_per`]. Await it for an `Option<`[`Run`]`>`, or call
/// [`hold`](Self::hold).
///
/// # Errors
///
/// As for a [`Request`]. The cause [`LockError::Taken`] means that an earlier run still holds the
/// lock. If the request does not wait, `Taken` can also mean that another client is just starting
/// this period's run. If a client stopped halfway through starting the run, the cause is
/// [`LockError::HalfWritten`].
///
/// # Cancel safety
///
/// Dropping the future releases the lock, and the job can still run in this period. For the one
/// exception, see the cancel safety of [`Once::run`].
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
#[deprecated(note = "use `Once`")]
#[doc(hidden)]
pub struct OncePer<K = Plain>(Once<K>);

/// The right to run a job in one period.
#[derive(Debug)]
#[non_exhaustive]
#[must_use = "the lock is released as soon as the run is dropped"]
#[deprecated(note = "use `Once::run`: a closure that captures only some fields releases the lock")]
#[doc(hidden)]
pub struct Run<G = Guard> {
    /// The job's lock. Keep the guard until the job ends.
    pub guard: G,
    /// The start of the period, without the [skew](Once::skew): a multiple of the period after the
    /// Unix epoch.
    pub period_start: SystemTime,
    /// The name of the marker, the key that records this period's run.
    /// [Unlock](crate::Redlock::unlock) the marker to allow another run in this period.
    pub marker: Vec<u8>,
}

impl<K: Kind> OncePer<K> {
    /// Makes each period begin early by `skew`; see [`Once::skew`].
    pub fn skew(self, skew: Duration) -> Self {
        Self(self.0.skew(skew))
    }

    /// Sets how long to wait for the lock, or for a quorum of masters; see [`Once::wait`].
    pub fn wait(self, wait: impl Into<Wait>) -> Self {
        Self(self.0.wait(wait))
    }

    /// Counts a run only if its section returns `Ok`; see [`Once::until_success`].
    pub fn until_success(self) -> Once<K> {
        self.0.until_success()
    }

    /// Runs the section under the lock, or returns `None` if the job has already run in this
    /// period.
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
        let finish_on_loss = self.0.request.options.finish_on_loss;
        match self.await? {
            Some(run) => run_and_release(vec![run.guard.into()], section, finish_on_loss)
                .await
                .map(Some),
            None => Ok(None),
        }
    }
}

impl<K: Kind> IntoFuture for OncePer<K> {
    type Output = Result<Option<Run<K::Guard>>, LockError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let Some(prepared) = self.0.prepare_run().await? else {
                return Ok(None);
            };
            let (guard, marker) = prepared.commit().await?;
            Ok(Some(Run {
                guard,
                period_start: marker.period_start.expect("the schedule is periodic"),
                marker: marker.name.to_vec(),
            }))
        })
    }
}
