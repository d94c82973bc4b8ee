//! A view of held locks that can't release them.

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

/// What a section sees of its lock: how long it may rely on it. A handle can't release
/// the lock.
///
/// Clones see the same lease. A handle can outlive the lock, and then says that
/// it was [released](LossReason::Released).
///
/// Under [several locks](crate::Redlock::lock_all), it is valid while all of them are. Its resource
/// and token are those of the first; [`each`](Self::each) gives the others. Ask for a fencing token
/// [by resource](Self::fencing_token_of).
#[derive(Clone)]
pub struct LeaseHandle {
    lease: Arc<LeaseState>,
    group: Option<Arc<LeaseGroup>>,
    /// Whether `fencing_token` returns the first lock's token for a group, as it does under
    /// [`hold`](crate::Request::hold).
    uses_first_fencing_token: bool,
}

/// The leases of a section that holds more than one lock.
struct LeaseGroup {
    leases: Vec<Arc<LeaseState>>,
    lost_token: OnceLock<CancellationToken>,
}

impl LeaseHandle {
    pub(crate) fn new(lease: Arc<LeaseState>) -> Self {
        Self {
            lease,
            group: None,
            uses_first_fencing_token: false,
        }
    }

    pub(super) fn from_guards(guards: &[Guard]) -> Self {
        let group = (guards.len() > 1).then(|| LeaseGroup {
            leases: guards.iter().map(Guard::state).cloned().collect(),
            lost_token: OnceLock::new(),
        });
        Self {
            lease: guards[0].state().clone(),
            group: group.map(Arc::new),
            uses_first_fencing_token: false,
        }
    }

    pub(super) fn with_first_fencing_token(mut self) -> Self {
        self.uses_first_fencing_token = true;
        self
    }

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

    /// What is locked, as it was asked for: without the key prefix.
    pub fn resource(&self) -> &[u8] {
        self.lease.resource()
    }

    /// The value that the lock has on its masters: unique to this owner.
    pub fn token(&self) -> &str {
        self.lease.claim().token().as_str()
    }

    /// The fencing token, of a lock that was asked for as
    /// [`fenced`](crate::Request::fenced); see
    /// [`FencedGuard::fencing_token`](crate::FencedGuard::fencing_token).
    ///
    /// Several locks have no common token, so this is `None` for them: use
    /// [`fencing_token_of`](Self::fencing_token_of). Only under [`hold`](crate::Request::hold) is
    /// it that of the first resource, and logs a warning.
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
        self.uses_first_fencing_token.then_some(token)
    }

    /// The fencing token of one resource. `None` if the request was not fenced, or did not name the
    /// resource.
    pub fn fencing_token_of(&self, resource: impl AsRef<[u8]>) -> Option<u64> {
        let mut leases = self.leases();
        leases
            .find(|lease| lease.resource() == resource.as_ref())?
            .fence()
    }

    /// The number of the permit, if the lock is one of [some permits](crate::Request::one_of).
    pub fn permit(&self) -> Option<usize> {
        self.lease.permit()
    }

    /// How much is left of the lease; zero when it is over. An extension may
    /// make it more.
    #[doc(alias = "validity_time")]
    pub fn remaining(&self) -> Duration {
        self.leases()
            .map(|lease| lease.remaining())
            .min()
            .unwrap_or_default()
    }

    /// Whether any of the lease is left, and the lock was not found lost.
    pub fn is_valid(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// Makes sure that at least this much is left of the lease, and extends it at once if less is.
    /// Call it right before a step that matters, with the longest time that the step can take; see
    /// [`Guard::reserve`], also for errors and cancel safety.
    #[doc(alias = "renew")]
    pub async fn reserve(&self, wanted: Duration) -> Result<(), LeaseTooShort> {
        reserve(self.leases().as_slice(), wanted).await
    }

    /// Checks that at least this much is left of the lease, without extending it; see
    /// [`Guard::ensure`]. For more than half the TTL, use [`reserve`](Self::reserve).
    ///
    /// # Errors
    ///
    /// [`LeaseTooShort`] if less is left.
    pub fn ensure(&self, wanted: Duration) -> Result<(), LeaseTooShort> {
        self.leases().try_for_each(|lease| lease.ensure(wanted))
    }

    /// Waits until the lock is not held any more, and says why; see
    /// [`Guard::lost`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing; any number of them can wait.
    pub fn lost(&self) -> impl Future<Output = LossReason> + Send + use<> {
        if self.group.is_none() {
            return Either::Left(deadline::lost(self.lease.clone()));
        }
        let mut losses: FuturesUnordered<_> = self.leases().cloned().map(deadline::lost).collect();
        let handle = self.clone();
        Either::Right(std::future::poll_fn(move |context| match handle.loss() {
            // After a pause of the process, the clock shows the expiry before any timer task has
            // run.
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

    /// A token that is cancelled when the lock is not held any more; see
    /// [`Guard::lost_token`].
    pub fn lost_token(&self) -> CancellationToken {
        let Some(group) = &self.group else {
            return deadline::lost_token(&self.lease);
        };
        let token = group.lost_token.get_or_init(|| {
            let token = CancellationToken::new();
            // The library's thread brings the news of a deletion while the caller's runtime is
            // blocked. The other task meets the deadline without that thread.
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
        if self.loss().is_some() {
            token.cancel();
        }
        token.clone()
    }

    /// Why the lock is not held any more; `None` while it is.
    pub fn loss(&self) -> Option<LossReason> {
        self.leases().find_map(|lease| lease.loss())
    }

    /// What has kept the masters from extending the lock; see [`Guard::extension_faults`]. Of
    /// several locks, it is the first that has any faults.
    pub fn extension_faults(&self) -> Option<ExtensionFaults> {
        self.leases().find_map(|lease| lease.extension_faults())
    }
}

impl fmt::Debug for LeaseHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaseHandle")
            .field("resource", &String::from_utf8_lossy(self.resource()))
            .field("token", &self.token())
            .field("remaining", &self.remaining())
            .finish_non_exhaustive()
    }
}
