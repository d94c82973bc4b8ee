//! The configuration values that a builder and a request set.

pub(crate) mod risk;
pub(crate) mod shared;
pub mod stray;
pub(crate) mod timing;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use thiserror::Error;

use crate::core::{
    Backoff, Drift, InvalidBackoff, InvalidTerms, InvalidTtl, Quarantine, Quorum, Terms, Ttl,
};
use crate::settings::risk::Risk;
use crate::settings::shared::ConfiguredMaster;
use crate::settings::timing::{DEFAULT_TTL, DEFAULT_WAIT, SHORT_TIMEOUT};

/// What all requests of one coordinator have in common.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) quorum: Quorum,
    pub(crate) drift: Drift,
    pub(crate) min_validity: Duration,
    pub(crate) ttl: Duration,
    /// `None` is the default, which depends on the request.
    pub(crate) survive_failover: Option<bool>,
    pub(crate) longest_overlap: LongestOverlap,
    pub(crate) restart_quarantine: bool,
    pub(crate) max_pause: Option<Duration>,
    pub(crate) max_ttl: Option<Duration>,
    /// `None` is the default, which depends on the masters.
    pub(crate) wait: Option<Wait>,
    pub(crate) retry: Retry,
    pub(crate) max_hold: Duration,
    pub(crate) master_timeout: Option<Duration>,
    pub(crate) key_prefix: Vec<u8>,
    /// The label in tokens. `None` is the default, which is the program's name.
    pub(crate) owner: Option<String>,
    pub(crate) counter_life: Duration,
    /// Sorted, for comparison with other clients.
    pub(crate) masters: Vec<ConfiguredMaster>,
    pub(crate) accepted_risks: BTreeSet<Risk>,
    pub(crate) only_looks: bool,
}

impl Default for Settings {
    /// The defaults. The quorum is that of a single master until the builder sets it.
    fn default() -> Self {
        Self {
            quorum: Quorum::majority(1).expect("one master is a majority of one"),
            drift: Drift::default(),
            min_validity: Duration::ZERO,
            ttl: DEFAULT_TTL,
            survive_failover: None,
            longest_overlap: LongestOverlap::default(),
            restart_quarantine: true,
            max_pause: None,
            max_ttl: None,
            wait: None,
            retry: Retry::default(),
            max_hold: Duration::MAX,
            master_timeout: None,
            key_prefix: Vec::new(),
            owner: None,
            counter_life: Duration::from_secs(24 * 60 * 60),
            masters: Vec::new(),
            accepted_risks: BTreeSet::new(),
            only_looks: false,
        }
    }
}

impl Settings {
    /// After this time a round goes on without a slow master, if it can.
    pub(crate) fn short_timeout(&self) -> Duration {
        self.master_timeout.unwrap_or(SHORT_TIMEOUT)
    }

    /// How long a round for a lock with this TTL waits for a master that its verdict needs.
    pub(crate) fn long_timeout(&self, ttl: Duration) -> Duration {
        self.master_timeout
            .unwrap_or_else(|| crate::settings::timing::long_timeout(ttl))
    }

    /// A master is *behind* once a command has been unanswered for this long. New attempts would
    /// time out there, so they are held back.
    pub(crate) fn behind_after(&self) -> Duration {
        self.short_timeout().max(timing::LONG_TIMEOUT)
    }

    /// The quarantine of a master that can't fail over. Other masters add their overlap to it.
    pub(crate) fn quarantine(&self) -> Quarantine {
        if self.restart_quarantine {
            Quarantine::of(self.max_ttl.unwrap_or(self.ttl)).with_max_pause(self.max_pause)
        } else {
            Quarantine::OFF
        }
    }

    /// Whether any master is known to be able to fail over, and is quarantined when it does.
    pub(crate) fn can_fail_over(&self) -> bool {
        !self.longest_overlap.get().is_zero()
    }

