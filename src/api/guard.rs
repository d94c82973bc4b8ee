//! A lock that is held.

use std::fmt;
use std::future::Future;
use std::slice;
use std::sync::Arc;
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
use crate::runtime::log::HoldersSpan;

/// A lock that is held, until it is released or its lease ends.
///
/// Dropping the guard releases the lock on all masters in the background. To learn whether the lock
/// was still held, call [`release`](Self::release) instead.
///
/// A guard that outlives its lease does nothing by itself: call
/// [`reserve`](Self::reserve) before each step that matters, or wait for
/// [`lost`](Self::lost).
#[doc(alias("Lock", "LockGuard", "MutexGuard"))]
#[must_use = "the lock is released as soon as its guard is dropped"]
pub struct Guard {
    lease: Arc<LeaseState>,
    /// Makes a shutdown wait until this guard is dropped.
    _shutdown_blocker: TaskTrackerToken,
    /// `release` has sent the release, so the drop need not check for a fork and send one.
    is_released: bool,
    _holders_span: Option<Arc<HoldersSpan>>,
}

/// A lock that was held until it was released.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Released {
    /// On how many masters the lock was removed. This is less than all if some had
    /// not granted the lock, or have not answered yet. Then the release goes on in
    /// the background.
    pub removed: usize,
    /// The total number of masters.
    pub masters: usize,
}

impl Guard {
    pub(crate) fn new(lease: Arc<LeaseState>) -> Self {
        Self {
            _shutdown_blocker: lease.masters().users.token(),
            _holders_span: lease.telemetry.capture_span(),
            lease,
            is_released: false,
        }
    }

    /// What is locked, as it was asked for: without the key prefix.
    pub fn resource(&self) -> &[u8] {
        self.lease.resource()
    }

    /// The value that the lock has on its masters: unique to this owner.
    #[doc(alias = "val")]
    pub fn token(&self) -> &str {
        self.lease.claim().token().as_str()
    }

    /// How much is left of the lease; zero when it has ended. Time during which the machine is
    /// suspended counts, if the platform's clock includes it.
    #[doc(alias = "validity_time")]
    pub fn remaining(&self) -> Duration {
        self.lease.remaining()
    }

