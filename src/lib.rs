//! Distributed locks on Redis or Valkey, by the Redlock algorithm. A lock is held on a majority of
//! independent servers, the *masters*. One server, Sentinel and Cluster work too.
//!
//! ```no_run
//! # async fn doc() -> anyhow::Result<()> {
//! // This takes 11 s if the server has just started.
//! let redlock = redquorum::Redlock::builder().masters(["redis://127.0.0.1"]).connect().await?;
//!
//! // Waits for the lock, keeps it while the closure runs, and releases it.
//! redlock.lock("stock:42").hold(async |_lease| println!("the stock is updated")).await?;
//! # Ok(())
//! # }
//! ```
//!
//! # API
//!
//! | to | see |
//! |---|---|
//! | read the manual: use, guarantees and operation | [`guide::readme`], [`guide`] |
//! | replace `SET NX` or rslock | [`guide::migrating`] |
//! | configure a client, and connect | [`Builder`], [`Builder::connect`] |
//! | request a lock | [`Redlock::lock`], [`Request`] |
//! | run a closure (a *section*) under a lock | [`Request::run`], [`Request::hold`], [`Request::run_spawned`], [`LeaseHandle`] |
//! | skip the work if somebody else has the lock | [`Request::fail_if_busy`], [`LockError::is_busy`] |
//! | hold a lock with a guard | [`Guard`] |
//! | keep a lock extended, and learn of its loss | [`Request::auto_extend`], [`Guard::lost`], [`LossReason`] |
//! | let a resource reject the late write of a former holder | [`Request::fenced`], [`FencedGuard`] |
//! | share a lock: many readers or one writer | [`Request::shared`] |
//! | limit the number of holders: a semaphore | [`Request::one_of`], [`Permit`]; [`Request::some_of`], [`Permits`] |
//! | lock several resources together | [`Redlock::lock_all`], [`Guards`] |
//! | handle a message or run a job once, though many hosts try | [`Request::once`], [`Request::once_every`], [`Request::min_hold`] |
//! | elect a leader | [`Redlock::election`], [`Election::repeat`] |
//! | hand a lock to another process | [`Guard::detach`], [`Redlock::resume`] |
//! | end the program | [`Redlock::drain`], [`Redlock::shutdown`] |
//! | see who holds a lock | [`Redlock::inspect`], [`Redlock::list`], [`Builder::owner`] |
//! | check the masters' health, and which incidents locks would survive | [`Redlock::masters`], [`MasterStates`] |
//! | find out why a lock was not acquired, extended or released | [`LockError`], [`ExtendError`], [`ReleaseError`], [`HoldError`], each with a [`RoundReport`] |
//! | use locks in a program that is not async | [`blocking`] |
//! | test a service that uses locks | `MemoryMaster`, with the feature `testing` |
//! | see how the algorithm decides | [`core`] |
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
//! no runtime to rely on. DNS, files, credentials and TLS handshakes use temporary threads. Under a
//! tight limit on threads, DNS, credentials and TLS wait up to half the [connect
//! timeout](Builder::connect_timeout) for a thread. If the system still refuses a thread, a warning
//! or an error names the limit. The library installs no signal handler, panic hook, logger or
//! recorder, and sets no environment variable.
//!
//! On Linux, a process may fork after `build()`; on macOS, a forked child that uses the library may
//! abort. If the process has made requests, call [`settled`](Redlock::settled) first, so that the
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
//! A queued line keeps its caller's span open, and a program that exits should not lose its last
//! warnings. So some calls wait for the queue, after their work on the masters:
//!
//! | call | waits for up to | unless |
//! |---|---|---|
//! | a request or `detach` that fails, a job that is skipped, a release, the end of a section | 100 ms | the log has been behind for 100 ms |
//! | a release or section whose lock was lost, [`settled`](Redlock::settled), a shutdown or drain | 1 s | the subscriber or recorder has been stuck for 1 s |
//! | an `atexit` handler | 1 s | one line has taken 100 ms, because your other threads keep running meanwhile |
//!
//! The handler runs when `main` returns or, except on Windows, when the program calls
//! [`exit`](std::process::exit). Other calls never wait, among them a request that succeeds and
//! [`Guard::lost`]. So [call `settled`](guide::monitoring#logs) before you flush your own log.
//! At the level `DEBUG` every lock has lines, so a task that locks in a loop runs at the log's speed.
//!
//! ## What your own threads can still do
//!
//! - **A section that blocks its thread can't be stopped**, for example while it writes to a full
//!   pipe. The lock is still extended, up to `max_hold`. But if the lock is lost, the section goes
//!   on until its next `.await`, so call [`reserve`](LeaseHandle::reserve) right before a write.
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
//! # Cargo features
//!
//! Cargo enables a dependency's features for the whole program, so some of these features affect
//! your own code too. The manual says [which TLS feature to
//! choose](guide::operations#tls-and-credentials).
//!
//! - `redis` is the default; without the feature, only [`core`] is left. The feature makes rustix
//!   call the kernel through libc, and makes redis 1.x prefer tokio to smol inside a tokio runtime.
//! - `metrics` reports [counters, gauges and histograms](guide::monitoring), which start at zero. A
//!   recorder that you install after `build()` gets the metrics within a second, without the
//!   earlier counts. In a forked child, that second begins at the child's first request.
//! - `serde` adds `Config`, for settings from a file.
//! - `testing` adds in-memory masters.
//! - `tls-native-tls` trusts the system's certificate authorities, and with OpenSSL also the
//!   authorities in `SSL_CERT_FILE`.
//! - `tls-rustls-no-provider` trusts the system's authorities, or the authorities in
//!   `SSL_CERT_FILE`. The library uses the crypto provider that you install before the first TLS
//!   connection, or else the only provider that rustls was built with. Otherwise requests fail with
//!   a permanent error. TLS 1.2 needs the feature `tls12` of rustls. Mozilla's authorities and
//!   `#insecure` need the features `tls-rustls-webpki-roots` and `tls-rustls-insecure` of redis
//!   1.x.
//! - `tls-rustls` also makes `ring` the default provider, unless you install a provider first. The
//!   feature enables TLS 1.2 in rustls, and `#insecure` in all URLs of redis 1.x.
//! - `tls-rustls-webpki-roots` does the same, and makes all connections of redis 1.x trust
//!   Mozilla's authorities as of the build, instead of the system's.
//!
//! If the program aborts on panics, install a provider whenever rustls has the feature
//! `custom-provider` or overrides `tls-native-tls`. In those builds, the library notices a missing
//! provider only by catching the panic of rustls.

