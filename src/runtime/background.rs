//! The library's own thread, for work that must continue while the caller's runtime is idle,
//! blocked or gone: extending locks, detecting their loss, and retrying releases.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::thread;

use tokio::runtime::{Builder, Handle};

use crate::runtime::mutex::lock;
use crate::runtime::per_process::PerProcess;

/// A runtime that starts on first use. It is per process, because a forked child has none of its
/// parent's threads.
type LazyRuntime = PerProcess<Mutex<Option<Handle>>>;

/// The runtime of the library's thread, started on first use. `None` if the runtime or the thread
/// can't be created.
pub(crate) fn runtime() -> Option<Handle> {
    static STARTED: LazyRuntime = PerProcess::new();
    get_or_start(&STARTED, "redquorum")
}

/// A second runtime, for the timers and tasks of programs that have none. Their tasks may block,
/// and must not delay extensions.
pub(crate) fn sync_callers_runtime() -> Option<Handle> {
    static STARTED: LazyRuntime = PerProcess::new();
    get_or_start(&STARTED, "redquorum-guest")
}

fn get_or_start(started: &LazyRuntime, name: &str) -> Option<Handle> {
    let mut started = lock(started);
    if started.is_none() {
        *started = start(name);
    }
    started.clone()
}

/// The limit on concurrent DNS lookups. If the name server is down, each lookup blocks a thread
/// beyond its caller's timeout.
const MAX_DNS_LOOKUPS: usize = 16;

fn start(name: &str) -> Option<Handle> {
    let mut builder = Builder::new_current_thread();
    let builder = builder.enable_all().max_blocking_threads(MAX_DNS_LOOKUPS);
    let runtime = builder.build().ok()?;
    let handle = runtime.handle().clone();
    let runtime = Arc::new(Mutex::new(Some(runtime)));
    let driven = runtime.clone();
    let drive = move || {
        if let Some(runtime) = lock(&driven).take() {
            runtime.block_on(pending::<()>());
        }
    };
    let thread = thread::Builder::new().name(name.to_owned());
    if thread.spawn(drive).is_err() {
        // Dropping a runtime in an async context panics.
        lock(&runtime).take()?.shutdown_background();
        return None;
    }
    Some(handle)
}