    /// Whether any of the lease is left, and the lock was not found lost. By the time
    /// the caller acts on the answer, less is left: see [`ensure`](Self::ensure).
    pub fn is_valid(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// Makes sure that at least this much is left of the lease. Call it right before a step that
    /// matters, with the longest time that the step can take.
    ///
    /// If enough is left, it returns at once and sends nothing. Otherwise the lock is extended to
    /// its [TTL](crate::Request::ttl) now, with or without
    /// [`auto_extend`](crate::Request::auto_extend). So you can get the TTL, less the drift and the
    /// time that the extension takes: up to about 9.8 s by default. While too few masters answer,
    /// the extension is retried until the lease ends.
    ///
    /// The library's own thread sends the extension, so this needs no runtime. It does not count as
    /// a [`beat`](Self::beat).
    ///
    /// # Errors
    ///
    /// [`LeaseTooShort`] if the lock is lost, or the extension took so long that too little is
    /// left. It fails at once, and sends nothing, if the TTL can't give that much,
    /// [`max_hold`](crate::Request::max_hold) is over, or the
    /// [heartbeat](crate::Request::heartbeat) is overdue.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the extension goes on.
    pub async fn reserve(&self, wanted: Duration) -> Result<(), LeaseTooShort> {
        reserve(slice::from_ref(&self.lease), wanted).await
    }

    /// Checks that at least this much is left of the lease, without extending it.
    ///
    /// Even on healthy masters, an [auto-extended](crate::Request::auto_extend) lease falls to
    /// about two thirds of its TTL before each extension. So for more than half the TTL, use
    /// [`reserve`](Self::reserve).
    ///
    /// # Errors
    ///
    /// [`LeaseTooShort`] if less is left.
    pub fn ensure(&self, wanted: Duration) -> Result<(), LeaseTooShort> {
        self.lease.ensure(wanted)
    }

    /// On how many masters the lock was granted, late answers included.
    pub fn granted(&self) -> usize {
        self.lease.claim().granted_by().len()
    }

    /// Extends the lease to this TTL from now, if a quorum of masters still has
    /// the token. Returns how much is then left of the lease. For a TTL that is longer
    /// than the builder's, see [`Request::ttl`](crate::Request::ttl).
    ///
    /// If `ttl` is less than what is left, only this guard's lease is shortened. The keys keep
    /// their expiry, so other clients don't get the lock sooner. For that, [release](Self::release)
    /// it.
    ///
    /// It waits for masters within the long [master timeout](crate::Builder::master_timeout) (1 s
    /// by default), twice if it finds them restarted, and never longer than what is left of the
    /// lease.
    ///
    /// # Errors
    ///
    /// See [`ExtendError`]: lost for good, undecided, or refused.
    ///
    /// # Panics
    ///
    /// If it has to wait outside of a tokio runtime, or in one without its timer.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lease is what it was. Masters may have
    /// extended their keys; a later release removes them all the same.
    #[doc(alias("renew", "refresh"))]
    pub async fn extend(&self, ttl: Duration) -> Result<Duration, ExtendError> {
        let masters = self.lease.claim().live_masters();
        let terms = masters.settings.terms(ttl)?;
        monitor::start_if_long(&self.lease, ttl);
        let timeout = masters.long_timeout(self.lease.claim().ttl().as_duration());
        let reclaimable = || {
            self.lease
                .with_record(|record, now| record.reclaimable(&*masters, now))
        };
        let reclaimable_before = reclaimable();
        let mut extended = extend(&self.lease, &masters, terms, timeout).await;
        // The round may have waited for a connection, and only then found that the server has
        // restarted.
        if matches!(extended, Err(ExtendError::Unknown { .. }))
            && !reclaimable().without(reclaimable_before).is_empty()
        {
            extended = extend(&self.lease, &masters, terms, timeout).await;
        }
        #[cfg(feature = "metrics")]
        telemetry::count_extension(&extended);
        extended
    }

    /// Waits until the lock is not held any more, and says why. From then on,
    /// [`is_valid`](Self::is_valid) is false.
    ///
    /// A loss is reported at least 5 ms before the deadline, to allow for a late timer. If the key
    /// is deleted, expires or is overwritten on so many masters that no quorum has it, the loss is
    /// reported within a few round trips, once this future has been polled. For a read lock, and on
    /// masters that can't report such changes (see [permissions](crate::guide::permissions)), it is
    /// detected at the next extension. If this guard is released or dropped, the reason is
    /// [`LossReason::Released`].
    ///
    /// The future is independent of the guard: move it to another task, or race
    /// it with the critical section. From the first poll, the
    /// library's own thread watches the lock until its end. So it makes no
    /// difference how often the future is polled, or in which runtime. The future also has a timer
    /// of its own, and is ready by the deadline whatever has become of that thread. After the
    /// machine was suspended, or the process stopped, it is ready within a
    /// second, and at once if it is polled.
    ///
    /// In a `select!`, all of the work must be the other branch's future. Code in a branch's body
    /// is not stopped.
    ///
    /// ```no_run
    /// # async fn section() {}
    /// # async fn doc(lock: redquorum::Guard) {
    /// tokio::select! {
    ///     biased; // after a pause of the process, notice the loss before doing more work
    ///     reason = lock.lost() => eprintln!("stopped: {reason}"),
    ///     () = section() => println!("done"),
    /// }
    /// # }
    /// ```
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing; any number of them can wait.
    pub fn lost(&self) -> impl Future<Output = LossReason> + Send + use<> {
        deadline::lost(self.lease.clone())
    }

    /// Waits until no more than `margin` is left of the lease, or the lock is [lost](Self::lost): a
    /// warning that leaves time to stop in good order. [`loss`](Self::loss) tells the two apart. A
    /// lock that is deleted on the masters gets no warning.
    ///
    /// While [automatic extensions](crate::Request::auto_extend) succeed, a lease stays above two
    /// thirds of its TTL, less the drift and a round trip; with a TTL under 340 ms, above about two
    /// fifths. A larger margin is reached before each extension, and one above the TTL at once. The
    /// margin does not change when the lock is extended, so a quarter or a third of the TTL is a
    /// good choice.
    ///
    /// The warning does not end the lease: an extension may still succeed, and then a new future
    /// waits again. Like `lost`, the future is independent of the guard and of the runtime, starts
    /// watching the lock, and is ready within a second after a suspension.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing; any number of them can wait, each with its own margin.
    pub fn expiring(&self, margin: Duration) -> impl Future<Output = ()> + Send + use<> {
        deadline::expiring(vec![self.lease.clone()], margin)
    }

    /// Shows that the holder is making progress; see
    /// [`Request::heartbeat`](crate::Request::heartbeat). It does no I/O, and can be called from
    /// any thread. Without a heartbeat, or after the lease has ended, it has no effect.
    pub fn beat(&self) {
        self.lease.beat();
    }

    /// A token that is cancelled when the lock is not held any more, at the same
    /// time as [`lost`](Self::lost) is ready: for code that passes such tokens
    /// on. [`loss`](Self::loss) says why it was cancelled.
    ///
    /// All calls return clones of one token. Cancelling it yourself cancels all clones, but does
    /// not affect the lock. Like [`lost`](Self::lost), the first call starts watching the lock.
    pub fn lost_token(&self) -> CancellationToken {
        deadline::lost_token(&self.lease)
    }

    /// A handle that shows the lease and can't release the lock, for parts of a
    /// section that run elsewhere.
    pub fn lease(&self) -> LeaseHandle {
        LeaseHandle::new(self.lease.clone())
    }

    /// Why the lock is not held any more; `None` while it is. It asks no master, so a deleted key
    /// may go unnoticed unless the lock is auto-extended or watched: see [`lost`](Self::lost).
    pub fn loss(&self) -> Option<LossReason> {
        self.lease.loss()
    }

    /// The last fault that kept an extension from each master, since the lease was last renewed.
    /// It says why a lock is [expiring](Self::expiring) or has [expired](LossReason::Expired).
    ///
    /// It asks no master. `None` means that no master has failed since then: a lease that ran out
    /// all the same was not extended, or its process was paused.
    pub fn extension_faults(&self) -> Option<ExtensionFaults> {
        self.lease.extension_faults()
    }

    /// Releases the lock on all masters, and returns on how many it was removed.
    ///
    /// It waits for a quorum within the long [master timeout](crate::Builder::master_timeout), 1 s
    /// by default. The other masters then get as long again as the quorum took, within the short
    /// timeout. If a master has not answered by then, the release is repeated in the background
    /// until it has.
    ///
    /// If the lock was lost, it then waits up to 1 s until the warning is
    /// [in the log](crate#logs-and-metrics).
    ///
    /// # Errors
    ///
    /// [`ReleaseError::NotHeld`] if the lock had been lost before, and
    /// [`ReleaseError::Unconfirmed`] if too many replies were late or lost. A lease that has run
    /// out is no error if a quorum still had the token.
    ///
    /// # Panics
    ///
    /// If it has to wait outside of a tokio runtime, or in one without its timer. The
    /// release is sent all the same.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, even before its first poll, the lock is released in
    /// the background.
    #[doc(alias = "unlock")]
    pub async fn release(mut self) -> Result<Released, ReleaseError> {
        let lease_was_over = !self.is_valid();
        if lease_was_over && self.lease.masters().is_forked() {
            // The lock belongs to the parent process.
            let report = RoundReport::default();
            return Err(ReleaseError::NotHeld { report });
        }
        let loss = lease_was_over.then(|| self.lease.loss()).flatten();
        let mut release = self.lease.release();
        self.is_released = true;
        let verdict = release.confirm().await;
        let pending = *release.pending();
        let replies = release.replies();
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
            ReleaseOutcome::Expired => {
                Err(not_held(loss.map_or(LeaseEnd::Gone, |loss| loss.end())))
            }
            ReleaseOutcome::Gone => Err(not_held(LeaseEnd::Gone)),
            ReleaseOutcome::Unconfirmed => Err(ReleaseError::Unconfirmed {
                report: replies.report(),
            }),
        };
        if lease_was_over || is_gone {
            // A shutdown waits for the guard, and must not wait for the log.
            let coordinator = self.lease.claim().coordinator.clone();
            drop((release, self));
            coordinator.wait_until_logged().await;
        }
        result
    }
}

impl Guard {
    pub(crate) fn state(&self) -> &Arc<LeaseState> {
        &self.lease
    }

    pub(crate) fn fence(&self) -> Option<u64> {
        self.lease.fence()
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if !self.is_released {
            self.lease.abandon();
        }
    }
}

impl fmt::Debug for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Guard")
            .field("resource", &String::from_utf8_lossy(self.resource()))
            .field("token", &self.token())
            .field("remaining", &self.remaining())
            .finish_non_exhaustive()
    }
}
