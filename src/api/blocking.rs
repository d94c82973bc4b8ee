//! For programs that are not async.
//!
//! ```no_run
//! use std::error::Error;
//! use redquorum::{Redlock, blocking};
//!
//! # fn main() -> Result<(), Box<dyn Error>> {
//! let builder = Redlock::builder().masters(["redis://10.0.0.1"]).key_prefix("lock:");
//! let redlock = blocking::block_on(builder.connect())?;
//!
//! // The lock is extended on the library's own thread, however long the work takes.
//! let report = blocking::run(redlock.lock("report"), |_lease| -> Result<_, Box<dyn Error>> {
//!     Ok(std::fs::read("report.csv")?)
//! })?;
//! blocking::block_on(redlock.settled());
//! # Ok(())
//! # }
//! ```

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake};
use std::thread::{self, Thread};

use crate::runtime::background;
use crate::{HoldError, Kind, LeaseHandle, Request};

/// [`Request::run`] with a plain closure, with the same errors. A closure can't be stopped when its
/// lock is lost, so call [`ensure`](LeaseHandle::ensure) before each step that matters.
///
/// # Panics
///
/// As for [`block_on`].
pub fn run<K: Kind, T, E: From<HoldError>>(
    request: Request<K>,
    section: impl FnOnce(LeaseHandle) -> Result<T, E>,
) -> Result<T, E> {
    block_on(request.run(|lease| async { section(lease) }))
}

/// [`Request::hold`] with a plain closure, with the same errors; otherwise like [`run`].
pub fn hold<K: Kind, T>(
    request: Request<K>,
    section: impl FnOnce(LeaseHandle) -> T,
) -> Result<T, HoldError<T>> {
    block_on(request.hold(|lease| async { section(lease) }))
}

/// Waits for a request, a release, or anything else that this library has you await. It needs no
/// runtime of yours.
///
/// The future is polled on the calling thread, so a section in it may block, call this again, or
/// use a runtime of its own. Its timers, and tasks that it spawns, run on one more thread, which
/// all callers share.
///
/// # Panics
///
/// In a task of a runtime: await it there.
///
/// If the system has no room for that thread, the future is polled outside of any runtime. A request
/// then fails with [`LockError::NoThread`](crate::LockError::NoThread), which names the limit. Calls
/// that are documented to panic outside of a runtime do so.
pub fn block_on<F: IntoFuture>(future: F) -> F::Output {
    let runtime = background::second_runtime();
    let _entered = runtime.as_ref().map(|runtime| {
        // Panics if called from a task. The future itself must run outside this `block_on`, or
        // tokio would forbid its sections to block.
        runtime.block_on(async {});
        runtime.enter()
    });
    let mut future = pin!(future.into_future());
    let thread_waker = Arc::new(ThreadWaker {
        thread: thread::current(),
        is_woken: AtomicBool::new(false),
    });
    let waker = thread_waker.clone().into();
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        while !thread_waker.is_woken.swap(false, Ordering::Acquire) {
            thread::park();
        }
    }
}

/// Wakes one call of [`block_on`]. `unpark` alone is not enough: other code that parks the thread
/// during a poll would consume it.
struct ThreadWaker {
    thread: Thread,
    is_woken: AtomicBool,
}

impl Wake for ThreadWaker {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.thread.unpark();
    }
}
