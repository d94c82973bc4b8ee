//! The builder's options that add masters.

use super::{Builder, ConfigError};
use crate::api::source::{MasterSource, check_count};
use crate::master::{RedisClient, Route};

impl Builder {
    /// Adds masters by URL: `redis://[user][:password@]host[:port][/db]`, `rediss://…` for TLS
    /// (which needs a `tls-…` feature of this crate), or `redis+unix:///path`. The masters must be
    /// independent: no master may be a replica of another, and no server may appear twice. The
    /// order doesn't matter. A string may hold several URLs, separated by commas, semicolons or
    /// white space. Don't split such a string yourself, because a password may contain a comma.
    ///
    /// ```no_run
    /// # async fn doc() -> anyhow::Result<()> {
    /// // For example "redis://10.0.0.1, redis://10.0.0.2, redis://10.0.0.3".
    /// let urls = std::env::var("REDQUORUM_MASTERS")?;
    /// let builder = redquorum::Redlock::builder().key_prefix("lock:");
    /// let redlock = builder.masters([urls]).connect().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// URLs that don't parse, and servers given twice, are reported by
    /// [`build`](Self::build).
    ///
    /// The default port is 6379, the default database is 0, and `valkey://` is the same as
    /// `redis://`. A trailing separator is ignored. Any other empty entry is refused, because it
    /// may stand for a missing master, and clients with different masters can fail to exclude each
    /// other. `?db=` (except for a socket), `?ssl=`, `?password=` and several hosts in one URL are
    /// refused too. Other unknown parameters are ignored with a warning.
    ///
    /// While a server refuses connections, the client tries again at least every half second. After
    /// handshakes that fail, as with a wrong password, the pause grows to at most 10 s. If an
    /// address moves to another server, the client switches to the new server when the old
    /// connection breaks or hangs, or the old server becomes a replica. While the server refuses
    /// writes, the client opens another connection up to once a second, to see whether the address
    /// has moved.
    pub fn masters<U: AsRef<str>>(self, urls: impl IntoIterator<Item = U>) -> Self {
        let urls = Route::split(urls);
        if let Err(too_many) = check_count(urls.len()) {
            return self.add_source(Err(too_many));
        }
        urls.into_iter().fold(self, |builder, url| {
            let source = Route::parse(url.as_ref());
            builder.add_source(source.map(MasterSource::Redis).map_err(ConfigError::from))
        })
    }

    /// Adds one master: the primary of a group of servers behind Sentinel. `master` is the
    /// primary's URL with the group's name in place of the host, as in
    /// `redis://user:password@mymaster`. List all sentinels if you can. The client learns the
    /// others from those that you list, so a new client finds no primary while all of those are
    /// down. It ignores a sentinel that is cut off from the others, but can
    /// [miss that](crate::guide::operations#sentinel) in a group of six or more.
    ///
    /// Independent groups may have the same name. Reports then add a sentinel's address to the
    /// name.
    ///
    /// After a failover, the new primary can't vote for the length of the
    /// [quarantine](Self::restart_quarantine) plus ten seconds, unless the failover has provably
    /// lost no write. If the group is the only master, no locks are granted during that time. Held
    /// locks [survive the failover](Self::survive_failover).
    ///
    /// The client asks the sentinels every second, and uses the same login for the sentinels that
    /// it has learned of.
    ///
    /// A sentinel that knows fewer sentinels than its quorum is not believed, because it may monitor
    /// another primary than the rest of its group. So a single sentinel needs a quorum of 1.
    ///
    /// If the sentinels announce host names, make the servers announce host names too. Otherwise a
    /// sentinel can list a server twice, and make that server a replica of itself.
    ///
    /// If you set `min-replicas-to-write`, run two replicas. If your only replica is promoted, it
    /// has no replica of its own, and refuses writes until the old primary is back. Rely on that
    /// setting only from Redis 6.2.7 on. Older servers can ignore it in Lua scripts, and so keep
    /// extending locks.
    ///
    /// ```
    /// use redquorum::Redlock;
    ///
    /// let sentinels =
    ///     ["redis://10.0.0.1:26379", "redis://10.0.0.2:26379", "redis://10.0.0.3:26379"];
    /// let builder = Redlock::builder().key_prefix("lock:");
    /// let redlock = builder.sentinel("redis://mymaster", sentinels).build()?;
    /// # Ok::<_, redquorum::ConfigError>(())
    /// ```
    pub fn sentinel<U: AsRef<str>>(
        self,
        master: impl AsRef<str>,
        sentinels: impl IntoIterator<Item = U>,
    ) -> Self {
        let sentinels = Route::split(sentinels);
        let sentinels = sentinels.iter().map(AsRef::as_ref);
        let source = Route::of_sentinels(master.as_ref(), sentinels);
        self.add_source(source.map(MasterSource::Redis).map_err(ConfigError::from))
    }

