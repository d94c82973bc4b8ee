//! The builder's options that few users need: timeouts, and the parameters of the algorithm.

use std::time::Duration;

use super::Builder;
use crate::coordinator::events::{Event, Observer};
use crate::settings::Retry;

impl Builder {
    /// Sets the default retry policy of requests; see [`Retry`].
    #[doc(alias = "set_retry")]
    pub fn retry(mut self, retry: Retry) -> Self {
        self.settings.retry = retry;
        self
    }

    /// Sets how long a command waits for a master's reply. By default there are two timeouts, and
    /// this setting replaces both:
    ///
    /// - The *short* timeout is 50 ms. After this time, the client goes on without a slow master if
    ///   a quorum has answered.
    /// - The *long* timeout applies while the result still depends on the slow master. It is a
    ///   tenth of the TTL, between 50 ms and 1 s. It is also limited by the request's
    ///   [wait](Self::wait), unless that wait is zero.
    ///
    /// Replacing a connection that has died silently takes up to 750 ms and a few round trips. If
    /// the long timeout is shorter, as it is by default for a TTL below 8 s, a single attempt on
    /// such a connection can fail. An extension or a hand-over fails if its connection is replaced,
    /// so it allows a late reply half of this setting first, up to about 2.5 s. Other requests on
    /// that connection may have it replaced sooner.
    ///
    /// The client measures the round trip to each master with `PING`, on connecting and after the
    /// master has failed to answer. If two round trips plus 10 ms exceed the timeout, a command
    /// waits for that longer time instead. A command never waits for longer than the lock's
    /// validity allows.
    pub fn master_timeout(mut self, timeout: Duration) -> Self {
        self.settings.master_timeout = Some(timeout);
        self
    }

    /// Sets how long callers wait for each step of making a connection. The default is 1 s. TCP,
    /// TLS and the login together are one step. The library's handshake with the server, which
    /// follows, has two steps. Each query to a sentinel or cluster node is also a step. A command
    /// waits for a connection only within the long [master timeout](Self::master_timeout).
    ///
    /// If TCP has not connected within this time, the client starts again. Otherwise the handshake
    /// goes on in the background for up to 30 s, because the server may be working on it.
    ///
    /// With `tls-native-tls`, this time includes reading the system's certificates before each
    /// connection, which can take OpenSSL 0.2 s of CPU time. If your process gets only a small share
    /// of a core, raise the timeout, or let `SSL_CERT_FILE` name a file with fewer certificates.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// Limits the time for which a master grants no locks after a restart or a failover, **at the
    /// risk of a second holder**. By default there is no limit, and the pause takes 10 to 35 s. The
    /// pause consists of the [quarantine](Self::restart_quarantine) and the *overlap*, which is the
    /// time in which an old primary may still grant locks.
    ///
    /// With a limit, the new server votes once `longest` has passed since the client found that the
    /// server accepts writes. A process that starts later does not begin the pause again: it counts
    /// from when the first client with a limit found the server writable. Holders must put their
    /// keys back on the new server during the pause. So a client with a limit checks all its locks
    /// in the background, even those that are not extended.
    ///
    /// A holder remains the only holder on two conditions. It must write to the new server within
    /// the limit, counted from the first write that the server accepts. And the old primary must
    /// have stopped granting locks by then. If a holder is paused, cut off or refused for longer, a
    /// second client can get the lock while the first guard is valid. The first holder notices only
    /// if the second client still holds the lock when the first holder is back. The first holder
    /// then loses its lock.
    ///
    /// **Don't use `max_pause` behind a proxy that follows Sentinel.** After a plain
    /// `SENTINEL FAILOVER`, the proxy leads to both primaries for 10 s or more, and a healthy
    /// holder's lock gets a second holder. Use [`sentinel`](Self::sentinel) instead.
    ///
    /// Use `max_pause` only for locks that merely avoid duplicate work, for locks whose writes are
    /// [fenced](crate::Request::fenced), or to [port a plain `SET NX`](crate::guide::migrating),
    /// which has no pause at all.
    /// Allow a few seconds: a holder needs up to 0.5 s to reconnect, 1 to 2 s to notice a failover,
    /// and over 5 s if its connection died without a reset. It then sets several thousand keys a second,
    /// so allow more if a process holds very many locks.
    ///
    /// - Set the limit in all clients of a lock. A client without the limit waits out the full
    ///   pause itself, but other clients can still take its locks once their limit has passed. It
    ///   may also fail to put the key of a guard back, because it checks a guard that expires by its
    ///   request's TTL only in some cases, such as a TTL above 10 s.
    /// - If a holder without the limit reaches the new server late, it may mistake the next
    ///   holder's key for a stale one, and delete it. This can happen if the server restarts twice
    ///   within one lease, or if the late holder's ACL forbids some keys under the prefix.
    /// - Clients store the start and end of the pause in keys that end in `}:since`. If a client's
    ///   ACL forbids them, [`connect`](Self::connect) fails. After `build`, or if you accept the risk
    ///   `permissions`, the limit has no effect in that client, and the client logs a warning.
    /// - Until a server has run for a request's TTL, the first client with a limit waits through
    ///   the whole limit. So do all clients after a `FLUSHDB`.
    /// - Fencing tokens keep their order through a restart if the servers' clocks differ by less
    ///   than the limit.
    /// - A new server may have forgotten a [minimum hold](crate::Request::min_hold), or the key
    ///   that records a job's run. If that key was short-lived, the full quarantine outlasts it, so
    ///   no harm is done. With a limit, the lock can be granted too early, or the job can run
    ///   again.
    /// - The new server may have a former holder's key, from a snapshot for example. The current
    ///   holder then loses its lock, if it requested the lock longer ago than the limit.
    /// - The client repeats recent releases on a new server, and remembers up to 100 000 releases
    ///   for each connection. If a failover loses the release of a process that has ended, the key
    ///   blocks others until it expires.
    /// - [Resuming](crate::Redlock::resume) a lock that another process has handed over still waits
    ///   for the full pause, and the default [wait](Self::wait) stays the same.
    ///
    /// `max_pause` has no effect if [`restart_quarantine`](Self::restart_quarantine) is off. A
    /// limit of zero makes [`build`](Self::build) fail. [`Duration::MAX`] means no limit.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// let redlock = redquorum::Redlock::builder()
    ///     .key_prefix("lock:")
    ///     .masters(["redis://10.0.0.1"])
    ///     .max_pause(Duration::from_secs(3))
    ///     .build()?;
    /// # Ok::<_, redquorum::ConfigError>(())
    /// ```
    pub fn max_pause(mut self, longest: Duration) -> Self {
        self.settings.max_pause = (longest != Duration::MAX).then_some(longest);
        self
    }

