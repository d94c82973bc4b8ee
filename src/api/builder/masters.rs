//! The builder's options that add masters.

use super::{Builder, ConfigError};
use crate::api::source::MasterSource;
use crate::core::Quorum;
use crate::master::{RedisClient, Route};

impl Builder {
    /// Adds masters by URL: `redis://[user][:password@]host[:port][/db]`, with
    /// TLS `rediss://…` (a `tls-…` feature of the crate), or
    /// `redis+unix:///path`. They must be independent: not replicas of each
    /// other, not the same server twice. The order doesn't matter. A string may hold
    /// several URLs, separated by commas, semicolons or white space.
    ///
    /// URLs that don't parse, and servers given twice, are reported by
    /// [`build`](Self::build).
    ///
    /// The default port is 6379, the default database is 0, and `valkey://` is the same as
    /// `redis://`. A trailing separator is ignored. Any other empty entry is refused, because
    /// clients with different masters may not exclude each other. `?db=` (except for a socket),
    /// `?ssl=`, `?password=` and several hosts in one URL are refused too. Other unknown parameters
    /// are ignored with a warning.
    ///
    /// The client retries a failed connection at least every half second, also if its password was
    /// refused. It follows an address that moves when the connection breaks or hangs, or the server
    /// becomes a replica. While the server refuses writes, the client opens another connection up
    /// to once a second, to see whether the address has moved.
    pub fn masters<U: AsRef<str>>(self, urls: impl IntoIterator<Item = U>) -> Self {
        Route::split(urls).into_iter().fold(self, |builder, url| {
            let source = Route::parse(url.as_ref());
            builder.add_source(source.map(MasterSource::Redis).map_err(ConfigError::from))
        })
    }

    /// Adds one master: the primary of a group of servers behind Sentinel. `master` is its URL with
    /// the name of the group in the place of the host, `redis://user:password@mymaster`. List all
    /// sentinels if you can. One is enough: the client learns the others from it, and ignores it
    /// while it is cut off from them.
    ///
    /// Independent groups may have the same name. Reports then add a sentinel's address to it.
    ///
    /// After a failover, the new primary has no vote for the [quarantine](Self::restart_quarantine)
    /// and ten seconds more, unless it has provably lost nothing. So a group alone grants no locks
    /// for that time. Held locks [survive it](Self::survive_failover).
    ///
    /// The client asks the sentinels every second, and uses the same login for those that it
    /// learns.
    ///
    /// ```
    /// use redquorum::Redlock;
    ///
    /// let sentinels = ["redis://10.0.0.1:26379", "redis://10.0.0.2:26379", "redis://10.0.0.3:26379"];
    /// let redlock = Redlock::builder().sentinel("redis://mymaster", sentinels).build()?;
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

    /// Adds a Redis Cluster that counts as `masters` masters, usually three. Some of its nodes are
    /// enough. All clients must name the same number of masters. [`build`](Self::build) fails if
    /// the URLs name different databases.
    ///
    /// Each master is a fixed slot, and a lock has a key in each. That is safe with any number of
    /// shards. If the slots are on different shards, locks are granted while one fails over;
    /// otherwise [`Redlock::masters`](crate::Redlock::masters) names the slots to move.
    ///
    /// ```
    /// use redquorum::Redlock;
    ///
    /// let nodes = ["redis://10.0.0.1", "redis://10.0.0.2", "redis://10.0.0.3"];
    /// let redlock = Redlock::builder().cluster(nodes, 3).build()?;
    /// # Ok::<_, redquorum::ConfigError>(())
    /// ```
    #[doc(alias("new_cluster", "from_cluster_client"))]
    pub fn cluster<U: AsRef<str>>(
        self,
        nodes: impl IntoIterator<Item = U>,
        masters: usize,
    ) -> Self {
        if let Err(too_many) = Quorum::majority(masters.max(1)) {
            return self.add_source(Err(too_many.into()));
        }
        let nodes = Route::split(nodes);
        match Route::of_cluster(nodes.iter().map(AsRef::as_ref), masters) {
            Ok(sources) => sources.into_iter().fold(self, |builder, source| {
                builder.add_source(Ok(MasterSource::Redis(source)))
            }),
            Err(invalid) => self.add_source(Err(invalid.into())),
        }
    }

    /// Adds masters by clients of the `redis` crate, for what a URL can't say
    /// (a different certificate for each, say). Their TCP settings and protocol version are
    /// overridden: no delay, and RESP3 where the server has it. Nothing is sent
    /// through the client itself.
    #[doc(alias = "from_clients")]
    pub fn redis_clients(self, clients: impl IntoIterator<Item = RedisClient>) -> Self {
        clients.into_iter().fold(self, |builder, client| {
            builder.add_source(Ok(MasterSource::Redis(Route::new(client))))
        })
    }

    /// Adds in-process masters. The lease is then measured by tokio's clock,
    /// like the expiry of their keys, so they can't be mixed with real ones.
    #[cfg(feature = "testing")]
    pub fn memory_masters<'a>(
        self,
        masters: impl IntoIterator<Item = &'a crate::MemoryMaster>,
    ) -> Self {
        masters.into_iter().fold(self, |builder, master| {
            builder.add_source(Ok(MasterSource::Memory(master.clone())))
        })
    }

    /// Adds masters by URL that are reached over streams of the connector. The
    /// lease is then measured by tokio's clock.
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

    fn add_source(mut self, source: Result<MasterSource, ConfigError>) -> Self {
        self.sources.push(source);
        self
    }
}
