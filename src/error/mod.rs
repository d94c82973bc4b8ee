//! The error types: one enum for each operation, with the masters' replies.
//!
//! The rule for all errors of this library: **the message includes the cause, and `source()` never
//! repeats it**. So logging the error alone shows the cause, and printing the whole chain shows
//! nothing twice. Programs should match on the variants and their fields. A message names only the
//! masters with a fault; `report` has all replies.

mod hints;
mod invalid_request;
pub(crate) mod report;

use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;

pub(crate) use self::hints::describe_no_quorum;
use self::hints::{
    describe_holder, describe_not_held, describe_other_data, describe_short_lease,
    describe_unconfirmed, long_quarantine_suffix, loss_suffix,
};
pub use self::invalid_request::InvalidRequest;
use crate::error::report::RoundReport;
use crate::master::Fault;
use crate::runtime::background;
use crate::settings::InvalidTime;
use crate::text::Rounded;

/// Why a request for a lock has failed.
///
/// ```no_run
/// # async fn doc(redlock: redquorum::Redlock) {
/// use redquorum::LockError;
///
/// match redlock.lock("report").await {
///     Ok(guard) => { /* … work under the lock … */ }
///     Err(error) if error.is_busy() => println!("somebody else holds the lock"),
///     Err(error) if error.is_permanent() => eprintln!("retrying can't help: {error}"),
///     Err(LockError::Shutdown) => println!("the process is shutting down"),
///     Err(error) => eprintln!("try again later: {error}"),
/// }
/// # }
/// ```
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum LockError {
    /// A quorum of masters could be reached, but other clients hold the lock on too many masters.
    /// Wait for the lock, or try again later.
    ///
    /// The message says when the holder's key expires if the client has just read the key. For
    /// requests that don't wait, it does so about once a second.
    #[error("{resource:?} is {}", describe_holder(holder.as_deref(), report))]
    Taken {
        /// The resource, as text.
        resource: String,
        /// The [label](crate::Builder::owner) of the holder, or of one of several holders. A
        /// request that does not wait reads the label only if it or its client has set one too, and
        /// never for permits. If a wait ends and the masters show no holder in time, this is the
        /// last label that was seen. In a large semaphore, only a few holders are looked at.
        holder: Option<String>,
        /// How many masters must grant the lock.
        needed: usize,
        /// How long the attempt took.
        elapsed: Duration,
        /// What each master said.
        report: RoundReport,
    },
    /// Too few masters can vote: the others are unreachable, slow, refuse the command, or are in
    /// [quarantine](crate::Builder::restart_quarantine). Check the masters. If the masters started
    /// recently, wait until the quarantine is over.
    #[error("can't lock {resource:?}: {}", describe_no_quorum(report, *needed))]
    NoQuorum {
        /// The resource, as text.
        resource: String,
        /// How many masters must grant the lock.
        needed: usize,
        /// How long the attempt took.
        elapsed: Duration,
        /// What each master said.
        report: RoundReport,
    },
    /// The attempt took so long that no more than [`min_validity`](crate::Builder::min_validity) was
    /// left of the lease by the time a quorum had granted the lock.
    #[error(
        "can't lock {resource:?}: the masters took {}, which left too little of its TTL of {}; find out why they are slow, or raise the TTL",
        Rounded(*elapsed), Rounded(*ttl)
    )]
    ValidityUsedUp {
        /// The resource, as text.
        resource: String,
        /// How many masters must grant the lock.
        needed: usize,
        /// The TTL that was asked for.
        ttl: Duration,
        /// How long the attempt took.
        elapsed: Duration,
        /// What each master said.
        report: RoundReport,
    },
    /// The wait is over. [`cause`](Self::cause) is the last attempt's error.
    #[error("{last}; gave up after {}", Rounded(*waited))]
    WaitedTooLong {
        /// How long the request waited.
        waited: Duration,
        /// How many attempts were made.
        attempts: u32,
        /// The last attempt's error.
        last: Box<LockError>,
    },
    /// The masters or this client are too far behind, so the request was not sent. Up to 65 536
    /// requests of a runtime wait for the load to fall. Each request waits within its own wait, or
    /// for a second if that is longer. Held locks take priority over new requests.
    ///
    /// A new request waits while a quorum has 1 024 unanswered commands each, or 16 384 extensions
    /// are under way or overdue. A request with time to spare also waits while a quorum is a second
    /// behind, and while 1 024 other requests are in their attempts, as on a runtime whose work
    /// blocks. At most 2 048 automatic extensions run at a time, and further extensions start late,
    /// by half of their remaining lease at most.
    ///
    /// If the work under 1 024 locks blocks a runtime for about a TTL, leases still run out before
    /// their work begins. Move such work to `spawn_blocking`, or make fewer requests at a time.
    #[error(
        "overloaded: {waiting} requests are queued, and this one found no room within {}; request or hold fewer locks at a time",
        Rounded(*waited)
    )]
    #[non_exhaustive]
    Overloaded {
        /// How many requests were queued.
        waiting: usize,
        /// How long this request waited.
        waited: Duration,
    },
    /// The resource or an option of the request is invalid; nothing was sent.
    #[error(transparent)]
    Invalid(#[from] InvalidRequest),
    /// The request was polled outside of a tokio runtime; nothing was sent.
    #[error("a lock can only be taken in a tokio runtime")]
    NoRuntime,
    /// The request was made through [`blocking`](crate::blocking), whose thread could not be
    /// started; nothing was sent.
    #[error("{cause}")]
    #[non_exhaustive]
    NoThread {
        /// The system's error, and the limit to raise.
        cause: Arc<str>,
    },
    /// The key holds an application's data on so many masters that no quorum is left. A key counts
    /// as data if it has no expiry, has another type, or is a string of more than 256 bytes. The
    /// key was not changed, and the request failed without using up its wait.
    ///
    /// The key may also be another library's lock: by default, that of redis-py has no expiry. Under
    /// another name, the two libraries would no longer exclude each other.
    #[error("the key of {resource:?} {}", describe_other_data(report))]
    #[non_exhaustive]
    NotALock {
        /// The resource, as text.
        resource: String,
        /// What each master said.
        report: RoundReport,
    },
    /// A [shutdown](crate::Redlock::shutdown) or [drain](crate::Redlock::drain) has begun.
    #[error("no lock is granted after a shutdown has begun")]
    Shutdown,
    /// No quorum of masters confirmed the ticket that was to be [resumed](crate::Redlock::resume).
    #[error(
        "the ticket for {resource:?} has expired, was already resumed, or is for other masters or another key prefix{}; \
         acquire the lock again if the work is still due",
        report.faults_suffix()
    )]
    TicketGone {
        /// The resource, as text.
        resource: String,
        /// What each master said.
        report: RoundReport,
    },
    /// A [job](crate::Once) did not start, because another client began to write the run's
    /// *marker*, the key that records the run, and has not committed the marker. If the other
    /// client has died or was cut off, the job may never have run, and stays blocked until the
    /// marker expires or is [unlocked](crate::Redlock::unlock).
    #[error(
        "the job is blocked: {} left its marker {:?} half-written; check whether the job ran \
         there, and remove the marker with `redquorum unlock`",
        writer.as_deref().unwrap_or("a client").escape_debug(), String::from_utf8_lossy(marker)
    )]
    #[non_exhaustive]
    HalfWritten {
        /// The marker's name, for [`Redlock::find`](crate::Redlock::find).
        marker: Vec<u8>,
        /// The [label](crate::Builder::owner) of the client that wrote the marker, if any.
        writer: Option<String>,
        /// What each master said.
        report: RoundReport,
    },
}

