//! Runs a job once for a name, or once in each period.
//!
//! The job's own lock keeps runs from overlapping. Its holder reads the run's
//! [marker](crate::round::marker), and skips the run if any master has it committed (S25).
//! Otherwise it [commits](crate::kinds::marker) the marker before the run, or after the run has
//! succeeded. All of this is one request, with one wait and one place in the lock's queue.

mod deprecated;
mod schedule;
mod start;

use std::fmt;
use std::ops::Deref;
use std::time::{Duration, SystemTime};

#[allow(deprecated)]
pub use self::deprecated::{OncePer, Run};
use self::schedule::Schedule;
use self::start::PreparedRun;
use crate::api::section::{finish, flatten, spawn, supervise};
use crate::kinds::marker;
use crate::round::marker::Marker;
use crate::{Fenced, Guard, HoldError, Kind, LeaseHandle, Plain, Request, Wait};

impl Request<Plain> {
    /// Runs a section under this lock once for `name`, among all clients: for an order, a message,
    /// or a month such as `2027-03`.
    ///
    /// Runs under one lock don't overlap, so give independent work different locks:
    /// `lock("order:42").once("charge", ..)`. The name must not be empty, and the locks `j` and
    /// `{j}` share their names.
    ///
    /// The masters remember the run for `remember_for` from when it [counts](Once::until_success),
    /// unless they [lose their data](crate::guide::jobs#how-long-the-masters-remember). It must be
    /// at least 100 ms and less than 2^62 ms, and should be longer than the run.
    pub fn once(self, name: impl AsRef<[u8]>, remember_for: Duration) -> Once {
        Once::new(self, Schedule::named(name.as_ref(), remember_for))
    }

    /// Like [`once`](Self::once), with the current period as the name.
    ///
    /// The period is 100 ms to 366 days, in whole milliseconds. Periods count from the Unix epoch
    /// on the caller's wall clock, and begin early by the [skew](Once::skew). For calendar weeks,
    /// months or local days, pass the date to `once`.
    ///
    /// A run belongs to the period in which the request is first polled. A request that is still
    /// waiting when the following period ends competes for the current period instead.
    pub fn once_every(self, period: Duration) -> Once {
        Once::new(self, Schedule::periodic(period))
    }
}

impl Request<Fenced> {
    /// Like `once` of a plain request, with a [fencing token](LeaseHandle::fencing_token).
    pub fn once(self, name: impl AsRef<[u8]>, remember_for: Duration) -> Once<Fenced> {
        Once::new(self, Schedule::named(name.as_ref(), remember_for))
    }

    /// Like `once_every` of a plain request, with a [fencing token](LeaseHandle::fencing_token).
    pub fn once_every(self, period: Duration) -> Once<Fenced> {
        Once::new(self, Schedule::periodic(period))
    }
}

/// A job that must not repeat; see [`Request::once`] and [`Request::once_every`].
///
/// By default a run counts from its start, even if it fails: the job runs at most once.
#[derive(Clone, Debug)]
#[must_use = "nothing happens until you call `run`"]
pub struct Once<K = Plain> {
    request: Request<K>,
    schedule: Schedule,
    until_success: bool,
}

/// What [`Once::run`] did. A job that was blocked is an error, not an outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "the section may not have run here"]
pub enum Outcome<T> {
    /// The section ran here, and returned this.
    Ran(T),
    /// Another run has started, and may still be going or have failed. With
    /// [`until_success`](Once::until_success) in all clients, it has succeeded.
    AlreadyRan,
}

impl<K: Kind> Once<K> {
    fn new(request: Request<K>, schedule: Schedule) -> Self {
        Self {
            request: request.auto_extend(),
            schedule,
            until_success: false,
        }
    }

    /// Counts a run only if its section returns `Ok`. If it fails, is dropped or its process dies,
    /// the next request for the same name runs the job. So the job may run again after a part of
    /// its work is done, or all of it.
    ///
    /// Other requests [wait](Self::wait) for the result of a run. Nothing is retried without
    /// another request.
    pub fn until_success(mut self) -> Self {
        self.until_success = true;
        self
    }

    /// How long to wait for the lock while another run has it, or for a quorum of masters; see
    /// [`Request::wait`].
    ///
    /// A single master may have the last copy of the marker. So a request that has the lock also
    /// waits for each slow master, however short its wait is, until that has been silent for one
    /// second or the [master timeout](crate::Builder::master_timeout). If the connection is
    /// replaced meanwhile, it waits for the new one, and asks once more.
    pub fn wait(mut self, wait: impl Into<Wait>) -> Self {
        self.request = self.request.wait(wait);
        self
    }

    /// How long before its nominal start a [period](Request::once_every) begins, so that a host
    /// that starts early counts for the right one. The default is 30 s, or half the period if that
    /// is less. It must be less than the period, and the same in all clients. It has no effect on a
    /// named run.
    pub fn skew(mut self, skew: Duration) -> Self {
        self.schedule.set_skew(skew);
        self
    }

