//! A request for a lock: its options, their validation, and the setup of the acquired lock.

use std::fmt;
use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use tokio::runtime::Handle;

use crate::api::guard::Guard;
use crate::api::kind::{Fenceable, Kind, Plain, Shared};
use crate::api::permit::OneOf;
use crate::coordinator::Coordinator;
use crate::core::{Terms, Ttl, is_helper_key};
use crate::error::{InvalidRequest, LockError, as_text};
use crate::lease::target::Target;
use crate::lease::{lengthen_to_min_hold, monitor, telemetry};
use crate::runtime::activity::Activity;
use crate::runtime::log::{self, in_span, text};
use crate::settings::timing::SHORTEST_HEARTBEAT;
use crate::settings::{InvalidTime, Retry, SurviveFailover, Wait};
use crate::waiting::progress::{Failure, WaitProgress};
use crate::waiting::{self, Contender, WaitLimits, explain_refusal, hang};

/// The maximum length of a key in bytes. All commands to a master share one connection, so a name
/// of 16 MiB makes nine of ten other locks fail for seconds.
const LONGEST_KEY: usize = 8 * 1024;

/// A request for a lock, made by [`Redlock::lock`](crate::Redlock::lock).
///
/// Call [`run`](Self::run) or [`run_spawned`](Self::run_spawned) with a section, or await it for a
/// guard. It waits for the lock within its [wait](Self::wait) and [retry](Self::retry);
/// [`try_once`](Self::try_once) does not wait.
///
/// # Errors
///
/// [`LockError::is_busy`] tells a lock that others hold from every other failure.
///
/// | variant of [`LockError`] | when |
/// |---|---|
/// | `Taken` | others hold it, and there is no waiting or no attempt left |
/// | `NoQuorum` | so many masters have no vote that no quorum is left, and there is no waiting or no attempt left; or they came up too lately to vote within the wait; or that has lasted for [`max_outage`](Self::max_outage); or [waiting can't help](LockError::is_permanent) |
/// | `ValidityUsedUp` | the masters took so long that nothing is left of the TTL, and there is no waiting or no attempt left |
/// | `WaitedTooLong` | the wait is over; its [cause](LockError::cause) is what the last attempt came to, or `Taken` if the wait ended before the masters had answered that attempt, and the lock was busy until then |
/// | `NotALock` | the key holds an application's data |
/// | `Overloaded` | the process asks for more than the masters can serve; nothing was sent |
/// | `Invalid` | the request can't be served by any attempt; nothing was sent |
/// | `Shutdown` | a [shutdown](crate::Redlock::shutdown) or [drain](crate::Redlock::drain) has begun |
/// | `NoRuntime` | it was polled outside of a tokio runtime; nothing was sent |
/// | `NoThread` | the system has no thread or file to spare for [`blocking`](crate::blocking); nothing was sent |
///
/// # Cancel safety
///
/// The future can be dropped at any time: what it may have set is released on
/// all masters in the background.
#[must_use = "a request does nothing until it is awaited"]
pub struct Request<K = Plain> {
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) resource: Arc<[u8]>,
    pub(crate) options: Options,
    pub(crate) kind: K,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    pub(crate) ttl: Duration,
    survive_failover: SurviveFailover,
    pub(crate) wait: Option<Wait>,
    pub(crate) retry: Retry,
    max_outage: Option<Duration>,
    auto_extend: bool,
    max_hold: Duration,
    /// The heartbeat timeout, or [`Duration::MAX`] if the request needs no heartbeat.
    heartbeat: Duration,
    pub(crate) min_hold: Duration,
    pub(crate) finish_on_loss: bool,
    /// A leader holds for ever on purpose, so its age is not reported, and its token is marked.
    pub(crate) is_leader: bool,
}

impl Request {
    pub(crate) fn new(coordinator: Arc<Coordinator>, resource: &[u8]) -> Self {
        let settings = &coordinator.settings;
        Self {
            resource: resource.into(),
            options: Options {
                ttl: settings.ttl,
                survive_failover: settings.survive_failover,
                wait: settings.wait,
                retry: settings.retry,
                max_outage: None,
                auto_extend: false,
                max_hold: settings.max_hold,
                heartbeat: Duration::MAX,
                min_hold: Duration::ZERO,
                finish_on_loss: false,
                is_leader: false,
            },
            kind: Plain,
            coordinator,
        }
    }

