//! For programs that are not async: everything that is awaited can be waited for.
//!
//! ```no_run
//! use std::time::Duration;
//! use redquorum::Redlock;
//! use redquorum::blocking::block_on;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let redlock = Redlock::builder().masters(["redis://10.0.0.1"]).key_prefix("lock:").build()?;
//!
//! // It is extended on the library's own thread, however long the work takes.
//! let lock = block_on(redlock.lock("report:daily").auto_extend())?;
//! std::thread::sleep(Duration::from_secs(60)); // … the work …
//! lock.ensure(Duration::from_secs(1))?;
//! block_on(lock.release())?;
//! # Ok(())
//! # }
//! ```

use std::future::IntoFuture;

use crate::runtime::background;

/// Waits for a request, a release, or anything else that this library has you await. It needs no runtime of yours.
///
/// # Panics
///
/// In async code: await it there. Also if the system has no room for one more thread.
pub fn block_on<F: IntoFuture>(future: F) -> F::Output {
    let runtime = background::runtime().expect("there is room for the library's thread");
    runtime.block_on(future.into_future())
}
