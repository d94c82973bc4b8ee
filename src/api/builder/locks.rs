//! The builder's common options: how locks are named, waited for and kept.

use std::time::Duration;

use super::Builder;
use crate::settings::Wait;

impl Builder {
    /// What is put before each resource to make its key. The default, nothing,
    /// is what other Redlock libraries do, so that a fleet can mix them. Set one, such as `lock:`, if the
    /// servers hold other data. Clients with different prefixes don't exclude each other, so read
    /// [Migrating](crate::guide::migrating) before you add one.
    #[doc(alias = "namespace")]
    pub fn key_prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.settings.key_prefix = prefix.as_ref().to_vec();
        self
    }

    /// A label for the owner of all locks that are taken with this configuration: the name of a worker, or an
    /// address such as `node-1:8080`. It is any text of 1 to 64 bytes, and must not contain a secret.
    /// It is part of the locks' values on the masters. [`inspect`](crate::Redlock::inspect) shows it, and so do the errors of other
    /// clients, if their request has waited or they have a label too.
    pub fn owner(mut self, label: impl Into<String>) -> Self {
        self.settings.owner = Some(label.into());
        self
    }

    /// How long requests wait for their lock, unless they set their own wait.
    ///
    /// The default outlasts a crashed holder and the pause after a failover, at the default TTL. It is 15 s; 25 s behind
    /// Sentinel; 30 s at a fixed address whose server has replicas; and 40 s in a cluster. On those masters it lasts until
    /// 5 s after such a pause if that is later, but it doubles at most.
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
    /// [`max_hold`](Self::max_hold) instead.** With a TTL of an hour, a crashed holder blocks others
    /// for an hour, and so does a server that has just started.
    ///
    /// Setting a TTL turns the default of [`survive_failover`](Self::survive_failover) off.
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
    /// It must be the same in all clients [if their TTLs differ](crate::guide::operations#different-ttls).
    pub fn max_ttl(mut self, longest: Duration) -> Self {
        self.settings.max_ttl = Some(longest);
        self
    }

    /// The default limit on automatic extension; see [`Request::max_hold`](crate::Request::max_hold).
    pub fn max_hold(mut self, longest: Duration) -> Self {
        self.settings.max_hold = longest;
        self
    }

    /// Whether [auto-extended](crate::Request::auto_extend) locks survive a planned failover. The default is yes, unless the
    /// builder or the request sets a TTL.
    ///
    /// Their keys then outlive the lease: by 10 s behind Sentinel and in a cluster, and by 15 s at a fixed address whose server
    /// has replicas. **A holder that crashes, or hangs past `max_hold`, blocks others for that much longer.** Validity and
    /// quarantine still go by the TTL. It has no effect on other masters, or without the [quarantine](Self::restart_quarantine).
    pub fn survive_failover(mut self, on: bool) -> Self {
        self.settings.survive_failover.chosen = Some(on);
        self
    }

    /// Whether a master that started recently has no vote. The default is yes, because it
    /// may have lost the locks that it had granted. It is not asked for a new lock before it has been up
    /// for [`max_ttl`](Self::max_ttl) or, where that is not set, for this builder's
    /// [`ttl`](Self::ttl) or that of the request, if it is longer. Requests wait
    /// for that, within their [wait](Self::wait). Holders reclaim their locks meanwhile: see the
    /// [runbook](crate::guide::runbook).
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
    pub fn restart_quarantine(mut self, on: bool) -> Self {
        self.settings.restart_quarantine = on;
        self
    }
}
