//! One request handler, around a lock and around a `tokio::sync::Mutex`.

use std::future::pending;
use std::pin::Pin;
use std::time::Duration;

use anyhow::{Result, ensure};
use redquorum::{Guard, Guards, LeaseHandle, Redlock, Request, Wait, blocking};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tracing::{Instrument, Span, info_span};

const HOUR: Duration = Duration::from_secs(3600);
const PATIENCE: Duration = Duration::from_millis(30);

#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub enum Way {
    Plain,
    Fenced,
    Shared,
    OneOf,
    SomeOf,
    LockAll,
    Campaign,
    Resume,
    // The others run a section.
    Run,
    RunSpawned,
    Hold,
    HoldSpawned,
    Once,
    OnceSpawned,
    Lead,
    Blocking,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Ending {
    Released,
    Dropped,
    Lost,
    Busy,
    Outage,
    /// The handler stops waiting for a busy lock.
    Cancelled,
}

impl Ending {
    pub const ALL: [Self; 6] = {
        use Ending::*;
        [Released, Dropped, Lost, Busy, Outage, Cancelled]
    };

    fn gets_lock(self) -> bool {
        matches!(self, Self::Released | Self::Dropped | Self::Lost)
    }
}

impl Way {
    pub const ALL: [Self; 16] = {
        use Way::*;
        [
            Plain,
            Fenced,
            Shared,
            OneOf,
            SomeOf,
            LockAll,
            Campaign,
            Resume,
            Run,
            RunSpawned,
            Hold,
            HoldSpawned,
            Once,
            OnceSpawned,
            Lead,
            Blocking,
        ]
    };

    fn has_guard(self) -> bool {
        self < Self::Run
    }

    pub fn can(self, ending: Ending) -> bool {
        match (self, ending) {
            (_, Ending::Dropped) => self.has_guard(),
            (Self::Resume, _) => ending.gets_lock(),
            (Self::Campaign | Self::Lead, Ending::Busy | Ending::Outage) => false,
            (Self::Blocking, Ending::Cancelled) => false,
            _ => true,
        }
    }
}

enum Held {
    One(Guard),
    Several(Guards),
}

pub struct Case {
    pub way: Way,
    pub ending: Ending,
    pub name: String,
    pub redlock: Redlock,
    pub rival: Redlock,
    /// The library logs at the level `DEBUG`.
    pub has_details: bool,
}

/// A span without length, which shows what has closed before it.
macro_rules! mark {
    ($name:literal) => {
        info_span!($name).in_scope(|| ())
    };
}

pub async fn unlock(rival: Redlock, name: String) -> Result<()> {
    for lock in rival.list("").await? {
        if String::from_utf8_lossy(&lock.resource).contains(&name) {
            rival.unlock(&lock).await?;
        }
    }
    Ok(())
}

impl Case {
    pub async fn around_mutex(&self) -> Result<()> {
        let mutex = Mutex::new(());
        let _occupied = (!self.ending.gets_lock()).then(|| mutex.try_lock());
        let acquire = async || timeout(PATIENCE, mutex.lock()).await;
        let work = || async {}.instrument(info_span!("work"));
        let handler = async {
            if !self.way.has_guard() {
                let section = async {
                    if let Ok(_guard) = acquire().await {
                        work().await;
                    }
                };
                section.instrument(info_span!("helper")).await;
            } else if let Ok(guard) = acquire().instrument(info_span!("helper")).await {
                mark!("granted");
                work().await;
                async { drop(guard) }
                    .instrument(info_span!("release"))
                    .await;
            }
            mark!("without the lock");
        };
        handler.instrument(info_span!("handler")).await;
        Ok(())
    }

    pub async fn around_lock(&self) -> Result<()> {
        let handler = async {
            let result = if self.way.has_guard() {
                self.use_guard().await
            } else {
                self.in_helper(self.run_section()).await
            };
            // A future that is dropped can't wait for its lines.
            self.settle_if(self.ending == Ending::Cancelled).await;
            mark!("without the lock");
            result
        };
        let result = handler.instrument(info_span!("handler")).await;
        let succeeds = matches!(self.ending, Ending::Released | Ending::Dropped);
        ensure!(result.is_ok() == succeeds, "{}: {result:?}", self.name);
        Ok(())
    }

