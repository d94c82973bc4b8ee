//! `LeaseHandle`, which can check held locks but can't release them.

use std::fmt;
use std::slice;
use std::sync::{Arc, Once, OnceLock};
use std::time::Duration;

use futures::StreamExt;
use futures::future::Either;
use futures::stream::FuturesUnordered;
use tokio_util::sync::CancellationToken;

use crate::api::guard::Guard;
use crate::error::LeaseTooShort;
use crate::lease::{ExtensionFaults, LeaseState, LossReason, deadline, reserve};
use crate::runtime::log::log;
use crate::settings::timing::LOSS_MARGIN;

/// A handle to the *lease* of a lock: the time for which the holder may rely on the lock. Each
/// section gets a handle as its argument. A handle can't release the lock.
///
/// Clones see the same lease. A handle can outlive the lock. [`loss`](Self::loss) then returns
/// [`Released`](LossReason::Released), or the reason for a loss that was noticed before the
/// release.
///
/// Under [several locks](crate::Redlock::lock_all), the handle is valid while all the locks are
/// valid. `resource` and `token` describe the first lock, and [`each`](Self::each) gives a handle
/// for every lock. Ask for a fencing token [by resource](Self::fencing_token_of).
#[derive(Clone)]
pub struct LeaseHandle {
    /// The lease of the first lock, or of the only one.
    lease: Arc<LeaseState>,
    /// The leases of all locks, including the first. `None` if there is only one lock.
    group: Option<Arc<LeaseGroup>>,
}

/// The leases of a critical section that holds more than one lock.
struct LeaseGroup {
    leases: Vec<Arc<LeaseState>>,
    /// The same leases, sorted by resource. Created by the first search for a resource.
    by_resource: OnceLock<Vec<Arc<LeaseState>>>,
    /// Cancelled when any of the leases ends. Created by the first call of `lost_token`.
    lost_token: OnceLock<CancellationToken>,
}

impl LeaseGroup {
    fn by_resource(&self) -> &[Arc<LeaseState>] {
        self.by_resource.get_or_init(|| {
            let mut leases = self.leases.clone();
            leases.sort_unstable_by(|one, other| one.resource().cmp(other.resource()));
            leases
        })
    }
}

impl LeaseHandle {
    pub(crate) fn new(lease: Arc<LeaseState>) -> Self {
        Self { lease, group: None }
    }

    /// One handle for all these locks. `guards` must not be empty.
    pub(super) fn from_guards(guards: &[Guard]) -> Self {
        let group = (guards.len() > 1).then(|| LeaseGroup {
            leases: guards.iter().map(Guard::lease_state).cloned().collect(),
            by_resource: OnceLock::new(),
            lost_token: OnceLock::new(),
        });
        Self {
            lease: guards[0].lease_state().clone(),
            group: group.map(Arc::new),
        }
    }