    /// The setting that makes the quarantine of a lock with this TTL longer than the default.
    pub(crate) fn long_ttl(&self, asked: Duration) -> Option<LongTtl> {
        let (length, setting) = match self.max_ttl {
            Some(longest) => (longest, LongTtl::Max(longest)),
            None if asked > self.ttl => (asked, LongTtl::Asked(asked)),
            None => (self.ttl, LongTtl::Configured(self.ttl)),
        };
        let usual = DEFAULT_TTL + self.longest_overlap.get();
        let is_cut = self.max_pause.is_some_and(|pause| pause <= usual);
        (length > DEFAULT_TTL && !is_cut).then_some(setting)
    }

    pub(crate) fn terms(&self, ttl: Duration) -> Result<Terms, InvalidTime> {
        if let Some(longest) = self.max_ttl.filter(|longest| ttl > *longest) {
            return Err(InvalidTime::TooLong {
                asked: ttl,
                longest,
            });
        }
        let terms = Terms::new(Ttl::new(ttl)?, self.drift, self.min_validity)?;
        Ok(terms)
    }

    /// How long the counter of a fenced lock with this TTL is to live (S16).
    pub(crate) fn counter_life(&self, ttl: Ttl) -> Result<Ttl, InvalidTime> {
        let longest = self.max_ttl.unwrap_or_default().max(ttl.as_duration());
        let least = longest.saturating_mul(2);
        if self.counter_life < least {
            return Err(InvalidTime::CounterLife {
                life: self.counter_life,
                least,
            });
        }
        Ok(Ttl::new(self.counter_life)?)
    }
}

/// A setting that lengthens the quarantine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LongTtl {
    /// The TTL of a request or an extension.
    Asked(Duration),
    /// The builder's `ttl`.
    Configured(Duration),
    /// The builder's `max_ttl`.
    Max(Duration),
}

/// The longest overlap of any master: how long an old primary may keep granting locks after a
/// failover. Connections raise this shared value, because only they can find out that a fixed
/// address has replicas.
#[derive(Clone, Debug, Default)]
pub(crate) struct LongestOverlap(Arc<AtomicU64>);

impl LongestOverlap {
    pub(crate) fn raise(&self, overlap: Duration) {
        self.0
            .fetch_max(overlap.as_millis() as u64, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> Duration {
        Duration::from_millis(self.0.load(Ordering::Relaxed))
    }

    pub(crate) fn default_wait(&self) -> Duration {
        DEFAULT_WAIT + self.get()
    }
}

/// How long a request waits for a lock that is not available at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// The request waits neither for a holder nor through an outage. Like
    /// [`try_once`](crate::Request::try_once), it still tries again after a tie or a broken
    /// connection.
    No,
    /// The request waits for up to this long. An attempt that is under way at the limit is the
    /// last. If none is under way, the request makes one more attempt. On a busy semaphore, that
    /// attempt can take two round trips for each permit.
    For(Duration),
    /// The request waits until it has the lock, however long the masters are down.
    Forever,
}

impl From<Duration> for Wait {
    fn from(duration: Duration) -> Self {
        Wait::For(duration)
    }
}

/// The number of attempts that a request may make, and the backoff between attempts. Each backoff
/// is a random fraction of an upper bound. The bound doubles with each failed attempt, from
/// [`base`](Self::base) up to [`cap`](Self::cap).
///
/// **With [`attempts`](Self::attempts) and a `base` or `cap`, the request keeps to that backoff**,
/// whether the lock is busy or the masters are down:
///
/// ```
/// use std::time::Duration;
///
/// // Gives up after three attempts, with two backoffs of 0 to 200 ms between them.
/// let bound = Duration::from_millis(200);
/// let retry = redquorum::Retry::default().attempts(3).base(bound).cap(bound);
/// ```
///
/// Such a request still joins the lock's queue, and ends a backoff early if no holder is in the way.
/// While the request is behind other requests, all attempts but the last are counted without being
/// sent, so that the request does not overtake the others. The end of the
/// [wait](crate::Request::wait) and the checks for [`max_outage`](crate::Request::max_outage) end a
/// backoff too. A backoff goes on while quarantines alone rule out a quorum.
///
/// Any other waiting request is woken by the release, and polls once a second; with `attempts`
/// alone, each poll is an attempt. It backs off only when no wake-up can help: if there is no
/// quorum, or if the masters [can't wake waiters](crate::guide::servers#permissions). Behind another
/// library's holder, the first waiter polls after each backoff, and at least every 200 ms. It also
/// [watches the key](crate::guide::specification#waiting), so with `attempts` alone, a release or an
/// extension by that holder can cost an attempt.
///
/// A request that does not wait for a holder, such as [`try_once`](crate::Request::try_once),
/// repeats an attempt after a tie or a broken connection. These settings don't limit or space those
/// repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct Retry {
    pub(crate) base: Duration,
    pub(crate) cap: Duration,
    pub(crate) attempts: Option<u32>,
    is_backoff_set: bool,
}