    /// Keeps the handler from getting the lock, if its ending needs that.
    pub async fn occupy(&self) -> Result<Option<(Guard, Guards)>> {
        if self.ending.gets_lock() {
            return Ok(None);
        }
        let request = || self.rival.lock(&self.name);
        Ok(Some((
            request().await?,
            request().some_of(2, 2).await?.into(),
        )))
    }

    /// At the level `info`, no case needs `settled`.
    async fn settle_if(&self, is_needed: bool) {
        if is_needed && self.has_details {
            self.redlock.settled().await;
        }
    }

    async fn in_helper<T>(&self, call: impl Future<Output = Result<T>>) -> Result<T> {
        let limit = match self.ending {
            Ending::Cancelled => PATIENCE,
            _ => HOUR,
        };
        let call = timeout(limit, Box::pin(call));
        call.instrument(info_span!("helper")).await?
    }

    fn wait(&self) -> Wait {
        match self.ending {
            Ending::Busy | Ending::Outage => Wait::No,
            _ => Wait::Forever,
        }
    }

    fn request(&self) -> Request {
        self.redlock.lock(&self.name).wait(self.wait())
    }

    fn work(
        &self,
    ) -> impl FnOnce(LeaseHandle) -> Pin<Box<dyn Future<Output = Result<()>> + Send>> + use<> {
        let unlocking = unlock(self.rival.clone(), self.name.clone());
        let is_lost = self.ending == Ending::Lost;
        let waits_for_ever = !self.way.has_guard() && self.way != Way::Blocking;
        move |lease| {
            let work = async move {
                if is_lost {
                    tokio::spawn(unlocking);
                    lease.lost().await;
                    if waits_for_ever {
                        pending::<()>().await;
                    }
                }
                Ok(())
            };
            Box::pin(work.instrument(info_span!("work")))
        }
    }

    async fn use_guard(&self) -> Result<()> {
        let held = self.in_helper(self.acquire()).await?;
        mark!("granted");
        // A grant never waits for its lines.
        self.settle_if(true).await;
        let lease = match &held {
            Held::One(guard) => guard.lease(),
            Held::Several(guards) => guards.lease(),
        };
        self.work()(lease).await?;
        let releasing = async {
            match held {
                _ if self.ending == Ending::Dropped => drop(held),
                Held::One(guard) => _ = guard.release().await?,
                Held::Several(guards) => guards.release().await?,
            }
            Ok(())
        };
        releasing.instrument(info_span!("release")).await
    }

    async fn acquire(&self) -> Result<Held> {
        let Self { redlock, name, .. } = self;
        let request = self.request().auto_extend();
        Ok(match self.way {
            Way::Plain => Held::One(request.await?),
            Way::Fenced => Held::One(request.fenced().await?.into()),
            Way::Shared => Held::One(request.shared().await?),
            Way::OneOf => Held::One(request.one_of(2).await?.into()),
            Way::SomeOf => Held::Several(request.some_of(2, 2).await?.into()),
            Way::LockAll => {
                let request = redlock.lock_all([name.clone(), format!("{name}:other")]);
                Held::Several(request.wait(self.wait()).await?)
            }
            Way::Campaign => Held::One(redlock.election(name).campaign().await?.into()),
            _ => Held::One(redlock.resume(&request.await?.detach(HOUR).await?).await?),
        })
    }

    async fn run_section(&self) -> Result<()> {
        let (request, work) = (self.request(), self.work());
        let job = |run: redquorum::RunHandle| self.work()(LeaseHandle::clone(&run));
        match self.way {
            Way::Run => request.run(work).await,
            Way::RunSpawned => request.run_spawned(work).await,
            Way::Hold => request.hold(work).await?,
            Way::HoldSpawned => request.hold_spawned(work).await?,
            Way::Once => request.once("run", HOUR).run(job).await.map(drop),
            Way::OnceSpawned => {
                let once = request.once("run", HOUR).until_success();
                let ran = once.run_spawned(|run| work(LeaseHandle::clone(&run)));
                ran.await.map(drop)
            }
            Way::Lead => self.redlock.election(&self.name).lead(work).await?,
            _ => {
                let span = Span::current();
                let section = |lease| blocking::block_on(work(lease));
                spawn_blocking(move || span.in_scope(|| blocking::run(request, section))).await?
            }
        }
    }
}
