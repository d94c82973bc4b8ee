//! The versions of a service that sells under the lock `stock:42`.

use std::time::Duration;

use redis::aio::MultiplexedConnection;
use redquorum::{HoldError, Redlock};
use rslock::LockManager;
use tokio::time::sleep;

use super::page;
use crate::support::inspect;
use crate::support::masters::unique;

/// The TTL of the old versions.
pub const OLD_TTL: Duration = Duration::from_secs(15);

const RELEASE: &str =
    "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";

#[derive(Clone, Copy, Debug)]
pub enum Version {
    Rslock,
    /// `SET NX` on the first master, and a release that compares the token.
    HandWritten,
    /// The page's code.
    Ported,
    /// The page's code with a `key_prefix`.
    Prefixed,
}

/// Each has connections of its own, as a process would.
pub enum Client {
    Rslock(LockManager),
    HandWritten(MultiplexedConnection),
    Page(Redlock),
}

impl Client {
    pub async fn connect(version: Version, masters: &[String]) -> Self {
        let builder = page::configure(masters);
        match version {
            Version::Rslock => Self::Rslock(LockManager::new(masters.to_vec())),
            Version::HandWritten => Self::HandWritten(inspect::connection(&masters[0]).await),
            Version::Ported => Self::Page(builder.build().unwrap()),
            Version::Prefixed => Self::Page(builder.key_prefix("lock:").build().unwrap()),
        }
    }

    /// Does the work under the lock, or not at all if the wait ends first.
    pub async fn sell(&mut self, work: impl Future<Output = ()>) {
        let sold = match self {
            Self::Rslock(manager) => {
                let using = manager.using(b"stock:42", OLD_TTL, async || work.await);
                return using.await.unwrap();
            }
            Self::HandWritten(master) => return by_hand(master, work).await,
            Self::Page(redlock) => page::sell(redlock, work).await,
        };
        match sold {
            // A busy machine can use up the wait. The rollout checks that every worker gets the
            // lock.
            Ok(()) | Err(HoldError::Lock(_)) => {}
            Err(error) => panic!("{error}"),
        }
    }

    /// Lets the releases finish, as a process does before it exits.
    pub async fn exit(self) {
        if let Self::Page(redlock) = self {
            redlock.settled().await;
        }
    }
}

async fn by_hand(master: &mut MultiplexedConnection, work: impl Future<Output = ()>) {
    let token = unique("token");
    let mut set = redis::cmd("SET");
    set.arg("stock:42").arg(&token).arg("NX");
    set.arg("PX").arg(OLD_TTL.as_millis() as u64);
    while !set.query_async::<bool>(master).await.unwrap() {
        sleep(Duration::from_millis(10)).await;
    }
    work.await;
    let mut release = redis::cmd("EVAL");
    release.arg(RELEASE).arg(1).arg("stock:42").arg(&token);
    release.exec_async(master).await.unwrap();
}
