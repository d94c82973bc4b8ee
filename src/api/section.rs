//! Runs a *section*, the user's closure, under locks that are already acquired.

use std::fmt;
use std::future::poll_fn;
use std::panic::resume_unwind;
use std::pin::pin;
use std::sync::Arc;

use futures::FutureExt;
use thiserror::Error;
use tracing::Instrument;

use crate::api::finish::finish;
use crate::api::guard::Guard;
use crate::api::handle::LeaseHandle;
use crate::api::several::release_all;
use crate::api::unfinished::{UnfinishedSection, UnreadResult};
use crate::error::report::RoundReport;
use crate::error::{LockError, ReleaseError};
use crate::lease::{LeaseState, LossReason};
use crate::runtime::log::{self, SectionSpan, log, text};
use crate::runtime::sections;

/// Spawns a section on the caller's runtime, and awaits the result. The section's locks must
/// already be held. If the caller drops this future and the section then fails, a warning is
/// logged. `lease` only serves to name the lock in that warning.
pub(crate) async fn spawn_section<T, E>(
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

/// Spawns a section, and returns the section's output. Returns `None` if the task was cancelled.
/// Nobody else can abort the task, so `None` means that the runtime is shutting down.
pub(crate) async fn run_as_task<T: Send + 'static>(
    section: impl Future<Output = T> + Send + 'static,
) -> Option<T> {
    // Run the section inside the caller's tracing span. This crate's clippy configuration disallows
    // `in_current_span`, because entering a span calls the program's tracing subscriber, and the
    // library's own threads must never wait for that (S28). The call is harmless here, because this
    // task runs the program's code on the program's runtime.
    #[allow(clippy::disallowed_methods)]
    let section = section.in_current_span();
    match tokio::spawn(section).await {
        Ok(output) => Some(output),
        Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
        Err(_) => None,
    }
}

/// Runs the section while the locks are held, and then releases the locks.
///
/// On every exit path the section is dropped before the guards, so none of the section's code runs
/// after the release.
pub(crate) async fn run_and_release<F, S>(
    guards: Vec<Guard>,
    section: F,
    finish_on_loss: bool,
) -> Result<S::Output, HoldError<S::Output>>
where
    F: FnOnce(LeaseHandle) -> S,
    S: Future,
{
    let (_span, guards) = lend_span(guards);
    let outcome = run_until_stopped(&guards, section, finish_on_loss).await;
    release_after_section(guards, outcome).await
}

/// Has the warnings about these locks logged inside the caller's span, until the first result is
/// dropped. The guards come second, so that they are released before the span can close (S28).
pub(crate) fn lend_span(guards: Vec<Guard>) -> (Option<SectionSpan>, Vec<Guard>) {
    let span = SectionSpan::current().inspect(|SectionSpan(slot)| {
        for guard in &guards {
            guard.lease_state().telemetry.set_section_span(slot);
        }
    });
    (span, guards)
}

/// Runs the section until the section returns, a lock is lost, or a shutdown or drain stops the
/// section. With `finish_on_loss`, the section runs to its end in all these cases. Does not release
/// the locks.
pub(crate) async fn run_until_stopped<F, S>(
    guards: &[Guard],
    section: F,
    finish_on_loss: bool,
) -> Result<S::Output, HoldError<S::Output>>
where
    F: FnOnce(LeaseHandle) -> S,
    S: Future,
{
    let lease = LeaseHandle::from_guards(guards);
    let activity = guards[0].lease_state().claim().coordinator.activity();
    let unfinished = UnfinishedSection::new(guards);
    let mut was_refused = false;
    let outcome = {
        let mut section = pin!(section(lease.clone()));
        let mut section = poll_fn(|context| {
            let (poll, is_refused) =
                sections::poll_inside(activity, || section.as_mut().poll(context));
            was_refused |= is_refused;
            poll
        });
        tokio::select! {
            // Check for a loss first. If the lease ran out while the process was paused, the
            // section must not be polled again, unless `finish_on_loss` is set.
            biased;
            reason = lease.lost() => if finish_on_loss {
                Err((reason, Some(section.await)))
            } else {
                Err((reason, None))
            },
            // The lock may have been lost during the section's last poll, so check again.
            value = &mut section => match lease.loss() {
                Some(reason) => Err((reason, Some(value))),
                None => Ok(value),
            },
            // `stopping` fires at a shutdown, or when a drain is near its time limit.
            () = activity.stopping.cancelled(), if !finish_on_loss => {
                unfinished.report_shutdown();
                unfinished.disarm();
                return Err(HoldError::Shutdown);
            }
        }
    };
    // A section that was refused a further lock may return that error, with its work half done.
    if was_refused {
        unfinished.report_shutdown();
    }
    match outcome {
        Err((_, None)) => unfinished.disarm(),
        Ok(_) | Err((_, Some(_))) => unfinished.finish(),
    }
    outcome.map_err(|(reason, value)| HoldError::Lost { reason, value })
}

