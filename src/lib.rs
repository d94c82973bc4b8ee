//! Distributed locks by the Redlock algorithm: one lock, held on a majority of
//! N independent Redis or Valkey masters.
//!
//! ```no_run
//! use std::time::Duration;
//! use redquorum::{LockError, Redlock};
//!
//! # async fn doc() -> Result<(), Box<dyn std::error::Error>> {
//! let redlock = Redlock::builder()
//!     .masters(["redis://10.0.0.1", "redis://10.0.0.2", "redis://10.0.0.3"])
//!     .build()?;
//!
//! // Wait for the lock, up to 15 s unless configured otherwise …
//! let lock = redlock.lock("orders:42").ttl(Duration::from_secs(10)).await?;
//! lock.ensure(Duration::from_secs(5))?;
//! // … the critical section …
//! lock.release().await?;
//!
//! // … or for as long as the work takes …
//! let report = redlock.lock("report:daily").hold(|lease| async move {
//!     lease.ensure(Duration::from_secs(1))?;
//!     Ok::<_, redquorum::LeaseTooShort>(7)
//! });
//! report.await??;
//!
//! // … or don't wait.
//! match redlock.lock("report:daily").try_once().await {
//!     Ok(lock) => drop(lock),
//!     Err(LockError::Taken { .. }) => println!("somebody else has it"),
//!     Err(other) => return Err(other.into()),
//! }
//! # Ok(())
//! # }
//! ```
//!
//! | to | see |
//! |---|---|
//! | read how it is used, what it promises, and how to run it | [`guide`] |
//! | configure it | [`Builder`] |
//! | ask for a lock | [`Redlock::lock`], [`Request`] |
//! | use it | [`Guard`] |
//! | keep it, and learn of its loss | [`Request::auto_extend`], [`Guard::lost`], [`LossReason`] |
//! | let a resource refuse the late write of a former owner | [`Request::fenced`], [`FencedGuard`] |
//! | share it: many readers or one writer | [`Request::shared`] |
//! | have at most so many at a time | [`Request::one_of`], [`Permit`] |
//! | lock several resources together | [`Redlock::lock_all`], [`Guards`] |
//! | run a job once though many hosts start it | [`Request::min_hold`] |
//! | see who has a lock | [`Redlock::inspect`], [`Builder::owner`] |
//! | run a section under it | [`Request::hold`], [`LeaseHandle`] |
//! | see how the masters are | [`Redlock::masters`], [`MasterStates`] |
//! | find out why a lock was not taken, extended or released | [`LockError`], [`ExtendError`], [`ReleaseError`], [`HoldError`], each with a [`RoundReport`] |
//! | use it in a program that is not async | [`blocking`] |
//! | test a service that uses it | `MemoryMaster`, with the feature `testing` |
//! | see how it decides | [`core`] |
//!
//! # What it promises
//!
//! While [`Guard::is_valid`] is true, no other client that uses the same masters
//! holds the lock, if clocks run at nearly the same rate and masters don't lose
//! keys while they run. A lock can't stop a write that is already on its way when
//! its lease ends. [Safety](guide::safety) has all assumptions, and what
//! happens when one fails.
//!
//! # Runtime
//!
//! Locks are taken in a tokio runtime of any kind, with its timer and I/O enabled.
//! A [`Redlock`] can be built, cloned and dropped anywhere.
//!
//! The library has a thread of its own (`redquorum`), with connections of its own. On
//! it, locks are extended, their loss is noticed, and releases are repeated that a master
//! has not confirmed. Multi-thread runtimes have connections of their own, over which they
//! take and release locks. So a lock is kept while the caller's runtime is idle, or while a
//! section blocks its thread, and a guard can be dropped outside of any runtime. The
//! thread and its connections are made when they are first needed.

// The links above lead to what the core alone doesn't have.
#![cfg_attr(not(feature = "redis"), allow(rustdoc::broken_intra_doc_links))]

pub mod core;

#[cfg(feature = "redis")]
mod api;
#[cfg(feature = "redis")]
pub mod blocking;
#[cfg(redquorum_break)]
mod broken;
#[cfg(feature = "redis")]
mod coordinator;
#[cfg(feature = "redis")]
mod error;
#[cfg(feature = "redis")]
pub mod guide;
#[cfg(feature = "redis")]
mod kinds;
#[cfg(feature = "redis")]
mod lease;
#[cfg(feature = "redis")]
mod master;
#[cfg(feature = "metrics")]
mod metrics;
#[cfg(feature = "redis")]
mod report;
#[cfg(feature = "redis")]
mod round;
#[cfg(feature = "redis")]
mod runtime;
#[cfg(feature = "redis")]
mod settings;
#[cfg(feature = "redis")]
mod waiting;

#[cfg(feature = "serde")]
pub use crate::api::config::{Cluster, Config, Sentinel};
#[cfg(feature = "testing")]
pub use crate::master::MemoryMaster;
#[cfg(feature = "testing")]
#[doc(hidden)]
pub use crate::runtime::simulation;
#[cfg(feature = "redis")]
pub use crate::{
    api::{
        admin::{AdminError, HolderInfo, HolderState, LockInfo, LockKind},
        builder::{Builder, ConfigError},
        election::{Election, LeaderWatch, Leadership},
        guard::{Guard, Released},
        handover::{DetachError, InvalidTicket, Resume, Ticket},
        inspection::{Holder, Inspection},
        kind::{Fenceable, Fenced, FencedGuard, Kind, Plain, Shared},
        once::{OncePer, Run},
        permit::{OneOf, Permit},
        redlock::Redlock,
        request::Request,
        section::{HoldError, LeaseHandle},
        several::{AllOf, Guards},
        shutdown::ShutdownError,
    },
    core::Vote,
    error::{ExtendError, InvalidRequest, LeaseTooShort, LockError, ReleaseError},
    lease::LossReason,
    master::{Credentials, CredentialsRequest, Fault, InvalidUrl, MasterState, MasterStates},
    report::{MasterReport, RoundReport},
    settings::{InvalidRetry, InvalidTime, Retry, Wait},
};

/// The sample of the README compiles.
#[cfg(all(doctest, feature = "redis"))]
#[doc = include_str!("../README.md")]
struct Readme;
