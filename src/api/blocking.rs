//! Locks for programs that are not async.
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

/// Like [`Request::run`], with the same errors, but the section is a plain closure. A closure can't
/// be stopped when the lock is lost, so call [`ensure`](LeaseHandle::ensure) before each step that
/// matters.
///
/// ```no_run
/// # use std::time::Duration;
/// # fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
/// redquorum::blocking::run(redlock.lock("import"), |lease| {
///     for batch in 0..100 {
///         lease.ensure(Duration::from_secs(2))?;
///         // … write the batch, with a timeout of two seconds …
///     }
///     anyhow::Ok(())
/// })?;
/// # Ok(())
/// # }
/// ```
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

/// Like [`run`], but the closure may return any type. The errors are those of [`Request::hold`].
///
/// ```no_run
/// # fn count_items() -> u64 { 0 }
/// # fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
/// let items: u64 = redquorum::blocking::hold(redlock.lock("stock"), |_lease| count_items())?;
/// # Ok(())
/// # }
/// ```
pub fn hold<K: Kind, T>(
    request: Request<K>,
    section: impl FnOnce(LeaseHandle) -> T,
) -> Result<T, HoldError<T>> {
    block_on(request.hold(|lease| async { section(lease) }))
}

/// Blocks the calling thread until a request, a release or any other future of this library is
/// ready. You need no runtime of your own.
///
/// ```no_run
/// # use std::time::Duration;
/// # fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
/// use redquorum::blocking::block_on;
///
/// let guard = block_on(redlock.lock("stock:42"))?;
/// block_on(guard.reserve(Duration::from_secs(1)))?;
/// // … update the stock, with a timeout of one second …
/// block_on(guard.release())?;
/// # Ok(())
/// # }
/// ```
///
/// The future is polled on the calling thread, so a section inside the future may block, call
/// `block_on` again, or use its own runtime. The future's timers and spawned tasks run on one extra
/// thread, which all callers share.
///
/// # Panics
///
/// If called from a task of a tokio runtime. Use `.await` there.
///
/// If the system refuses to start the extra thread, the future is polled outside of any runtime. A
/// request then fails with [`LockError::NoThread`](crate::LockError::NoThread), which names the
/// system's limit. Calls that are documented to panic outside of a runtime then panic.
pub fn block_on<F: IntoFuture>(future: F) -> F::Output {
    let runtime = background::second_runtime();
    let _entered = runtime.as_ref().map(|runtime| {
        // This empty `block_on` is only a check: tokio panics here if the caller is an async task.
        // The real future is polled by the loop below. Inside tokio's `block_on`, the user's
        // closure could not block on another future, because tokio panics on a nested `block_on`.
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
/// during a poll would consume the wake-up.
struct ThreadWaker {
    thread: Thread,
    /// Set by each wake-up, and cleared before the next poll. The thread does not park while this
    /// is set.
    is_woken: AtomicBool,
}

impl Wake for ThreadWaker {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.thread.unpark();
    }
}