    /// Sets how many masters must grant a lock. The default is the majority. A smaller quorum is
    /// refused, because any two quorums must share a master. Otherwise two clients could hold one
    /// lock.
    ///
    /// With a quorum of one more than the majority, locks stay safe even if one master forgets
    /// them. In return, the number of masters that may be down falls by one.
    pub fn quorum(mut self, masters: usize) -> Self {
        self.quorum = Some(masters);
        self
    }

    /// Sets the fraction of the TTL by which the clocks of a master and the client may drift apart
    /// during one TTL. The default is 0.01.
    ///
    /// If masters can fail over and one client has a factor below the default, all clients must
    /// have that factor. Each client uses its own factor to work out how long a new primary must
    /// wait after a [switchover](crate::guide::operations#switchover), which is a failover that
    /// loses no write.
    pub fn drift_factor(mut self, factor: f64) -> Self {
        self.drift_factor = factor;
        self
    }

    /// Sets the fixed time that is added to the drift allowance of every lock, to cover the
    /// granularity of key expiry. The default is 2 ms.
    pub fn drift_floor(mut self, floor: Duration) -> Self {
        self.drift_floor = floor;
        self
    }

    /// Sets the minimum validity: an attempt succeeds only if more than this time is left of the
    /// lease. The default is zero.
    ///
    /// Every TTL must exceed this time plus the drift, also that of [`extend`](crate::Guard::extend)
    /// and [`detach`](crate::Guard::detach). Leave room for several round trips, because `lock_all`,
    /// `some_of` and `min_hold` need more than one.
    ///
    /// A [`once`](crate::Request::once) job also starts with more than this time. If reading its
    /// marker has taken too long, the lock is extended first. If that is needed after the marker is
    /// committed, and fails, the request fails and removes the marker. Another request that has read
    /// the marker meanwhile skips the job, although it has not run. Use
    /// [`until_success`](crate::Once::until_success) for a job that must not be missed.
    pub fn min_validity(mut self, validity: Duration) -> Self {
        self.settings.min_validity = validity;
        self
    }

    /// Sets how long the counter of a [fenced](crate::Request::fenced) lock lives after its last
    /// use. The counter is the key on each master from which the lock's fencing tokens are taken.
    /// The default is a day. The time must be at least twice the TTL, or twice `max_ttl` if that is
    /// set. Otherwise a fenced request is refused with
    /// [`InvalidTime::CounterLife`](crate::InvalidTime::CounterLife).
    ///
    /// An expired counter starts again at a value that is derived from the server's clock. Fencing
    /// tokens keep their order if the servers' clocks differ by less than the counter's life.
    ///
    /// The `redquorum` command raises the default if it is too short for the TTL.
    pub fn counter_life(mut self, life: Duration) -> Self {
        self.settings.counter_life = life;
        self
    }

    /// For the subcommands that only look: the client neither creates nor changes a ledger. It would
    /// miss a flush, so it must take no locks.
    #[doc(hidden)]
    pub fn only_look(mut self) -> Self {
        self.settings.only_looks = true;
        self
    }

    /// Sets the callback that tells the `redquorum` command about
    /// [`events`](crate::coordinator::events).
    #[doc(hidden)]
    pub fn on_event(mut self, observe: fn(Event<'_>)) -> Self {
        self.observer = Observer(Some(observe));
        self
    }
}