    /// Runs the section under the lock, as [`Request::run`] does, unless the job has already run.
    ///
    /// # Errors
    ///
    /// The section's own error, or else a [`HoldError`] converted to that type:
    ///
    /// | error | when |
    /// |---|---|
    /// | one that [`is_busy`](HoldError::is_busy) | another client has the lock. The section did not start |
    /// | one whose cause is [`HalfWritten`](crate::LockError::HalfWritten) | a client stopped halfway through writing the marker. The section did not start |
    /// | any other [`HoldError::Lock`] | as for a [`Request`]. The section did not start |
    /// | [`HoldError::Lost`], [`HoldError::Shutdown`] | as for [`Request::hold`] |
    /// | [`HoldError::Unrecorded`] | with `until_success`: the section succeeded, but the job may run again |
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops the section and releases the lock. Before the section starts, that
    /// does not count as a run. But by default the marker is committed in the last round trip
    /// before the section. If the future is dropped just then, the marker is removed again, and a
    /// duplicate that arrives meanwhile gets `AlreadyRan`. That duplicate may also copy the marker
    /// back, so that the job counts as run. Once the section has succeeded, that is recorded in the
    /// background. Web handlers should use [`run_spawned`](Self::run_spawned): if that is dropped
    /// before the commit, nothing has happened, and from the commit on the request goes on without
    /// its caller.
    pub async fn run<F, S, T, E>(self, section: F) -> Result<Outcome<T>, E>
    where
        F: FnOnce(RunHandle) -> S,
        S: Future<Output = Result<T, E>>,
        E: From<HoldError>,
    {
        match self.prepare_run().await.map_err(HoldError::Lock)? {
            // Boxed, so that a request is small while it waits.
            Some(prepared) => Box::pin(self.run_prepared(prepared, section)).await,
            None => Ok(Outcome::AlreadyRan),
        }
    }

    /// Like [`run`](Self::run), also for errors, but a section that has started finishes even if
    /// the caller is dropped. Panics and cancel safety are those of [`Request::run_spawned`].
    pub async fn run_spawned<F, S, T, E>(self, section: F) -> Result<Outcome<T>, E>
    where
        F: FnOnce(RunHandle) -> S + Send + 'static,
        S: Future<Output = Result<T, E>> + Send + 'static,
        T: Send + 'static,
        E: From<HoldError> + Send + 'static,
    {
        match self.prepare_run().await.map_err(HoldError::Lock)? {
            Some(prepared) => {
                let lease = prepared.lease().clone();
                spawn(lease, Box::pin(self.run_prepared(prepared, section))).await
            }
            None => Ok(Outcome::AlreadyRan),
        }
    }

    /// Runs the section, and releases the lock. The marker is committed before the section, or with
    /// `until_success` after it has succeeded.
    async fn run_prepared<F, S, T, E>(
        self,
        prepared: PreparedRun<K::Guard>,
        section: F,
    ) -> Result<Outcome<T>, E>
    where
        F: FnOnce(RunHandle) -> S,
        S: Future<Output = Result<T, E>>,
        E: From<HoldError>,
    {
        let (guard, marker) = prepared.commit().await.map_err(HoldError::Lock)?;
        let mut guards = K::into_guards(guard);
        let section = |lease| {
            section(RunHandle {
                lease,
                marker: marker.name.to_vec(),
                period_start: marker.period_start,
            })
        };
        let ended = supervise(&guards, section, self.request.options.finish_on_loss).await;
        let has_succeeded = matches!(
            ended,
            Ok(Ok(_))
                | Err(HoldError::Lost {
                    value: Some(Ok(_)),
                    ..
                })
        );
        if self.until_success && has_succeeded {
            guards = commit_success(marker, guards).await?;
        }
        flatten(finish(guards, ended).await).map(Outcome::Ran)
    }
}

/// Commits the marker of a successful run, and returns the job's guards. If the future is dropped,
/// the commit continues in the background.
async fn commit_success(marker: Marker, guards: Vec<Guard>) -> Result<Vec<Guard>, HoldError> {
    struct CommitOnDrop(Option<(Marker, Vec<Guard>)>);

    impl Drop for CommitOnDrop {
        fn drop(&mut self) {
            if let Some((marker, guards)) = self.0.take()
                && !guards[0].state().masters().is_forked()
            {
                let runtime = guards[0].state().claim().background_runtime();
                runtime.spawn(async move { marker::record(&marker, guards[0].state()).await });
            }
        }
    }

    let mut commit_on_drop = CommitOnDrop(None);
    let (marker, guards) = commit_on_drop.0.insert((marker, guards));
    let recorded = marker::record(marker, guards[0].state()).await;
    let (_, guards) = commit_on_drop.0.take().expect("it was inserted");
    recorded.map_err(|report| HoldError::Unrecorded { report })?;
    Ok(guards)
}

/// What the section of [`Once::run`] sees: the [`LeaseHandle`] of the job's lock, and which run
/// this is.
#[derive(Clone)]
pub struct RunHandle {
    lease: LeaseHandle,
    marker: Vec<u8>,
    period_start: Option<SystemTime>,
}

impl RunHandle {
    /// The name of the run's marker. [Unlock](crate::Redlock::unlock) it to allow another run.
    pub fn marker(&self) -> &[u8] {
        &self.marker
    }

    /// The nominal start of the [period](Request::once_every), a multiple of it after the Unix
    /// epoch. `None` for a named run.
    pub fn period_start(&self) -> Option<SystemTime> {
        self.period_start
    }
}

impl Deref for RunHandle {
    type Target = LeaseHandle;

    fn deref(&self) -> &LeaseHandle {
        &self.lease
    }
}

impl fmt::Debug for RunHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RunHandle")
            .field("marker", &String::from_utf8_lossy(&self.marker))
            .field("lease", &self.lease)
            .finish_non_exhaustive()
    }
}
