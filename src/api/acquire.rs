//! The calls that send a request, and how long they wait for the lock.

use crate::api::guard::Guard;
use crate::api::handle::LeaseHandle;
use crate::api::kind::Kind;
use crate::api::request::Request;
use crate::api::section::{HoldError, flatten, hold, run_as_task, spawn};
use crate::error::LockError;
use crate::settings::Wait;

impl<K: Kind> Request<K> {
    /// Acquires the lock, runs the section under it, and releases it. The lock is
    /// [extended](Self::auto_extend) meanwhile, on the library's own thread, so the section may
    /// block its thread.
    ///
    /// The section's error type must convert from [`HoldError`]: `anyhow::Error`, `Box<dyn Error>`,
    /// or your own with `#[from] HoldError`. For any other type, and for a section that can't fail,
    /// there is [`hold`](Self::hold). If a section does not compile, see
    /// [Troubleshooting](crate::guide::troubleshooting#a-section-does-not-compile).
    ///
    /// ```no_run
    /// # use std::error::Error;
    /// # async fn doc(redlock: redquorum::Redlock) -> Result<(), Box<dyn Error>> {
    /// let section = async |_lease| -> Result<_, Box<dyn Error>> { Ok(tokio::fs::read("report.csv").await?) };
    /// let report = redlock.lock("report").run(section).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// If a lock is lost, the section is dropped at its next `.await`, unless
    /// [`finish_on_loss`](Self::finish_on_loss) lets it go on. Code between two awaits can't be
    /// stopped, so call [`reserve`](LeaseHandle::reserve) before a step that matters. That includes
    /// [a log line of your own](crate#what-your-own-threads-can-still-do) that blocks.
    ///
    /// # Errors
    ///
    /// The section's own error, or else one of [`hold`](Self::hold). A release that is not
    /// confirmed is no error.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future **stops the section halfway**, logs a warning, and releases the lock. A
    /// web framework does that when a client disconnects, so handlers should use
    /// [`run_spawned`](Self::run_spawned).
    #[doc(alias("using", "with_lock"))]
    pub async fn run<F, S, T, E>(self, section: F) -> Result<T, E>
    where
        F: FnOnce(LeaseHandle) -> S,
        S: Future<Output = Result<T, E>>,
        E: From<HoldError>,
    {
        let (guards, finish_on_loss) = self.acquire_for_section().await?;
        flatten(hold(guards, section, finish_on_loss).await)
    }

    /// How long to wait for the lock; the default is the [builder's](crate::Builder::wait).
    #[doc(alias("timeout", "acquire_timeout", "lock_timeout"))]
    pub fn wait(mut self, wait: impl Into<Wait>) -> Self {
        self.options.wait = Some(wait.into());
        self
    }

    /// Makes one attempt, without waiting for others to release the lock. If several
    /// clients ask for a free lock at the same moment, one of them gets it.
    ///
    /// Each round waits for masters within the long [master
    /// timeout](crate::Builder::master_timeout). If nobody wins a split vote, or a connection
    /// breaks, it tries again for one such timeout, and once more if a hung master used that up. A
    /// new client also waits for its first connections, whose steps have the [connect
    /// timeout](crate::Builder::connect_timeout) each. A permit takes two more round trips for each
    /// one that turns out to be taken. If only some of several resources are free, that may be a
    /// tie, so it tries again for a few round trips, within one master timeout. A refusal takes one
    /// more, to find out whether the key is a lock; that is remembered for a second.
    ///
    /// # Errors
    ///
    /// As for the [request](Self), but never `WaitedTooLong`.
    ///
    /// # Cancel safety
    ///
    /// As for the [request](Self).
    #[doc(alias("try_lock", "try_acquire"))]
    pub async fn try_once(self) -> Result<K::Guard, LockError> {
        self.wait(Wait::No).execute().await
    }

