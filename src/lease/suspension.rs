//! Timers stand still while the machine is suspended, but leases run on (S3). With many leases, one task notices that for all.

use std::sync::Weak;

use tokio::time::{Instant, sleep};

use super::Watches;
use crate::core::Moment;
use crate::timing::{CLOCK_TOLERANCE, SUSPENSION_POLL};

/// Wakes all monitors whenever the lease clock has run ahead of the timers.
pub(super) async fn wake_monitors(watches: Weak<Watches>, now: impl Fn() -> Moment) {
    let mut before = (Instant::now(), now());
    loop {
        sleep(SUSPENSION_POLL).await;
        let Some(watches) = watches.upgrade() else {
            return;
        };
        if now().since(before.1) > before.0.elapsed() + CLOCK_TOLERANCE {
            before = (Instant::now(), now());
            watches.all_changed(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::time::timeout;

    use super::*;
    use crate::core::MasterSet;

    #[tokio::test(start_paused = true)]
    async fn s03_monitors_are_woken_once_after_a_suspension() {
        let (watches, began) = (Arc::new(Watches::default()), Instant::now());
        let watch = watches.begin(&[0].into(), MasterSet::EMPTY);
        let suspended =
            move || u32::from(began.elapsed() > 10 * SUSPENSION_POLL) * 60 * SUSPENSION_POLL;
        let now = move || Moment::from_origin(began.elapsed() + suspended());
        tokio::spawn(wake_monitors(Arc::downgrade(&watches), now));
        timeout(20 * SUSPENSION_POLL, watch.suspects())
            .await
            .unwrap();
        assert_eq!(began.elapsed(), 11 * SUSPENSION_POLL);
        timeout(20 * SUSPENSION_POLL, watch.suspects())
            .await
            .unwrap_err();
    }
}
