//! Limits the memory of a process that makes very many requests while the masters hang.
//!
//! During a hang, each attempt would only time out. And a request needs three times as much memory
//! once it has begun to make attempts. So new requests wait here, in order of arrival, until a
//! quorum answers again. In the last second of its wait a request makes attempts anyway, so that
//! its error reports the real state of the masters.

use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};

use super::admission::MAX_WAITING;
use super::progress::WaitProgress;
use crate::coordinator::{Coordinator, Masters};
use crate::master::Fault;
use crate::runtime::activity::Activity;
use crate::settings::timing::{ADMISSION_SILENCE, LONG_TIMEOUT};

/// New requests are delayed during a hang only if the number of pending requests plus live guards
/// exceeds this threshold. The number covers one `Redlock` and its clones in this process.
const DELAY_THRESHOLD: usize = 1_024;

/// Once the hang is over, the waiting requests are let go in batches of this size.
const WAKE_BATCH_SIZE: usize = 256;

/// Delays a new request while the masters hang, if there are very many requests. Returns when the
/// request should make its first attempt, which is normally at once. Nothing has been sent, so
/// dropping the future leaves nothing behind.
pub(crate) async fn delay_during_hang(
    coordinator: &Coordinator,
    activity: &Activity,
    progress: &WaitProgress,
) {
    if activity.users.len() <= DELAY_THRESHOLD {
        return;
    }
    let Ok(runtime) = Handle::try_current() else {
        return;
    };
    let masters = coordinator.masters(&runtime);
    let longest_delay = progress.left().saturating_sub(LONG_TIMEOUT);
    // A request with an attempt limit or a `max_outage` must not wait here. It has to make attempts
    // to reach either limit.
    let needs_attempts =
        progress.limits.has_attempt_limit() || progress.limits.max_outage.is_some();
    let must_wait = masters.hang_gate.waiting() > 0 || is_quorum_hung(&masters);
    if longest_delay.is_zero() || needs_attempts || !must_wait {
        return;
    }
    #[cfg(feature = "metrics")]
    let _waiting_gauge = crate::metrics::GaugeGuard::waiting();
    let watched = Arc::downgrade(&masters);
    // While requests wait, the gate calls `room` periodically to learn how many it may wake.
    let room = move |_| match watched.upgrade() {
        Some(masters) if is_quorum_hung(&masters) => 0,
        _ => WAKE_BATCH_SIZE,
    };
    let gate = &masters.hang_gate;
    if let Some(woken) = gate.join(Instant::now(), MAX_WAITING, &masters.runtime, room) {
        let _ = Box::pin(timeout(longest_delay, woken)).await;
    }
}

/// Whether so many masters hang that the others make no quorum. A master that is down does not
/// count, because the cause may be permanent, such as a wrong password, and a request must report
/// that at once.
fn is_quorum_hung(masters: &Masters) -> bool {
    let hung = masters.all.iter().filter(|master| {
        !master.is_catching_up(ADMISSION_SILENCE)
            && matches!(master.outage(), Some(Fault::Silent { .. }))
    });
    masters.settings.quorum.is_blocked_by(hung.count())
}
