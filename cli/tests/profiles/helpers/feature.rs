//! Uses each feature as a program would.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use redquorum::{Redlock, Wait};
use tokio::time::sleep;

use crate::shell::Host;
use crate::support::held::Held;
use crate::support::kind::{DAY, Kind};

type Failure = Box<dyn Error + Send + Sync>;

/// For how long a lock is held while another client wants it.
const TURN: Duration = Duration::from_millis(300);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feature {
    Lock(Kind),
    /// The command `run`.
    Run,
    List,
}

impl Feature {
    pub fn all() -> impl Iterator<Item = Self> {
        let locks = Kind::ALL.into_iter().map(Self::Lock);
        locks.chain([Self::Run, Self::List])
    }

    pub fn is_fenced(self) -> bool {
        matches!(self, Self::Lock(Kind::Fenced | Kind::Election))
    }

    pub fn leaves_key(self) -> bool {
        matches!(self, Self::Lock(kind) if kind.is_once() || kind == Kind::MinHold)
    }

    /// As the manual lists them.
    pub fn names(features: &BTreeSet<Self>) -> String {
        let name = |feature: &Self| match feature {
            Self::Lock(Kind::Fenced) => "fenced locks",
            Self::Lock(Kind::Election) => "elections",
            Self::Run => "`redquorum run`",
            other => unreachable!("no profile lacks only {other:?}"),
        };
        match features.len() {
            0 => "nothing".to_owned(),
            count if count == Self::all().count() => "everything".to_owned(),
            _ if features.iter().all(|feature| feature.leaves_key()) => {
                "jobs that run once, minimum holds".to_owned()
            }
            _ => Vec::from_iter(features.iter().map(name)).join(", "),
        }
    }

    /// Every request would wait for ever, so one that fails has failed at once.
    pub async fn exercise(self, host: &Host, clients: &[Redlock; 2]) -> Result<(), Failure> {
        // An earlier failure may have left a key.
        static USES: AtomicU32 = AtomicU32::new(0);
        let name = &format!("{self:?}{}", USES.fetch_add(1, Ordering::Relaxed));
        match self {
            Self::Lock(kind) => take_turns(kind, clients, name).await,
            Self::Run => command(host, &format!("run {name} -- true")).await,
            Self::List => list(host, clients, name).await,
        }
    }
}

/// `None` for a job that is skipped.
async fn acquire(kind: Kind, redlock: &Redlock, name: &str) -> Result<Option<Held>, Failure> {
    if kind == Kind::Resume {
        // A `Call` panics if it gets no ticket.
        let guard = redlock.lock(name).wait(Wait::Forever).await?;
        let resume = redlock.resume(&guard.detach(DAY).await?);
        let guard = resume.wait(Wait::Forever).auto_extend().await?;
        return Ok(Some(Held::One(guard)));
    }
    let mut call = kind.call(redlock, name).auto_extend();
    call.min_hold = 2 * TURN;
    Ok(call.acquire_or_skip(Wait::Forever).await?)
}

/// The second client waits until the first has extended and released the lock. Readers share it,
/// and a job that runs once is skipped.
async fn take_turns(kind: Kind, [first, second]: &[Redlock; 2], name: &str) -> Result<(), Failure> {
    let held = acquire(kind, first, name).await?.expect("the first run");
    let lease = held.lease();
    let holding = async {
        sleep(TURN).await;
        if kind.has_guard() {
            held.guards()[0].extend(Duration::from_secs(10)).await?;
        }
        held.release().await
    };
    let waiting = async {
        let next = acquire(kind, second, name).await?;
        assert_eq!(next.is_none(), kind.is_once(), "{name}");
        if let Some(next) = next {
            assert!(
                kind == Kind::Shared || !lease.is_valid(),
                "two holders of {name}"
            );
            next.release().await?;
        }
        Ok(())
    };
    tokio::try_join!(holding, waiting).map(drop)
}

/// Lists locks in different slots, one with a reader and a waiter, as far as they can be had. Then
/// it unlocks one.
async fn list(host: &Host, [redlock, other]: &[Redlock; 2], name: &str) -> Result<(), Failure> {
    let names = [format!("{name}a"), format!("{name}b")];
    let held = tokio::join!(
        acquire(Kind::Plain, redlock, &names[0]),
        acquire(Kind::Shared, redlock, &names[1]),
    );
    let waiter = tokio::spawn(other.lock(&names[1]).into_future());
    let listed = command(host, "list")
        .await
        .and(redlock.list(name).await.map_err(Failure::from));
    waiter.abort();
    let listed = listed?;
    for (name, is_held) in names.iter().zip([held.0.is_ok(), held.1.is_ok()]) {
        assert!(
            !is_held || listed.iter().any(|lock| lock.resource == name.as_bytes()),
            "{listed:?}"
        );
    }
    if held.0.is_ok() {
        assert_eq!(redlock.unlock(&listed[0]).await?, 1);
    }
    Ok(())
}

async fn command(host: &Host, arguments: &str) -> Result<(), Failure> {
    let ran = host.run(&format!("redquorum {arguments}")).await;
    match ran.status {
        Some(0) => Ok(()),
        _ => Err(ran.gave(69, "").err.into()),
    }
}