    /// Asks for a share of the lock: any number of clients can have one at the same time, and
    /// nobody can have the lock [alone](crate::Redlock::lock) meanwhile. It is the read side of a
    /// read-write lock; a plain lock is the write side.
    ///
    /// A share is a lock of its own: it has its own TTL, and is extended, lost and released by
    /// itself. If others wait for the lock, new requests for a share wait behind them. So nobody
    /// has to wait for ever while shares come and go.
    ///
    /// Before the deadline, the loss of a share is noticed only when it is next extended. A share
    /// can't be turned into a lock of one's own. A task that has a share and asks for another one
    /// may wait for ever, if somebody who wants the lock alone waits in between.
    ///
    /// Other Redlock libraries know no shares. They exclude them and are excluded, because both use
    /// the same key.
    #[doc(alias("rwlock", "read_lock"))]
    pub fn shared(self) -> Request<Shared> {
        self.of_kind(Shared)
    }

    /// Asks for one of `permits` permits: at most that many clients have one at the same time. The
    /// [`Permit`](crate::Permit) has a number, which nobody else has meanwhile.
    ///
    /// Each permit is a lock of its own. Permit 3 of `gpu` is the lock `{gpu}:permit:3`. All
    /// clients must ask for the same number of permits. There may be 1 to 1 024.
    ///
    /// If all permits are taken, requests wait in order of arrival, and any release wakes the first
    /// of them.
    #[doc(alias = "semaphore")]
    pub fn one_of(self, permits: usize) -> Request<OneOf> {
        self.of_kind(OneOf { permits })
    }
}

impl<K: Fenceable> Request<K> {
    /// Asks for a lock with a [fencing token](crate::FencedGuard::fencing_token): a
    /// number that is greater for each later owner. With it, the protected resource
    /// can refuse the late write of a former owner.
    ///
    /// Each master counts the acquisitions of the resource, in the command that takes
    /// the lock. That takes one round trip if the counters of a quorum agree, as they
    /// do while masters are healthy, and otherwise two. The counters are keys beside
    /// the lock's (`{orders:42}:fence`), and live for
    /// [`counter_life`](crate::Builder::counter_life) after their last use. A counter
    /// that is lost, or rolled back, continues from its server's clock.
    ///
    /// All clients that write to the resource must ask for it: a lock that is not
    /// fenced is not counted.
    ///
    /// Of [several resources](crate::Redlock::lock_all), each has a [token of its
    /// own](crate::Guards::fencing_token).
    ///
    /// On a sharded server under [`masters`](crate::Builder::masters), a name with a `}` but no
    /// hash tag can't be fenced.
    pub fn fenced(self) -> Request<K::Fenced> {
        let kind = self.kind.fenced();
        self.of_kind(kind)
    }
}