    /// The leases of all locks of this handle, whether there is one or several.
    fn leases(&self) -> slice::Iter<'_, Arc<LeaseState>> {
        match &self.group {
            Some(group) => group.leases.iter(),
            None => slice::from_ref(&self.lease).iter(),
        }
    }

    /// A handle for each lock, in the order in which the resources were named.
    pub fn each(&self) -> impl Iterator<Item = LeaseHandle> {
        self.leases().cloned().map(Self::new)
    }

    /// The name of the locked resource, without the key prefix.
    pub fn resource(&self) -> &[u8] {
        self.lease.resource()
    }

    /// The value of the lock's key on the masters, which is unique to this holder.
    pub fn token(&self) -> &str {
        self.lease.show_token()
    }

    /// The fencing token, if the lock was requested with [`fenced`](crate::Request::fenced); see
    /// [`FencedGuard::fencing_token`](crate::FencedGuard::fencing_token).
    ///
    /// Several locks have no common fencing token, so use
    /// [`fencing_token_of`](Self::fencing_token_of) for them. With several fenced locks, this call
    /// logs a warning once per process, and returns `None`.
    pub fn fencing_token(&self) -> Option<u64> {
        static WARNING: Once = Once::new();
        let token = self.lease.fence()?;
        if self.group.is_none() {
            return Some(token);
        }
        WARNING.call_once(|| {
            log!(
                WARN,
                "each of several locks has its own fencing token; use `fencing_token_of(resource)`"
            );
        });
        None
    }

    /// The fencing token of one resource. `None` if the request was not fenced, or did not name the
    /// resource.
    pub fn fencing_token_of(&self, resource: impl AsRef<[u8]>) -> Option<u64> {
        let leases = match &self.group {
            Some(group) => group.by_resource(),
            None => slice::from_ref(&self.lease),
        };
        let found = leases.binary_search_by(|lease| lease.resource().cmp(resource.as_ref()));
        leases[found.ok()?].fence()
    }

    /// The number of the permit, if the lock is a permit of a [semaphore](crate::Request::one_of).
    pub fn permit(&self) -> Option<usize> {
        self.lease.permit().map(usize::from)
    }

    /// The time that is left of the lease, or zero if the lease has ended. An extension may
    /// increase this time.
    #[doc(alias = "validity_time")]
    pub fn remaining(&self) -> Duration {
        // A section does this at each poll. So the two system calls, for the fork and the clock, are
        // made once for all leases.
        let masters = self.lease.masters();
        if masters.is_forked() {
            return Duration::ZERO;
        }
        let leases = self.leases().map(|state| state.lease());
        let first_to_end = leases.min_by_key(|lease| lease.deadline());
        first_to_end.map_or(Duration::ZERO, |lease| lease.validity(masters.clock.now()))
    }

    /// Whether the lease has time left, and no loss of the lock is known.
    pub fn is_valid(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// Makes sure that at least `wanted` is left of the lease, and extends the lock at once if
    /// necessary. Call `reserve` right before a step that matters, with the longest time that the
    /// step can take; see [`Guard::reserve`], also for errors and cancel safety.
    #[doc(alias = "renew")]
    pub async fn reserve(&self, wanted: Duration) -> Result<(), LeaseTooShort> {
        reserve(self.leases().as_slice(), wanted).await
    }

    /// Checks that at least `wanted` is left of the lease, without extending the lock; see
    /// [`Guard::ensure`]. In code that can await, use [`reserve`](Self::reserve).
    ///
    /// # Errors
    ///
    /// [`LeaseTooShort`] if less than `wanted` is left.
    pub fn ensure(&self, wanted: Duration) -> Result<(), LeaseTooShort> {
        self.leases().try_for_each(|lease| lease.ensure(wanted))
    }

    /// Waits until the lock is not held any more, and returns the reason; see [`Guard::lost`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing; any number of these futures can wait.
    pub fn lost(&self) -> impl Future<Output = LossReason> + Send + use<> {
        if self.group.is_none() {
            return Either::Left(deadline::lost(self.lease.clone()));
        }
        let mut losses: FuturesUnordered<_> = self.leases().cloned().map(deadline::lost).collect();
        let handle = self.clone();
        Either::Right(std::future::poll_fn(move |context| match handle.loss() {
            // Check the clock on each poll. After a pause of the process, the clock shows the
            // expiry before any timer has fired.
            Some(reason) => std::task::Poll::Ready(reason),
            None => losses
                .poll_next_unpin(context)
                .map(|loss| loss.expect("a group has leases")),
        }))
    }

    /// Waits until no more than `margin` is left of the lease, or the lock is lost; see
    /// [`Guard::expiring`], also for cancel safety.
    pub fn expiring(&self, margin: Duration) -> impl Future<Output = ()> + Send + use<> {
        deadline::expiring(self.leases().cloned().collect(), margin)
    }

    /// Shows that the section is making progress; see [`Guard::beat`].
    pub fn beat(&self) {
        self.leases().for_each(|lease| lease.beat());
    }

    /// Returns a cancellation token that is cancelled when the lock is not held any more; see
    /// [`Guard::lost_token`].
    pub fn lost_token(&self) -> CancellationToken {
        let Some(group) = &self.group else {
            return deadline::lost_token(&self.lease);
        };
        let token = group.lost_token.get_or_init(|| {
            let token = CancellationToken::new();
            // Spawn two tasks, each of which cancels the token when a lock is lost. The task on the
            // library's own thread reports a deleted key even while the caller's runtime is
            // blocked. The other task runs on another runtime if there is one, and so reports the
            // end of a lease even if the library's thread is stuck.
            let library_runtime = self.lease.claim().background_runtime();
            for runtime in [library_runtime, deadline::deadline_runtime(&self.lease)] {
                let lost = self.lost();
                let cancelled = token.clone();
                runtime.spawn(async move {
                    lost.await;
                    cancelled.cancel();
                });
            }
            token
        });
        // If a lock is already lost, cancel the token here. The two tasks may not have run yet, and
        // the caller must not get a token that looks valid.
        if self.loss().is_some() {
            token.cancel();
        }
        token.clone()
    }

    /// Why the lock is not held any more; `None` while the lock is held.
    pub fn loss(&self) -> Option<LossReason> {
        if self.remaining() > LOSS_MARGIN {
            return None;
        }
        self.leases().find_map(|lease| lease.loss())
    }

    /// The faults that kept masters from extending the lock; see [`Guard::extension_faults`]. With
    /// several locks, returns the faults of the first lock that has any.
    pub fn extension_faults(&self) -> Option<ExtensionFaults> {
        self.leases().find_map(|lease| lease.extension_faults())
    }
}

impl fmt::Debug for LeaseHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaseHandle")
            .field("resource", &String::from_utf8_lossy(self.resource()))
            .field("token", &self.lease.claim().token().as_str())
            .field("remaining", &self.remaining())
            .finish_non_exhaustive()
    }
}
