//! Runs a job once for a name, or once in each period.
//!
//! The job's lock keeps runs from overlapping, and a key called the [marker](crate::round::marker)
//! records that a run has happened. A marker is *pending* while the run may still be called off,
//! and *committed* once the run counts.
//!
//! The holder of the lock reads the marker, and skips the run if any master has a committed marker
//! (S25). Otherwise the holder [commits](crate::kinds::marker) the marker: by default before the
//! run, and with `until_success` after the run has succeeded. Acquiring the lock and checking the
//! marker belong to one request, so they share one limit on waiting. The request queues for the
//! lock only once, unless it has to give the lock up and retry.

mod failure;
mod schedule;
mod start;

use std::ops::Deref;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{fmt, mem};

use self::failure::FailureOnDrop;
use self::schedule::Schedule;
use self::start::{PreparedRun, StartedRun};
use crate::api::finish::finish;
use crate::api::kind::sealed::GuardSet;
use crate::api::section::{
    lend_span, merge_errors, release_after_section, run_until_stopped, spawn_section,
};
use crate::kinds::marker::{self, CommittedMarker};
use crate::round::marker::Marker;
use crate::{Fenced, Guard, HoldError, Kind, LeaseHandle, Plain, Request, Wait};

impl Request<Plain> {
    /// Makes a job that runs under this lock once for `name`, among all clients. The name can stand
    /// for an order, a message, or a month such as `2027-03`. Call [`Once::run`] to run the job.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn send_reminder(_order: u64) -> anyhow::Result<()> { Ok(()) }
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// use redquorum::Outcome;
    ///
    /// // At most one reminder a week: a run counts even if it fails.
    /// let week = Duration::from_secs(7 * 24 * 3600);
    /// let job = redlock.lock("order:42").once("reminder", week);
    /// match job.run(async |_run| send_reminder(42).await).await? {
    ///     Outcome::Ran(()) => println!("the reminder is sent"),
    ///     Outcome::AlreadyRan => println!("an earlier run has sent it, or has tried to"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The section's result is not stored, so a duplicate request can't get it. To allow another
    /// run, find the marker with [`markers`](crate::Redlock::markers), and
    /// [`unlock`](crate::Redlock::unlock) it. Do so only when the run has ended and all masters are
    /// reachable, or the marker may come back.
    ///
    /// Runs under one lock don't overlap, so give independent work different locks, such as one
    /// lock for each order. The name must not be empty. A lock named `j` and a lock named `{j}`
    /// share their record of runs. So a run under one of these locks also counts under the other.
    ///
    /// The masters remember the run for `remember_for`, unless they [lose their
    /// data](crate::guide::jobs#how-long-the-masters-remember). The time counts from the start of
    /// the run, or with [`until_success`](Once::until_success) from the run's success.
    /// `remember_for` must be at least 100 ms and less than 2^62 ms, and should be longer than the
    /// run.
    ///
    /// Each run takes about 550 bytes for that time on a server that evicts keys. Such a server
    /// [has room](crate::guide::operations#eviction) for about 450 runs for each MB of its memory.
    /// Further runs are refused until earlier ones are forgotten.
    pub fn once(self, name: impl AsRef<[u8]>, remember_for: Duration) -> Once {
        Once::new(self, Schedule::named(name.as_ref(), remember_for))
    }

    /// Makes a job that runs once in each period, among all clients. This is like
    /// [`once`](Self::once), with the current period as the name. No timer is started: each request
    /// runs the job at most once.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn send_digest() -> anyhow::Result<()> { Ok(()) }
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// use redquorum::Outcome;
    ///
    /// // Cron starts this program on every host, at each full hour.
    /// let job = redlock.lock("digest").once_every(Duration::from_secs(3600));
    /// match job.run(async |_run| send_digest().await).await? {
    ///     Outcome::Ran(()) => println!("the digest is sent"),
    ///     Outcome::AlreadyRan => println!("this hour's run has started elsewhere"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The period is 100 ms to 366 days, in whole milliseconds. Periods count from the Unix epoch
    /// on the caller's wall clock. Each period begins a little early, by the time that
    /// [`skew`](Once::skew) sets. For calendar weeks, months or local days, pass the date to `once`
    /// as the name.
    ///
    /// A run belongs to the period in which the request is first polled. If the request waits so
    /// long that the next period ends too, the run belongs to the current period instead.
    pub fn once_every(self, period: Duration) -> Once {
        Once::new(self, Schedule::periodic(period))
    }
}

