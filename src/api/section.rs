//! A section that runs under a lock.

use std::fmt;
use std::panic::resume_unwind;
use std::pin::pin;
use std::sync::Arc;

use futures::FutureExt;
use thiserror::Error;
use tracing::Instrument;

use crate::api::guard::Guard;
use crate::api::handle::LeaseHandle;
use crate::api::several::release_all;
use crate::api::unfinished::{UnfinishedSection, UnreadResult};
use crate::error::report::RoundReport;
use crate::error::{LockError, ReleaseError};
use crate::lease::{LeaseState, LossReason};
use crate::runtime::log::{log, text};

/// Spawns a section whose locks are already held on the caller's runtime, and awaits it.
pub(crate) async fn spawn<T, E>(
    lease: Arc<LeaseState>,
    section: impl Future<Output = Result<T, E>> + Send + 'static,
) -> Result<T, E>
where
    T: Send + 'static,
    E: From<HoldError> + Send + 'static,
{
    let section = section.map(|result| UnreadResult::new(lease, result));
    match run_as_task(section).await {
        Some(result) => result.into_result(),
        None => Err(HoldError::Shutdown.into()),
    }
}

/// Spawns a section, and returns its output. `None` means that the runtime is shutting down, because
/// nobody else can abort the task.
pub(crate) async fn run_as_task<T: Send + 'static>(
    section: impl Future<Output = T> + Send + 'static,
) -> Option<T> {
    // The task is the program's own code, and enters its caller's span as the caller would.
    #[allow(clippy::disallowed_methods)]
    let section = section.in_current_span();
    match tokio::spawn(section).await {
        Ok(output) => Some(output),
        Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
        Err(_) => None,
    }
}

/// Runs the section while the lock is held, then releases it.
///
/// On every exit path the section is dropped before the guards, so none of its code runs after the
/// release.
pub(crate) async fn hold<F, S>(
    guards: Vec<Guard>,
    section: F,
    finish_on_loss: bool,
) -> Result<S::Output, HoldError<S::Output>>
where
    F: FnOnce(LeaseHandle) -> S,
    S: Future,
{
    let outcome = supervise(&guards, section, finish_on_loss).await;
    finish(guards, outcome).await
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
    let lease = LeaseHandle::from_guards(guards);
    let activity = guards[0].state().claim().coordinator.activity();
    let unfinished = UnfinishedSection::new(&guards[0]);
    let outcome = {
        let mut section = pin!(section(lease.clone()));
        tokio::select! {
            biased;
            reason = lease.lost() => if finish_on_loss {
                Err((reason, Some(section.await)))
            } else {
                Err((reason, None))
            },
            value = &mut section => match lease.loss() {
                Some(reason) => Err((reason, Some(value))),
                None => Ok(value),
            },
            () = activity.stopping.cancelled(), if !finish_on_loss => {
                unfinished.report_shutdown();
                return Err(HoldError::Shutdown);
            }
        }
    };
    unfinished.disarm();
    outcome.map_err(|(reason, value)| HoldError::Lost { reason, value })
}

/// Merges the lock's error into the section's. If both have failed, the section's error wins; the
/// loss is logged anyway.
pub(crate) fn flatten<T, E: From<HoldError>>(
    held: Result<Result<T, E>, HoldError<Result<T, E>>>,
) -> Result<T, E> {
    match held {
        Ok(result) => result,
        Err(HoldError::Lost {
            value: Some(Err(error)),
            ..
        }) => Err(error),
        Err(error) => Err(error.without_value().into()),
    }
}

/// Releases the locks of a section that has ended. Returns `HoldError::Lost` if the replies show
/// that one was lost before. After a known loss or a shutdown, they are released in the background.
pub(crate) async fn finish<T>(
    guards: Vec<Guard>,
    outcome: Result<T, HoldError<T>>,
) -> Result<T, HoldError<T>> {
    if matches!(outcome, Err(HoldError::Lost { .. })) {
        let coordinator = guards[0].state().claim().coordinator.clone();
        drop(guards);
        coordinator.wait_until_logged().await;
        return outcome;
    }
    let value = outcome?;
    for error in release_all(guards).await {
        match error {
            ReleaseError::NotHeld { report } => {
                return Err(HoldError::Lost {
                    reason: LossReason::Gone { report },
                    value: Some(value),
                });
            }
            unconfirmed => log!(
                DEBUG,
                unconfirmed = text(unconfirmed),
                "the release of a section's lock"
            ),
        }
    }
    Ok(value)
}

/// Why a section did not run to its end under its lock. `T` is the value of a section of
/// [`Request::hold`](crate::Request::hold).
///
/// To get it back from an `anyhow::Error` or a `Box<dyn Error>`, name that type: after a `hold`
/// that returns a `u64`, only `downcast_ref::<HoldError<u64>>()` finds it. The error of
/// [`run`](crate::Request::run) is always a plain `HoldError`.
#[derive(Error)]
#[non_exhaustive]
pub enum HoldError<T = ()> {
    /// The lock was not taken; the section was not begun.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// The lock was lost before the section had ended. Another owner may have
    /// begun meanwhile.
    #[error("{}: {reason}", match value {
        Some(_) => "the lock was lost before the section ended",
        None => "the lock was lost, so the section was stopped",
    })]
    Lost {
        /// Why.
        reason: LossReason,
        /// What the section returned; `None` if it was dropped. From
        /// [`Request::run`](crate::Request::run), `Some(())` means that it returned `Ok`.
        value: Option<T>,
    },
    /// A [shutdown](crate::Redlock::shutdown), or a [drain](crate::Redlock::drain) near its limit,
    /// dropped the section, and then released its lock.
    #[error("the section was stopped by a shutdown")]
    Shutdown,
    /// A run [`until_success`](crate::Once::until_success) has succeeded, but no quorum confirmed
    /// its marker within one TTL, or before the lock was lost.
    #[error("the job has succeeded, but no quorum recorded that, so it may run again: {}", report.faults())]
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

    /// Whether the section did not start, and waiting can't help; see [`LockError::is_permanent`].
    pub fn is_permanent(&self) -> bool {
        matches!(self, HoldError::Lock(error) if error.is_permanent())
    }

    /// Drops the section's value, so that the error is a plain `HoldError`. Your own error type can
    /// then convert from it, whatever the section of [`hold`](crate::Request::hold) returns:
    ///
    /// ```no_run
    /// # use redquorum::{HoldError, Redlock};
    /// async fn count(redlock: &Redlock) -> Result<u64, HoldError> {
    ///     let counting = redlock.lock("stock").hold(async |_lease| 42);
    ///     counting.await.map_err(HoldError::without_value)
    /// }
    /// ```
    pub fn without_value(self) -> HoldError {
        match self {
            HoldError::Lost { reason, value } => HoldError::Lost {
                reason,
                value: value.map(drop),
            },
            HoldError::Lock(error) => HoldError::Lock(error),
            HoldError::Shutdown => HoldError::Shutdown,
            HoldError::Unrecorded { report } => HoldError::Unrecorded { report },
        }
    }

    /// What the section returned, if it ended.
    pub fn into_value(self) -> Option<T> {
        match self {
            HoldError::Lock(_) | HoldError::Shutdown | HoldError::Unrecorded { .. } => None,
            HoldError::Lost { value, .. } => value,
        }
    }
}

/// Omits the value, so that `T` need not implement `Debug`.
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
