//! A request for a lock, and the options that a user sets on it. `execute.rs` carries it out.

use std::fmt;
use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

#[cfg(doc)]
use crate::api::guard::Guard;
use crate::api::kind::{Fenceable, Fenced, Kind, Plain, Shared, hand_out};
use crate::api::permit::OneOf;
use crate::coordinator::Coordinator;
use crate::error::LockError;
use crate::lease::telemetry::Intent;
use crate::settings::{Retry, Wait};

/// A request for a lock, made by [`Redlock::lock`](crate::Redlock::lock).
///
/// Call [`run`](Self::run) or [`run_spawned`](Self::run_spawned) with a *section*, which is the
/// closure to run under the lock. Or await the request to get a [`Guard`]. The options
/// [`wait`](Self::wait) and [`retry`](Self::retry) limit how long the request waits for the lock.
/// To skip the work if somebody else has the lock, add [`fail_if_busy`](Self::fail_if_busy).
///
/// # Errors
///
/// [`LockError::is_busy`] distinguishes a lock that another client holds from every other failure.
///
/// | variant of [`LockError`] | when |
/// |---|---|
/// | `Taken` | another client holds the lock, and the request has `fail_if_busy`, does not wait or has no attempt left |
/// | `NoQuorum` | too few masters can vote, and one of these is true: the request does not wait or has no attempt left; the masters' pause after a restart or failover outlasts the wait; the outage has lasted for [`max_outage`](Self::max_outage); [waiting can't help](LockError::is_permanent) |
/// | `ValidityUsedUp` | the masters took so long that no more than `min_validity` (by default zero) is left of the lease, and the request does not wait or has no attempt left |
/// | `WaitedTooLong` | the wait is over. The [cause](LockError::cause) is the last attempt's error. If the wait ended before the masters answered the last attempt, and the lock was busy until then, the cause is `Taken` |
/// | `TicketGone` | the ticket to [resume](crate::Redlock::resume) has expired, was already used, or is for other masters |
/// | `NotALock` | the key holds an application's data |
/// | `Overloaded` | the process makes more requests than the masters can serve; nothing was sent |
/// | `Invalid` | the resource or an option is invalid; nothing was sent |
/// | `Shutdown` | a [shutdown](crate::Redlock::shutdown) or [drain](crate::Redlock::drain) has begun |
/// | `NoRuntime` | the request was polled outside of a tokio runtime; nothing was sent |
/// | `NoThread` | the system has no thread or file descriptor to spare for [`blocking`](crate::blocking); nothing was sent |
///
/// Before an error returns, the releases of the request's keys are written to all open connections.
/// So the process may exit at once. As a rule even a stalled master then removes the keys when it
/// resumes; [S6](crate::guide::specification#the-rules) has the exceptions.
///
/// # Cancel safety
///
/// The future can be dropped at any time. Any key that the request may have set is then released on
/// all masters in the background.
#[must_use = "a request does nothing until it is awaited"]
pub struct Request<K = Plain> {
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) resource: Arc<[u8]>,
    pub(crate) options: Options,
    pub(crate) kind: K,
}

/// The options of a request. Most are documented at the method of `Request` with the same name.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    pub(crate) ttl: Duration,
    /// Whether `ttl` is the request's own, and not the builder's.
    has_own_ttl: bool,
    survive_failover: Option<bool>,
    pub(crate) wait: Option<Wait>,
    pub(crate) retry: Retry,
    pub(super) max_outage: Option<Duration>,
    pub(super) fail_if_busy: bool,
    pub(super) is_fair: bool,
    auto_extend: bool,
    pub(super) max_hold: Duration,
    /// The heartbeat timeout, or [`Duration::MAX`] if the request needs no heartbeat.
    pub(super) heartbeat: Duration,
    pub(crate) min_hold: Duration,
    pub(crate) finish_on_loss: bool,
    /// The request's own label, which replaces the client's.
    pub(crate) owner: Option<Arc<str>>,
    /// Whether this is the lock of a leader election. A leader holds its lock indefinitely on
    /// purpose, so the lock's age is not reported, and the token marks the holder as a leader.
    pub(crate) is_leader: bool,
    /// Whether this is the lock of a job that runs once.
    pub(crate) is_job: bool,
    /// Whether the request has set `max_hold` to no limit, and returns a guard.
    pub(crate) is_open_ended: bool,
}

