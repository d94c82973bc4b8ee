//! The old locks and the manual's ports, behind one interface.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use redis::AsyncConnectionConfig;
use redquorum::{NamedLocks, Redlock};
use rslock::{LockError, LockManager};
use tokio::time::timeout;

use crate::ports::behind_trait::{Locker, RedisLocker};
use crate::ports::{guard, lease, stoppable};

/// The TTLs that callers pass, the longest first.
pub const TTLS: [Duration; 3] = [
    Duration::from_secs(15 * 60),
    Duration::from_secs(60),
    Duration::from_secs(5),
];

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Lock {
    /// `SET key 1 NX EX ttl` and `DEL`, without a timeout.
    ByHand,
    Rslock,
    Guard,
    BehindTrait,
    ByName,
    Lease,
    /// A section with default settings. It takes no TTL from its caller.
    Section,
}

/// Each has connections of its own, as a process would.
#[derive(Clone)]
pub enum Client {
    ByHand(Arc<redis::Client>),
    Rslock(LockManager),
    Guard(Redlock),
    BehindTrait(Arc<RedisLocker>),
    ByName(NamedLocks),
    Lease(Redlock),
    Section(Redlock),
}

pub type Work = BoxFuture<'static, anyhow::Result<()>>;

impl Client {
    pub async fn start(lock: Lock, url: &str) -> anyhow::Result<Self> {
        let recipe = guard::builder().masters([url]);
        Ok(match lock {
            Lock::ByHand => Self::ByHand(redis::Client::open(url)?.into()),
            Lock::Rslock => Self::Rslock(LockManager::new(vec![url])),
            Lock::Guard => Self::Guard(recipe.connect().await?),
            Lock::BehindTrait => Self::BehindTrait(RedisLocker(recipe.connect().await?).into()),
            Lock::ByName => Self::ByName(NamedLocks::new(&recipe.connect().await?)),
            Lock::Lease => Self::Lease(recipe.connect().await?),
            Lock::Section => Self::Section(Redlock::builder().masters([url]).connect().await?),
        })
    }

    /// Does the work and returns true, or returns false if the lock is busy.
    pub async fn run_or_skip(&self, key: &str, ttl: Duration, work: Work) -> anyhow::Result<bool> {
        match self {
            Self::Guard(redlock) => return guard::run_or_skip(redlock, key, ttl, work).await,
            Self::Section(redlock) => return stoppable::run_or_skip(redlock, key, work).await,
            Self::ByHand(client) => {
                let mut set = redis::cmd("SET");
                set.arg((key, 1, "NX", "EX", ttl.as_secs()));
                if !ask(client, &set).await? {
                    return Ok(false);
                }
                work.await?;
                ask(client, redis::cmd("DEL").arg(key)).await?;
            }
            Self::Rslock(manager) => {
                let lock = match manager.lock(key.as_bytes(), ttl).await {
                    Err(LockError::Unavailable) => return Ok(false),
                    result => result?,
                };
                work.await?;
                manager.unlock(&lock).await;
            }
            Self::BehindTrait(locker) => {
                let Some(guard) = locker.acquire(key, ttl, Duration::ZERO).await? else {
                    return Ok(false);
                };
                work.await?;
                locker.release(guard).await?;
            }
            Self::ByName(locks) => {
                match locks.acquire(key, ttl).await {
                    Err(error) if error.is_busy() => return Ok(false),
                    result => result?,
                }
                work.await?;
                locks.release(key).await?;
            }
            Self::Lease(redlock) => {
                let guard = match lease::acquire_lease(redlock, key, ttl).await {
                    Err(error) if error.is_busy() => return Ok(false),
                    result => result?,
                };
                work.await?;
                guard.release().await?;
            }
        }
        Ok(true)
    }

    pub async fn attempt(&self, key: &str, ttl: Duration) -> anyhow::Result<bool> {
        self.run_or_skip(key, ttl, Box::pin(async { Ok(()) })).await
    }

    /// Asks for a free lock on behalf of a caller that waits no longer than `wait`.
    pub async fn attempt_within(
        &self,
        key: &str,
        ttl: Duration,
        wait: Duration,
    ) -> anyhow::Result<bool> {
        match self {
            Self::BehindTrait(locker) => {
                return Ok(locker.acquire(key, ttl, wait).await?.is_some());
            }
            Self::Guard(redlock) | Self::Lease(redlock) => {
                drop(redlock.lock(key).ttl(ttl).wait(wait).await?);
            }
            Self::Section(redlock) => redlock.lock(key).wait(wait).hold(|_| async {}).await?,
            // These take no wait.
            Self::ByHand(_) | Self::Rslock(_) | Self::ByName(_) => {
                return timeout(wait, self.attempt(key, ttl)).await?;
            }
        }
        Ok(true)
    }
}

/// Uses a new connection, as a pool does that checks its connections.
async fn ask(client: &redis::Client, command: &redis::Cmd) -> redis::RedisResult<bool> {
    let config = AsyncConnectionConfig::new()
        .set_connection_timeout(None)
        .set_response_timeout(None);
    let connecting = client.get_multiplexed_async_connection_with_config(&config);
    command.query_async(&mut connecting.await?).await
}