/// Flattens the result of a section, by converting a `HoldError` into the section's error type. If
/// the section has failed and the lock was lost too, returns the section's error. The loss still
/// appears in the log.
pub(crate) fn merge_errors<T, E: From<HoldError>>(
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

/// Releases the locks of a section that has ended. Returns `HoldError::Lost` if the masters'
/// replies show that a lock was lost before the release. If `outcome` is already an error, the
/// locks are released in the background and that error is returned.
pub(crate) async fn release_after_section<T>(
    guards: Vec<Guard>,
    outcome: Result<T, HoldError<T>>,
) -> Result<T, HoldError<T>> {
    let value = match outcome {
        Ok(value) => value,
        Err(error) => {
            let clock = guards[0].lease_state().masters().clock;
            finish(&clock, pin!(async { drop(guards) }), |()| false).await;
            log::wait_after_release(clock, matches!(error, HoldError::Lost { .. })).await;
            return Err(error);
        }
    };
    for error in release_all(guards).await {
        match error {
            ReleaseError::NotHeld { report } => {
                return Err(HoldError::Lost {
                    reason: LossReason::of_release(report),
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

/// Why a section did not run to its end under its lock. `T` is the return type of a section passed
/// to [`Request::hold`](crate::Request::hold).
///
/// To downcast an `anyhow::Error` or a `Box<dyn Error>` to a `HoldError`, name the right `T`: after
/// a `hold` that returns a `u64`, only `downcast_ref::<HoldError<u64>>()` finds the error. The
/// error of [`run`](crate::Request::run) is always a plain `HoldError`.
#[derive(Error)]
#[non_exhaustive]
pub enum HoldError<T = ()> {
    /// The lock was not acquired, so the section did not start.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// The lock was lost before the section had ended. Another holder may have started to work
    /// meanwhile.
    #[error("{}: {reason}", match value {
        Some(_) => "the lock was lost before the section ended",
        None => "the lock was lost, so the section was stopped",
    })]
    Lost {
        /// Why the lock was lost.
        reason: LossReason,
        /// What the section returned; `None` if the section was dropped. From
        /// [`Request::run`](crate::Request::run), `Some(())` means that the section returned `Ok`.
        value: Option<T>,
    },
    /// The section was dropped, and its lock was then released. The cause is a
    /// [shutdown](crate::Redlock::shutdown), or a [drain](crate::Redlock::drain) near its time
    /// limit. A [spawned](crate::Request::run_spawned) section also ends with this error if its
    /// runtime shuts down and cancels the task.
    #[error("the section was stopped by a shutdown")]
    Shutdown,
    /// A job with [`until_success`](crate::Once::until_success) has succeeded, but may run again. A
    /// run is recorded in a key, its *marker*. No quorum had confirmed the marker when one TTL had
    /// passed, or when the lock was lost.
    #[error("the job has succeeded, but no quorum recorded that, so it may run again: {}", report.faults())]
    #[non_exhaustive]
    Unrecorded {
        /// Each master's reply to the last attempt to write the marker.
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

    /// Drops the section's value, so that the error is a plain `HoldError`. Your own error type
    /// then needs only `From<HoldError>`, whatever type the section of
    /// [`hold`](crate::Request::hold) returns:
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

    /// The section's value, if the error is [`Lost`](Self::Lost) and the section has returned.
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
