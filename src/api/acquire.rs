//! The calls that carry out a request, and the options that limit the wait for the lock.

use crate::api::guard::Guard;
use crate::api::handle::LeaseHandle;
use crate::api::kind::sealed::GuardSet;
use crate::api::kind::{Kind, hand_out};
use crate::api::request::Request;
use crate::api::section::{HoldError, merge_errors, run_and_release, run_as_task, spawn_section};
use crate::error::LockError;
use crate::settings::Wait;

impl<K: Kind> Request<K> {
    /// Acquires the lock, runs the closure `section`, and releases the lock. While the section
    /// runs, the library's own thread [extends](Self::auto_extend) the lock, so the section may
    /// block the caller's thread.
    ///
    /// The section's error type must convert from [`HoldError`]: `anyhow::Error`, `Box<dyn Error>`,
    /// or your own type with `#[from] HoldError`. For any other error type, and for a section that
    /// can't fail, use [`hold`](Self::hold). If a section does not compile, see
    /// [Troubleshooting](crate::guide::troubleshooting#a-section-does-not-compile).
    ///
    /// ```no_run
    /// # use std::error::Error;
    /// # async fn doc(redlock: redquorum::Redlock) -> Result<(), Box<dyn Error>> {
    /// let section = async |_lease| -> Result<_, Box<dyn Error>> {
    ///     Ok(tokio::fs::read("report.csv").await?)
    /// };
    /// let report = redlock.lock("report").run(section).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// If a lock is lost, the section is dropped at its next `.await`, unless
    /// [`finish_on_loss`](Self::finish_on_loss) is set. Code between two awaits can't be stopped,
    /// so call [`reserve`](LeaseHandle::reserve) before a step that matters. Such code can stall
    /// unexpectedly: even [writing a log line](crate::guide::runtime#what-your-own-threads-can-still-do) can block
    /// the thread.
    ///
    /// # Errors
    ///
    /// The section's own error, or else one of the errors of [`hold`](Self::hold). A release that
    /// too few masters confirmed is not an error.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future **stops the section halfway**, logs a warning, and releases the lock. If
    /// the section has [reserved](LeaseHandle::reserve) time, the lock stays taken until that is
    /// over. A web framework drops a handler's future when a client disconnects, so handlers should use
    /// [`run_spawned`](Self::run_spawned).
    #[doc(alias("using", "with_lock"))]
    pub async fn run<F, S, T, E>(self, section: F) -> Result<T, E>
    where
        F: FnOnce(LeaseHandle) -> S,
        S: Future<Output = Result<T, E>>,
        E: From<HoldError>,
    {
        let (guards, finish_on_loss) = self.acquire_for_section().await?;
        merge_errors(run_and_release(guards, section, finish_on_loss).await)
    }

    /// Sets how long the request waits for the lock. The default is the [builder's
    /// wait](crate::Builder::wait).
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// use std::time::Duration;
    /// use redquorum::Wait;
    ///
    /// let patient = redlock.lock("report").wait(Duration::from_secs(60));
    /// patient.hold(async |_lease| println!("writing the report")).await?;
    ///
    /// // Without a wait, it also fails in a brief outage. `fail_if_busy` outlasts those.
    /// let impatient = redlock.lock("cache").wait(Wait::No);
    /// impatient.hold(async |_lease| println!("refreshing the cache")).await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias("timeout", "acquire_timeout", "lock_timeout"))]
    pub fn wait(mut self, wait: impl Into<Wait>) -> Self {
        self.options.wait = Some(wait.into());
        self
    }

