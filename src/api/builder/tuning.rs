//! The builder's options that few users need: timeouts, and the terms of the algorithm.

use std::time::Duration;

use super::Builder;
use crate::coordinator::events::{Event, Observer};
use crate::settings::Retry;

impl Builder {
    /// The default retry policy of requests; see [`Retry`].
    #[doc(alias = "set_retry")]
    pub fn retry(mut self, retry: Retry) -> Self {
        self.settings.retry = retry;
        self
    }

    /// How long one round waits for a master. By default a round goes on without a slow master
    /// after 50 ms if a quorum has answered: the *short* timeout. Otherwise it waits for the *long*
    /// one: a tenth of the TTL, between 50 ms and 1 s, and within a nonzero [wait](Self::wait).
    /// This setting replaces both.
    ///
    /// It takes about 110 ms to replace a connection that has died silently. With a shorter long
    /// timeout, which is the default for a TTL of 1 s, a single attempt on such a connection fails.
    ///
    /// The client measures the round trip to each master (`PING`) when it connects, and
    /// after a master was silent. If two round trips and 10 ms are more than this
    /// time-out, a round waits for that long instead. It never waits for longer than the
    /// validity allows.
    pub fn master_timeout(mut self, timeout: Duration) -> Self {
        self.settings.master_timeout = Some(timeout);
        self
    }

    /// The limit for each step of making a connection: TCP, TLS and login together; each of the two
    /// steps of the handshake; a query to a sentinel or cluster node. A round waits for a
    /// connection only within the long [master timeout](Self::master_timeout).
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// Limits the time for which a master grants no locks after a restart or a failover, **at the
    /// risk of a second holder**. By default there is no limit, and the
    /// [quarantine](Self::restart_quarantine) and the overlap take 10 to 35 s.
    ///
    /// With a limit, the new server votes this long after the client has found that it accepts
    /// writes. A new process counts from when the first such client found that. Holders use the
    /// time to reclaim their locks, so this client monitors every lock, plain guards included.
    ///
    /// A holder that can write to the new server within the limit of its first write remains the
    /// only one, provided that the old primary has stopped granting locks by then. A holder that is
    /// paused, cut off or refused for longer can share its lock, although its guard is valid.
    /// It learns of that only if the other still holds the lock when it is back, and gives way.
    ///
    /// **Don't use it behind a proxy that follows Sentinel.** After a plain `SENTINEL FAILOVER`,
    /// the proxy leads to both primaries for 10 s or more, and a healthy holder's lock gets a
    /// second holder. Use [`sentinel`](Self::sentinel) instead.
    ///
    /// Use it for locks that only save work, whose writes are [fenced](crate::Request::fenced), or
    /// that [replace a `SET NX`](crate::guide::one_server#work-that-cant-be-stopped), which has no
    /// pause at all.
    /// Allow a few seconds: a holder needs up to 0.5 s to reconnect, 1 to 2 s to notice a failover,
    /// and over 5 s if its connection died without a reset.
    ///
    /// - Set it in all clients of a lock. A client without it keeps the full pause, but its locks
    ///   are at the same risk, and it does not monitor its plain guards. If it is late, it may end
    ///   its successor's lock instead of giving way: beside release 0.1.4, after two restarts
    ///   within one lease, or if its ACL forbids some keys under the prefix.
    /// - With such an ACL, the limit has no effect, and the client warns of that.
    /// - Fencing tokens keep their order through a restart if the servers' clocks differ by less
    ///   than the limit.
    /// - The quarantine no longer covers a short minimum hold, or the marker of a run, that a
    ///   master has forgotten.
    /// - A lock that is older than the limit is lost if the new server has a former holder's key,
    ///   from a snapshot for example.
    /// - The client repeats its recent releases on a new server. It keeps up to 100 000 for each
    ///   connection. A release that a failover has lost still blocks others until the key expires
    ///   if its process has ended.
    /// - [Resuming](crate::Redlock::resume) a ticket still waits for the full quarantine, and the
    ///   default [wait](Self::wait) stays the same.
    ///
    /// It has no effect without the quarantine. [`build`](Self::build) refuses zero, and
    /// [`Duration::MAX`] is no limit.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// let redlock = redquorum::Redlock::builder()
    ///     .masters(["redis://10.0.0.1"])
    ///     .max_pause(Duration::from_secs(3))
    ///     .build()?;
    /// # Ok::<_, redquorum::ConfigError>(())
    /// ```
    pub fn max_pause(mut self, longest: Duration) -> Self {
        self.settings.max_pause = (longest != Duration::MAX).then_some(longest);
        self
    }

    /// How many masters must grant a lock. The default is the majority. Less is
    /// refused: two quorums must share a master, or two owners can hold one lock.
    ///
    /// With one master more than the majority, one master may forget a lock without
    /// harm, and one master fewer may be down.
    pub fn quorum(mut self, masters: usize) -> Self {
        self.quorum = Some(masters);
        self
    }

    /// The share of the TTL by which the clocks of masters and client may disagree while it runs.
    /// If masters can fail over, set a factor below the default in all clients or in none: the
    /// pause after a switchover goes by it.
    pub fn drift_factor(mut self, factor: f64) -> Self {
        self.drift_factor = factor;
        self
    }

    /// What is added to the drift whatever the TTL, for the granularity of
    /// expiry.
    pub fn drift_floor(mut self, floor: Duration) -> Self {
        self.drift_floor = floor;
        self
    }

    /// A lock is only handed out if more than this is left of its validity.
    pub fn min_validity(mut self, validity: Duration) -> Self {
        self.settings.min_validity = validity;
        self
    }

    /// How long the counter of a [fenced](crate::Request::fenced) lock lives after
    /// its last use; the default is a day. It must be at least twice the TTL (or
    /// `max_ttl`). An expired counter restarts from its server's clock, and tokens keep their
    /// order if the servers' clocks differ by less than this time. A fenced request
    /// for which it is too short is refused
    /// ([`InvalidTime::CounterLife`](crate::InvalidTime::CounterLife)).
    pub fn counter_life(mut self, life: Duration) -> Self {
        self.settings.counter_life = life;
        self
    }

    /// For the `redquorum` command; see [`events`](crate::coordinator::events).
    #[doc(hidden)]
    pub fn on_event(mut self, observe: fn(Event<'_>)) -> Self {
        self.observer = Observer(Some(observe));
        self
    }
}
