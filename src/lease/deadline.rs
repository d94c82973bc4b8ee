//! Wakes a holder when its lease ends. The holder has a timer of its own for the deadline, so that
//! it stops in time even if the library's thread is stuck (S11). The monitor can report a loss
//! sooner, but the holder does not depend on the monitor.

use std::future::{Future, poll_fn};
use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{LeaseState, LossReason, monitor};
use crate::runtime::clock::Clock;
use crate::runtime::{background, ending};
use crate::settings::timing::SUSPENSION_POLL;

/// Waits until one of the leases is over, or has no more than `margin` left.
pub(crate) async fn expiring(leases: Vec<Arc<LeaseState>>, margin: Duration) {
    let check = || match time_until_margin(&leases, margin) {
        // Sleep for at most `SUSPENSION_POLL`. While the machine is suspended, the lease runs down
        // but tokio's timers stand still, so one long sleep could end too late.
        Some(spare) => ControlFlow::Continue(spare.min(SUSPENSION_POLL)),
        None => ControlFlow::Break(()),
    };
    let changed = || {
        let changes = leases.iter().map(|lease| lease.changed());
        let changes = FuturesUnordered::from_iter(changes);
        changes.into_future()
    };
    if check().is_continue() {
        leases.iter().for_each(monitor::start);
        wait_with_own_timer(&leases[0], check, changed).await;
    }
}

/// The time until the shortest lease has only `margin` left. `None` if that point is reached, or
/// any lease is over.
fn time_until_margin(leases: &[Arc<LeaseState>], margin: Duration) -> Option<Duration> {
    leases.iter().try_fold(Duration::MAX, |least, lease| {
        let spare = lease.remaining().saturating_sub(margin);
        (!spare.is_zero() && lease.loss().is_none()).then(|| least.min(spare))
    })
}

/// Waits until the lease is over, and returns why. The first poll starts the monitor, which from
/// then on notices a loss even while nobody polls. The monitor also notices a deadline that has
/// passed while the machine was suspended, because its timer, unlike tokio's, counts that time.
pub(crate) async fn lost(lease: Arc<LeaseState>) -> LossReason {
    if let Some(loss) = lease.loss() {
        return loss;
    }
    monitor::start(&lease);
    let check = || match lease.expire_if_due() {
        Ok(left) => ControlFlow::Continue(left),
        Err(loss) => ControlFlow::Break(loss),
    };
    wait_with_own_timer(&lease, check, || lease.changed()).await
}

/// A token that is cancelled when the lease is over.
pub(crate) fn lost_token(lease: &Arc<LeaseState>) -> CancellationToken {
    let (token, is_new) = if lease.masters().is_forked() {
        (CancellationToken::new(), false)
    } else {
        lease.cancel_on_end_token()
    };
    if lease.loss().is_some() {
        token.cancel();
    } else if is_new {
        monitor::start(lease);
        // A `CancellationToken` knows nothing of the deadline. So spawn a task that waits for the
        // deadline and then calls `end`, which cancels the token.
        deadline_runtime(lease).spawn(lost(lease.clone()));
    }
    token
}

/// Waits until `check` returns `Break`. `Continue` carries the longest time to sleep before the
/// next check. `check` also runs at each poll, and whenever the future from `changed` completes.
/// The sleep uses a tokio timer of the caller's own, so that it does not depend on the monitor.
pub(super) async fn wait_with_own_timer<T, C: Future>(
    lease: &LeaseState,
    check: impl Fn() -> ControlFlow<T, Duration>,
    changed: impl Fn() -> C,
) -> T {
    loop {
        // Subscribe before the check, so that no change between the two is missed.
        let mut changed = pin!(changed());
        let pause = match check() {
            ControlFlow::Continue(pause) => pause,
            ControlFlow::Break(found) => return found,
        };
        let uses_request_timer = is_in_request_runtime(lease) && has_usable_timer(lease);
        let mut timer = pin!(if uses_request_timer {
            sleep(pause)
        } else {
            let runtime = fallback_runtime(lease);
            let _entered = runtime.enter();
            sleep(pause)
        });
        poll_fn(|context| {
            // A timer panics if it is polled after its runtime has ended. So start again with a new
            // timer if this future has moved to another runtime, or if the runtime has fired the
            // timer while shutting down.
            let must_check = check().is_break()
                || (uses_request_timer && !is_in_request_runtime(lease))
                || timer.is_elapsed()
                || changed.as_mut().poll(context).is_ready()
                || timer.as_mut().poll(context).is_ready();
            if must_check {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
    }
}

/// Whether the current runtime is the one on which the lock was requested. Only that runtime is
/// known to have timers enabled, and tokio offers no way to find out for another one.
fn is_in_request_runtime(lease: &LeaseState) -> bool {
    Handle::try_current().is_ok_and(|current| Some(current.id()) == lease.request_runtime)
}

/// Whether the current runtime's timers can be trusted: the runtime is not shutting down, and no
/// test has paused its clock while the lease runs on real time.
fn has_usable_timer(lease: &LeaseState) -> bool {
    let masters = lease.masters();
    if !matches!(masters.clock, Clock::System) {
        return true;
    }
    // Find out whether the runtime is shutting down. If the tasks of the lock's connections run on
    // this runtime, check whether they have ended: a shutdown drops tasks before it stops timers.
    // That check is cheaper than `is_runtime_ending`, which spawns a task.
    let is_ending = if Some(masters.runtime.id()) == lease.request_runtime {
        masters.have_ended()
    } else {
        ending::is_runtime_ending()
    };
    !is_ending && !masters.clock.is_tokio_paused()
}

/// The runtime for a holder's timer if the timers of the holder's current runtime can't be trusted.
/// The returned runtime has a thread of its own, because the library's usual background thread may
/// be stuck. The usual thread is used only if no second thread can be spawned.
fn fallback_runtime(lease: &LeaseState) -> Handle {
    let spare = match lease.masters().clock {
        Clock::System => background::second_runtime(),
        // Other threads don't see a test's paused clock, so stay on the test's runtime.
        #[cfg(feature = "testing")]
        Clock::Tokio { .. } => is_in_request_runtime(lease).then(Handle::current),
    };
    spare.unwrap_or_else(|| lease.claim.background_runtime())
}

/// The runtime for the task that waits for the deadline on behalf of a `lost_token`. A
/// current-thread runtime won't do, because it may be running no tasks while the program checks the
/// token.
pub(crate) fn deadline_runtime(lease: &LeaseState) -> Handle {
    let masters = lease.masters();
    match masters.runtime.runtime_flavor() {
        RuntimeFlavor::MultiThread if !masters.have_ended() => masters.runtime.clone(),
        _ => fallback_runtime(lease),
    }
}
