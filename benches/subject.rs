//! What is measured: ways to take a lock and release it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use distributed_lock_core::traits::{DistributedLock, LockHandle, LockProvider};
use distributed_lock_redis::RedisLockProvider;
use redquorum::{HoldError, MemoryMaster, Outcome, Redlock, Wait};
use rslock::LockManager;
use serde::{Deserialize, Serialize};

use crate::baseline::Baseline;
use crate::postgres::Pool;
use crate::support::{self, masters::unique};

/// Longer than a turn in which locks are taken, so that none expires.
pub const TTL: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Subject {
    /// The same commands by the redis crate alone, with `nodelay`. In a figure, the better of this
    /// and the next.
    #[value(alias = "floor")]
    Baseline,
    /// The same without `nodelay`, which is the crate's default.
    BaselineNagle,
    Redquorum,
    /// redquorum with `hold` in place of a guard.
    Hold,
    /// redquorum with a fencing token.
    Fenced,
    /// A share of a lock of redquorum.
    Shared,
    /// `once` of redquorum, with a new name each time.
    Once,
    /// The same with `until_success`.
    OnceUntilSuccess,
    /// redquorum on five masters in its own memory, whatever the URLs are.
    Memory,
    /// The last release of redquorum, in a process of its own.
    Released,
    Rslock,
    DistributedLockRedis,
    /// An advisory lock of the PostgreSQL server at the first URL.
    Postgres,
}

/// How the masters of a client are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Masters {
    /// They share the cores with the load: a late answer is no failure.
    Healthy,
    /// Some fail, so the baseline needs a timeout.
    Failing,
}

/// A subject that is connected to masters.
#[derive(Clone)]
pub struct Client {
    pub subject: Subject,
    library: Library,
}

#[derive(Clone)]
enum Library {
    Baseline(Baseline),
    Redquorum(Redlock),
    Hold(Redlock),
    Fenced(Redlock),
    Shared(Redlock),
    Once(Redlock),
    Rslock(LockManager),
    DistributedLockRedis(Arc<RedisLockProvider>),
    Postgres(Pool),
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.to_possible_value().expect("none is hidden");
        f.write_str(name.get_name())
    }
}

impl Subject {
    /// The subjects that take turns for this one. Which `nodelay` setting is faster depends on the
    /// load, so the baseline has both.
    pub fn variants(self) -> Vec<Subject> {
        match self {
            Subject::Baseline => vec![Subject::Baseline, Subject::BaselineNagle],
            _ => vec![self],
        }
    }

    /// Waits for a busy lock like this, or as it does by default if it has no such option.
    pub async fn connect(self, urls: &[String], masters: Masters, wait: Wait) -> Client {
        // The baseline goes on without a master after the same time as redquorum.
        let limit = (masters == Masters::Failing).then_some(Duration::from_millis(50));
        let redlock = || {
            let builder = support::builder().masters(urls).wait(wait);
            builder.build().expect("masters")
        };
        let library = match self {
            Subject::Baseline | Subject::BaselineNagle => {
                let nodelay = self == Subject::Baseline;
                Library::Baseline(Baseline::connect(urls, limit, nodelay).await)
            }
            Subject::Redquorum => Library::Redquorum(redlock()),
            Subject::Hold => Library::Hold(redlock()),
            Subject::Fenced => Library::Fenced(redlock()),
            Subject::Shared => Library::Shared(redlock()),
            Subject::Once | Subject::OnceUntilSuccess => Library::Once(redlock()),
            Subject::Memory => {
                let masters = [1, 2, 3, 4, 5].map(|n| MemoryMaster::new(format!("master {n}")));
                let builder = support::builder().memory_masters(&masters);
                Library::Redquorum(builder.build().expect("five masters"))
            }
            Subject::Released => panic!("only the regression benchmark runs the last release"),
            Subject::Postgres => Library::Postgres(Pool::connect(&urls[0]).await),
            Subject::Rslock => {
                let mut manager = LockManager::new(urls.to_vec());
                if wait == Wait::Forever {
                    // It makes three attempts by default. The delay is the default.
                    manager.set_retry(u32::MAX, Duration::from_millis(200));
                }
                Library::Rslock(manager)
            }
            Subject::DistributedLockRedis => {
                // The same parts of the TTL as in its defaults: it waits for as long as the
                // validity that it must leave lets it, a tenth of the TTL.
                let builder = RedisLockProvider::builder().urls(urls).expiry(TTL);
                let builder = builder.min_validity(TTL * 9 / 10);
                let provider = builder.extension_cadence(TTL / 3).build().await;
                Library::DistributedLockRedis(provider.expect("healthy masters").into())
            }
        };
        let client = Client {
            subject: self,
            library,
        };
        // Connections are made with the first locks.
        for _ in 0..20 {
            let _ = client.hold(&unique("connected"), TTL, async {}).await;
        }
        client
    }
}

impl Client {
    /// For the kinds of locks that other subjects don't have.
    pub fn redlock(&self) -> Option<&Redlock> {
        match &self.library {
            Library::Redquorum(redlock) => Some(redlock),
            _ => None,
        }
    }

    /// Takes the lock, awaits the section and releases the lock. The error is in the subject's
    /// words.
    pub async fn hold(
        &self,
        resource: &str,
        ttl: Duration,
        section: impl Future<Output = ()>,
    ) -> Result<(), String> {
        match &self.library {
            Library::Baseline(baseline) => baseline.hold(resource, ttl, section).await?,
            Library::Redquorum(redlock) => {
                // The usual TTL is the default, so this measures the usual guard, which is extended.
                let request = redlock.lock(resource);
                let request = if ttl == TTL {
                    request
                } else {
                    request.ttl(ttl)
                };
                let lock = request.await.map_err(text)?;
                section.await;
                lock.release().await.map_err(text)?;
            }
            Library::Hold(redlock) => {
                let request = redlock.lock(resource).ttl(ttl);
                request.hold(|_| section).await.map_err(text)?;
            }
            Library::Fenced(redlock) => {
                let lock = redlock.lock(resource).ttl(ttl).fenced().await;
                let lock = lock.map_err(text)?;
                section.await;
                lock.release().await.map_err(text)?;
            }
            Library::Shared(redlock) => {
                let share = redlock.lock(resource).ttl(ttl).shared().await;
                let share = share.map_err(text)?;
                section.await;
                share.release().await.map_err(text)?;
            }
            Library::Once(redlock) => {
                let mut once = redlock.lock(resource).ttl(ttl).once(unique("run"), ttl);
                if self.subject == Subject::OnceUntilSuccess {
                    once = once.until_success();
                }
                let outcome = once.run(|_| async {
                    section.await;
                    Ok::<_, HoldError>(())
                });
                if outcome.await.map_err(text)? == Outcome::AlreadyRan {
                    return Err("a new job was skipped".to_owned());
                }
            }
            Library::Postgres(pool) => pool.hold(resource, section).await.map_err(text)?,
            Library::Rslock(manager) => {
                let lock = manager.lock(resource.as_bytes(), ttl).await.map_err(text)?;
                section.await;
                lock.release().await;
            }
            Library::DistributedLockRedis(provider) => {
                let lock = provider.create_lock(resource);
                let held = lock.acquire(Some(ttl)).await.map_err(text)?;
                section.await;
                held.release().await.map_err(text)?;
            }
        }
        Ok(())
    }
}

fn text(error: impl fmt::Display) -> String {
    error.to_string()
}