    /// Adds a Redis Cluster that counts as `masters` masters, usually three. `nodes` need not list
    /// every node. All clients must name the same number of masters. [`build`](Self::build) fails
    /// if the URLs name different databases.
    ///
    /// Each master is a fixed hash slot, and a lock has a key in each of these slots. This scheme
    /// is safe with any number of shards. If the slots are on different shards, locks are granted
    /// even while one shard fails over. Otherwise [`Redlock::masters`](crate::Redlock::masters)
    /// names the slots to move.
    ///
    /// Each key gets a [hash tag](crate::guide::specification#keys) before it. So a program that uses
    /// the lock's name as its key, such as a hand-written lock, does not see these locks.
    ///
    /// In `nodes`, list nodes of one cluster only, because the client uses the cluster of whichever
    /// node answers first. With TLS behind NAT or port forwarding, set `cluster-announce-tls-port`
    /// on each node, because clients connect to the ports that the nodes announce.
    ///
    /// ```
    /// use redquorum::Redlock;
    ///
    /// let nodes = ["redis://10.0.0.1", "redis://10.0.0.2", "redis://10.0.0.3"];
    /// let builder = Redlock::builder().key_prefix("lock:");
    /// let redlock = builder.cluster(nodes, 3).build()?;
    /// # Ok::<_, redquorum::ConfigError>(())
    /// ```
    #[doc(alias("new_cluster", "from_cluster_client"))]
    pub fn cluster<U: AsRef<str>>(
        self,
        nodes: impl IntoIterator<Item = U>,
        masters: usize,
    ) -> Self {
        if let Err(too_many) = check_count(masters) {
            return self.add_source(Err(too_many));
        }
        let nodes = Route::split(nodes);
        match Route::of_cluster(nodes.iter().map(AsRef::as_ref), masters) {
            Ok(sources) => sources.into_iter().fold(self, |builder, source| {
                builder.add_source(Ok(MasterSource::Redis(source)))
            }),
            Err(invalid) => self.add_source(Err(invalid.into())),
        }
    }

    /// Adds masters as clients of the `redis` crate, for settings that a URL can't express, such as
    /// a different certificate for each master. The library overrides each client's TCP settings
    /// and protocol version: it uses `TCP_NODELAY`, and RESP3 if the server supports that. The
    /// library opens its own connections, and sends nothing through the given clients.
    ///
    /// A client does not keep its URL, so `?restart_quarantine=false` has no effect here. In a test,
    /// call [`restart_quarantine(false)`](Self::restart_quarantine) instead.
    #[doc(alias = "from_clients")]
    pub fn redis_clients(self, clients: impl IntoIterator<Item = RedisClient>) -> Self {
        clients.into_iter().fold(self, |builder, client| {
            builder.add_source(Ok(MasterSource::Redis(Route::new(client))))
        })
    }

    /// Adds in-memory masters, for tests. Their keys expire by tokio's clock, so leases follow
    /// tokio's clock too. In-memory masters therefore can't be mixed with real masters.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> anyhow::Result<()> {
    /// use redquorum::{MemoryMaster, Redlock};
    ///
    /// let masters = ["a", "b", "c"].map(MemoryMaster::new);
    /// let redlock = Redlock::builder().memory_masters(&masters).build()?;
    ///
    /// let guard = redlock.lock("stock:42").await?;
    /// let refused = redlock.lock("stock:42").try_once().await.unwrap_err();
    /// assert!(refused.is_busy());
    /// guard.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[cfg(feature = "testing")]
    pub fn memory_masters<'a>(
        self,
        masters: impl IntoIterator<Item = &'a crate::MemoryMaster>,
    ) -> Self {
        masters.into_iter().fold(self, |builder, master| {
            builder.add_source(Ok(MasterSource::Memory(master.clone())))
        })
    }

    /// Adds masters by URL for a simulation, in which `connector` provides the network streams.
    /// Leases then follow tokio's clock.
    #[cfg(feature = "testing")]
    #[doc(hidden)]
    pub fn simulated_masters<U: AsRef<str>>(
        self,
        urls: impl IntoIterator<Item = U>,
        connector: &std::sync::Arc<dyn crate::runtime::simulation::Connector>,
    ) -> Self {
        urls.into_iter().fold(self, |builder, url| {
            let source = Route::parse(url.as_ref());
            let source = source.map(|source| MasterSource::Redis(source.over(connector.clone())));
            builder.add_source(source.map_err(ConfigError::from))
        })
    }

    /// Like `simulated_masters`, for a Sentinel group.
    #[cfg(feature = "testing")]
    #[doc(hidden)]
    pub fn simulated_sentinel(
        self,
        master: &str,
        sentinels: &[String],
        connector: &std::sync::Arc<dyn crate::runtime::simulation::Connector>,
    ) -> Self {
        let source = Route::of_sentinels(master, sentinels.iter().map(String::as_str));
        let source = source.map(|source| MasterSource::Redis(source.over(connector.clone())));
        self.add_source(source.map_err(ConfigError::from))
    }

    /// Adds one master. An error is stored instead, and `build` returns it.
    fn add_source(mut self, source: Result<MasterSource, ConfigError>) -> Self {
        self.sources.push(source);
        self
    }
}
