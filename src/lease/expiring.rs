//! The warning that a lease is about to end.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::sleep;

use super::LeaseState;
use crate::settings::timing::SUSPENSION_POLL;

/// Waits until one of the leases is over, or has no more than `margin` left. Uses its own timer,
/// because at that time the monitor is likely to be waiting for masters.
pub(crate) async fn expiring(leases: Vec<Arc<LeaseState>>, margin: Duration) {
    loop {
        let mut changes: FuturesUnordered<_> = leases
            .iter()
            .map(|lease| lease.changed.notified())
            .collect();
        let Some(spare) = time_to_spare(&leases, margin) else {
            return;
        };
        leases.iter().for_each(LeaseState::start_monitor);
        let mut timer = pin!({
            // The caller's executor need not have a timer.
            let runtime = leases[0].claim.background_runtime();
            let _entered = runtime.enter();
            sleep(spare.min(SUSPENSION_POLL))
        });
        poll_fn(|context| {
            // After a suspension, the lease clock has advanced but timers have not.
            let must_recheck = time_to_spare(&leases, margin).is_none()
                || timer.as_mut().poll(context).is_ready()
                || changes.poll_next_unpin(context).is_ready();
            if must_recheck {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
    }
}

/// The time until the shortest lease has only `margin` left. `None` if that point is reached, or
/// any lease is over.
fn time_to_spare(leases: &[Arc<LeaseState>], margin: Duration) -> Option<Duration> {
    leases.iter().try_fold(Duration::MAX, |least, lease| {
        let spare = lease.remaining().saturating_sub(margin);
        (!spare.is_zero() && lease.loss().is_none()).then(|| least.min(spare))
    })
}