impl Options {
    /// Whether the lock is extended until it is given up. Only a TTL on the request lets it expire.
    pub(super) fn is_auto_extended(&self) -> bool {
        self.auto_extend || !self.has_own_ttl
    }

    /// Whether the lock's keys get a *margin*: extra time to live beyond the lease, which lets the
    /// lock survive a failover (S22). The margin is added only on masters that can fail over. A TTL
    /// on the request limits how long a crashed holder may block others, so it turns the default off.
    pub(super) fn has_margin(&self) -> bool {
        self.is_auto_extended() && self.survive_failover.unwrap_or(!self.has_own_ttl)
    }

    /// Whether nothing would show that the lease was taken over from another task (S30). A request with
    /// its own attempts and backoff reads the key when its turn comes, and would find the lock taken.
    pub(super) fn allows_streak(&self) -> bool {
        self.is_auto_extended()
            && self.min_hold.is_zero()
            && self.max_hold == Duration::MAX
            && !self.retry.is_paced()
            && !(self.is_fair || self.is_job || self.is_leader)
    }

    pub(super) fn intent(&self) -> Intent {
        if !self.is_open_ended && !self.is_leader {
            Intent::Release
        } else if self.is_auto_extended() {
            Intent::Keep
        } else {
            Intent::KeepOrLetExpire
        }
    }
}

impl Request {
    pub(crate) fn new(coordinator: Arc<Coordinator>, resource: &[u8]) -> Self {
        let settings = &coordinator.settings;
        Self {
            resource: resource.into(),
            options: Options {
                ttl: settings.ttl,
                has_own_ttl: false,
                survive_failover: settings.survive_failover,
                wait: settings.wait,
                retry: settings.retry,
                max_outage: None,
                fail_if_busy: false,
                is_fair: false,
                auto_extend: false,
                max_hold: settings.max_hold,
                heartbeat: Duration::MAX,
                min_hold: Duration::ZERO,
                finish_on_loss: false,
                owner: None,
                is_leader: false,
                is_job: false,
                is_open_ended: false,
            },
            kind: Plain,
            coordinator,
        }
    }

    /// Requests a read lock, also called a *share*. Any number of clients can hold a read lock at
    /// the same time, and meanwhile nobody can hold the [plain lock](crate::Redlock::lock), which
    /// is the write lock.
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// // Any number of readers can run this section at the same time.
    /// redlock.lock("catalogue").shared().hold(async |_lease| println!("reading")).await?;
    ///
    /// // A writer takes the plain lock, and so waits until no reader is left.
    /// redlock.lock("catalogue").hold(async |_lease| println!("writing")).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Each read lock has its own TTL, and is extended, lost and released independently of the
    /// others. New readers wait behind the requests that are already waiting, so a stream of
    /// waiting readers can't starve a writer. But on several masters, readers that keep trying
    /// without waiting can delay a writer by seconds. [P3] has the other exceptions.
    ///
    /// [P3]: crate::guide::specification#p3-a-waiter-gets-its-turn
    ///
    /// Before the deadline, the loss of a read lock is noticed only at the next extension. A read
    /// lock can't be upgraded to a write lock. A task that holds a read lock and requests another
    /// can deadlock, if a writer has begun to wait in between.
    ///
    /// Kvrocks and Garnet grant no read locks, because their `SET NX` would ignore them.
    ///
    /// Other Redlock libraries have no read locks. Their locks use the same key, and so act as
    /// write locks.
    #[doc(alias("rwlock", "read_lock"))]
    pub fn shared(self) -> Request<Shared> {
        self.with_kind(Shared)
    }

