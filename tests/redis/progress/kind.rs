//! Every kind of auto-extended lock behind one interface.

use std::error::Error;
use std::time::{Duration, Instant};

use redquorum::{Guard, Guards, Leadership, Redlock, Wait};
use tokio::time::sleep;

use super::{MS, TTL};

const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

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
    /// Acquired, detached, and resumed from the ticket.
    Resumed,
}

#[derive(Debug)]
pub enum Held {
    One(Guard),
    Several(Guards),
    Leader(Leadership),
}

impl Kind {
    pub const ALL: [Self; 9] = [
        Self::Plain,
        Self::Fenced,
        Self::Shared,
        Self::Permit,
        Self::Several,
        Self::MinHold,
        Self::OncePer,
        Self::Election,
        Self::Resumed,
    ];

    pub async fn acquire(self, redlock: &Redlock, name: &str, wait: Wait) -> Result<Held, String> {
        let held = self.request(redlock, name, wait).await;
        held.map_err(|error| format!("acquiring {name}: {error}"))
    }

    /// Acquires without waiting, and releases.
    pub async fn cycle(self, redlock: &Redlock, name: &str) -> Result<(), String> {
        self.acquire(redlock, name, Wait::No).await?.release().await
    }

    /// The key of the lock.
    pub fn key(self, name: &str) -> String {
        match self {
            Self::Permit => format!("{{{name}}}:permit:0"),
            _ => name.to_owned(),
        }
    }

    async fn request(
        self,
        redlock: &Redlock,
        name: &str,
        wait: Wait,
    ) -> Result<Held, Box<dyn Error>> {
        let request = redlock.lock(name).wait(wait).auto_extend();
        Ok(match self {
            Self::Plain => Held::One(request.await?),
            Self::Fenced => Held::One(request.fenced().await?.into()),
            Self::Shared => Held::One(request.shared().await?),
            Self::Permit => Held::One(request.one_of(1).await?.into()),
            Self::Several => {
                let request = redlock.lock_all([name, &format!("{name}:second")]);
                Held::Several(request.wait(wait).auto_extend().await?)
            }
            Self::MinHold => Held::One(request.min_hold(TTL / 2).await?),
            #[allow(deprecated)]
            Self::OncePer => Held::One(request.once_per(YEAR).await?.ok_or("skipped")?.guard),
            Self::Election => Held::Leader(redlock.election(name).campaign().await?),
            Self::Resumed => {
                let ticket = request.await?.detach(TTL).await?;
                Held::One(redlock.resume(&ticket).wait(wait).auto_extend().await?)
            }
        })
    }
}

impl Held {
    fn guards(&self) -> &[Guard] {
        match self {
            Self::One(guard) => std::slice::from_ref(guard),
            Self::Several(guards) => guards,
            Self::Leader(leadership) => std::slice::from_ref(leadership),
        }
    }

    /// Waits until the lock was extended twice from now on, and releases it. Fails if it is lost.
    pub async fn keep_and_release(self) -> Result<(), String> {
        let deadline = Instant::now() + TTL + TTL / 3;
        for guard in self.guards() {
            while Instant::now() + guard.remaining() < deadline {
                if !guard.is_valid() {
                    let name = guard.resource().escape_ascii();
                    return Err(format!("{name} was lost: {:?}", guard.loss()));
                }
                sleep(100 * MS).await;
            }
        }
        self.release().await
    }

    pub async fn release(self) -> Result<(), String> {
        let name = self.guards()[0].resource().escape_ascii().to_string();
        let released = match self {
            Self::One(guard) => guard.release().await.map(drop),
            Self::Several(guards) => guards.release().await,
            Self::Leader(leadership) => leadership.resign().await,
        };
        released.map_err(|error| format!("releasing {name}: {error}"))
    }
}