impl Request<Fenced> {
    /// Like `once` on a plain request, but the lock has a [fencing
    /// token](LeaseHandle::fencing_token).
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn close_books(_token: u64) -> anyhow::Result<()> { Ok(()) }
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// let year = Duration::from_secs(365 * 24 * 3600);
    /// let job = redlock.lock("ledger").fenced().once("2027-03", year);
    /// let closing = job.run(async |run| {
    ///     let token = run.fencing_token().expect("the lock is fenced");
    ///     close_books(token).await // send the token with each write
    /// });
    /// println!("{:?}", closing.await?);
    /// # Ok(())
    /// # }
    /// ```
    pub fn once(self, name: impl AsRef<[u8]>, remember_for: Duration) -> Once<Fenced> {
        Once::new(self, Schedule::named(name.as_ref(), remember_for))
    }

    /// Like `once_every` on a plain request, but the lock has a [fencing
    /// token](LeaseHandle::fencing_token). `once` on a fenced request has an example.
    pub fn once_every(self, period: Duration) -> Once<Fenced> {
        Once::new(self, Schedule::periodic(period))
    }
}

/// A job that must not repeat; see [`Request::once`] and [`Request::once_every`].
///
/// By default a run counts as soon as it starts, even if the run then fails. So the job runs at
/// most once. The masters record the run in a key called the *marker*.
#[derive(Clone, Debug)]
#[must_use = "nothing happens until you call `run`"]
pub struct Once<K = Plain> {
    request: Request<K>,
    /// Whether the job runs once for a name, or once in each period.
    schedule: Schedule,
    /// Whether a run counts only when it has succeeded, instead of when it starts.
    until_success: bool,
}

/// What [`Once::run`] did. If the job was blocked, for example by a busy lock, `run` returns an
/// error instead of an outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "the section may not have run here"]
pub enum Outcome<T> {
    /// The section ran in this call, and returned this value.
    Ran(T),
    /// Another run has started, and may still be running or may have failed. If all clients use
    /// [`until_success`](Once::until_success), the other run has succeeded.
    AlreadyRan,
}

impl<K: Kind> Once<K> {
    fn new(mut request: Request<K>, schedule: Schedule) -> Self {
        request.options.is_open_ended = false;
        request.options.is_job = true;
        Self {
            request: request.auto_extend(),
            schedule,
            until_success: false,
        }
    }

