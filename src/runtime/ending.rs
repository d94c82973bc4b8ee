//! Tells a future that its runtime drops from one that its caller cancels.

use std::future::pending;

use tokio::runtime::Handle;
use tokio::task;

thread_local! {
    /// Has a destructor, and so is gone before each thread-local that was created earlier.
    static WITNESS: Box<()> = Box::new(());
}

/// Lets [`is_thread_ending`] answer for the tasks of a runtime that this thread already keeps.
pub(crate) fn watch_thread() {
    is_thread_ending();
}

/// Whether this thread is dropping its thread-locals.
pub(crate) fn is_thread_ending() -> bool {
    WITNESS.try_with(|_| ()).is_err()
}

/// Whether the destructor that calls this runs because its runtime is ending.
pub(crate) fn is_ending() -> bool {
    let Some(runtime) = current() else {
        // A `LocalSet` that ends with its runtime, as in actix-web, drops its tasks outside of it.
        return task::try_id().is_some();
    };
    // A runtime closes before it drops its tasks, and then cancels each new one at once.
    let probe = runtime.spawn(pending::<()>());
    let is_closed = probe.is_finished();
    probe.abort();
    is_closed
}

fn current() -> Option<Handle> {
    #[cfg(feature = "testing")]
    if let Some(runtimes) = super::simulation::runtimes() {
        return Some(runtimes.caller);
    }
    Handle::try_current().ok()
}