    /// Requests one permit of a semaphore that has `permits` permits, so that at most that many
    /// clients hold a permit at the same time. Each [`Permit`](crate::Permit) has a number, which
    /// no other holder has meanwhile.
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// let rendering = redlock.lock("gpu").one_of(4).hold(async |lease| {
    ///     let gpu = lease.permit().expect("a semaphore's lease has a permit");
    ///     println!("rendering on GPU {gpu}"); // 0 to 3
    /// });
    /// rendering.await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Each permit is a separate lock. Permit 3 of `gpu` is the lock `{gpu}:permit:3`. All clients
    /// must ask for the same number of permits, which may be 1 to 1 024. A request does not see the
    /// permits above its own number. So if you lower the number, the old one applies until the last
    /// client that asks for it has finished.
    ///
    /// If all permits are taken, *processes* take turns, and each serves its own requests in order
    /// of arrival. So a request can overtake an earlier one of a process that has many.
    ///
    /// A task that misses its turn waits for a whole further section.
    ///
    /// While all permits are taken, a process gets about one permit for each round trip to a quorum. That
    /// limits a process that has many waiting tasks and is far from the masters.
    #[doc(alias = "semaphore")]
    pub fn one_of(self, permits: usize) -> Request<OneOf> {
        self.with_kind(OneOf { permits })
    }

    /// Serves the request in order of arrival, across processes. By default, *processes* take
    /// turns: one with a hundred waiting requests gets the lock as often as one with a single
    /// request. With `fair`, the single request waits for all of the hundred that came before it.
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// redlock.lock("seats").fair().hold(async |_lease| println!("first come, first served")).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// A fair request is not overtaken by a fair request that was made over 100 ms later, so use
    /// `fair` in all clients of the lock. A quorum of the masters keeps the order, so a minority may be
    /// slow or down. [P3] has the limits, and says when other requests can overtake.
    ///
    /// A fair request takes one more round trip, because it joins the queue even if the lock is free.
    /// The order needs scripts and pub/sub. A master without them refuses the request, unless you
    /// accept [`Risk::Permissions`](crate::Risk::Permissions).
    ///
    /// `fair` has no effect on a request that does not wait, such as one with
    /// [`fail_if_busy`](Self::fail_if_busy). Only plain and [fenced](Self::fenced) locks have this
    /// method. If [`shared`](Self::shared), [`one_of`](Self::one_of) or [`some_of`](Self::some_of)
    /// follows it, the request fails with [`Invalid`](LockError::Invalid).
    ///
    /// ```compile_fail,E0599
    /// # fn doc(redlock: redquorum::Redlock) {
    /// redlock.lock("gpu").one_of(4).fair();
    /// # }
    /// ```
    ///
    /// [P3]: crate::guide::specification#p3-a-waiter-gets-its-turn
    #[doc(alias("fifo", "fair_lock"))]
    pub fn fair(mut self) -> Self {
        self.options.is_fair = true;
        self
    }
}

impl Request<Fenced> {
    /// Serves the request in order of arrival, as [for a plain lock](Request::<Plain>::fair).
    pub fn fair(mut self) -> Self {
        self.options.is_fair = true;
        self
    }
}