impl LockError {
    /// The last attempt's error: this error, or the error inside `WaitedTooLong`. So
    /// `matches!(error.cause(), LockError::NoQuorum { .. })` detects failing masters, however long
    /// the request waited.
    pub fn cause(&self) -> &LockError {
        match self {
            LockError::WaitedTooLong { last, .. } => last.cause(),
            other => other,
        }
    }

    /// Whether the request failed because another client holds the lock, with or without waiting.
    /// Every other error means that something is wrong with the masters, the load or the request,
    /// or that the process is shutting down.
    pub fn is_busy(&self) -> bool {
        matches!(self.cause(), LockError::Taken { .. })
    }

    /// The outcome of a request, as a label of metrics.
    #[cfg(feature = "metrics")]
    pub(crate) fn label<T>(result: &Result<T, Self>) -> &'static str {
        match result.as_ref().err().map(Self::cause) {
            None => "granted",
            Some(Self::Taken { .. }) => "taken",
            Some(Self::NoQuorum { .. }) => "no_quorum",
            Some(Self::ValidityUsedUp { .. }) => "too_late",
            Some(Self::Overloaded { .. } | Self::NoThread { .. }) => "overloaded",
            Some(Self::NotALock { .. }) => "not_a_lock",
            Some(Self::Shutdown) => "shutdown",
            Some(Self::TicketGone { .. }) => "ticket_gone",
            Some(Self::HalfWritten { .. }) => "half_written",
            Some(_) => "invalid",
        }
    }

    /// The error of a request that is polled outside of a runtime. [`blocking`](crate::blocking)
    /// does that if it can't start its own.
    pub(crate) fn outside_runtime() -> Self {
        match background::second_runtime_failure() {
            Some(cause) => Self::NoThread { cause },
            None => Self::NoRuntime,
        }
    }

    pub(crate) fn cause_mut(&mut self) -> &mut LockError {
        match self {
            LockError::WaitedTooLong { last, .. } => last.cause_mut(),
            other => other,
        }
    }

    /// Replaces the resource in the error, so that it names what the caller asked for and not an
    /// internal lock.
    pub(crate) fn for_resource(mut self, name: &[u8]) -> Self {
        if let LockError::Taken { resource, .. }
        | LockError::NoQuorum { resource, .. }
        | LockError::ValidityUsedUp { resource, .. }
        | LockError::NotALock { resource, .. } = self.cause_mut()
        {
            *resource = as_text(name);
        }
        self
    }

    /// Whether this is `NoQuorum`, and only because of faults that match `is_cause`.
    pub(crate) fn is_due_to(&self, is_cause: impl Fn(&Fault) -> bool) -> bool {
        matches!(self, LockError::NoQuorum { report, needed, .. } if report.has_quorum_despite(*needed, is_cause))
    }

    /// Whether waiting can't help, in which case the request has failed at once. That is so if the
    /// masters lack a permission or a capability, the masters' certificates are not trusted, a key
    /// holds other data, the request is invalid, the request's ticket is gone, or there is no tokio
    /// runtime.
    pub fn is_permanent(&self) -> bool {
        match self.cause() {
            LockError::NoQuorum { report, needed, .. } => {
                !report.has_quorum_despite(*needed, |fault| !fault.is_permanent())
            }
            other => matches!(
                other,
                LockError::NotALock { .. }
                    | LockError::TicketGone { .. }
                    | LockError::Invalid(_)
                    | LockError::NoRuntime
            ),
        }
    }

    /// What each master said in the last attempt, if an attempt was made.
    pub fn report(&self) -> Option<&RoundReport> {
        match self {
            LockError::Taken { report, .. }
            | LockError::NoQuorum { report, .. }
            | LockError::NotALock { report, .. }
            | LockError::TicketGone { report, .. }
            | LockError::HalfWritten { report, .. }
            | LockError::ValidityUsedUp { report, .. } => Some(report),
            LockError::WaitedTooLong { last, .. } => last.report(),
            LockError::Overloaded { .. }
            | LockError::Invalid(_)
            | LockError::NoRuntime
            | LockError::NoThread { .. }
            | LockError::Shutdown => None,
        }
    }
}

