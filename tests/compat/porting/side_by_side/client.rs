//! The old locks and the manual's ports, behind one interface.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use redis::AsyncConnectionConfig;
use redquorum::Redlock;
use rslock::{LockError, LockManager};

use super::ports::by_name::{Locks, NamedLocks};
use super::ports::{guard, lease, stoppable, unstoppable};

const OLD_TTL: Duration = Duration::from_secs(15 * 60);

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Lock {
    /// `SET key 1 NX EX 900` and `DEL`, without a timeout.
    ByHand,
    Rslock,
    Guard,
    Stoppable,
    Unstoppable,
    ByName,
    Lease,
}

/// Each has connections of its own, as a process would.
#[derive(Clone)]
pub enum Client {
    ByHand(Arc<redis::Client>),
    Rslock(LockManager),
    Guard(Redlock),
    Stoppable(Redlock),
    Unstoppable(Redlock),
    ByName(Arc<NamedLocks>),
    Lease(Redlock),
}

pub type Work = BoxFuture<'static, anyhow::Result<()>>;

impl Client {
    pub async fn start(lock: Lock, url: &str) -> anyhow::Result<Self> {
        let default = Redlock::builder().masters([url]).connect();
        let with_old_ttl = unstoppable::builder().masters([url]);
        Ok(match lock {
            Lock::ByHand => Self::ByHand(redis::Client::open(url)?.into()),
            Lock::Rslock => Self::Rslock(LockManager::new(vec![url])),
            Lock::Guard => Self::Guard(default.await?),
            Lock::Stoppable => Self::Stoppable(default.await?),
            Lock::Unstoppable => Self::Unstoppable(with_old_ttl.connect().await?),
            Lock::ByName => Self::ByName(NamedLocks::connect(with_old_ttl).await?.into()),
            Lock::Lease => Self::Lease(with_old_ttl.connect().await?),
        })
    }

    /// Does the work and returns true, or returns false if the lock is busy.
    pub async fn run_or_skip(&self, key: &str, work: Work) -> anyhow::Result<bool> {
        match self {
            Self::Guard(redlock) => return guard::run_or_skip(redlock, key, work).await,
            Self::Stoppable(redlock) => return stoppable::run_or_skip(redlock, key, work).await,
            Self::Unstoppable(redlock) => {
                return unstoppable::run_or_skip(redlock, key, work).await;
            }
            Self::ByHand(client) => {
                let mut set = redis::cmd("SET");
                set.arg((key, 1, "NX", "EX", OLD_TTL.as_secs()));
                if !ask(client, &set).await? {
                    return Ok(false);
                }
                work.await?;
                ask(client, redis::cmd("DEL").arg(key)).await?;
            }
            Self::Rslock(manager) => {
                let lock = match manager.lock(key.as_bytes(), OLD_TTL).await {
                    Err(LockError::Unavailable) => return Ok(false),
                    result => result?,
                };
                work.await?;
                manager.unlock(&lock).await;
            }
            Self::ByName(locks) => {
                if !locks.acquire(key, OLD_TTL).await? {
                    return Ok(false);
                }
                work.await?;
                locks.release(key).await?;
            }
            Self::Lease(redlock) => {
                let guard = match lease::acquire_lease(redlock, key).await {
                    Err(error) if error.is_busy() => return Ok(false),
                    result => result?,
                };
                work.await?;
                guard.release().await?;
            }
        }
        Ok(true)
    }

    pub async fn attempt(&self, key: &str) -> anyhow::Result<bool> {
        self.run_or_skip(key, Box::pin(async { Ok(()) })).await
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