impl<K: Fenceable> Request<K> {
    /// Requests a lock with a [fencing token](crate::FencedGuard::fencing_token): a number that is
    /// greater for each later holder. With the token, the store that the lock protects can refuse
    /// the late write of a former holder.
    ///
    /// ```no_run
    /// # async fn read_stock(_token: u64) -> anyhow::Result<u64> { Ok(1) }
    /// # async fn write_stock(_amount: u64, _token: u64) -> anyhow::Result<()> { Ok(()) }
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// let restocking = redlock.lock("stock:7").fenced().run(async |lease| {
    ///     let token = lease.fencing_token().expect("the lock is fenced");
    ///     // In both calls, the database records the token, and refuses a token below the highest.
    ///     let amount = read_stock(token).await?;
    ///     write_stock(amount + 1, token).await
    /// });
    /// restocking.await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The manual says [what the store must do](crate::guide::fencing).
    ///
    /// Each master counts the acquisitions of the resource, in the command that acquires the lock.
    /// The request takes one round trip if the counters of a quorum agree, as they do on healthy
    /// masters, and otherwise two round trips. Each counter has its own key (`{orders:42}:fence`),
    /// which lives for [`counter_life`](crate::Builder::counter_life) after the last use. A counter
    /// that is lost or rolled back continues from a value that is derived from the server's clock.
    ///
    /// All clients that write under the lock must use `fenced`, because the masters don't count
    /// other acquisitions.
    ///
    /// With [several resources](crate::Redlock::lock_all), each resource has [its own fencing
    /// token](crate::Guards::fencing_token).
    ///
    /// On a sharded server that was added with [`masters`](crate::Builder::masters), a resource
    /// name with a `}` but no hash tag can't be fenced.
    ///
    /// # Clocks
    ///
    /// A master that may have lost its counter starts a new one at its clock time. Tokens then keep
    /// increasing if the servers' clocks differ by less than this:
    ///
    /// | how the counter was lost | limit |
    /// |---|---|
    /// | masters restart empty, or with older data | the length of the quarantine, which [`max_pause`](crate::Builder::max_pause) can shorten; if the quarantine is off, the time a restart takes |
    /// | a replica that lacks the latest writes is promoted | the time the promotion takes |
    /// | a counter expires because its lock was not used | [`counter_life`](crate::Builder::counter_life) |
    pub fn fenced(self) -> Request<K::Fenced> {
        let kind = self.kind.fenced();
        self.with_kind(kind)
    }
}

