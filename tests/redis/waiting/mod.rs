//! Waiting for each kind of lock. This file has the kinds, and the set-up that the tests share.

mod cancelling;
mod cases;
mod contending;
mod crowds;
mod idle;
mod kinds;
mod wakeup;

use std::time::Duration;

use redquorum::{LockError, Redlock, Wait};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::support::crowd::{LONG, connected};
use crate::support::fleet::Fleet;

const TTL: Duration = Duration::from_secs(60);

/// A waiter that has just joined a queue, and is not woken, polls after a second.
const BEFORE_A_POLL: Duration = Duration::from_millis(700);

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Plain,
    Fenced,
    Shared,
    OneOf(usize),
    /// All of so many permits.
    SomeOf(usize),
    AllOf(usize),
}

type Held = Box<dyn Send>;

impl Kind {
    async fn acquire(self, redlock: &Redlock, wait: Wait) -> Result<Held, LockError> {
        let request = redlock.lock("a").ttl(TTL).wait(wait);
        Ok(match self {
            Self::Plain => Box::new(request.await?),
            Self::Fenced => Box::new(request.fenced().await?),
            Self::Shared => Box::new(request.shared().await?),
            Self::OneOf(permits) => Box::new(request.one_of(permits).await?),
            Self::SomeOf(permits) => Box::new(request.some_of(permits, permits).await?),
            Self::AllOf(count) => {
                let names = (1..=count).rev().map(|length| "a".repeat(length));
                Box::new(redlock.lock_all(names).ttl(TTL).wait(wait).await?)
            }
        })
    }

    fn spawn(self, redlock: &Redlock) -> JoinHandle<Held> {
        let redlock = redlock.clone();
        tokio::spawn(async move { self.acquire(&redlock, Wait::Forever).await.unwrap() })
    }

    /// The kind that excludes this one.
    fn rival(self) -> Self {
        if self == Self::Shared {
            Self::Plain
        } else {
            self
        }
    }

    fn queue(self) -> &'static str {
        match self {
            Self::OneOf(_) | Self::SomeOf(_) => "{a}:permit:any",
            _ => "a",
        }
    }
}

/// Masters with room for one more holder: of a semaphore, all permits but the first are held.
struct Scene {
    kind: Kind,
    fleet: Fleet,
    here: Redlock,
    _others: Vec<redquorum::Guard>,
}

impl Scene {
    async fn new(kind: Kind, masters: usize) -> Self {
        let fleet = Fleet::start(masters).await;
        let here = connected(&fleet).await;
        let mut others = Vec::new();
        if let Kind::OneOf(permits) = kind {
            for number in 1..permits {
                others.push(
                    here.lock(format!("{{a}}:permit:{number}"))
                        .ttl(TTL)
                        .await
                        .unwrap(),
                );
            }
        }
        Self {
            kind,
            fleet,
            here,
            _others: others,
        }
    }

    async fn block(&self) -> Held {
        served(self.kind.rival().spawn(&self.here)).await
    }

    async fn queued(&self, processes: usize) {
        self.fleet
            .wait_until_queued(self.kind.queue(), processes)
            .await;
    }

    fn key(&self) -> &'static str {
        match self.kind {
            Kind::OneOf(_) | Kind::SomeOf(_) => "{a}:permit:0",
            _ => "a",
        }
    }
}

async fn served<T>(waiter: JoinHandle<T>) -> T {
    timeout(2 * LONG, waiter)
        .await
        .expect("it is served")
        .unwrap()
}

fn assert_woken(mut waits: Vec<Duration>) {
    waits.sort();
    assert!(
        waits[waits.len() / 2] < BEFORE_A_POLL,
        "it polled: {waits:?}"
    );
}

fn runtime_with_one_worker() -> Runtime {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(1).enable_all().build().unwrap()
}

/// Blocks the runtime's only worker until the result is dropped.
async fn block_worker(runtime: &Runtime) -> std::sync::mpsc::Sender<()> {
    let (unblock, blocked) = std::sync::mpsc::channel();
    let (started, is_blocked) = tokio::sync::oneshot::channel();
    runtime.spawn(async move { (started.send(()), blocked.recv()) });
    is_blocked.await.unwrap();
    unblock
}