    /// Makes the request fail at once if the lock has a holder. Use this to skip work that somebody
    /// else is doing. By default, a request waits for the holder.
    ///
    /// The request still uses its [`wait`](Self::wait), 15 s by default, to outlast a stall, a
    /// restart or a failover of the masters. If several clients ask for a free lock meanwhile, one
    /// of them gets it. With a wait of zero, also from the builder, the option has no effect.
    ///
    /// A restarted server grants no locks until its
    /// [pause](crate::guide::operations#restart-quarantine) is over. If the server is back within
    /// the default wait, that wait grows to outlast the pause, to twice its length at most. It does
    /// not grow for a pause that is longer than the wait itself, as with a TTL of 15 s or more. A
    /// wait that you have set never grows, so allow for the pause in it.
    ///
    /// ```no_run
    /// # async fn send_reminders() {}
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// let request = redlock.lock("reminders").fail_if_busy();
    /// match request.hold(async |_lease| send_reminders().await).await {
    ///     Err(error) if error.is_busy() => println!("somebody else is sending them"),
    ///     result => result?,
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// **Skip the work only if the error [`is_busy`](LockError::is_busy).** After any other error,
    /// perhaps nobody is doing the work. Masters that stay away give an error at the end of the
    /// wait, or as soon as it is certain that their quarantine outlasts the wait.
    ///
    /// **If you await a guard, keep it in a variable.** `if request.await.is_ok()` and
    /// `let _ = request.await?` drop it at once, so the work runs without the lock.
    ///
    /// The option works with every kind of lock. For a job, set it before [`once`](Request::once).
    /// As with [`try_once`](Self::try_once), a read lock is also busy while a writer waits, and
    /// `some_of` while another such request collects its permits.
    ///
    /// The answer "busy" takes as many round trips as with `try_once`. After a fault, the request
    /// reads its keys and tries once more, so that the key of its own unanswered attempt never counts
    /// as a holder. If the masters forbid scripts, `PTTL` or `TIME`, it can't read them, and such a
    /// key can make the lock seem busy. So can the key of a client that has crashed or given up.
    ///
    /// A request that has met a timeout, a broken connection or an outage answers "busy" only if it
    /// sees the holder's key on a quorum. If the masters that answer are too few to show that, it keeps
    /// trying, and may get the lock after the holder has finished.
    ///
    /// Any other request answers "busy" as soon as a quorum has refused it. So in a tie of three or
    /// more requests, all can be told "busy" if several lose touch with the masters that granted them.
    ///
    /// A client that asks after the holder has finished gets the lock too. That is likely for short
    /// work after an outage, because clients then retry at different moments. If the work must not
    /// be repeated, add [`min_hold`](Self::min_hold) or use `once`.
    ///
    /// In an outage, the `fail_if_busy` requests of a client take turns, so that together they
    /// retry about 20 times a second at most. Once a retry gets an answer, all of them go on.
    /// A request with a limited [number of attempts](Self::retry) does not wait for its turn.
    /// [`max_outage`](Self::max_outage) applies as for other requests.
    #[doc(alias("skip_if_locked", "nonblock", "nowait", "try_lock"))]
    pub fn fail_if_busy(mut self) -> Self {
        self.options.fail_if_busy = true;
        self
    }

    /// Asks for the lock, without waiting for others to release it. If several clients ask
    /// for a free lock at the same moment, one client gets the lock.
    ///
    /// **The call also fails while the masters stall, and in the
    /// [pause](crate::guide::operations#restart-quarantine) after they restart.** Then no client
    /// gets the lock. So to skip work that somebody must do, use
    /// [`fail_if_busy`](Self::fail_if_busy). `try_once` suits a caller that can't wait, and whose
    /// work a later call makes up for, such as refreshing a cache:
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// let guard = match redlock.lock("cache").try_once().await {
    ///     Ok(guard) => guard,
    ///     Err(error) if error.is_busy() => return Ok(()), // somebody else is refreshing the cache
    ///     Err(error) => return Err(error.into()),
    /// };
    /// guard.reserve(Duration::from_secs(1)).await?;
    /// // … refresh the cache, with a timeout of one second …
    /// guard.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// **Keep the guard in a variable.** `if request.try_once().await.is_ok()` drops it at once, so
    /// the work runs without the lock.
    ///
    /// The call can still take more than one round trip:
    ///
    /// - Each command waits for the masters within the long [master
    ///   timeout](crate::Builder::master_timeout).
    /// - If clients split the votes so that nobody wins, or a connection breaks, the call tries
    ///   again for one master timeout. If the wait for a master that does not answer has used up
    ///   that time, the call still tries once more.
    /// - A new client also waits for its first connections. Each step of connecting is limited by
    ///   the [connect timeout](crate::Builder::connect_timeout).
    /// - A request for a semaphore's permit takes two more round trips for each permit that it
    ///   tries and finds taken.
    /// - A request for several locks may get only some of them, because another client is trying at
    ///   the same moment. The call then tries again for a few round trips, within one master
    ///   timeout.
    /// - If the lock is refused, the call takes one more round trip to find out whether the key
    ///   holds a lock or an application's data. The client remembers the answer for a second.
    ///
    /// # Errors
    ///
    /// As for the [request](Self), but never `WaitedTooLong`. A request with a wait of
    /// `Duration::ZERO` differs in this: it wraps its error in `WaitedTooLong`.
    ///
    /// # Cancel safety
    ///
    /// As for the [request](Self).
    #[doc(alias("try_lock", "try_acquire"))]
    pub async fn try_once(self) -> Result<K::Guard, LockError> {
        self.wait(Wait::No).execute().await.inspect(hand_out)
    }

