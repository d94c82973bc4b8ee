//! `Guard`, the value that holds an acquired lock.

use std::fmt;
use std::future::Future;
use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::api::handle::LeaseHandle;
use crate::core::record::ReleaseOutcome;
use crate::error::report::{LeaseEnd, RoundReport};
use crate::error::{ExtendError, LeaseTooShort, ReleaseError};
use crate::lease::{
    ExtensionFaults, LeaseState, LossReason, deadline, extend, monitor, reserve, telemetry,
};
use crate::runtime::log;

/// Holds a lock until the lock is released or the *lease* ends. The lease is the time for which the
/// holder may rely on the lock.
///
/// Dropping the guard releases the lock on all masters in the background. If the process then
/// exits, it waits up to a second for that. The masters free the lock once any time that you have
/// [reserved](Self::reserve) is over. To free it at once, and to learn whether it was still held, call
/// [`release`](Self::release) instead.
///
/// **Keep the guard in a variable.** `let _ = request.await?` and
/// `if request.try_once().await.is_ok()` drop it at once, so the work runs without the lock.
///
/// The library extends the lock until the guard is released or dropped, so a guard that is leaked
/// holds it until the process ends. If the request has a [`ttl`](crate::Request::ttl), the lock
/// expires instead, unless you extend it or the request also has
/// [`auto_extend`](crate::Request::auto_extend) or a [`heartbeat`](crate::Request::heartbeat).
///
/// A guard does not stop your code if the lock is lost. Call [`reserve`](Self::reserve) before each
/// step that matters, or wait for [`lost`](Self::lost).
///
/// ```no_run
/// # use std::time::Duration;
/// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
/// let guard = redlock.lock("stock:42").await?;
/// guard.reserve(Duration::from_secs(1)).await?;
/// // … update the stock, with a timeout of one second …
/// guard.release().await?;
/// # Ok(())
/// # }
/// ```
#[doc(alias("Lock", "LockGuard", "MutexGuard"))]
#[must_use = "the lock is released as soon as its guard is dropped"]
pub struct Guard {
    lease: Arc<LeaseState>,
    /// Makes a shutdown wait until this guard is dropped.
    shutdown_blocker: Option<TaskTrackerToken>,
    /// Whether `release` has sent the release. If so, `drop` does nothing. This avoids the system
    /// call with which a release on drop checks whether the process has forked.
    is_released: bool,
    /// The program has this guard, and works under it outside of any section.
    is_bare: AtomicBool,
}

/// The result of a successful release: the lock was held until then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Released {
    /// The number of masters that have removed the lock. The number is less than `masters` if some
    /// masters had not granted the lock, or have not answered yet. The release goes on in the
    /// background until they answer. It is 0 if the next task of this process has taken the lock over.
    pub removed: usize,
    /// The total number of masters.
    pub masters: usize,
}

impl Guard {
    pub(crate) fn new(lease: Arc<LeaseState>) -> Self {
        Self {
            shutdown_blocker: Some(lease.masters().users.token()),
            lease,
            is_released: false,
            is_bare: AtomicBool::new(false),
        }
    }

    /// The name of the locked resource, without the key prefix.
    pub fn resource(&self) -> &[u8] {
        self.lease.resource()
    }

    /// The value of the lock's key on the masters, which is unique to this holder. A lock whose
    /// token was read is never [passed to the next task](Self::release).
    #[doc(alias = "val")]
    pub fn token(&self) -> &str {
        self.lease.show_token()
    }

    /// The time that is left of the lease, or zero if the lease has ended. Time during which the
    /// machine is suspended counts, if the platform's clock includes that time.
    #[doc(alias = "validity_time")]
    pub fn remaining(&self) -> Duration {
        self.lease.remaining()
    }