// The links above point to items that need the `redis` feature.
#![cfg_attr(not(feature = "redis"), allow(rustdoc::broken_intra_doc_links))]
// On docs.rs, each item shows the feature that it needs, except the default feature.
#![cfg_attr(docsrs, feature(doc_cfg), doc(auto_cfg(hide(feature = "redis"))))]
// Only the threads for the log and the metrics may call the program's subscriber or recorder (S28).
#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods))]
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

pub mod core;

#[cfg(feature = "redis")]
mod api;
#[cfg(feature = "redis")]
mod attempt;
#[cfg(feature = "redis")]
mod coordinator;
#[cfg(feature = "redis")]
mod error;
#[cfg(feature = "redis")]
mod format;
#[cfg(feature = "redis")]
pub mod guide;
#[cfg(feature = "redis")]
mod health;
#[cfg(feature = "redis")]
mod kinds;
#[cfg(feature = "redis")]
mod lease;
#[cfg(feature = "redis")]
mod master;
#[cfg(feature = "metrics")]
mod metrics;
#[cfg(feature = "redis")]
mod recipes;
#[cfg(feature = "redis")]
mod round;
#[cfg(feature = "redis")]
mod runtime;
#[cfg(feature = "redis")]
mod settings;
#[cfg(feature = "redis")]
mod waiting;

#[cfg(feature = "redis")]
#[doc(no_inline)]
pub use tokio_util::sync::CancellationToken;

#[cfg(feature = "redis")]
#[doc(hidden)]
pub use crate::api::admin::overview;
#[cfg(feature = "serde")]
pub use crate::api::config::{Cluster, Config, Sentinel};
#[cfg(feature = "redis")]
#[doc(hidden)]
pub use crate::coordinator::events;
#[cfg(feature = "testing")]
#[doc(hidden)]
pub use crate::coordinator::leak_detector::LeakDetector;
#[cfg(feature = "redis")]
#[doc(hidden)]
pub use crate::format::marker;
#[cfg(feature = "redis")]
#[doc(hidden)]
pub use crate::health::clients;
#[cfg(feature = "testing")]
pub use crate::master::MemoryMaster;
/// The version of the redis crate whose clients [`Builder::redis_clients`] takes.
#[cfg(feature = "redis")]
#[doc(no_inline)]
pub use crate::master::client_crate as redis;
#[cfg(feature = "redis")]
#[allow(deprecated)]
pub use crate::recipes::once::{OncePer, Run};
#[cfg(feature = "testing")]
#[doc(hidden)]
pub use crate::runtime::simulation;
#[cfg(feature = "redis")]
pub use crate::{
    api::{
        admin::{AdminError, HolderInfo, HolderState, LockInfo, LockKind},
        blocking,
        builder::{Builder, ConfigError},
        connect::ConnectError,
        guard::{Guard, Released},
        handle::LeaseHandle,
        inspection::{Holder, Inspection},
        kind::{Fenceable, Fenced, FencedGuard, Kind, Plain, Shared},
        permit::{OneOf, Permit},
        redlock::Redlock,
        request::Request,
        section::HoldError,
        several::{AllOf, Guards},
        shutdown::ShutdownError,
    },
    core::Vote,
    error::report::{MasterReport, RoundReport},
    error::{ExtendError, InvalidRequest, LeaseTooShort, LockError, ReleaseError},
    health::{Forecast, Incident, MarkerIncident, MasterStates, Survives},
    lease::{ExtensionFaults, LossReason},
    master::{Credentials, CredentialsRequest, Fault, InvalidUrl, MasterState},
    recipes::{
        election::{Election, LeaderWatch, Leadership},
        handover::{DetachError, InvalidTicket, Resume, Ticket},
        once::{Once, Outcome, RunHandle},
        permits::{Permits, SomeOf},
    },
    settings::{InvalidRetry, InvalidTime, Retry, Wait},
};
