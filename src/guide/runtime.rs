//! The library's threads, `fork`, and the queues for logs and metrics.
//!
//! # Runtime
//!
//! Locks are acquired in a tokio runtime of any kind, whose timer and I/O must be enabled. A
//! [`Redlock`] can be built, cloned and dropped anywhere.
//!
//! The library has its own thread (`redquorum`) with separate connections. The library's thread
//! extends locks, detects lost locks, and retries unconfirmed releases. So a lock is kept while the
//! caller's runtime is idle or a section blocks its thread, and a guard can be dropped outside of
//! any runtime. Each multi-thread runtime also has its own connections, for acquiring and releasing
//! locks. The library's thread and the connections are created on first use.
//!
//! A holder does not depend on the library's thread to stop in time. A section and [`Guard::lost`]
//! also wake at the deadline, by a timer of the runtime that has requested the lock.
//!
//! Further threads start on first use. The log, the feature `metrics` and the tasks of a
//! credentials provider have one thread each. Another thread runs the timers of callers that have
//! no runtime to rely on. DNS, files, credentials and TLS handshakes use temporary threads, of which
//! up to 16 can hang for one server or file. Under a tight limit on threads, DNS, credentials and
//! TLS wait up to half the [connect timeout](crate::Builder::connect_timeout) for a thread, and the
//! read of a file up to 100 ms.
//! If the system still refuses a thread, a warning or an error names the limit. The library
//! installs no signal handler, panic hook, logger or recorder, and sets no environment variable.
//!
//! On Linux, a process may fork after `build()`; on macOS, a forked child that uses the library may
//! abort. If the process has made requests, call [`settled`](crate::Redlock::settled) first, so that the
//! log's thread holds no mutex of your subscriber. The child opens its own connections. The child's
//! copies of the parent's guards are never valid, and dropping a copy releases nothing. Pass a
//! future that was pending at the fork to [`std::mem::forget`], because dropping the future's tokio
//! timers can hang the child.
//!
//! # Logs and metrics
//!
//! The library queues its log lines and measurements, and separate threads pass them to your
//! subscriber and recorder. If the subscriber or recorder blocks or panics, locks are kept,
//! released and reported lost as usual. Once 32 768 lines or 65 536 measurements are waiting, new
//! entries are dropped, and a warning later says how many. A line keeps its caller's span and
//! scoped subscriber, but gets its time and thread name when it is written. Only the innermost span
//! is entered for a line, so an `EnvFilter` directive for an outer span does not apply.
//! `cargo test` shows the lines only with `--nocapture`.
//!
//! A warning about a section's lock, such as its loss, is inside the span in which the section runs.
//! A guard keeps no span open, so a warning about its lock only names the lock.
//!
//! With `DEBUG` enabled, your own span around a request can close a moment late. With version 0.46
//! of the Sentry crates, your spans lose their parents, so use 0.49 or filter Sentry's layer at
//! `INFO`.
//!
//! A queued line keeps its caller's span open, and a program that exits should not lose its last
//! warnings. So some calls wait for the queue, after their work on the masters:
//!
//! | call | waits for up to | unless |
//! |---|---|---|
//! | a request or `detach` that fails, a job that is skipped, a release, the end of a section | 100 ms | the log has been behind for 100 ms |
//! | a release or section whose lock was lost, [`settled`](crate::Redlock::settled), a shutdown or drain | 1 s | the subscriber or recorder has been stuck for 1 s |
//! | an `atexit` handler | 1 s | one line has taken 100 ms, because your other threads keep running meanwhile |
//!
//! The handler runs when `main` returns or, except on Windows, when the program calls
//! [`exit`](std::process::exit). Other calls never wait, among them a request that succeeds and
//! [`Guard::lost`]. So [call `settled`](crate::guide::monitoring#logs) before you flush your own log.
//! At the level `DEBUG` every lock has lines, so a task that locks in a loop runs at the log's speed.
//!
//! ## What your own threads can still do
//!
//! - **A section that blocks its thread can't be stopped**, for example while it writes to a full
//!   pipe. The lock is still extended. But if the lock is lost, the section goes on until its next
//!   `.await`, so call [`reserve`](crate::LeaseHandle::reserve) right before a write.
//!   The same holds for all sections of a runtime whose workers are all blocked, and that runtime's
//!   requests and releases wait too.
//! - A spawned section enters its caller's span, as your own tasks do. Entering the span can block
//!   if your subscriber logs such entries. The library also asks the subscriber for the current
//!   span, which never blocks with `tracing-subscriber`.
//! - A thread-local recorder of `metrics` is called directly on your thread, because no other
//!   thread can reach the recorder. If the log can't get a thread, lines are written on your thread
//!   too: at the end of a request, and in the waits above except the exit.
//! - The library's thread still calls your wakers and allocator, and rustls and mio if you enable
//!   their logs. If any of these calls blocks, locks are not extended, and the holders stop at the
//!   deadline.
//! - With `panic = "abort"`, any panic ends the process. `tracing_subscriber::fmt` panics if both
//!   its writer and standard error fail, unless you set `log_internal_errors(false)`.
//!
//! [`Guard::lost`]: crate::Guard::lost
//! [`Redlock`]: crate::Redlock