    /// Whether the lease has time left, and no loss of the lock is known. The lease may end right
    /// after the call, so use [`reserve`](Self::reserve) before a step that matters.
    pub fn is_valid(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// Makes sure that at least `wanted` is left of the lease. Call `reserve` right before a step
    /// that matters, with the longest time that the step can take.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn write() -> anyhow::Result<()> { Ok(()) }
    /// # async fn doc(guard: redquorum::Guard) -> anyhow::Result<()> {
    /// let limit = Duration::from_secs(2);
    /// guard.reserve(limit).await?;
    /// tokio::time::timeout(limit, write()).await??;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// If a guard or an unfinished section is dropped, as by its caller's timeout, a write may still be
    /// under way. So the lock stays taken until the reserved time is over. In nested sections, reserve
    /// the time on each lease. [`release`](Self::release) frees the lock at once, and so does a section
    /// that returns.
    ///
    /// A write can still be delayed on its way to your store. If a late write would do harm, make
    /// the write idempotent, or use a [fencing token](crate::Request::fenced).
    ///
    /// If enough time is left, the call returns at once and sends nothing. Otherwise the lock is
    /// extended to its [TTL](crate::Request::ttl) now, with or without
    /// [`auto_extend`](crate::Request::auto_extend). So the most that you can reserve is the TTL,
    /// minus the drift and the time that the extension takes: about 9.8 s by default. While too few
    /// masters answer, the extension is retried until the lease ends.
    ///
    /// The library's own thread sends the extension, so the call needs no runtime. If the lock has
    /// a heartbeat, the call does not count as a [`beat`](Self::beat).
    ///
    /// # Errors
    ///
    /// [`LeaseTooShort`] if the lock is lost, or the extension took so long that too little is
    /// left. The call fails at once, and sends nothing, if the TTL is too short for `wanted`,
    /// [`max_hold`](crate::Request::max_hold) is over, or the
    /// [heartbeat](crate::Request::heartbeat) is overdue.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the extension goes on.
    pub async fn reserve(&self, wanted: Duration) -> Result<(), LeaseTooShort> {
        reserve(slice::from_ref(&self.lease), wanted).await
    }

    /// Checks that at least `wanted` is left of the lease. This call is for code that can't await.
    /// Elsewhere use [`reserve`](Self::reserve), because `ensure` neither extends the lock, nor
    /// keeps it taken if the guard or the section is dropped.
    ///
    /// Even on healthy masters, an [auto-extended](crate::Request::auto_extend) lease falls to
    /// about two thirds of its TTL before each extension. So ask for half the TTL at most.
    ///
    /// # Errors
    ///
    /// [`LeaseTooShort`] if less than `wanted` is left.
    pub fn ensure(&self, wanted: Duration) -> Result<(), LeaseTooShort> {
        self.lease.ensure(wanted)
    }

    /// The number of masters that granted the lock, including late replies.
    pub fn granted(&self) -> usize {
        self.lease.claim().granted_by().len()
    }

    /// Extends the lease to `ttl` from now, if a quorum of masters still has the lock's token.
    /// Returns the time that is then left of the lease. For a TTL that is longer than the
    /// builder's, see [`Request::ttl`](crate::Request::ttl).
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn doc(guard: redquorum::Guard) -> anyhow::Result<()> {
    /// use redquorum::ExtendError;
    ///
    /// match guard.extend(Duration::from_secs(10)).await {
    ///     Ok(remaining) => println!("the lock is held for another {remaining:?}"),
    ///     Err(ExtendError::Unknown { remaining, .. }) => println!("retry within {remaining:?}"),
    ///     Err(error) => return Err(error.into()), // stop working
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// An [auto-extended](crate::Request::auto_extend) lock needs no such call, and its extensions
    /// go on after one. If `ttl` is less than the remaining lease, only this guard's lease is
    /// shortened. The keys keep their expiry, so other clients don't get the lock sooner. To free
    /// the lock, call [`release`](Self::release).
    ///
    /// The call waits for the masters within the long [master
    /// timeout](crate::Builder::master_timeout), 1 s by default, and once more if it finds that
    /// masters have restarted. The call never waits beyond the end of the lease.
    ///
    /// # Errors
    ///
    /// [`ExtendError`] says whether the lock is lost, too few masters answered, or `ttl` is
    /// invalid.
    ///
    /// # Panics
    ///
    /// If the call has to wait outside of a tokio runtime, or in a runtime whose timer is not
    /// enabled.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lease is unchanged. Some masters may have extended the key,
    /// but a later release still removes the key.
    #[doc(alias("renew", "refresh"))]
    pub async fn extend(&self, ttl: Duration) -> Result<Duration, ExtendError> {
        let terms = self.lease.masters().settings.terms(ttl)?;
        if self.lease.masters().is_forked() {
            // This is a forked child, so the lock belongs to the parent process. Return without
            // touching the lease's mutexes: a thread of the parent may have held one at the fork,
            // and nobody would unlock it here.
            let (elapsed, report) = Default::default();
            return Err(ExtendError::Lost { elapsed, report });
        }
        self.lease.forbid_takeover();
        let masters = self.lease.claim().live_masters();
        monitor::start_if_long(&self.lease, ttl);
        let timeout = masters.long_timeout(self.lease.claim().ttl().as_duration());
        // Finds the masters where this holder may put its key back, because their server has
        // restarted or failed over (S20).
        let reclaimable = || {
            self.lease
                .with_record(|record, now| record.reclaimable(&*masters, now))
        };
        let reclaimable_before = reclaimable();
        let mut extended = extend(&self.lease, &masters, terms, timeout).await;
        // The extension may have waited for a connection, and only then found that the server has
        // restarted. A second extension puts the key back on that server.
        if matches!(extended, Err(ExtendError::Unknown { .. }))
            && !reclaimable().without(reclaimable_before).is_empty()
        {
            extended = extend(&self.lease, &masters, terms, timeout).await;
        }
        if matches!(extended, Err(ExtendError::Lost { .. })) {
            telemetry::report_late_use(&self.lease);
        }
        #[cfg(feature = "metrics")]
        telemetry::count_extension(&extended);
        extended
    }

    /// Waits until the lock is not held any more, and returns the reason. From then on,
    /// [`is_valid`](Self::is_valid) is false.
    ///
    /// When the lease runs out, the loss is reported by a timer that is set to 5 ms before the
    /// deadline, because timers can fire late.
    ///
    /// The lock is also lost if its key is deleted, expires or is overwritten on so many masters
    /// that no quorum has the key. Once this future has been polled, such a loss is reported within
    /// a few round trips. For a read lock, and on masters that can't report such changes (see
    /// [permissions](crate::guide::servers#permissions)), the loss is detected at the next
    /// extension. On a server that can [evict keys](crate::guide::operations#eviction), a deleted
    /// key counts as evicted, and the ledger's copy keeps the lock held.
    ///
    /// If this guard is released or dropped before any loss is noticed, the reason is
    /// [`LossReason::Released`].
    ///
    /// The future does not borrow the guard, so you can move the future to another task, or race it
    /// with your work. From the first poll, the library's own thread watches the lock until the
    /// lock ends. So it does not matter how often the future is polled, or in which runtime. The
    /// future also has its own timer, and is ready by the deadline even if the library's thread is
    /// stuck. After the machine was suspended or the process was stopped, the future is ready
    /// within a second, or at once if it is polled.
    ///
    /// To stop your work at a loss, race the work against this future in a `select!`, as below. Put
    /// all of the work into the future on the left of `=>`. Code on the right of `=>` runs after
    /// the race is over, so a loss does not stop it.
    ///
    /// ```no_run
    /// # async fn section() {}
    /// # async fn doc(guard: redquorum::Guard) {
    /// tokio::select! {
    ///     biased; // after a pause of the process, notice the loss before doing more work
    ///     reason = guard.lost() => eprintln!("stopped: {reason}"),
    ///     () = section() => println!("done"),
    /// }
    /// # }
    /// ```
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing; any number of these futures can wait.
    pub fn lost(&self) -> impl Future<Output = LossReason> + Send + use<> {
        deadline::lost(self.lease.clone())
    }

    /// Waits until no more than `margin` is left of the lease, or the lock is [lost](Self::lost).
    /// Use this as an early warning, which leaves time to stop cleanly. [`loss`](Self::loss) tells
    /// the two cases apart. There is no early warning if the key is deleted on the masters.
    ///
    /// A good margin is a quarter or a third of the TTL. While [automatic
    /// extensions](crate::Request::auto_extend) succeed, the remaining lease stays above two thirds
    /// of the TTL, minus the drift and a round trip. With a TTL under 340 ms, it stays above about
    /// two fifths of the TTL. A margin above that level gives a warning before each extension,
    /// because the margin does not make extensions come sooner. A margin above the TTL gives a
    /// warning at once.
    ///
    /// The warning does not end the lease. An extension may still succeed, and you can then call
    /// `expiring` again. In other ways the future is like that of `lost`: it depends neither on the
    /// guard nor on a runtime, its first poll starts watching the lock, and it is ready within a
    /// second after the machine wakes from a suspension.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing; any number of these futures can wait, each with its own
    /// margin.
    pub fn expiring(&self, margin: Duration) -> impl Future<Output = ()> + Send + use<> {
        deadline::expiring(vec![self.lease.clone()], margin)
    }

    /// Shows that the holder is making progress; see
    /// [`Request::heartbeat`](crate::Request::heartbeat). A beat does no I/O, and can come from any
    /// thread. Without a heartbeat, or after the lease has ended, a beat has no effect.
    pub fn beat(&self) {
        self.lease.beat();
    }

    /// Returns a cancellation token that is cancelled when the lock is not held any more, at the
    /// moment when [`lost`](Self::lost) is ready. Pass the token to code that accepts one.
    /// [`loss`](Self::loss) says why the token was cancelled.
    ///
    /// All calls return clones of one token. Cancelling the token yourself cancels all clones, but
    /// does not affect the lock. Like [`lost`](Self::lost), the first call starts watching the
    /// lock.
    pub fn lost_token(&self) -> CancellationToken {
        deadline::lost_token(&self.lease)
    }

    /// Returns a handle that can check the lease but can't release the lock. Give the handle to
    /// other tasks or threads that work under the lock.
    pub fn lease(&self) -> LeaseHandle {
        LeaseHandle::new(self.lease.clone())
    }

    /// Why the lock is not held any more; `None` while the lock is held. The call asks no master,
    /// so a deleted key may go unnoticed unless the lock is auto-extended, or a call such as
    /// [`lost`](Self::lost) has made the library watch the key.
    pub fn loss(&self) -> Option<LossReason> {
        self.lease.loss()
    }

    /// For each master, the last fault that made an extension fail there since the lease was last
    /// renewed. The faults explain why a lock is [expiring](Self::expiring) or has
    /// [expired](LossReason::Expired).
    ///
    /// The call asks no master. `None` means that no master has failed since the last renewal. If
    /// the lease ran out anyway, nobody tried to extend the lock, or the process was paused.
    pub fn extension_faults(&self) -> Option<ExtensionFaults> {
        self.lease.extension_faults()
    }

    /// Releases the lock on all masters, and returns how many masters have removed the key.
    ///
    /// ```no_run
    /// # async fn doc(guard: redquorum::Guard) -> anyhow::Result<()> {
    /// use redquorum::ReleaseError;
    ///
    /// match guard.release().await {
    ///     Ok(_) => {}
    ///     // Another holder may have worked at the same time.
    ///     Err(error @ ReleaseError::NotHeld { .. }) => return Err(error.into()),
    ///     Err(error) => eprintln!("the release goes on in the background: {error}"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// If the next task of this process waits for the same lock on the same terms, it may take over the
    /// lease instead, and nothing is sent. `Ok` then means that the lease was valid. Sections do the
    /// same, and [S30](crate::guide::specification#the-rules) has the conditions.
    ///
    /// Otherwise the call waits for a quorum within the long [master
    /// timeout](crate::Builder::master_timeout), 1 s by default. It then waits briefly for the
    /// other masters: for as long as the quorum took, or 5 ms if that is more. This extra wait ends
    /// early once the whole call has lasted for the short master timeout, 50 ms by default. There is
    /// no extra wait for a master that is known to be slower than that, or if another task of this
    /// process gets its turn. If a master does not answer, the release is repeated in the background
    /// until it does.
    ///
    /// If lines are still on their way [to the log](crate::guide::runtime#logs-and-metrics), the call then waits
    /// for them: up to 1 s if the lock was lost, and otherwise up to 100 ms.
    ///
    /// # Errors
    ///
    /// [`ReleaseError::NotHeld`] if the lock had been lost before, and
    /// [`ReleaseError::Unconfirmed`] if too many replies were late or lost. A lease that has run
    /// out is not an error if a quorum still had the token.
    ///
    /// # Panics
    ///
    /// If the call has to wait outside of a tokio runtime, or in a runtime whose timer is not
    /// enabled. The release is still sent.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, even before its first poll, the lock is released in
    /// the background.
    #[doc(alias = "unlock")]
    pub async fn release(self) -> Result<Released, ReleaseError> {
        let clock = self.lease.masters().clock;
        let (result, was_lost) = self.release_on_masters().await;
        log::wait_after_release(clock, was_lost).await;
        result
    }
}

impl Guard {
    /// Like [`release`](Self::release), but does not wait for the log. Also returns whether the
    /// lock was lost.
    pub(crate) async fn release_on_masters(mut self) -> (Result<Released, ReleaseError>, bool) {
        let lease_was_over = !self.is_valid();
        if lease_was_over && self.lease.masters().is_forked() {
            // This is a forked child, where every inherited lease counts as over. The lock belongs
            // to the parent process, so nothing is sent.
            let report = RoundReport::default();
            return (Err(ReleaseError::NotHeld { report }), false);
        }
        if !lease_was_over && self.lease.pass_on() {
            self.is_released = true;
            let (removed, masters) = (0, self.lease.masters().all.len());
            return (Ok(Released { removed, masters }), false);
        }
        // Read the reason for the loss first, because the release ends the lease with a reason of
        // its own.
        let loss = lease_was_over.then(|| self.lease.loss()).flatten();
        let mut release = self.lease.release();
        self.is_released = true;
        if lease_was_over {
            telemetry::report_late_use(&self.lease);
        }
        let verdict = release.confirm().await;
        let pending = *release.pending();
        let replies = release.replies();
        // Decide from the replies whether the lock was still held. The time of each reply matters:
        // if a master reports a missing key only after the lease has ended, the key may have
        // expired while the release was on its way.
        let outcome = self.lease.with_record(|record, _| {
            let times = (replies.started(), |master| replies.arrived(master));
            record.timed_release_outcome(
                &**replies.masters(),
                times,
                &pending,
                verdict,
                !lease_was_over,
            )
        });
        let is_gone = outcome == ReleaseOutcome::Gone;
        telemetry::report_release(&self.lease, is_gone.then(|| replies.report()));
        let not_held = |end| ReleaseError::NotHeld {
            report: self
                .lease
                .explain_loss(replies.report())
                .with_lease_end(end),
        };
        let result = match outcome {
            ReleaseOutcome::Released => Ok(Released {
                removed: replies.agreed().len(),
                masters: replies.masters().all.len(),
            }),
            ReleaseOutcome::Expired => Err(not_held(
                loss.map_or(LeaseEnd::Gone, |loss| loss.to_lease_end()),
            )),
            ReleaseOutcome::Gone => Err(not_held(LeaseEnd::Gone)),
            ReleaseOutcome::Unconfirmed => Err(ReleaseError::Unconfirmed {
                report: replies.report(),
            }),
        };
        (result, lease_was_over || is_gone)
    }

    /// Releases a lock of the library's own, without waiting for a slow minority. The round logs its
    /// verdict, and a master that misses the release is sent it again.
    pub(crate) async fn release_on_quorum(mut self) {
        let mut release = self.lease.release();
        self.is_released = true;
        release.verdict().await;
    }

    /// Records that the program gets this guard. Of several guards, one stands for all.
    pub(crate) fn hand_out(&self) {
        self.is_bare.store(true, Relaxed);
    }

    /// Lets a shutdown end while this guard lives, for a lock that may be left to expire.
    pub(crate) fn unblock_shutdown(&mut self) {
        self.shutdown_blocker = None;
    }

    pub(crate) fn lease_state(&self) -> &Arc<LeaseState> {
        &self.lease
    }

    /// The fencing token, if the lock is fenced.
    pub(crate) fn fence(&self) -> Option<u64> {
        self.lease.fence()
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        let is_awaited = |blocker: &TaskTrackerToken| blocker.task_tracker().is_closed();
        if *self.is_bare.get_mut() && self.shutdown_blocker.as_ref().is_some_and(is_awaited) {
            let activity = self.lease.claim().coordinator.activity();
            activity.refusals.record_end_of_guard();
        }
        if !self.is_released {
            self.lease.release_in_background();
        }
    }
}

impl fmt::Debug for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Guard")
            .field("resource", &String::from_utf8_lossy(self.resource()))
            .field("token", &self.lease.claim().token().as_str())
            .field("remaining", &self.remaining())
            .finish_non_exhaustive()
    }
}
