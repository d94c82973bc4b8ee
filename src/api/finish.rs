//! The end of a call that leaves its caller without a lock. The program may exit right after it.

use std::pin::Pin;

use crate::runtime::clock::Clock;
use crate::runtime::log;
use crate::runtime::receipt::Receipts;

/// Runs a call. Unless its output `has_lock`, then waits a moment until the call's releases are
/// written to the sockets, and the lines so far to the log. The clock is borrowed because every
/// waiting request contains this future.
pub(crate) async fn finish<F: Future>(
    clock: &Clock,
    call: Pin<&mut F>,
    has_lock: impl FnOnce(&F::Output) -> bool,
) -> F::Output {
    let (output, receipts) = Receipts::collect(call).await;
    if !has_lock(&output) {
        receipts.written().await;
        log::catch_up(*clock).await;
    }
    output
}