    /// Counts a run only if its section returns `Ok`. If the section fails or is dropped, or the
    /// process dies, the next request for the same name runs the job. So the job may run again
    /// after some or all of its work is done.
    ///
    /// Other requests [wait](Self::wait) for the result of a run. A failed run is retried only if
    /// there is another request. [`last_runs`](crate::Redlock::last_runs) shows its failures.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn replace_report() -> anyhow::Result<()> { Ok(()) }
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// use redquorum::Outcome;
    ///
    /// let hour = Duration::from_secs(3600);
    /// // The wait outlasts another host's run, so that this host can take over if that run fails.
    /// let job = redlock.lock("report").once_every(24 * hour).until_success().wait(hour);
    /// let writing = job.run(async |run| {
    ///     run.reserve(Duration::from_secs(5)).await?; // the longest that the write takes
    ///     replace_report().await // must be safe to repeat
    /// });
    /// match writing.await? {
    ///     Outcome::Ran(()) => println!("the report is written"),
    ///     Outcome::AlreadyRan => println!("today's report was written before"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn until_success(mut self) -> Self {
        self.until_success = true;
        self
    }

    /// Sets how long to wait while another run holds the lock, or while no quorum of masters is
    /// available; see [`Request::wait`].
    ///
    /// The request can take longer than `wait`. Once the request has the lock, it asks all masters
    /// for the *marker*, the key that records an earlier run. The request waits for slow masters
    /// too, because a slow master may be the only one that still has the marker.
    ///
    /// It normally gives up on a master that has been silent for one second, or for the [master
    /// timeout](crate::Builder::master_timeout) if you have set one. If the client reconnects to a
    /// master meanwhile, the request waits for the new connection, and asks that master once more.
    ///
    /// Before it gives up, the client tries a new connection, unless the master timeout is below one
    /// second. That takes the wait to five or six seconds if the master's last replies took a second.
    ///
    /// While 1 024 other jobs of this client wait for such a master, a request with over a second to
    /// spare waits before it takes its lock; see [`Overloaded`](crate::LockError::Overloaded).
    pub fn wait(mut self, wait: impl Into<Wait>) -> Self {
        self.request = self.request.wait(wait);
        self
    }

    /// Makes each [period](Request::once_every) begin early by `skew`, so that a host that starts
    /// the job a little early still runs it for the intended period. For example, with a skew of
    /// 30 s, the hour from 12:00 begins at 11:59:30.
    ///
    /// The default skew is 30 s, or half the period if that is less. The skew must be less than the
    /// period, and the same in all clients. The skew has no effect on a job made by
    /// [`Request::once`].
    pub fn skew(mut self, skew: Duration) -> Self {
        self.schedule.set_skew(skew);
        self
    }

    /// Runs the section under the lock, as [`Request::run`] does, unless the job has already run.
    /// [`Request::once`] and [`until_success`](Self::until_success) have examples.
    ///
    /// # Errors
    ///
    /// The section's own error, or else a [`HoldError`] converted to the section's error type:
    ///
    /// | error | when |
    /// |---|---|
    /// | an error that [`is_busy`](HoldError::is_busy) | another client has the lock. The section did not start |
    /// | an error whose cause is [`HalfWritten`](crate::LockError::HalfWritten) | a client stopped halfway through writing the marker. The section did not start |
    /// | an error with a [`Fault::Unsafe`](crate::Fault::Unsafe) | the masters can evict the marker, or have no room for its copy. The section did not start. Room returns as markers expire, although the error counts as permanent |
    /// | any other [`HoldError::Lock`] | as for a [`Request`]. The section did not start |
    /// | [`HoldError::Lost`], [`HoldError::Shutdown`] | as for [`Request::hold`] |
    /// | [`HoldError::Unrecorded`] | with `until_success`: the section succeeded, but the job may run again |
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops the section and releases the lock. If the section has not started,
    /// the request does not count as a run, with one exception.
    ///
    /// The exception is the last round trip before the section starts. By default, this round trip
    /// *commits* the marker, which records the run on the masters. If the future is dropped during
    /// the commit, the marker is removed again. But another request for the same run may read the
    /// marker before the removal, and then gets `AlreadyRan`. That request may also copy the marker
    /// back to the masters, so that the job counts as run although the section never started.
    ///
    /// With `until_success`, the marker is committed after the section has succeeded. If the future
    /// is dropped during that commit, the commit continues in the background.
    ///
    /// Web handlers should use [`run_spawned`](Self::run_spawned), where dropping the future
    /// interrupts neither the commit nor the section.
    #[allow(
        clippy::manual_async_fn,
        reason = "the future of an `async fn` would store `self` twice"
    )]
    pub fn run<F, S, T, E>(self, section: F) -> impl Future<Output = Result<Outcome<T>, E>>
    where
        F: FnOnce(RunHandle) -> S,
        S: Future<Output = Result<T, E>>,
        E: From<HoldError>,
    {
        async move {
            // Keep this future small while it waits for the lock. For that, `run_prepared` is
            // boxed, and is awaited only after the `match` has dropped its temporaries.
            let running = match self.prepare_run().await.map_err(HoldError::Lock)? {
                Some(prepared) => Box::pin(self.run_prepared(prepared, section)),
                None => return Ok(Outcome::AlreadyRan),
            };
            running.await
        }
    }

    /// Like [`run`](Self::run), with the same errors, but spawns the section as a task, which
    /// finishes even if the caller's future is dropped. Panics are the same as for
    /// [`Request::run_spawned`].
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use redquorum::{Outcome, Redlock};
    /// # async fn apply_event(_id: u64) -> anyhow::Result<()> { Ok(()) }
    /// /// Handles a webhook. The sender delivers the event again after an error.
    /// /// A cache of 1 GB can remember about 450 000 events, which is 65 000 a day.
    /// async fn webhook(redlock: &Redlock, id: u64) -> anyhow::Result<()> {
    ///     let week = Duration::from_secs(7 * 24 * 3600);
    ///     let job = redlock.lock(format!("event:{id}")).once("apply", week).until_success();
    ///     // A failed or unrecorded run is repeated, so `apply_event` must be safe to repeat.
    ///     match job.run_spawned(async move |_run| apply_event(id).await).await? {
    ///         Outcome::Ran(()) | Outcome::AlreadyRan => Ok(()),
    ///     }
    /// }
    /// ```
    ///
    /// # Cancel safety
    ///
    /// The task is spawned once the request has acquired the lock, has found no earlier run, and is
    /// ready to start the section. Dropping the future before then withdraws the request and
    /// releases the lock, and no run is counted. Dropping the future later only discards the
    /// result: the task still runs the section, and records the run as usual. A discarded error is
    /// logged without its text, so log errors inside the section.
    #[allow(
        clippy::manual_async_fn,
        reason = "the future of an `async fn` would store `self` twice"
    )]
    pub fn run_spawned<F, S, T, E>(self, section: F) -> impl Future<Output = Result<Outcome<T>, E>>
    where
        F: FnOnce(RunHandle) -> S + Send + 'static,
        S: Future<Output = Result<T, E>> + Send + 'static,
        T: Send + 'static,
        E: From<HoldError> + Send + 'static,
    {
        async move {
            let running = match self.prepare_run().await.map_err(HoldError::Lock)? {
                Some(prepared) => {
                    // `run_prepared` records the run on the masters, and must do so inside the
                    // spawned task. Otherwise the caller could drop this future after the run is
                    // recorded, and the section would never start.
                    let lease = prepared.lease().clone();
                    spawn_section(lease, Box::pin(self.run_prepared(prepared, section)))
                }
                None => return Ok(Outcome::AlreadyRan),
            };
            running.await
        }
    }

    /// Runs the section, and releases the lock. Also commits the marker: before the section starts,
    /// or with `until_success` after the section has succeeded.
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
        let StartedRun {
            guard,
            marker,
            committed,
        } = prepared.commit().await.map_err(HoldError::Lock)?;
        let (_span, mut guards) = lend_span(guard.into_guards());
        let section = |lease| {
            section(RunHandle {
                lease,
                marker_name: marker.name.to_vec(),
                period_start: marker.period_start,
                committed: committed.clone(),
            })
        };
        let failure = self.until_success.then(|| FailureOnDrop {
            marker: &marker,
            job: guards[0].lease_state(),
        });
        let ended = run_until_stopped(&guards, section, self.request.options.finish_on_loss).await;
        // A section that returned `Ok` has done the job's work, even if the lock was lost
        // meanwhile.
        let has_succeeded = matches!(
            ended,
            Ok(Ok(_))
                | Err(HoldError::Lost {
                    value: Some(Ok(_)),
                    ..
                })
        );
        if has_succeeded {
            mem::forget(failure);
        } else {
            drop(failure);
        }
        if let Some(committed) = committed {
            if !has_succeeded {
                committed.mark_as_failed();
            }
            committed.record_result(guards[0].lease_state());
        }
        // Record the success before the lock is released, so that the next holder of the lock finds
        // the marker and skips the job (S25).
        if self.until_success && has_succeeded {
            let committing = pin!(commit_success(marker, guards));
            guards = finish(&self.request.coordinator.clock, committing, Result::is_ok).await?;
        }
        merge_errors(release_after_section(guards, ended).await).map(Outcome::Ran)
    }
}

