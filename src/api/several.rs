//! The types of `lock_all`, which acquires all of several locks or none.

use std::collections::HashSet;
use std::fmt;
use std::future::Future;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio_util::sync::CancellationToken;

use crate::api::guard::Guard;
use crate::api::handle::LeaseHandle;
use crate::api::kind::{Fenceable, Kind, sealed};
use crate::api::request::Request;
use crate::error::{ExtendError, InvalidRequest, LeaseTooShort, LockError, ReleaseError, as_text};
use crate::kinds::exclusive::Exclusive;
use crate::kinds::several;
use crate::lease::LossReason;
use crate::lease::target::MAX_CONCURRENT_ROUNDS;
use crate::runtime::log;
use crate::waiting::progress::WaitProgress;

/// The maximum number of resources in one `lock_all` request. With many more, acquiring the locks
/// would take a good part of the default TTL.
const MAX_RESOURCES: usize = 10_000;

/// The kind of a request for several locks; see [`Redlock::lock_all`](crate::Redlock::lock_all).
#[derive(Clone)]
pub struct AllOf {
    resources: Arc<[Arc<[u8]>]>,
    /// Whether each lock gets a fencing token.
    is_fenced: bool,
}

impl AllOf {
    /// Collects the resources without duplicates. A list that is too long is cut to
    /// `MAX_RESOURCES + 1` entries, so that `acquire` still sees that it is too long and refuses
    /// the request.
    pub(super) fn new(resources: impl Iterator<Item = Arc<[u8]>>) -> Self {
        let mut seen = HashSet::new();
        let distinct = resources.filter(|name| seen.insert(name.clone()));
        Self {
            resources: distinct.take(MAX_RESOURCES + 1).collect(),
            is_fenced: false,
        }
    }
}

/// Shows only the first resource. Each line in the request's log repeats this text, and there are
/// lines for each lock, so with all resources the log would grow with the square of their number.
impl fmt::Debug for AllOf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("AllOf");
        fields.field("count", &self.resources.len());
        if let Some(first) = self.resources.first() {
            fields.field("first", &as_text(first));
        }
        fields.field("is_fenced", &self.is_fenced).finish()
    }
}

impl sealed::Sealed for AllOf {}

impl Fenceable for AllOf {
    type Fenced = Self;

    fn fenced(&self) -> Self {
        Self {
            is_fenced: true,
            ..self.clone()
        }
    }
}

impl Kind for AllOf {
    type Guard = Guards;

    async fn acquire(
        request: &Request<Self>,
        progress: &WaitProgress,
    ) -> Result<Guards, LockError> {
        let Self {
            resources,
            is_fenced,
        } = &request.kind;
        match resources.len() {
            0 => return Err(InvalidRequest::NoResources.into()),
            1..=MAX_RESOURCES => {}
            _ => {
                return Err(InvalidRequest::TooManyResources {
                    most: MAX_RESOURCES,
                }
                .into());
            }
        }
        let mut locks = Vec::with_capacity(resources.len());
        for resource in resources.iter() {
            let target = request.target(resource)?;
            locks.push(if *is_fenced {
                Exclusive::fenced(target)?
            } else {
                Exclusive::new(target)
            });
        }
        let locks = &locks;
        let run = || async move {
            let leases = several::acquire(locks, progress).await?;
            let guards: Vec<Guard> = leases.into_iter().map(Guard::new).collect();
            request.apply_hold_options(&guards, progress).await?;
            Ok(Guards::new(guards))
        };
        // Call `run` again if it had to give up locks that it had acquired, for example because the
        // first lease ran out while it waited for the last lock.
        progress.run_with_restarts(run).await
    }
}

/// Releases the locks, `MAX_CONCURRENT_ROUNDS` at a time. Returns the errors of the releases that
/// failed, in the order of the guards.
pub(super) async fn release_all(guards: Vec<Guard>) -> Vec<ReleaseError> {
    let Some(clock) = guards
        .first()
        .map(|guard| guard.lease_state().masters().clock)
    else {
        return Vec::new();
    };
    let mut guards = guards.into_iter();
    let mut errors = Vec::new();
    let mut was_any_lost = false;
    while guards.len() > 0 {
        let some = guards.by_ref().take(MAX_CONCURRENT_ROUNDS);
        for (result, was_lost) in join_all(some.map(Guard::release_on_masters)).await {
            errors.extend(result.err());
            was_any_lost |= was_lost;
        }
    }
    log::wait_after_release(clock, was_any_lost).await;
    errors
}

