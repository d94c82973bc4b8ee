//! Distributed locks on Redis or Valkey, by the Redlock algorithm. A lock is held on a majority of
//! independent servers, the *masters*. One server, Sentinel and Cluster work too.
//!
//! In a new program, use [`run`](Request::run). It waits for the lock, keeps it extended, and stops
//! your work if the lock is lost.
//!
//! ```no_run
//! #[tokio::main]
//! async fn main() -> anyhow::Result<()> {
//!     tracing_subscriber::fmt::init();
//!     let builder = redquorum::Builder::from_env()?;
//!     let redlock = builder.key_prefix("lock:").connect().await?;
//!
//!     let updating = redlock.lock("stock:42").run(async |_lease| {
//!         println!("the stock is updated"); // your work, however long it takes
//!         anyhow::Ok(())
//!     });
//!     updating.await
//! }
//! ```
//!
//! A server that has just started may have forgotten locks, so `connect` waits about 11 s for those
//! to expire, and longer behind Sentinel or in a cluster.
//!
//! # API
//!
//! | to | see |
//! |---|---|
//! | read the manual: use, guarantees and operation | [`guide::readme`], [`guide`] |
//! | replace `SET NX` or rslock | [`guide::migrating`] |
//! | configure a client, and connect | [`Builder`], [`Builder::from_env`], [`Builder::connect`] |
//! | request a lock | [`Redlock::lock`], [`Request`] |
//! | run a closure (a *section*) under a lock | [`Request::run`], [`Request::hold`], [`Request::run_spawned`], [`LeaseHandle`] |
//! | skip the work if somebody else has the lock | [`Request::fail_if_busy`], [`LockError::is_busy`] |
//! | hold a lock with a guard | [`Guard`] |
//! | acquire a lock in one place, and release it by name in another | [`NamedLocks`] |
//! | learn that a lock is lost | [`Guard::lost`], [`LossReason`] |
//! | let a lock expire, or limit how long it is held | [`Request::ttl`], [`Request::max_hold`], [`Request::heartbeat`] |
//! | let a store reject the late write of a former holder | [`Request::fenced`], [`FencedGuard`] |
//! | serve waiting requests in order of arrival | [`Request::fair`] |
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
//! | know what runs in the background: threads, `fork`, and the log's queue | [`guide::runtime`] |
//!
//! # Cargo features
//!
//! Cargo enables a dependency's features for the whole program, so some of these features affect
//! your own code too. The manual says [which TLS feature to
//! choose](guide::operations#tls-and-credentials). Whatever you choose, the library makes rustix call
//! the kernel through libc, and makes redis 1.x prefer tokio to smol inside a tokio runtime.
//!
//! - `config` lets [`Builder::from_env`] read the command's config file. It includes `serde`.
//! - `metrics` reports [counters, gauges and histograms](guide::monitoring), which start at zero. A
//!   recorder that you install after `build()` gets the metrics within a second, without the
//!   earlier counts. In a forked child, that second begins at the child's first request.
//! - `serde` adds `Config`, for settings from a source of your own.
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

// On docs.rs, each item shows the feature that it needs.
#![cfg_attr(docsrs, feature(doc_cfg))]
// Only the threads for the log and the metrics may call the program's subscriber or recorder (S28).
#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods))]
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod api;
mod attempt;
mod coordinator;
pub mod core;
mod error;
mod format;
pub mod guide;
mod health;
mod kinds;
mod lease;
mod master;
#[cfg(feature = "metrics")]
mod metrics;
mod recipes;
mod round;
mod runtime;
mod settings;
#[doc(hidden)]
pub mod text;
mod waiting;

#[doc(no_inline)]
pub use tokio_util::sync::CancellationToken;

#[doc(hidden)]
pub use crate::api::admin::overview;
#[cfg(feature = "serde")]
pub use crate::api::config::{Cluster, Config, Sentinel};
#[doc(hidden)]
pub use crate::api::environment;
#[doc(hidden)]
pub use crate::coordinator::events;
#[cfg(feature = "testing")]
#[doc(hidden)]
pub use crate::coordinator::leak_detector::LeakDetector;
#[doc(hidden)]
pub use crate::format::marker;
#[doc(hidden)]
pub use crate::health::clients;
#[cfg(feature = "testing")]
pub use crate::master::MemoryMaster;
/// The version of the redis crate whose clients [`Builder::redis_clients`] takes.
#[doc(no_inline)]
pub use crate::master::client_crate as redis;
#[cfg(feature = "testing")]
#[doc(hidden)]
pub use crate::runtime::simulation;
#[doc(hidden)]
pub use crate::settings::stray;
pub use crate::{
    api::{
        admin::{
            AdminError, HolderInfo, HolderState, LastRuns, LockInfo, LockKind, Origin, RunInfo,
        },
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
    format::origin::RunResult,
    health::{Forecast, Incident, MarkerIncident, MasterStates, Survives},
    lease::{ExtensionFaults, LossReason},
    master::{Credentials, CredentialsRequest, Fault, InvalidUrl, MasterState},
    recipes::{
        by_name::NamedLocks,
        election::{Election, LeaderWatch, Leadership},
        handover::{DetachError, InvalidTicket, Resume, Ticket},
        once::{Once, Outcome, RunHandle},
        permits::{Permits, SomeOf},
    },
    settings::risk::{Risk, UnknownRisk},
    settings::{InvalidRetry, InvalidTime, Retry, Wait},
};