impl<K: Kind> Request<K> {
    /// Makes a guard's lock expire after this time to live (TTL), rounded down to whole
    /// milliseconds. Without this option, the lock has the [builder's TTL](crate::Builder::ttl), and
    /// is extended until the guard is dropped. A [section](Self::run), or a guard with
    /// [`auto_extend`](Self::auto_extend), is extended in either case.
    ///
    /// The lock is valid for the TTL, minus the time that the acquisition took, minus an allowance
    /// for [clock drift](crate::Builder::drift_factor).
    ///
    /// Long work needs no long TTL. With a TTL of an hour, a crashed holder blocks other
    /// clients for an hour. A server that has just started also grants no such lock for an hour,
    /// because it may have forgotten one that is still held (the *quarantine*). A long TTL is
    /// right for a [port](crate::guide::migrating) of a lock that has one, and for a lock that must
    /// outlast a long outage. [`max_pause`](crate::Builder::max_pause) then limits the wait after a
    /// start, at the risk of a second holder.
    ///
    /// If any client of the same masters has a default TTL that is shorter than `ttl`, [set
    /// `max_ttl`](crate::guide::operations#different-ttls).
    ///
    /// If the TTL is above 10 s, the library starts to check the lock in the background once it has
    /// been held for 250 ms. The library then puts the key back if a master restarts.
    ///
    /// With this option, [`survive_failover`](Self::survive_failover) is off by default.
    #[doc(alias("expiry", "lease_time"))]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.options.ttl = ttl;
        self.options.has_own_ttl = true;
        self
    }

    /// Sets whether this lock survives a planned failover, provided that it is auto-extended. This
    /// overrides [`Builder::survive_failover`](crate::Builder::survive_failover).
    pub fn survive_failover(mut self, on: bool) -> Self {
        self.options.survive_failover = Some(on);
        self
    }

    /// Limits how long the request waits through an outage of the masters. If an outage lasts for
    /// `longest`, the request fails with [`LockError::NoQuorum`]. This limit does not shorten the
    /// [wait](Self::wait) for a lock that another client holds. By default there is no such limit,
    /// and an outage may use up the whole wait.
    ///
    /// In an outage, too many masters are unreachable, don't answer, refuse writes, or are in their
    /// [pause](crate::guide::operations#restart-quarantine) after a restart or failover. The outage
    /// lasts from the start of an attempt that finds no quorum until an attempt finds a quorum. A
    /// recovery between two attempts goes unnoticed, so outages less than 2 s apart may count as
    /// one. If a pause will outlast the limit, the request fails at once.
    ///
    /// Any duration is allowed. Even with zero, an attempt waits for slow masters within the long
    /// [master timeout](crate::Builder::master_timeout), 1 s by default, and is repeated once if
    /// its connection breaks.
    ///
    /// The request can fail later than the limit. An attempt that is under way at the limit is
    /// finished first. And a request that is waiting for a holder may take 2 s and another attempt
    /// to notice the outage. While any request with a `max_outage` waits for a lock, the process
    /// makes one extra attempt a second on that lock, to notice outages.
    ///
    /// **Don't do the work without the lock after this error.** Other clients may still reach the
    /// masters, and hold the lock. Nor does the error show that the masters are down: with a short
    /// limit, it comes whenever a restart or failover pauses too many of them, even with
    /// [`max_pause`](crate::Builder::max_pause).
    pub fn max_outage(mut self, longest: Duration) -> Self {
        self.options.max_outage = Some(longest);
        self
    }

    /// Sets the maximum number of attempts, and the pauses between attempts; see [`Retry`].
    #[doc(alias = "set_retry")]
    pub fn retry(mut self, retry: Retry) -> Self {
        self.options.retry = retry;
        self
    }

    /// Keeps extending the lock in the background, although the request has a [`ttl`](Self::ttl).
    /// Sections, and guards whose request has no TTL, are *auto-extended* without this option. The
    /// extensions go on until the lock is released, dropped, lost, or held for
    /// [`max_hold`](Self::max_hold).
    ///
    /// The lock is extended after each third of the TTL, but at most nine times a second. With a
    /// TTL under 200 ms or so, the lock is extended when four sevenths of the lease are over. If
    /// too few masters answer, the extension is tried again after short random pauses, until the
    /// old deadline. If no extension succeeds, [`Guard::lost`] reports the loss.
    ///
    /// The library's own thread sends the extensions. So the lock is kept while the caller's
    /// runtime is idle, or a section blocks its thread.
    ///
    /// **Give an auto-extended lock a TTL of at least 2 s**, and more on distant servers. A shorter
    /// lease can end while the client replaces a connection that has died silently.
    #[doc(alias("watchdog", "auto_renew", "keep_alive"))]
    pub fn auto_extend(mut self) -> Self {
        self.options.auto_extend = true;
        self
    }

    /// Sets for how long the lock is extended [automatically](Self::auto_extend). The default is
    /// the builder's `max_hold`, which is no limit unless you set one.
    ///
    /// After this time no extension is sent. The lock lasts for up to one more TTL, and then ends
    /// with the reason [`MaxHold`](crate::LossReason::MaxHold). So a section that hangs does not
    /// keep other clients waiting for ever. Without automatic extension, `max_hold` ends no lock.
    ///
    /// `Duration::MAX` means no limit. On the request, it also tells the log and the metrics that a
    /// guard is held for long on purpose, so that it never counts as
    /// [stuck](crate::guide::monitoring#alerts). Without automatic extension, such a guard may also
    /// be left to expire. That counts as a loss only if an extension has failed, or if you call
    /// `extend` or `release` too late. Sections always count.
    ///
    /// **`max_hold` does not cut a lease short: with a `max_hold` of 1 s, the lock still lasts for
    /// the default TTL of 10 s.** For a lock that ends sooner, set a short [`ttl`](Self::ttl) too.
    pub fn max_hold(mut self, longest: Duration) -> Self {
        self.options.max_hold = longest;
        self.options.is_open_ended = longest == Duration::MAX;
        self
    }

    /// Extends the lock [automatically](Self::auto_extend), but only while the last
    /// [`beat`](Guard::beat) is less than `timeout` ago. The acquisition is the first beat. The
    /// timeout must be at least 10 ms; by default no beat is needed.
    ///
    /// Extensions run on the library's own thread, so a holder that hangs, or whose whole runtime
    /// is blocked, would keep its lock until its process ends. With a heartbeat, the
    /// lease ends within `timeout` plus one TTL of the last beat, with the reason
    /// [`MissedHeartbeat`](crate::LossReason::MissedHeartbeat). Beat from the work itself, not from
    /// a separate timer.
    ///
    /// A late beat resumes the extensions if the lease is still valid. A beat never revives a lost
    /// lock, and never postpones the end of `max_hold`.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn import(_batch: u32) -> anyhow::Result<()> { Ok(()) }
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// let request = redlock.lock("import").heartbeat(Duration::from_secs(30));
    /// let importing = request.run(async |lease| {
    ///     for batch in 0..100 {
    ///         import(batch).await?;
    ///         lease.beat(); // if a batch hangs, the beats stop and the lock expires
    ///     }
    ///     anyhow::Ok(())
    /// });
    /// importing.await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn heartbeat(mut self, timeout: Duration) -> Self {
        self.options.heartbeat = timeout;
        self.auto_extend()
    }

    /// Keeps the lock taken for at least this time, even if the holder releases the lock earlier.
    /// Use a minimum hold if ten hosts start a job at the same time, and only one host should run
    /// the job. The time counts from the start of the successful attempt. By default there is no
    /// minimum hold.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// // Hosts that start within a minute of the first host find the lock busy, and skip the job.
    /// let request = redlock.lock("cleanup").min_hold(Duration::from_secs(60));
    /// match request.fail_if_busy().hold(async |_lease| println!("cleaning up")).await {
    ///     Err(error) if error.is_busy() => println!("another host has the job"),
    ///     result => result?,
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The minimum hold may be longer than the TTL and `max_ttl`, up to 2^62 ms. A hold above the
    /// TTL costs one more round trip, which waits up to the short master timeout for slow masters.
    /// The attempt fails if no quorum confirms the hold. A minimum hold lengthens neither the lease
    /// nor the *quarantine*, the time in which a restarted master grants no locks. So a master that
    /// restarts without persistence after the release forgets the hold. A master that can
    /// [evict any key](crate::guide::operations#eviction) refuses the request.
    ///
    /// A release returns as usual, but the masters keep the key until the minimum hold is over. The
    /// first waiting request tries again at that moment, but one for any permit of a semaphore may
    /// need up to a second more. With [`once`](Request::once), the hold applies only if the run
    /// starts. A [read lock](Request::shared) can't have a minimum hold.
    pub fn min_hold(mut self, least: Duration) -> Self {
        self.options.min_hold = least;
        self
    }

    /// Lets a [section](Self::run) run to its end even if the lock is lost. By default, the section
    /// is dropped when the lock is lost. With this option, a shutdown or a drain does not drop the
    /// section either.
    pub fn finish_on_loss(mut self) -> Self {
        self.options.finish_on_loss = true;
        self
    }

    /// Labels this request's locks, and the marker of its job, in place of the [client's
    /// label](crate::Builder::owner). Others can then see for which work a lock is held.
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock, id: u64) -> anyhow::Result<()> {
    /// let request = redlock.lock("stock:42").owner(format!("request-{id}"));
    /// request.hold(async |_lease| println!("`redquorum who` shows the id")).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The label is any text of 1 to 64 bytes, and must not contain a secret. With another length,
    /// the request fails with [`InvalidRequest::Owner`](crate::InvalidRequest::Owner).
    pub fn owner(mut self, label: impl AsRef<str>) -> Self {
        self.options.owner = Some(label.as_ref().into());
        self
    }
}

impl<K> Request<K> {
    /// Converts the request to another kind of lock, and keeps the resource and the options.
    pub(crate) fn with_kind<L>(self, kind: L) -> Request<L> {
        Request {
            coordinator: self.coordinator,
            resource: self.resource,
            options: self.options,
            kind,
        }
    }
}

impl<K: Clone> Clone for Request<K> {
    fn clone(&self) -> Self {
        Self {
            coordinator: self.coordinator.clone(),
            resource: self.resource.clone(),
            options: self.options.clone(),
            kind: self.kind.clone(),
        }
    }
}

impl<K: Kind> IntoFuture for Request<K> {
    type Output = Result<K::Guard, LockError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { self.execute().await.inspect(hand_out) })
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