    /// Like [`run`](Self::run), with the same errors, but spawns the section as a task once the
    /// lock is acquired. The section finishes under the lock even if the caller's future is
    /// dropped, and [`drain`](crate::Redlock::drain) waits for the section. The loss of the lock or
    /// a [`shutdown`](crate::Redlock::shutdown) still stops the section.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn charge(_order: u64) -> anyhow::Result<String> { Ok(String::new()) }
    /// // A web handler. The charge finishes even if the customer disconnects.
    /// async fn pay(redlock: redquorum::Redlock, order: u64) -> anyhow::Result<String> {
    ///     let paying = redlock.lock(format!("order:{order}")).run_spawned(async move |lease| {
    ///         lease.reserve(Duration::from_secs(5)).await?; // the longest that a charge takes
    ///         charge(order).await // idempotent, in case the lock is lost during the call
    ///     });
    ///     paying.await
    /// }
    /// ```
    ///
    /// The task is cancelled if its runtime shuts down. A caller that still waits then gets
    /// [`HoldError::Shutdown`]. **Under actix-web, call `drain` before you stop the server**,
    /// because each worker's runtime ends with the server; see the
    /// [recipe](crate::guide::jobs#stop-without-losing-a-charge).
    ///
    /// # Panics
    ///
    /// If the section panics: unlike `tokio::spawn`, the call passes the panic on to its caller. The
    /// lock is released then, or when the time that the section has reserved is over.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future before the lock is acquired withdraws the request. Dropping the future
    /// later only discards the section's result. A discarded error is logged without its text, so
    /// log errors inside the section.
    pub async fn run_spawned<F, S, T, E>(self, section: F) -> Result<T, E>
    where
        F: FnOnce(LeaseHandle) -> S + Send + 'static,
        S: Future<Output = Result<T, E>> + Send + 'static,
        T: Send + 'static,
        E: From<HoldError> + Send + 'static,
    {
        let (guards, finish_on_loss) = self.acquire_for_section().await?;
        let lease = guards[0].lease_state().clone();
        let holding =
            async move { merge_errors(run_and_release(guards, section, finish_on_loss).await) };
        spawn_section(lease, holding).await
    }

    /// Like [`run`](Self::run), with the same cancel safety, but the section may return any type.
    ///
    /// ```no_run
    /// # async fn count_items() -> u64 { 0 }
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// let items: u64 = redlock.lock("stock").hold(async |_lease| count_items().await).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// - [`HoldError::Lock`] if the lock was not acquired, so the section did not start.
    /// - [`HoldError::Lost`] if the lock was lost before the section ended. The loss may be
    ///   discovered only afterwards, during the release. If the section has returned a value, the
    ///   error contains the value.
    /// - [`HoldError::Shutdown`] if the section was dropped by a shutdown, or by a drain that was
    ///   near its time limit.
    ///
    /// A release that too few masters confirmed is not an error. The release goes on in the
    /// background.
    pub async fn hold<F, S>(self, section: F) -> Result<S::Output, HoldError<S::Output>>
    where
        F: FnOnce(LeaseHandle) -> S,
        S: Future,
    {
        let (guards, finish_on_loss) = self.acquire_for_section().await?;
        run_and_release(guards, section, finish_on_loss).await
    }

    /// Like [`run_spawned`](Self::run_spawned), with the same panics and cancel safety, but the
    /// section may return any type. Use `hold_spawned` in a handler whose error can't convert from
    /// [`HoldError`], such as `tonic::Status` or axum's `StatusCode`:
    ///
    /// ```no_run
    /// # #[allow(non_camel_case_types)] enum StatusCode { CONFLICT, SERVICE_UNAVAILABLE }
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
    /// If the caller's future was dropped, the section's value is discarded without a log line.
    ///
    /// # Errors
    ///
    /// As for [`hold`](Self::hold). [`HoldError::Shutdown`] is also returned if the runtime shuts
    /// down and cancels the section's task.
    pub async fn hold_spawned<F, S>(self, section: F) -> Result<S::Output, HoldError<S::Output>>
    where
        F: FnOnce(LeaseHandle) -> S + Send + 'static,
        S: Future + Send + 'static,
        S::Output: Send + 'static,
    {
        let (guards, finish_on_loss) = self.acquire_for_section().await?;
        let held = run_as_task(run_and_release(guards, section, finish_on_loss)).await;
        held.unwrap_or(Err(HoldError::Shutdown))
    }

    /// Acquires the locks for a section, and starts their automatic extension. Returns the guards,
    /// and the request's `finish_on_loss` option.
    async fn acquire_for_section<T>(mut self) -> Result<(Vec<Guard>, bool), HoldError<T>> {
        self.options.is_open_ended = false;
        let finish_on_loss = self.options.finish_on_loss;
        let guard = self.auto_extend().execute().await?;
        Ok((guard.into_guards(), finish_on_loss))
    }
}
