//! The builder's common options: how locks are named, waited for and kept.

use std::time::Duration;

use super::Builder;
use crate::settings::Wait;

impl Builder {
    /// Sets the prefix that is put before each resource name to make the lock's key. The default is
    /// no prefix, as in other Redlock libraries, so that a fleet can mix libraries. Set a prefix,
    /// such as `lock:`, if the servers hold other data.
    ///
    /// Clients with different prefixes don't exclude each other, so a
    /// [port](crate::guide::migrating) sets none. The prefix appears in the names of connections
    /// and in the metrics, so that you can [notice clients that
    /// disagree](crate::guide::settings#settings-that-must-agree).
    ///
    /// On a sharded database behind one address, the commands of several locks are combined into
    /// one script only if the prefix has a hash tag.
    ///
    /// To add or change a prefix, **stop all clients first**. Finished jobs can then run again,
    /// because their markers stay under the old keys.
    ///
    /// # Collisions with other data
    ///
    /// Without a prefix, a lock's name may be one of your application's keys. The library never
    /// changes such a key, but a collision has these effects:
    ///
    /// - A master refuses a lock if the existing key has no expiry, has another type, or is a
    ///   string of over 256 bytes. The same holds for a semaphore's permit, and for a job's
    ///   *marker*, the key that records a run. If no quorum is left, the request fails with
    ///   `NotALock` instead of waiting. A semaphore fails only if the keys of all its permits hold
    ///   such data.
    /// - A shorter string with an expiry may be another library's lock, so requests wait until the
    ///   key is gone. At the key of a job's marker, such a string gives `NotALock`.
    /// - With other data at the keys of a lock's queue, locks still work. Waiters use the other
    ///   masters' queues, or poll.
    /// - With other data at the key of a fencing counter, that master grants no fenced lock
    ///   (`Fault::Counter`).
    /// - Keys of the form `{<name>}:since` hold a timestamp of 16 digits: the time since which the
    ///   server has had its data. Clients use them to shorten the
    ///   [quarantine](Self::restart_quarantine). Any other value at such a key is ignored, so the
    ///   quarantine may last longer.
    /// - An application that writes to a lock's key overwrites the lock, or inherits the lock's
    ///   expiry.
    /// - A request reads the whole value at the lock's key, which blocks the server if the value
    ///   has many megabytes.
    #[doc(alias = "namespace")]
    pub fn key_prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.settings.key_prefix = prefix.as_ref().to_vec();
        self
    }

    /// Sets a label that identifies this client as the holder of its locks, such as a worker's name
    /// or the address `node-1:8080`. The label is any text of 1 to 64 bytes, and must not contain a
    /// secret. The label is part of the locks' values on the masters, and of the connections' names
    /// in `CLIENT LIST` and `SLOWLOG`.
    ///
    /// The default is the name of the program's file, shortened to fit. A connection's name has only
    /// a label that you set. [`Request::owner`](crate::Request::owner) labels a single request.
    ///
    /// Whatever the label, each lock's value also states the host's name, the process's id and the
    /// time of the acquisition; see [`HolderInfo`](crate::HolderInfo).
    ///
    /// [`inspect`](crate::Redlock::inspect) shows the label. The label also appears in the error
    /// that another client gets for a busy lock, if that client has waited for the lock or has set
    /// a label too. A request for a semaphore's permit gets the label only if it has waited.
    pub fn owner(mut self, label: impl Into<String>) -> Self {
        self.settings.owner = Some(label.into());
        self
    }

    /// Sets how long a request waits for a lock, unless the request sets its own wait.
    ///
    /// At the default TTL, the default wait outlasts the lock of a crashed holder. It also outlasts
    /// the pause after a failover, in which a master grants no locks. The default is 15 s on
    /// masters that can't fail over, 25 s behind Sentinel, 30 s at a fixed address whose server has
    /// replicas, and 40 s in a cluster.
    ///
    /// On masters that can fail over, a request with the default wait keeps waiting until 5 s after
    /// such a pause has ended. This can at most double the wait.
    #[doc(alias = "timeout")]
    pub fn wait(mut self, wait: impl Into<Wait>) -> Self {
        self.settings.wait = Some(wait.into());
        self
    }

    /// Sets the time to live (TTL) of a lock whose request sets none. The default is 10 s. Such a
    /// lock is extended for as long as it is held, so this TTL does not limit your work. It is how
    /// long a crashed holder blocks others, and how long a server that has just started grants no
    /// locks. To make a guard expire, set a [TTL on its request](crate::Request::ttl).
    ///
    /// The TTL should be several times the longest pause that you expect of the process, the
    /// network or a master, and at least 2 s. It should also be at least five times the
    /// [`master_timeout`](Self::master_timeout), if you set one.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.settings.ttl = ttl;
        self
    }

    /// Sets the longest TTL that any client of these masters uses. A request or extension with a
    /// longer TTL is refused. The [quarantine](Self::restart_quarantine) of a restarted master
    /// lasts for this time.
    ///
    /// **With an hour, a server that has just started grants no lock for an hour.** Long work needs
    /// no long TTL, because a lock is extended by default.
    ///
    /// `max_ttl` must be the same in all clients [if their TTLs
    /// differ](crate::guide::operations#different-ttls).
    pub fn max_ttl(mut self, longest: Duration) -> Self {
        self.settings.max_ttl = Some(longest);
        self
    }

    /// Sets for how long locks are extended automatically, unless the request sets its own limit.
    /// By default there is no limit. After the limit, a lock lasts for up to one more TTL. So even
    /// with a limit of 1 s, a lock lasts for the default TTL of 10 s. See
    /// [`Request::max_hold`](crate::Request::max_hold).
    pub fn max_hold(mut self, longest: Duration) -> Self {
        self.settings.max_hold = longest;
        self
    }

    /// Sets whether [auto-extended](crate::Request::auto_extend) locks survive a planned failover.
    /// The default is yes, unless the request sets a TTL.
    ///
    /// The keys of such locks then outlive the lease: by 10 s behind Sentinel and in a cluster, and
    /// by 15 s at a fixed address whose server has replicas. **A holder that crashes, or hangs past
    /// `max_hold`, blocks others for that much longer.** Validity and quarantine still depend only
    /// on the TTL. The setting has no effect on masters that can't fail over, or without the
    /// [quarantine](Self::restart_quarantine).
    ///
    /// Even with this setting, a failover can end or disturb a held lock:
    ///
    /// - For 15 s after a failover at a fixed address, clients refuse the old primary. So don't
    ///   move the address back to one that was never demoted.
    /// - If the address moves away from a server that is loading its data, clients can take 10 s to
    ///   follow, unless you stop that server.
    /// - With `min-replicas-to-write`, a primary refuses every lock while it has too few replicas,
    ///   as just after its promotion or while a replica restarts.
    /// - After a failover or a cluster's rebalancing, a guard that expires by its request's TTL
    ///   stays valid until its lease ends, but `extend` may fail.
    pub fn survive_failover(mut self, on: bool) -> Self {
        self.settings.survive_failover = Some(on);
        self
    }

    /// Sets whether a master that has just started is in *quarantine*, which means that the master
    /// can't vote on new locks. The default is yes, because a restarted master may have forgotten
    /// locks that are still held.
    ///
    /// The quarantine lasts until the master has been up for [`max_ttl`](Self::max_ttl). If
    /// `max_ttl` is not set, the quarantine lasts for this builder's [`ttl`](Self::ttl) or the
    /// request's TTL, whichever is longer. Requests wait for the end of the quarantine, within
    /// their [wait](Self::wait). Meanwhile holders *reclaim* their locks, by putting their keys
    /// back: see the [runbook](crate::guide::runbook#a-single-server).
    ///
    /// The quarantine also applies to another server that takes over a master's address, to a
    /// promoted replica, and after `FLUSHALL` or `FLUSHDB`, however long these servers have been
    /// up. A restart is exempt if no data can be lost: with `appendonly yes`, `appendfsync always`,
    /// no replicas and no `allkeys-*` [eviction policy](crate::guide::operations#eviction).
    ///
    /// Without the quarantine, **two clients can hold one lock** for up to a TTL if a master loses
    /// its data while the lock is held, as in a crash. Turn the quarantine off only if the masters
    /// have just been started and nobody holds locks there yet, as in tests, or if something else
    /// keeps a crashed master down for the longest TTL.
    ///
    /// # In a URL
    ///
    /// A test can turn the quarantine off without a switch in the code under test, by passing
    /// `redis://127.0.0.1:49153?restart_quarantine=false`. That logs a warning. The redis crate
    /// ignores the parameter, so your own client can share the URL. But redis-py and go-redis
    /// refuse such a URL, and [`redis_clients`](Self::redis_clients) can't see the parameter.
    ///
    /// The URLs of all masters and cluster nodes must agree, or the configuration is refused. Behind
    /// Sentinel, the parameter belongs in the master's URL. An explicit `true` wins, here or in the
    /// URL, so `restart_quarantine(true)` forbids a URL to turn the quarantine off.
    ///
    /// # Corner cases
    ///
    /// - A new client waits up to a second longer, because servers report their uptime in whole
    ///   seconds.
    /// - If an address moves to another server, running clients quarantine the new server. A new
    ///   client can't see the change.
    /// - A new client recognises a promotion by `master_replid2` in `INFO`. From Redis 7.0 on, a
    ///   primary with replicas that restarts from a snapshot looks promoted too. The first client
    ///   then waits, however long ago the restart was.
    /// - A server that is exempt because of `appendfsync always` is still quarantined at its first
    ///   start, or if it loses the key `{data}:since`, which records since when it has had its
    ///   data.
    /// - The client reads the settings for that exemption when it connects, and sees only their
    ///   current values. If they were unsafe before the restart, it wrongly skips the quarantine.
    /// - With TLS behind a proxy, clients retry less often during an outage. They can take 7 s to
    ///   reconnect after a restart, or 9 s after a long outage.
    /// - On a server with a [false uptime](crate::guide::servers#servers-with-a-false-uptime), the
    ///   first client waits for one quarantine. If the server shows no id at all, every connection
    ///   waits. Clients can take 5 s to notice a restart there, and miss that of a shard which has
    ///   locks but not their timestamp key. A server without replication ids may be a promoted
    ///   replica, so it has the pause and the margin of a fixed address with replicas.
    /// - If a master fails over twice within one pause, and both old primaries keep serving
    ///   clients, a client normally waits out both. But it can't allow for an old primary that
    ///   restarts, or that it never connected to. If that can happen, set `max_ttl` to the TTL plus
    ///   the [margin](Self::survive_failover).
    /// - A holder can't put its key back on a master where the key has a value that another library
    ///   may have written. Without the quarantine, no lock is reclaimed.
    ///
    /// A [switchover](crate::guide::operations#switchover) is a failover that loses no write. The
    /// new primary needs no quarantine once a client with the same prefix and database has checked
    /// that nothing was lost.
    ///
    /// After a switchover, new locks still pause briefly, because keys expire early on a new
    /// primary whose clock is ahead. This pause is longer if the servers' clocks differ more, if
    /// the client's round trip is longer, or if the [`drift_factor`](Self::drift_factor) is lower.
    ///
    /// In these cases the client can't prove that the switchover lost nothing, and the full
    /// pause applies:
    ///
    /// - No client was running, or a proxy has closed the connections to the old primary.
    /// - Behind one address, the old primary hung for over half a second, so that the client moved
    ///   to the new primary before it learnt of the demotion.
    /// - The old primary has restarted, accepts writes, or needed a full sync.
    /// - The old primary took over 6 s to follow the new primary, or the address took over 10 s
    ///   more to lead to the new primary. A demotion by hand that comes 4 s late is often too late.
    /// - The server is older than Redis 6.2, or its `INFO` lacks the replication ids or
    ///   `server_time_usec`.
    ///
    /// If replication is unhealthy, a switchover can look complete although the new primary lacks
    /// some locks, and **a lock can get two holders**. That can happen if the primary is demoted
    /// before a lagging replica is promoted, if a third server was made a primary just before, or
    /// if the old primary does a full sync or briefly accepts writes after its demotion. Clients
    /// also miss a jump of the new primary's clock that is corrected before they check it.
    pub fn restart_quarantine(mut self, on: bool) -> Self {
        self.restart_quarantine = Some(on);
        self
    }
}