/// The guards of several locks. Dropping this value releases all the locks in the background.
///
/// `Guards` dereferences to a slice with one [`Guard`] for each lock, in the order in which the
/// resources were first named.
#[must_use = "the locks are released as soon as their guards are dropped"]
pub struct Guards {
    guards: Vec<Guard>,
    /// One handle for the leases of all `guards`.
    lease: LeaseHandle,
}

impl Guards {
    /// Bundles the guards of one request. Panics if `guards` is empty.
    pub(crate) fn new(guards: Vec<Guard>) -> Self {
        let lease = LeaseHandle::from_guards(&guards);
        Self { guards, lease }
    }

    /// Returns a handle that can check all the leases but can't release the locks: see
    /// [`Guard::lease`].
    pub fn lease(&self) -> LeaseHandle {
        self.lease.clone()
    }

    /// Why one of the locks is not held any more; `None` while all the locks are held.
    pub fn loss(&self) -> Option<LossReason> {
        self.lease.loss()
    }

    /// Returns a cancellation token that is cancelled when one of the locks is not held any more:
    /// see [`Guard::lost_token`].
    pub fn lost_token(&self) -> CancellationToken {
        self.lease.lost_token()
    }

    /// The [fencing token](crate::FencedGuard::fencing_token) of one resource. `None` if the
    /// request was not [fenced](Request::fenced), or did not name the resource.
    pub fn fencing_token(&self, resource: impl AsRef<[u8]>) -> Option<u64> {
        self.lease.fencing_token_of(resource)
    }

    /// The time that is left of the lease that ends first.
    pub fn remaining(&self) -> Duration {
        self.lease.remaining()
    }

    /// Whether all of the locks are held.
    pub fn is_valid(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// Makes sure that at least `wanted` is left of each lease, and extends all the locks if any
    /// lease is too short: see [`Guard::reserve`], also for errors and cancel safety.
    pub async fn reserve(&self, wanted: Duration) -> Result<(), LeaseTooShort> {
        self.lease.reserve(wanted).await
    }

    /// Checks that at least `wanted` is left of each lease, without extending the locks: see
    /// [`Guard::ensure`].
    ///
    /// # Errors
    ///
    /// [`LeaseTooShort`] if less than `wanted` is left of any lease.
    pub fn ensure(&self, wanted: Duration) -> Result<(), LeaseTooShort> {
        self.lease.ensure(wanted)
    }

    /// Waits until one of the locks is not held any more, and returns the reason: see
    /// [`Guard::lost`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing; any number of these futures can wait.
    pub fn lost(&self) -> impl Future<Output = LossReason> + Send + use<> {
        self.lease.lost()
    }

    /// Waits until no more than `margin` is left of any lease, or any lock is lost: see
    /// [`Guard::expiring`], also for cancel safety.
    pub fn expiring(&self, margin: Duration) -> impl Future<Output = ()> + Send + use<> {
        self.lease.expiring(margin)
    }

    /// Shows that the holder is making progress, so that locks with a heartbeat keep being
    /// extended. The beat counts for all of the locks: see [`Guard::beat`].
    pub fn beat(&self) {
        self.lease.beat();
    }

    /// Extends all leases to `ttl` from now: see [`Guard::extend`], also for panics and cancel
    /// safety. Returns the time that is then left of the lease that ends first.
    ///
    /// # Errors
    ///
    /// The error of the first lock that was not extended. The other locks may have been extended.
    pub async fn extend(&self, ttl: Duration) -> Result<Duration, ExtendError> {
        let mut extended = Vec::new();
        for batch in self.guards.chunks(MAX_CONCURRENT_ROUNDS) {
            extended.extend(join_all(batch.iter().map(|guard| guard.extend(ttl))).await);
        }
        extended.into_iter().collect::<Result<Vec<_>, _>>()?;
        Ok(self.remaining())
    }

    /// Releases all locks: see [`Guard::release`], also for panics and cancel safety.
    ///
    /// # Errors
    ///
    /// The error of the first lock whose release failed. All locks are released regardless.
    pub async fn release(self) -> Result<(), ReleaseError> {
        let errors = release_all(self.guards).await;
        errors.into_iter().next().map_or(Ok(()), Err)
    }
}

impl sealed::GuardSet for Guards {
    fn into_guards(self) -> Vec<Guard> {
        self.guards
    }

    fn first(&self) -> &Guard {
        &self.guards[0]
    }
}

impl Deref for Guards {
    type Target = [Guard];

    fn deref(&self) -> &[Guard] {
        &self.guards
    }
}

impl fmt::Debug for Guards {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.guards).finish()
    }
}
