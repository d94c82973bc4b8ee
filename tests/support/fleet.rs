//! The fixture of tests on real servers: independent masters, their clients, and held locks.

use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use redquorum::{Builder, Guard, LeaseHandle, Redlock, Request};
use tokio::time::timeout;

use super::client;
use super::inspect;
use super::proxy::Proxy;
use super::server::Server;
use super::wait;

/// A key that has not reached a master by then is taken to have missed it.
const REPAIR_AFTER: Duration = Duration::from_millis(500);

/// Independent real masters, started together.
pub struct Fleet {
    servers: Vec<Server>,
}

impl Fleet {
    /// Starts `count` masters in parallel.
    pub async fn start(count: usize) -> Self {
        Self::start_with(count, &[]).await
    }

    /// Starts `count` masters in parallel with further arguments.
    pub async fn start_with(count: usize, args: &[&str]) -> Self {
        let args: Vec<String> = args.iter().map(ToString::to_string).collect();
        let start = |args: Vec<String>| async move {
            Server::start_with(&args.iter().map(String::as_str).collect::<Vec<_>>()).await
        };
        let starting: Vec<_> = (0..count)
            .map(|_| tokio::spawn(start(args.clone())))
            .collect();
        let mut servers = Vec::with_capacity(count);
        for server in starting {
            servers.push(server.await.expect("the server starts"));
        }
        Self { servers }
    }

    /// Default settings for these masters, except that they vote as soon as they have started.
    pub fn builder(&self) -> Builder {
        super::builder().masters(self.urls())
    }

    /// A client that is connected to all masters. For other settings, see [`client::connect`].
    pub async fn client(&self) -> Redlock {
        client::connect(self.builder()).await
    }

    /// A client that has not connected yet.
    pub fn cold_client(&self) -> Redlock {
        client::cold(self.builder())
    }

    /// Takes a lock that is free on all masters, and waits until all of them have its key.
    pub async fn hold(&self, request: Request) -> Guard {
        let guard = request.await.expect("the lock is free");
        wait::finished(async {
            // A request skips a master that has just been late. An extension repairs that.
            while timeout(REPAIR_AFTER, self.until_held(&guard.lease()))
                .await
                .is_err()
            {
                let extended = guard.extend(guard.remaining()).await;
                extended.expect("the lock is still held");
            }
        })
        .await;
        guard
    }

    /// Waits until all masters have the keys of a lease of any kind, whose client has no key
    /// prefix.
    pub async fn until_held(&self, lease: &LeaseHandle) {
        inspect::until_held(&self.urls(), "", lease).await;
    }

    /// The URLs of the masters, in order.
    pub fn urls(&self) -> Vec<String> {
        self.servers.iter().map(Server::url).collect()
    }

    /// Runs a command on each master, as [`Server::run`] does.
    pub async fn run(&self, line: &str) {
        for server in &self.servers {
            server.run(line).await;
        }
    }

    /// Kills all masters, and then starts them again.
    pub async fn restart(&mut self) {
        self.iter_mut().for_each(Server::kill);
        for server in &mut self.servers {
            server.restart().await;
        }
    }

    /// A proxy in front of each master, in order.
    pub async fn proxies(&self) -> Vec<Proxy> {
        let mut proxies = Vec::with_capacity(self.len());
        for server in &self.servers {
            proxies.push(Proxy::in_front_of(server.addr()).await);
        }
        proxies
    }

