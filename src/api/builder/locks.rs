//! The builder's common options: how locks are named, waited for and kept.

use std::time::Duration;

use super::Builder;
use crate::settings::Wait;

impl Builder {
    /// What is put before each resource to make its key. The default, nothing, is what other
    /// Redlock libraries do, so that a fleet can mix them. Set one, such as `lock:`, if the servers
    /// hold other data. Clients with different prefixes don't exclude each other, so read
    /// [Migrating](crate::guide::migrating) before you add one. The prefix is part of the
    /// connections' names and of the metrics, by which such clients
    /// [are noticed](crate::guide::settings#settings-that-must-agree).
    ///
    /// On a sharded database behind one address, the commands of several locks are combined into
    /// one script only if the prefix has a hash tag.
    ///
    /// # Collisions with other data
    ///
    /// Without a prefix, a lock's name may be one of your application's keys. The library never
    /// changes such a key, but a collision has these effects:
    ///
    /// - A master refuses a lock, permit or marker if its key has no expiry, has another type, or
    ///   is a string of over 256 bytes. If no quorum is left, the request fails with `NotALock`
    ///   instead of waiting. A semaphore fails only if that is true of all its permits.
    /// - A shorter string with an expiry may be another library's lock, so requests wait for it. At
    ///   the key of a marker, it gives `NotALock`.
    /// - With other data at the key of a queue or of its reservations, locks still work. Waiters
    ///   use another master's queue, or poll.
    /// - With other data at the key of a fencing counter, that master grants no fenced lock
    ///   (`Fault::Counter`).
    /// - With anything but a number of 16 digits at `{<name>}:since`, the quarantine is not
    ///   shortened.
    /// - An application that writes to a lock's key overwrites the lock, or inherits its expiry.
    /// - A request reads the whole value at its key, which blocks the server if the value has many
    ///   megabytes.
    #[doc(alias = "namespace")]
    pub fn key_prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.settings.key_prefix = prefix.as_ref().to_vec();
        self
    }

    /// A label for the owner of all locks that are taken with this configuration: the name of a
    /// worker, or an address such as `node-1:8080`. It is any text of 1 to 64 bytes, and must not
    /// contain a secret. It is part of the locks' values on the masters, and of the connections'
    /// names in `CLIENT LIST` and `SLOWLOG`.
    /// [`inspect`](crate::Redlock::inspect) shows it, and so do the errors of other clients, if
    /// their request has waited or they have a label too.
    pub fn owner(mut self, label: impl Into<String>) -> Self {
        self.settings.owner = Some(label.into());
        self
    }

    /// How long requests wait for their lock, unless they set their own wait.
    ///
    /// The default outlasts a crashed holder and the pause after a failover, at the default TTL. It
    /// is 15 s; 25 s behind Sentinel; 30 s at a fixed address whose server has replicas; and 40 s
    /// in a cluster. On those masters it lasts until 5 s after such a pause if that is later, but
    /// it doubles at most.
    #[doc(alias = "timeout")]
    pub fn wait(mut self, wait: impl Into<Wait>) -> Self {
        self.settings.wait = Some(wait.into());
        self
    }

    /// The time to live of locks whose request doesn't say another. It should
    /// be several times the longest pause that is to be expected of the
    /// process, of the network and of a master.
    ///
    /// **For "my work may take this long", use [`auto_extend`](crate::Request::auto_extend) with
    /// [`max_hold`](Self::max_hold) instead.** With a TTL of an hour, a crashed holder blocks
    /// others for an hour, and so does a server that has just started. For [work that can't be
    /// stopped](crate::guide::one_server#work-that-cant-be-stopped), keep the long TTL, and set
    /// [`max_pause`](Self::max_pause).
    ///
    /// Setting a TTL turns the default of [`survive_failover`](Self::survive_failover) off.
    ///
    /// The TTL should be at least five times the [`master_timeout`](Self::master_timeout), if you
    /// set that. For a lock that is not auto-extended, it must be several times as long as the
    /// work.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.settings.ttl = ttl;
        self.settings.survive_failover.is_ttl_set = true;
        self
    }

    /// The longest TTL that any client of these masters asks for, in requests and
    /// extensions; longer ones are refused. The
    /// [quarantine](Self::restart_quarantine) of a master that restarted lasts for
    /// this time.
    ///
    /// **With an hour, a server that has just started grants no lock for an hour.** Long work needs
    /// no long TTL: use [`auto_extend`](crate::Request::auto_extend) with
    /// [`max_hold`](Self::max_hold).
    ///
    /// It must be the same in all clients [if their TTLs
    /// differ](crate::guide::operations#different-ttls).
    pub fn max_ttl(mut self, longest: Duration) -> Self {
        self.settings.max_ttl = Some(longest);
        self
    }

    /// The default limit on automatic extension, an hour unless you set it. A lock ends up to one
    /// TTL later, so even with 1 s it lasts for 10 s. See
    /// [`Request::max_hold`](crate::Request::max_hold).
    pub fn max_hold(mut self, longest: Duration) -> Self {
        self.settings.max_hold = longest;
        self
    }

    /// Whether [auto-extended](crate::Request::auto_extend) locks survive a planned failover. The
    /// default is yes, unless the builder or the request sets a TTL.
    ///
    /// Their keys then outlive the lease: by 10 s behind Sentinel and in a cluster, and by 15 s at
    /// a fixed address whose server has replicas. **A holder that crashes, or hangs past
    /// `max_hold`, blocks others for that much longer.** Validity and quarantine still go by the
    /// TTL. It has no effect on other masters, or without the
    /// [quarantine](Self::restart_quarantine).
    pub fn survive_failover(mut self, on: bool) -> Self {
        self.settings.survive_failover.chosen = Some(on);
        self
    }

    /// Whether a master that started recently has no vote. The default is yes, because it may have
    /// lost the locks that it had granted. It is not asked for a new lock before it has been up for
    /// [`max_ttl`](Self::max_ttl) or, where that is not set, for this builder's [`ttl`](Self::ttl)
    /// or that of the request, if it is longer. Requests wait for that, within their
    /// [wait](Self::wait). Holders reclaim their locks meanwhile: see the
    /// [runbook](crate::guide::runbook#a-single-server).
    ///
    /// The same holds for another server that takes a master's place at its address,
    /// and for a replica that is promoted, however long they have been up. A restart
    /// is exempt where it loses nothing: with `appendonly yes`, `appendfsync always`
    /// and no replicas.
    ///
    /// Without the quarantine, **two clients can hold one lock** for up to a TTL
    /// after a master has lost its memory, by a crash say, while a lock was held.
    /// Turn it off where masters have just been started and nobody holds locks
    /// there yet, as in tests, or where something else keeps a crashed master down
    /// for the longest TTL.
    ///
    /// # Corner cases
    ///
    /// - A new client adds up to a second, because servers report their uptime in whole seconds.
    /// - If an address moves to another server, running clients quarantine it. A new client can't
    ///   see the change.
    /// - A new client recognises a promotion by `master_replid2` in `INFO`. From Redis 7.0 on, a
    ///   primary with replicas that restarts from a snapshot looks promoted too. The first client
    ///   then waits, however late it comes.
    /// - An exempt server is still quarantined at its first start, or if it loses its key
    ///   `{data}:since`.
    /// - On a server with a [false uptime](crate::guide::servers#servers-with-a-false-uptime), the
    ///   first client waits for one quarantine, and `FLUSHDB` starts another. If the server shows
    ///   no id at all, every connection waits.
    /// - A holder can't reclaim its lock on a master whose key may belong to another library.
    ///   Without the quarantine, nothing is reclaimed.
    ///
    /// A [switchover](crate::guide::operations#switchover) needs no quarantine once a client with
    /// the same prefix and database has checked it. Clock differences, the client's round trip and
    /// a lower [`drift_factor`](Self::drift_factor) lengthen the pause that is left. The check
    /// fails in these cases:
    ///
    /// - No client was running, or a proxy has closed the connections to the old primary.
    /// - The old primary has restarted, accepts writes, or needed a full sync.
    /// - It took over 6 s to follow the new primary, or the address took over 10 s more.
    /// - The server is older than Redis 6.2, or its `INFO` lacks the replication ids or
    ///   `server_time_usec`.
    pub fn restart_quarantine(mut self, on: bool) -> Self {
        self.settings.restart_quarantine = on;
        self
    }
}