impl Retry {
    /// Sets the upper bound of the first backoff; the default is 5 ms.
    pub fn base(mut self, base: Duration) -> Self {
        self.base = base;
        self.is_backoff_set = true;
        self
    }

    /// Sets the upper bound of the longest backoffs; the default is 250 ms.
    pub fn cap(mut self, cap: Duration) -> Self {
        self.cap = cap;
        self.is_backoff_set = true;
        self
    }

    /// Sets the maximum number of attempts, including the first. By default the number is
    /// unlimited, and only the request's wait ends the attempts.
    ///
    /// **To outlast a restart or failover, limit the request by its wait alone.** A request sleeps
    /// while quarantines alone rule out a quorum. But any other fault can end at any moment, so the
    /// request keeps trying, and can use up a few attempts within a second. That happens if the
    /// quorum needs a master that is down, or a primary that has just become a replica.
    pub fn attempts(mut self, attempts: u32) -> Self {
        self.attempts = Some(attempts);
        self
    }
}

impl Default for Retry {
    fn default() -> Self {
        Self {
            base: Duration::from_millis(5),
            cap: Duration::from_millis(250),
            attempts: None,
            is_backoff_set: false,
        }
    }
}

impl Retry {
    /// Whether the backoff decides when attempts are made; see `waiting/paced.rs`.
    pub(crate) fn is_paced(&self) -> bool {
        self.attempts.is_some() && self.is_backoff_set
    }

    pub(crate) fn backoff(&self) -> Result<Backoff, InvalidRetry> {
        if self.attempts == Some(0) {
            return Err(InvalidRetry::NoAttempts);
        }
        Ok(Backoff::new(self.base, self.cap)?)
    }
}

/// Why a lock can't have this TTL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum InvalidTime {
    /// The TTL is outside the range that Redis accepts.
    #[error(transparent)]
    Ttl(#[from] InvalidTtl),
    /// The counter of a fenced lock would not outlive the lock by long enough
    /// ([`counter_life`](crate::Builder::counter_life)).
    #[error("a counter that lives for {life:?} is too short-lived; give it at least {least:?}")]
    CounterLife {
        /// The configured life of the counter.
        life: Duration,
        /// The minimum: twice the TTL, or twice the `max_ttl` if that is set.
        least: Duration,
    },
    /// The TTL is longer than the configuration allows ([`max_ttl`](crate::Builder::max_ttl)).
    #[error(
        "a TTL of {asked:?} is longer than the configured max_ttl of {longest:?}; use a shorter TTL, or raise max_ttl in all clients first"
    )]
    TooLong {
        /// The TTL that was asked for.
        asked: Duration,
        /// The longest TTL that is allowed.
        longest: Duration,
    },
    /// The TTL is too short: nothing is left after the drift and the minimum validity.
    #[error(transparent)]
    Validity(#[from] InvalidTerms),
}

/// Why a retry policy can't be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum InvalidRetry {
    /// The base of the backoff is zero, or the cap is less than the base.
    #[error(transparent)]
    Backoff(#[from] InvalidBackoff),
    /// Not even one attempt is allowed.
    #[error("at least one attempt must be allowed")]
    NoAttempts,
}
