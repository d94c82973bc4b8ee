//! A section that runs under a lock.

use std::fmt;
use std::future::Future;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::StreamExt;
use futures::future::Either;
use futures::stream::FuturesUnordered;
use thiserror::Error;
use tokio_util::sync::CancellationToken;

use crate::api::guard::Guard;
use crate::api::several::release_all;
use crate::error::{LeaseTooShort, LockError, ReleaseError};
use crate::lease::{LeaseState, LossReason, expiring};
use crate::report::RoundReport;

/// Runs the section while the lock is held, then releases it.
///
/// On every way out the section is dropped before the guard: nothing of it runs
/// when the lock is released.
pub(crate) async fn hold<F, S>(
    guards: Vec<Guard>,
    section: F,
    finish_on_loss: bool,
) -> Result<S::Output, HoldError<S::Output>>
where
    F: FnOnce(LeaseHandle) -> S,
    S: Future,
{
    let value = supervise(&guards, section, finish_on_loss).await?;
    release(guards, value).await
}

/// Runs the section until it ends, a lock is lost, or a shutdown or drain stops it.
pub(crate) async fn supervise<F, S>(
    guards: &[Guard],
    section: F,
    finish_on_loss: bool,
) -> Result<S::Output, HoldError<S::Output>>
where
    F: FnOnce(LeaseHandle) -> S,
    S: Future,
{
    let lease = LeaseHandle::of_all(guards);
    let activity = &lease.lease.claim().coordinator().activity;
    let ended = {
        let mut section = pin!(section(lease.clone()));
        tokio::select! {
            biased;
            reason = lease.lost() => match finish_on_loss {
                true => Err((reason, Some(section.await))),
                false => Err((reason, None)),
            },
            value = &mut section => match lease.loss() {
                Some(reason) => Err((reason, Some(value))),
                None => Ok(value),
            },
            () = activity.stopping.cancelled(), if !finish_on_loss => {
                activity.stopped.fetch_add(1, Ordering::SeqCst);
                return Err(HoldError::Shutdown);
            }
        }
    };
    ended.map_err(|(reason, value)| HoldError::Lost { reason, value })
}

/// Merges the lock's error into the section's. If both have failed, the section's error stands; the loss is logged anyway.
pub(crate) fn flatten<T, E: From<HoldError>>(
    held: Result<Result<T, E>, HoldError<Result<T, E>>>,
) -> Result<T, E> {
    let error = match held {
        Ok(result) => return result,
        Err(HoldError::Lost { reason, value }) => HoldError::Lost {
            reason,
            value: value.transpose()?.map(drop),
        },
        Err(HoldError::Lock(error)) => HoldError::Lock(error),
        Err(HoldError::Shutdown) => HoldError::Shutdown,
        Err(HoldError::Unrecorded { report }) => HoldError::Unrecorded { report },
    };
    Err(error.into())
}

/// Releases the lock; says if the masters know that it had been lost before the
/// section ended.
pub(crate) async fn release<T>(guards: Vec<Guard>, value: T) -> Result<T, HoldError<T>> {
    for error in release_all(guards).await {
        match error {
            ReleaseError::NotHeld { report } => {
                return Err(HoldError::Lost {
                    reason: LossReason::Gone { report },
                    value: Some(value),
                });
            }
            unconfirmed => tracing::debug!(%unconfirmed, "the release of a section's lock"),
        }
    }
    Ok(value)
}

/// What a section sees of its lock: how long it may rely on it. A handle can't release
/// the lock.
///
/// Clones see the same lease. A handle can outlive the lock, and then says that
/// it was [released](LossReason::Released).
///
/// Under [several locks](crate::Redlock::lock_all), it is valid while all of them are. Its resource and tokens are those of
/// the first; [`each`](Self::each) gives the others.
#[derive(Clone)]
pub struct LeaseHandle {
    lease: Arc<LeaseState>,
    group: Option<Arc<Group>>,
}

/// The leases of a section that holds more than one lock.
struct Group {
    leases: Vec<Arc<LeaseState>>,
    lost_token: OnceLock<CancellationToken>,
}

impl LeaseHandle {
    pub(crate) fn new(lease: Arc<LeaseState>) -> Self {
        Self { lease, group: None }
    }

    fn of_all(guards: &[Guard]) -> Self {
        let group = || Group {
            leases: guards.iter().map(Guard::state).cloned().collect(),
            lost_token: OnceLock::new(),
        };
        Self {
            lease: guards[0].state().clone(),
            group: (guards.len() > 1).then(group).map(Arc::new),
        }
    }

