//! Several locks at once: all of them or none.

use std::fmt;
use std::future::Future;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, select_all};

use crate::api::guard::Guard;
use crate::api::kind::{Kind, plainly, sealed};
use crate::api::request::Request;
use crate::core::Refusal;
use crate::error::{ExtendError, InvalidRequest, LeaseTooShort, LockError, ReleaseError};
use crate::lease::LossReason;
use crate::settings::Wait;

/// Several locks at once; see [`Redlock::lock_all`](crate::Redlock::lock_all).
#[derive(Clone, Debug)]
pub struct AllOf {
    pub(crate) resources: Arc<[Arc<[u8]>]>,
}

impl sealed::Sealed for AllOf {}

impl Kind for AllOf {
    type Guard = Guards;

    /// Asks for all locks at the same time. If one is refused, it releases the others, waits for that one alone, and
    /// then asks for the others. So nobody waits while it holds a lock, and there is no deadlock, whatever others do.
    async fn acquire(request: &Request<Self>) -> Result<Guards, LockError> {
        let resources = request.kind.resources.iter();
        let requests: Vec<Request> = resources.map(|name| request.plain(name)).collect();
        if requests.is_empty() {
            return Err(InvalidRequest::NoResources.into());
        }
        for request in &requests {
            request.check()?;
        }
        let mut limits = request.limits()?;
        // The one that was refused last: it is waited for before the others are asked for again.
        let mut wait_for = None;
        loop {
            let (refused, error) = match all(&requests, wait_for, limits.left()).await {
                Ok(guards) => {
                    request.keep(&guards).await?;
                    return Ok(Guards(guards));
                }
                Err(refused) => refused,
            };
            let is_taken = matches!(error, LockError::Taken { .. });
            let is_late = matches!(error, LockError::ValidityUsedUp { .. });
            if let Err(error) = limits.count(error) {
                return Err(requests[refused].name_the_holder(error).await);
            }
            // Those who want the same locks don't come together again.
            if !is_taken || wait_for.is_some() {
                limits.pause().await;
            }
            // The leases last the longest if all locks are asked for at the same time.
            wait_for = (!is_late).then_some(refused);
        }
    }
}

/// Waits for the first of these locks, if there is one, and makes one attempt for each of the others. The error
/// says which lock was refused: none is held then.
async fn all(
    requests: &[Request],
    first: Option<usize>,
    wait: Duration,
) -> Result<Vec<Guard>, (usize, LockError)> {
    let refused = |number: usize| move |error: LockError| (number, error.into_cause());
    let held = match first {
        Some(first) => {
            let request = requests[first].clone().wait(wait);
            Some((
                first,
                request.contend(plainly).await.map_err(refused(first))?,
            ))
        }
        None => None,
    };
    let others = requests.iter().enumerate();
    let others = others.filter(|(number, _)| Some(*number) != first);
    let others = others.map(|(number, request)| async move {
        let request = request.clone().wait(Wait::No);
        let guard = request.contend(plainly).await.map_err(refused(number))?;
        Ok((number, guard))
    });
    let others = join_all(others).await.into_iter();
    let mut all = others.chain(held.map(Ok)).collect::<Result<Vec<_>, _>>()?;
    all.sort_unstable_by_key(|(number, _)| *number);
    for (number, guard) in &all {
        requests[*number]
            .still_has(guard)
            .map_err(refused(*number))?;
    }
    Ok(all.into_iter().map(|(_, guard)| guard).collect())
}

impl Request {
    /// The last of several locks may have taken so long that this one is over by then (S2).
    fn still_has(&self, guard: &Guard) -> Result<(), LockError> {
        if guard.remaining() > self.coordinator.settings.min_validity {
            return Ok(());
        }
        let (_, terms) = self.check()?;
        let claim = guard.state().claim();
        let report = claim.report();
        Err(claim.refused(Refusal::TooLate, report, &self.resource, terms))
    }
}

/// Several locks that are held. Dropping them releases them all in the background.
///
/// It gives access to the [`Guard`] of each lock, in the order in which the resources were named, each once.
#[must_use = "the locks are released as soon as their guards are dropped"]
pub struct Guards(Vec<Guard>);

impl Guards {
    /// How much is left of the lease that ends first.
    pub fn remaining(&self) -> Duration {
        let remaining = self.0.iter().map(Guard::remaining);
        remaining.min().unwrap_or_default()
    }

    /// Whether all of the locks are held.
    pub fn is_valid(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// Makes sure that at least this much is left of each lease: see [`Guard::ensure`].
    ///
    /// # Errors
    ///
    /// [`LeaseTooShort`] if less is left of one of them.
    pub fn ensure(&self, wanted: Duration) -> Result<(), LeaseTooShort> {
        self.0.iter().try_for_each(|guard| guard.ensure(wanted))
    }

    /// Waits until one of the locks is not held any more, and says why: see [`Guard::lost`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing; any number of them can wait.
    pub fn lost(&self) -> impl Future<Output = LossReason> + Send + use<> {
        let lost = select_all(self.0.iter().map(|guard| Box::pin(guard.lost())));
        async move { lost.await.0 }
    }

    /// Extends all leases to this TTL from now: see [`Guard::extend`], also for panics and cancel safety. Returns how
    /// much is then left of the one that ends first.
    ///
    /// # Errors
    ///
    /// Of the first lock that was not extended. Others may have been.
    pub async fn extend(&self, ttl: Duration) -> Result<Duration, ExtendError> {
        let extended = join_all(self.0.iter().map(|guard| guard.extend(ttl))).await;
        extended.into_iter().collect::<Result<Vec<_>, _>>()?;
        Ok(self.remaining())
    }

    /// Releases all locks: see [`Guard::release`], also for panics and cancel safety.
    ///
    /// # Errors
    ///
    /// Of the first lock whose release has an error. All are released.
    pub async fn release(self) -> Result<(), ReleaseError> {
        let released = join_all(self.0.into_iter().map(Guard::release)).await;
        released
            .into_iter()
            .try_for_each(|released| released.map(drop))
    }
}

impl Deref for Guards {
    type Target = [Guard];

    fn deref(&self) -> &[Guard] {
        &self.0
    }
}

impl fmt::Debug for Guards {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.0).finish()
    }
}
