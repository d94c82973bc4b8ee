//! Every way to acquire a lock behind one interface, and the keys that each uses.

use std::time::{Duration, UNIX_EPOCH};

use redquorum::{Guard, Guards, Leadership, LockError, Redlock, ReleaseError, Wait};

use super::data::assert_error;

const BRIEFLY: Duration = Duration::from_millis(100);
const PERIOD: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    Plain,
    Fenced,
    Shared,
    /// The only permit of a semaphore.
    Permit,
    Several,
    MinHold,
    OncePer,
    /// Always waits forever.
    Election,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Key {
    Lock,
    Queue,
    Reservations,
    Counter,
    Marker,
}

#[derive(Debug)]
pub enum Held {
    One(Guard),
    Several(Guards),
    Leader(Leadership),
}

impl Kind {
    pub const ALL: [Self; 8] = [
        Self::Plain,
        Self::Fenced,
        Self::Shared,
        Self::Permit,
        Self::Several,
        Self::MinHold,
        Self::OncePer,
        Self::Election,
    ];

    pub async fn acquire(
        self,
        redlock: &Redlock,
        name: &str,
        wait: impl Into<Wait>,
    ) -> Result<Held, LockError> {
        let wait = wait.into();
        let request = redlock.lock(name).wait(wait);
        Ok(match self {
            Self::Plain => Held::One(request.await?),
            Self::Fenced => Held::One(request.fenced().await?.into()),
            Self::Shared => Held::One(request.shared().await?),
            Self::Permit => Held::One(request.one_of(1).await?.into()),
            Self::Several => {
                let names = [format!("also-{name}"), name.to_owned()];
                Held::Several(redlock.lock_all(names).wait(wait).await?)
            }
            Self::MinHold => Held::One(request.min_hold(Duration::from_secs(60)).await?),
            #[allow(deprecated)]
            Self::OncePer => {
                let run = request.once_per(PERIOD).await?;
                Held::One(run.expect("the run is not skipped").guard)
            }
            Self::Election => Held::Leader(redlock.election(name).campaign().await?),
        })
    }

    /// Waits briefly in vain, and then tries once. The cause of the first error depends on how fast the masters are.
    pub async fn acquire_taken(self, redlock: &Redlock, name: &str) -> Result<Held, LockError> {
        let waited = Box::pin(self.acquire(redlock, name, BRIEFLY)).await;
        assert_error(&waited.unwrap_err(), "", &[]);
        Box::pin(self.acquire(redlock, name, Wait::No)).await
    }

    /// A kind whose holder makes this one wait.
    pub fn rival(self) -> Self {
        match self {
            Self::Permit => Self::Permit,
            Self::Fenced => Self::Fenced,
            _ => Self::Plain,
        }
    }

    /// The keys as `docs/protocol.md` gives them.
    pub fn keys(self, key: Key, name: &str) -> Vec<String> {
        vec![match (key, self) {
            (Key::Lock, Self::Permit) => format!("lock:{{{name}}}:permit:0"),
            (Key::Lock, _) => format!("lock:{name}"),
            (Key::Queue, Self::Permit) => format!("lock:{{{name}}}:permit:any:queue"),
            (Key::Queue, _) => format!("{{lock:{name}}}:queue"),
            (Key::Reservations, _) => format!("lock:{{{name}}}:permit:any:since"),
            (Key::Counter, _) => format!("{{lock:{name}}}:fence"),
            (Key::Marker, _) => {
                // The next period may start during the test.
                let period = PERIOD.as_millis();
                let current = UNIX_EPOCH.elapsed().unwrap().as_millis() / period * period;
                let marker = |start| format!("lock:{{{name}}}:once:{period}:{start}");
                return vec![marker(current), marker(current + period)];
            }
        }]
    }
}

impl Held {
    /// The guard of the name that was requested.
    pub fn guard(&self) -> &Guard {
        match self {
            Self::One(guard) => guard,
            Self::Several(guards) => &guards[1],
            Self::Leader(leadership) => leadership,
        }
    }

    pub fn into_guard(self) -> Guard {
        match self {
            Self::One(guard) => guard,
            other => panic!("{other:?} has no single guard"),
        }
    }

    pub async fn release(self) -> Result<(), ReleaseError> {
        match self {
            Self::One(guard) => guard.release().await.map(drop),
            Self::Several(guards) => guards.release().await,
            Self::Leader(leadership) => leadership.resign().await,
        }
    }
}