    /// Like [`run`](Self::run), also for errors, but once the lock is acquired, the section is a
    /// task of its own. It finishes under the lock even if the caller is dropped.
    /// [`drain`](crate::Redlock::drain) waits for it. The loss of the lock and a
    /// [`shutdown`](crate::Redlock::shutdown) stop it like any other section.
    ///
    /// The task ends with the caller's runtime. **Under actix-web, call `drain` before you stop the
    /// server**, whose workers take their runtimes with them; see the
    /// [recipe](crate::guide::jobs#stop-without-losing-a-charge).
    ///
    /// # Panics
    ///
    /// If the section panics. The lock is released then.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future while it waits for the lock withdraws the request. After that it only
    /// discards the result. A discarded error is logged without its text, so log that inside the
    /// section.
    pub async fn run_spawned<F, S, T, E>(self, section: F) -> Result<T, E>
    where
        F: FnOnce(LeaseHandle) -> S + Send + 'static,
        S: Future<Output = Result<T, E>> + Send + 'static,
        T: Send + 'static,
        E: From<HoldError> + Send + 'static,
    {
        let (guards, finish_on_loss) = self.acquire_for_section().await?;
        let lease = guards[0].state().clone();
        let holding = async move { flatten(hold(guards, section, finish_on_loss).await) };
        spawn(lease, holding).await
    }

    /// Like [`run`](Self::run), also for cancel safety, for a section that returns any value.
    ///
    /// # Errors
    ///
    /// [`HoldError::Lock`] if the lock was not acquired: the section did not start.
    /// [`HoldError::Lost`] if the lock was lost before the section had ended, or if masters said at
    /// the release that it had been; with the section's value if it has one.
    /// [`HoldError::Shutdown`] if a shutdown, or a drain near its limit, dropped the section. A
    /// release that too few masters confirmed is no error: it goes on in the background.
    pub async fn hold<F, S>(self, section: F) -> Result<S::Output, HoldError<S::Output>>
    where
        F: FnOnce(LeaseHandle) -> S,
        S: Future,
    {
        let (guards, finish_on_loss) = self.acquire_for_section().await?;
        let section = |lease: LeaseHandle| section(lease.with_first_fencing_token());
        hold(guards, section, finish_on_loss).await
    }

    /// Like [`run_spawned`](Self::run_spawned), also for panics and cancel safety, for a section
    /// that returns any value. Use it in a handler whose error can't convert from [`HoldError`],
    /// such as `tonic::Status` or axum's `StatusCode`:
    ///
    /// ```no_run
    /// # use axum::http::StatusCode;
    /// # async fn charge() -> Result<String, StatusCode> { Ok(String::new()) }
    /// async fn pay(redlock: redquorum::Redlock) -> Result<String, StatusCode> {
    ///     match redlock.lock("order:7").hold_spawned(async |_lease| charge().await).await {
    ///         Ok(charged) => charged,
    ///         Err(error) if error.is_busy() => Err(StatusCode::CONFLICT),
    ///         Err(_) => Err(StatusCode::SERVICE_UNAVAILABLE),
    ///     }
    /// }
    /// ```
    ///
    /// If the caller is gone, the value is dropped and nothing is logged of it.
    ///
    /// # Errors
    ///
    /// As for [`hold`](Self::hold).
    pub async fn hold_spawned<F, S>(self, section: F) -> Result<S::Output, HoldError<S::Output>>
    where
        F: FnOnce(LeaseHandle) -> S + Send + 'static,
        S: Future + Send + 'static,
        S::Output: Send + 'static,
    {
        let (guards, finish_on_loss) = self.acquire_for_section().await?;
        let held = run_as_task(hold(guards, section, finish_on_loss)).await;
        held.unwrap_or(Err(HoldError::Shutdown))
    }

    /// Acquires the locks for a section. Also returns the request's `finish_on_loss`.
    async fn acquire_for_section<T>(self) -> Result<(Vec<Guard>, bool), HoldError<T>> {
        let finish_on_loss = self.options.finish_on_loss;
        let guard = self.auto_extend().execute().await?;
        Ok((K::into_guards(guard), finish_on_loss))
    }
}