    /// What each master holds at `key`, in order.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Vec<Option<Vec<u8>>> {
        inspect::get_everywhere(&self.urls(), key).await
    }

    /// What the counters of a fenced lock say, on those masters that have one.
    pub async fn counts(&self, resource: &str) -> Vec<u64> {
        let counter = redquorum::core::helper_key(resource.as_bytes(), "fence");
        let mut counts = Vec::with_capacity(self.len());
        for server in &self.servers {
            counts.extend(inspect::count(&server.url(), &counter).await);
        }
        counts
    }

    /// How many entries the queues of a lock have, on all masters.
    pub async fn queued(&self, resource: &str) -> usize {
        let queue = redquorum::core::helper_key(resource.as_bytes(), "queue");
        let mut processes = 0;
        for server in &self.servers {
            let count: usize = inspect::ask(&server.url(), redis::cmd("ZCARD").arg(&queue)).await;
            processes += count;
        }
        processes
    }

    /// Waits until so many processes wait in the queue of a lock, on any of the masters.
    pub async fn wait_until_queued(&self, resource: &str, processes: usize) {
        let limit = wait::LIMIT;
        let mut members = redis::cmd("ZRANGE");
        members
            .arg(redquorum::core::helper_key(resource.as_bytes(), "queue"))
            .arg(0)
            .arg(-1);
        // It reads a key of any type, and every ACL that can lock allows it.
        let mut value = redis::cmd("EVAL");
        value.arg("return tostring(redis.pcall('GET', KEYS[1]))");
        value.arg(1).arg(resource);
        let mut waiting = BTreeSet::new();
        let are_queued = wait::until(limit, async || {
            waiting.clear();
            for server in &self.servers {
                let queued = inspect::ask::<Vec<String>>(&server.url(), &members).await;
                // A holder that has queued keeps its entry until it releases. That is not always the
                // first, because each client has its own estimate of the masters' clocks. But behind a
                // minimum hold or a ticket, a later entry of the same process is a new request.
                let token = inspect::ask::<String>(&server.url(), &value).await;
                let is_left_behind = token.ends_with("-kept") || token.ends_with("-ticket");
                for (index, process) in queued.into_iter().enumerate() {
                    let wrote_key = token.contains(process.trim_start_matches("redquorum:"));
                    if !wrote_key || is_left_behind && index > 0 {
                        waiting.insert(process);
                    }
                }
            }
            waiting.len() == processes
        })
        .await;
        assert!(
            are_queued,
            "after {limit:?}, {waiting:?} wait for {resource} instead of {processes} processes; {}",
            self.describe_keys().await
        );
    }

    /// All keys on all masters, by master.
    pub async fn keys_left(&self) -> Vec<Vec<Vec<u8>>> {
        let mut keys = Vec::with_capacity(self.len());
        for server in &self.servers {
            keys.push(server.keys_left().await);
        }
        keys
    }

    /// Waits until no master has any key but a ledger; the error says which were left where.
    pub async fn wait_until_no_keys(&self, within: Duration) -> Result<(), String> {
        let none = wait::until(within, async || {
            self.keys_left().await.iter().all(Vec::is_empty)
        });
        if none.await {
            Ok(())
        } else {
            Err(self.describe_keys().await)
        }
    }

    /// Waits until all keys are gone.
    pub async fn assert_no_keys(&self) {
        if let Err(left) = self.wait_until_no_keys(wait::LIMIT).await {
            panic!("keys are left: {left}");
        }
    }

    /// Waits until `key` is gone from all masters, whatever else they hold.
    pub async fn assert_free(&self, key: impl AsRef<[u8]>) {
        inspect::assert_free(&self.urls(), key).await;
    }

    async fn describe_keys(&self) -> String {
        let mut text = Vec::new();
        for (server, keys) in self.servers.iter().zip(self.keys_left().await) {
            let keys: Vec<_> = keys
                .iter()
                .map(|key| String::from_utf8_lossy(key))
                .collect();
            if !keys.is_empty() {
                text.push(format!("{} has {}", server.addr(), keys.join(", ")));
            }
        }
        text.join("; ")
    }
}

impl Deref for Fleet {
    type Target = [Server];

    fn deref(&self) -> &[Server] {
        &self.servers
    }
}

impl DerefMut for Fleet {
    fn deref_mut(&mut self) -> &mut [Server] {
        &mut self.servers
    }
}