/// Records a successful run by writing its committed `marker` to the masters, and returns the job's
/// guards. If the future is dropped, the commit continues in the background.
async fn commit_success(marker: Marker, guards: Vec<Guard>) -> Result<Vec<Guard>, HoldError> {
    /// If dropped before the commit has finished, repeats the commit in a background task. The task
    /// owns the guards, so the lock is released only after the commit.
    struct CommitOnDrop(Option<(Marker, Vec<Guard>)>);

    impl Drop for CommitOnDrop {
        fn drop(&mut self) {
            // After a `fork`, the child process must not act on its parent's lock (S17).
            if let Some((marker, guards)) = self.0.take()
                && !guards[0].lease_state().masters().is_forked()
            {
                let runtime = guards[0].lease_state().claim().background_runtime();
                runtime.spawn(async move {
                    marker::record_success(&marker, guards[0].lease_state()).await
                });
            }
        }
    }

    let mut commit_on_drop = CommitOnDrop(None);
    let (marker, guards) = commit_on_drop.0.insert((marker, guards));
    let recorded = marker::record_success(marker, guards[0].lease_state()).await;
    let (_, guards) = commit_on_drop.0.take().expect("it was inserted");
    recorded.map_err(|report| HoldError::Unrecorded { report })?;
    Ok(guards)
}

/// The handle that [`Once::run`] passes to its section. The handle says which run this is, and
/// dereferences to the [`LeaseHandle`] of the job's lock.
#[derive(Clone)]
pub struct RunHandle {
    lease: LeaseHandle,
    marker_name: Vec<u8>,
    period_start: Option<SystemTime>,
    committed: Option<Arc<CommittedMarker>>,
}

impl RunHandle {
    /// The name of the marker, the key that records this run. [Unlock](crate::Redlock::unlock) the
    /// marker to allow another run.
    pub fn marker(&self) -> &[u8] {
        &self.marker_name
    }

    /// The start of the run's [period](Request::once_every), without the [skew](Once::skew): a
    /// multiple of the period after the Unix epoch. `None` for a job made by [`Request::once`].
    pub fn period_start(&self) -> Option<SystemTime> {
        self.period_start
    }

    /// For the `redquorum` command: lets the marker say that the run has failed, even if the section
    /// returns `Ok`. An error of the section would hide that its lock was lost. This has no effect
    /// with `until_success`.
    #[doc(hidden)]
    pub fn mark_as_failed(&self) {
        if let Some(committed) = &self.committed {
            committed.mark_as_failed();
        }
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
            .field("marker", &String::from_utf8_lossy(&self.marker_name))
            .field("lease", &self.lease)
            .finish_non_exhaustive()
    }
}
