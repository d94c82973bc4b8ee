//! Waits until queued reports are delivered; see [`Outbox::flush`](super::outbox::Outbox::flush).
//! Such waits are rare and short, so they poll.

use std::thread;

use tokio::runtime::Handle;
use tokio::time::sleep;

use crate::runtime::clock::Clock;
use crate::settings::timing::FLUSH_POLL;

/// Blocks the thread until `is_flushed`.
pub(crate) fn block_until(mut is_flushed: impl FnMut() -> bool) {
    while !is_flushed() {
        thread::sleep(FLUSH_POLL);
    }
}

/// Waits until `is_flushed`. In a tokio runtime, this needs its timer.
pub(crate) async fn until(clock: Clock, mut is_flushed: impl FnMut() -> bool) {
    // A test's clock may be paused, and must not move for a thread that works in real time.
    if !matches!(clock, Clock::System) || Handle::try_current().is_err() {
        return block_until(is_flushed);
    }
    while !is_flushed() {
        sleep(FLUSH_POLL).await;
    }
}