impl<K: Kind> Request<K> {
    /// The time to live of the lock's keys, in whole milliseconds; the rest is
    /// cut off. The lock is valid for this time, less the time that it took to take
    /// the lock, less the drift.
    ///
    /// **For "my work may take this long", use [`auto_extend`](Self::auto_extend) with
    /// [`max_hold`](Self::max_hold) instead.** With a TTL of an hour, a crashed holder blocks
    /// others for an hour, and so does a server that has just started. For work that can't be
    /// stopped, [set the long TTL on the builder](crate::guide::one_server#work-that-cant-be-stopped).
    ///
    /// If it is longer than the TTL of any client's builder, [set
    /// `max_ttl`](crate::guide::operations#different-ttls). A lock with a TTL above 10 s is watched
    /// on the library's thread after 250 ms, so that it is reclaimed after a master's restart.
    ///
    /// Setting a TTL turns the default of [`survive_failover`](Self::survive_failover) off.
    #[doc(alias("expiry", "lease_time"))]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.options.ttl = ttl;
        self.options.survive_failover.is_ttl_set = true;
        self
    }

    /// Overrides [`Builder::survive_failover`](crate::Builder::survive_failover) for this lock.
    pub fn survive_failover(mut self, on: bool) -> Self {
        self.options.survive_failover.chosen = Some(on);
        self
    }

    /// Gives up with [`LockError::NoQuorum`] once no quorum of masters has voted for this long. The
    /// request still waits for a holder within its [wait](Self::wait). By default it waits through
    /// an outage too.
    ///
    /// In an outage, too many masters are unreachable, don't answer, refuse writes, or are in
    /// quarantine. It lasts from the start of an attempt that finds no quorum until one finds a
    /// quorum, so outages less than 2 s apart may count as one. If a quarantine will outlast the
    /// limit, the request fails at once.
    ///
    /// Any time is allowed. Even with zero, an attempt waits for slow masters within the long
    /// [master timeout](crate::Builder::master_timeout), 1 s by default, and is repeated once if
    /// its connection breaks.
    ///
    /// The attempt that is under way at the limit is finished. A request that is waiting for a
    /// holder may take 2 s and another attempt to notice the outage. For that, a process makes one
    /// more attempt a second for each lock that such requests wait for.
    ///
    /// **Work without the lock can overlap with a holder's**, because other clients may still reach
    /// the masters.
    ///
    /// ```
    /// use std::time::Duration;
    /// use redquorum::{Guard, LockError, Redlock};
    ///
    /// /// Returns `None` if the caller is to rebuild the cache without the lock.
    /// async fn lock_cache(redlock: &Redlock) -> Result<Option<Guard>, LockError> {
    ///     match redlock.lock("cache").auto_extend().max_outage(Duration::from_millis(200)).await {
    ///         Ok(guard) => Ok(Some(guard)),
    ///         Err(error) if matches!(error.cause(), LockError::NoQuorum { .. }) => Ok(None),
    ///         Err(error) => Err(error),
    ///     }
    /// }
    /// ```
    pub fn max_outage(mut self, longest: Duration) -> Self {
        self.options.max_outage = Some(longest);
        self
    }

    /// How many attempts there may be, and how to pause between them; see [`Retry`].
    #[doc(alias = "set_retry")]
    pub fn retry(mut self, retry: Retry) -> Self {
        self.options.retry = retry;
        self
    }

    /// Extends the lock to its [TTL](Self::ttl) again and again, in the
    /// background, until it is released, dropped, lost, or held for
    /// [`max_hold`](Self::max_hold), **which is one hour by default**.
    ///
    /// The lock is extended after each third of the TTL, but at most nine times a
    /// second. With a TTL under 200 ms or so, it is extended when four sevenths of the
    /// lease are over. If too few masters answer, the extension is tried again after
    /// short random pauses, until the old deadline. If the lock is lost all the same,
    /// [`Guard::lost`] reports it.
    ///
    /// The library's own thread does this. So the lock
    /// is kept while the caller's runtime is idle, or a section blocks its thread.
    #[doc(alias("watchdog", "auto_renew", "keep_alive"))]
    pub fn auto_extend(mut self) -> Self {
        self.options.auto_extend = true;
        self
    }

    /// For how long the lock is extended [automatically](Self::auto_extend); the
    /// default is the builder's, an hour. **A lease for the life of a process needs
    /// [`Duration::MAX`]**, which is for ever.
    ///
    /// After this time no extension is sent. The lock ends up to one TTL later, with
    /// the reason [`MaxHold`](crate::LossReason::MaxHold). So a section that hangs does
    /// not keep the others waiting for ever. Without automatic extension this has no
    /// effect.
    ///
    /// **It is no time limit: with `max_hold` of 1 s, the lock still lasts for its TTL of 10 s.** For
    /// a lock that ends sooner, set a short [`ttl`](Self::ttl) too.
    pub fn max_hold(mut self, longest: Duration) -> Self {
        self.options.max_hold = longest;
        self
    }

    /// Extends the lock [automatically](Self::auto_extend), but only while the last
    /// [`beat`](Guard::beat) is less than `timeout` ago. The acquisition is the first beat. The
    /// timeout must be at least 10 ms; by default no beat is needed.
    ///
    /// Extensions run on the library's own thread, so a holder that hangs, or whose whole runtime
    /// is blocked, would keep its lock until [`max_hold`](Self::max_hold). With a heartbeat, its
    /// lease ends within `timeout` plus one TTL of the last beat, with the reason
    /// [`MissedHeartbeat`](crate::LossReason::MissedHeartbeat). Beat from the work itself, not from
    /// a separate timer.
    ///
    /// A late beat resumes the extensions if the lease is still valid. No beat revives a lost lock,
    /// or moves `max_hold`.
    pub fn heartbeat(mut self, timeout: Duration) -> Self {
        self.options.heartbeat = timeout;
        self.auto_extend()
    }

    /// Keeps the lock taken for at least this time, even if it is released earlier. Use it for a
    /// job that ten hosts start at the same time and only one should run. By default there is no
    /// minimum hold.
    ///
    /// It may be longer than the TTL and `max_ttl`, up to 2^62 ms. That costs one more round trip,
    /// which waits up to the short master timeout for slow masters, and the attempt fails if no
    /// quorum confirms it. It does not lengthen the lease or the quarantine. So masters that
    /// restart without persistence after the release forget the hold.
    ///
    /// The release says that the lock is given up, as usual, and the masters keep it until the time
    /// is over. The first waiter retries then. With [`once`](Request::once), only a run that starts
    /// has the hold.
    pub fn min_hold(mut self, least: Duration) -> Self {
        self.options.min_hold = least;
        self
    }

    /// Lets a [section](Self::run) run to its end even if the lock
    /// is lost before. The default is to drop it then.
    pub fn finish_on_loss(mut self) -> Self {
        self.options.finish_on_loss = true;
        self
    }

    /// Acquires the lock within the request's limits.
    pub(super) async fn execute(&self) -> Result<K::Guard, LockError> {
        self.run_tracked(|activity| async {
            let progress = self.begin_wait()?;
            hang::wait_out(&self.coordinator, activity, &progress).await;
            // Boxed, so that a request is small while it waits for the end of a hang.
            Box::pin(K::acquire(self, &progress)).await
        })
        .await
    }

    /// Runs one request under one tracing span, cancels it at a shutdown, and records its outcome
    /// in the metrics.
    pub(crate) async fn run_tracked<'a, T, F>(
        &'a self,
        acquire: impl FnOnce(&'a Activity) -> F,
    ) -> Result<T, LockError>
    where
        F: Future<Output = Result<T, LockError>>,
    {
        #[cfg(feature = "metrics")]
        let began = std::time::Instant::now();
        // `_shutdown_blocker` is dropped after the acquisition's future, so that a shutdown also waits for
        // the releases of an attempt that it cancels.
        let activity = self.coordinator.activity();
        let _shutdown_blocker = activity.users.token();
        let cancellation = if K::HANDLES_DRAIN {
            &activity.stopping
        } else {
            &activity.closing
        };
        let result = tokio::select! {
            biased;
            () = cancellation.cancelled() => Err(LockError::Shutdown),
            result = in_span!(
                "lock",
                resource = as_text(&self.resource),
                kind = text(format_args!("{:?}", self.kind));
                acquire(activity)
            ) => result,
        };
        self.coordinator
            .log_outcome(&activity.incidents, result.as_ref().err());
        #[cfg(feature = "metrics")]
        crate::metrics::record(crate::metrics::Measurement::Request {
            outcome: LockError::label(&result),
            waited: began.elapsed(),
        });
        log::write_if_without_thread();
        result
    }
}