    fn leases(&self) -> impl Iterator<Item = &Arc<LeaseState>> {
        match &self.group {
            Some(group) => group.leases.iter(),
            None => std::slice::from_ref(&self.lease).iter(),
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
    pub fn fencing_token(&self) -> Option<u64> {
        self.lease.fence()
    }

    /// The number of the permit, if the lock is one of [some permits](crate::Request::one_of).
    pub fn permit(&self) -> Option<usize> {
        self.lease.permit()
    }

    /// How much is left of the lease; zero when it is over. An extension may
    /// make it more.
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

    /// Makes sure that at least this much is left of the lease. Call it right before
    /// a step that matters, with the longest time that the step can take.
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
            return Either::Left(self.lease.clone().lost());
        }
        let mut losses: FuturesUnordered<_> =
            self.leases().cloned().map(LeaseState::lost).collect();
        let handle = self.clone();
        Either::Right(std::future::poll_fn(move |context| match handle.loss() {
            // After a pause of the process, the clock knows before any task has run.
            Some(reason) => std::task::Poll::Ready(reason),
            None => losses
                .poll_next_unpin(context)
                .map(|loss| loss.expect("a group has leases")),
        }))
    }

    /// Waits until no more than `margin` is left of the lease, or the lock is lost; see [`Guard::expiring`], also for cancel safety.
    pub fn expiring(&self, margin: Duration) -> impl Future<Output = ()> + Send + use<> {
        expiring(self.leases().cloned().collect(), margin)
    }

    /// Shows that the section is making progress; see [`Guard::beat`].
    pub fn beat(&self) {
        self.leases().for_each(|lease| lease.beat());
    }

    /// A token that is cancelled when the lock is not held any more; see
    /// [`Guard::lost_token`].
    pub fn lost_token(&self) -> CancellationToken {
        let Some(group) = &self.group else {
            return self.lease.lost_token();
        };
        let token = group.lost_token.get_or_init(|| {
            let token = CancellationToken::new();
            let (lost, cancelled) = (self.lost(), token.clone());
            self.lease.claim().lasting_runtime().spawn(async move {
                lost.await;
                cancelled.cancel();
            });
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

/// Why [`Request::hold`](crate::Request::hold) has no value that was made under
/// the lock.
#[derive(Error)]
#[non_exhaustive]
pub enum HoldError<T = ()> {
    /// The lock was not taken; the section was not begun.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// The lock was lost before the section had ended. Another owner may have
    /// begun meanwhile.
    #[error("{}: {reason}", match value {
        Some(_) => "the section ended after its lock was lost",
        None => "the section was stopped, since its lock was lost",
    })]
    Lost {
        /// Why.
        reason: LossReason,
        /// What the section returned; `None` if it was dropped.
        value: Option<T>,
    },
    /// A [shutdown](crate::Redlock::shutdown), or a [drain](crate::Redlock::drain) near its limit, dropped the section, and then released its lock.
    #[error("the section was stopped by a shutdown")]
    Shutdown,
    /// A run [`until_success`](crate::Once::until_success) has succeeded, but no quorum confirmed its marker within one TTL, or
    /// before the lock was lost.
    #[error(
        "the job has succeeded, but no quorum recorded that, so it may run again; check the masters [{report}]"
    )]
    #[non_exhaustive]
    Unrecorded {
        /// What each master said to the last attempt.
        report: RoundReport,
    },
}

impl<T> HoldError<T> {
    /// Whether the section did not start because others hold the lock; see [`LockError::is_busy`].
    pub fn is_busy(&self) -> bool {
        matches!(self, HoldError::Lock(error) if error.is_busy())
    }

    /// What the section returned, if it ended.
    pub fn into_value(self) -> Option<T> {
        match self {
            HoldError::Lock(_) | HoldError::Shutdown | HoldError::Unrecorded { .. } => None,
            HoldError::Lost { value, .. } => value,
        }
    }
}

/// Without the value, whose type need not have it.
impl<T> fmt::Debug for HoldError<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HoldError::Shutdown => f.write_str("Shutdown"),
            HoldError::Unrecorded { report } => f
                .debug_struct("Unrecorded")
                .field("report", report)
                .finish(),
            HoldError::Lock(error) => f.debug_tuple("Lock").field(error).finish(),
            HoldError::Lost { reason, value } => f
                .debug_struct("Lost")
                .field("reason", reason)
                .field("has_value", &value.is_some())
                .finish(),
        }
    }
}