/// Why an extension did not renew the lease.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ExtendError {
    /// The lock is not held any more. Either so many masters have lost the token that no quorum is
    /// left, or the lease ended before the masters answered. Stop the critical section. Any keys
    /// that remain are released.
    #[error("the lock is lost{}; stop working under it", loss_suffix(report))]
    Lost {
        /// How long the extension took.
        elapsed: Duration,
        /// What each master said; empty if the lease had ended before the call.
        report: RoundReport,
    },
    /// Too few masters answered to confirm or refuse the extension. The lock is held until its
    /// deadline, and the extension may be tried again until then.
    #[error(
        "can't extend the lock: {}; it is held for another {}, so try again before then{}",
        report.faults(), Rounded(*remaining), long_quarantine_suffix(report)
    )]
    Unknown {
        /// How much is left of the lease.
        remaining: Duration,
        /// How long the extension took.
        elapsed: Duration,
        /// What each master said.
        report: RoundReport,
    },
    /// The TTL can't be used; nothing was sent, and the lease stands.
    #[error(transparent)]
    Invalid(#[from] InvalidTime),
}

#[cfg(feature = "metrics")]
impl ExtendError {
    /// The outcome of an extension, as a label of metrics.
    pub(crate) fn label<T>(result: &Result<T, Self>) -> &'static str {
        match result {
            Ok(_) => "renewed",
            Err(Self::Lost { .. }) => "lost",
            Err(_) => "unknown",
        }
    }
}