impl<K> Request<K> {
    pub(crate) fn of_kind<L>(self, kind: L) -> Request<L> {
        Request {
            coordinator: self.coordinator,
            resource: self.resource,
            options: self.options,
            kind,
        }
    }

    /// Checks the request for this resource, and finds the masters for the caller's runtime.
    pub(crate) fn target(&self, resource: &Arc<[u8]>) -> Result<Target<'_>, LockError> {
        let (key, terms) = self.check(resource)?;
        let runtime = Handle::try_current().map_err(|_| LockError::outside_runtime())?;
        Ok(Target {
            coordinator: &self.coordinator,
            masters: self.coordinator.masters(&runtime),
            resource: resource.clone(),
            key,
            terms,
            has_margin: self.has_margin(),
            is_leader: self.options.is_leader,
        })
    }

    /// Waits for one lock, applies the request's options to it, and returns its guard.
    pub(crate) async fn acquire(
        &self,
        contender: &impl Contender,
        progress: &WaitProgress,
    ) -> Result<Guard, LockError> {
        let run = || async move {
            let guard = match waiting::acquire(contender, progress).await {
                Ok(lease) => Guard::new(lease),
                Err(error) => {
                    let explained = Box::pin(explain_refusal(contender, progress, error));
                    return Err(explained.await.into());
                }
            };
            self.apply_hold_options(slice::from_ref(&guard), progress)
                .await?;
            Ok(guard)
        };
        progress.run_with_restarts(run).await
    }

    /// Whether its keys outlive their lease on masters that can fail over (S22).
    pub(crate) fn has_margin(&self) -> bool {
        self.options.auto_extend && self.options.survive_failover.is_on()
    }

    /// Starts the clock of this request's wait.
    pub(crate) fn begin_wait(&self) -> Result<WaitProgress, InvalidRequest> {
        let Options {
            wait,
            retry,
            max_outage,
            ..
        } = self.options;
        let limits = WaitLimits::new(wait, retry, max_outage)?;
        Ok(WaitProgress::begin(limits, &self.coordinator))
    }

    /// Applies the minimum hold to newly acquired locks, and starts their automatic extension or
    /// monitoring. After an error the caller drops the guards, which leaves no key.
    pub(crate) async fn apply_hold_options(
        &self,
        guards: &[Guard],
        progress: &WaitProgress,
    ) -> Result<(), Failure> {
        let Options { ttl, min_hold, .. } = self.options;
        if min_hold > ttl {
            let wait = progress.attempt_timeout();
            let lengthened: Vec<_> = guards
                .iter()
                .map(|guard| lengthen_to_min_hold(guard.state(), min_hold, wait))
                .collect();
            try_join_all(lengthened).await.map_err(Failure::Retry)?;
        }
        for lease in guards.iter().map(Guard::state) {
            if self.options.auto_extend {
                lease.extend_automatically(self.options.max_hold, self.options.heartbeat);
            } else {
                monitor::start_if_long(lease, ttl.max(min_hold));
            }
            // Starting the monitor ends a lease that was granted just before its deadline. The
            // caller must not get such a lock, so retry (S2).
            if lease.validity().is_zero() {
                return Err(Failure::Retry(lease.refuse_as_too_late()));
            }
        }
        for guard in guards {
            guard.state().claim().keep_taken_for(min_hold);
            if !self.options.is_leader {
                telemetry::start_hold(guard.state());
            }
        }
        Ok(())
    }

    /// Validates the request. Returns the key and the terms of the lock.
    pub(crate) fn check(&self, resource: &Arc<[u8]>) -> Result<(Arc<[u8]>, Terms), InvalidRequest> {
        let key = self.coordinator.key(resource);
        if resource.is_empty() {
            return Err(InvalidRequest::EmptyResource);
        }
        if key.len() > LONGEST_KEY {
            return Err(InvalidRequest::KeyTooLong {
                length: key.len(),
                longest: LONGEST_KEY,
            });
        }
        if is_helper_key(&key) {
            return Err(InvalidRequest::ReservedKey { key: as_text(&key) });
        }
        let Options { ttl, min_hold, .. } = self.options;
        if min_hold > ttl {
            Ttl::new(min_hold).map_err(InvalidTime::from)?;
        }
        if self.options.heartbeat < SHORTEST_HEARTBEAT {
            return Err(InvalidRequest::Heartbeat {
                timeout: self.options.heartbeat,
                least: SHORTEST_HEARTBEAT,
            });
        }
        Ok((key, self.terms()?))
    }

    fn terms(&self) -> Result<Terms, InvalidRequest> {
        Ok(self.coordinator.settings.terms(self.options.ttl)?)
    }
}

impl<K: Clone> Clone for Request<K> {
    fn clone(&self) -> Self {
        Self {
            coordinator: self.coordinator.clone(),
            resource: self.resource.clone(),
            options: self.options,
            kind: self.kind.clone(),
        }
    }
}

impl<K: Kind> IntoFuture for Request<K> {
    type Output = Result<K::Guard, LockError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { self.execute().await })
    }
}

impl<K: fmt::Debug> fmt::Debug for Request<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Request")
            .field("kind", &self.kind)
            .field("resource", &String::from_utf8_lossy(&self.resource))
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}