/// Why a release could not confirm that the lock was held until then.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ReleaseError {
    /// The lock was not held any more, so the critical section may have overlapped with another
    /// holder's. Either the key had expired, or was deleted or overwritten, on so many masters that
    /// no quorum had the token. Or the lease had ended, and too few masters answered to prove that
    /// nobody else has held the lock since.
    #[error("{}", describe_not_held(report))]
    NotHeld {
        /// What each master said.
        report: RoundReport,
    },
    /// Too few masters answered in the long master timeout, or the release found no key for a
    /// reason that may be harmless: the lease ended while the release was on its way, or the
    /// release was repeated on a new connection. The release is repeated in the background where
    /// needed. On a master that can't be reached, the key stays until its TTL ends.
    #[error("{}", describe_unconfirmed(report))]
    Unconfirmed {
        /// What each master said.
        report: RoundReport,
    },
}

/// Less is left of the lease than was asked for, so don't start the step.
/// [`ensure`](crate::Guard::ensure) only checks the lease; [`reserve`](crate::Guard::reserve)
/// extends the lock first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{}", describe_short_lease(*remaining, *wanted))]
pub struct LeaseTooShort {
    /// The time that is left of the lease.
    pub remaining: Duration,
    /// The time that was asked for.
    pub wanted: Duration,
}

/// The resource as text, cut if it is long.
pub(crate) fn as_text(resource: &[u8]) -> String {
    const LONGEST: usize = 100;
    match resource.len() {
        0..=LONGEST => String::from_utf8_lossy(resource).into_owned(),
        length => {
            let start = String::from_utf8_lossy(&resource[..LONGEST]).into_owned();
            format!("{start}… ({length} bytes)")
        }
    }
}

#[cfg(test)]
mod tests {
    use std::error::Error;

    use super::*;
    use crate::core::{InvalidTtl, Ttl};
    use crate::{ConfigError, HoldError, LossReason};

    #[test]
    fn the_cause_of_an_error_is_said_once() {
        let waited = LockError::WaitedTooLong {
            waited: Duration::ZERO,
            attempts: 1,
            last: LockError::NoRuntime.into(),
        };
        let lost = |value| HoldError::Lost {
            reason: LossReason::Expired,
            value,
        };
        let no_ttl = || -> InvalidTtl { Ttl::new(Duration::ZERO).unwrap_err() };
        let runtime = LockError::NoRuntime.to_string();
        let expired = LossReason::Expired.to_string();
        let errors: [(Box<dyn Error>, _); 4] = [
            (waited.into(), &runtime),
            (lost(None).into(), &expired),
            (lost(Some(())).into(), &expired),
            (ConfigError::MaxTtl(no_ttl()).into(), &no_ttl().to_string()),
        ];
        for (error, cause) in errors {
            assert!(error.to_string().contains(cause), "{error}");
            assert!(error.source().is_none(), "{error}");
        }
    }
}
