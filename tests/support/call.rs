//! A request of any [`Kind`] behind one interface.

use std::pin::Pin;
use std::time::Duration;

use redquorum::{
    HoldError, LeaseHandle, LockError, Outcome, Redlock, Request, RunHandle, Ticket, Wait, blocking,
};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::held::Held;
use super::kind::{DAY, Kind, PERIOD};

/// Boxed, so that the code of all kinds is compiled here, and not in each suite.
pub type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

type Section = Box<dyn FnOnce(LeaseHandle) -> Boxed<Result<(), HoldError>> + Send>;

#[derive(Clone)]
pub struct Call {
    pub kind: Kind,
    pub redlock: Redlock,
    pub name: String,
    /// The name for `once`.
    pub run: String,
    /// The minimum hold of `MinHold`.
    pub min_hold: Duration,
    /// The minimum hold of the other kinds.
    pub any_min_hold: Duration,
    pub max_outage: Option<Duration>,
    pub fail_if_busy: bool,
    /// The request ignores the wait that it is given.
    pub has_default_wait: bool,
    pub heartbeat: Option<Duration>,
    pub owner: Option<&'static str>,
    /// The period of a job, or for how long its run is remembered.
    pub span: Option<Duration>,
    pub skew: Option<Duration>,
    pub(crate) ticket: Option<Ticket>,
    size: usize,
    ttl: Option<Duration>,
    auto_extend: bool,
}

impl Call {
    pub(crate) fn new(kind: Kind, redlock: &Redlock, name: &str) -> Self {
        Self {
            kind,
            redlock: redlock.clone(),
            name: name.to_owned(),
            run: "run".to_owned(),
            min_hold: DAY,
            any_min_hold: Duration::ZERO,
            max_outage: None,
            fail_if_busy: false,
            has_default_wait: false,
            heartbeat: None,
            owner: None,
            span: None,
            skew: None,
            ticket: None,
            size: 1,
            ttl: None,
            auto_extend: false,
        }
    }

    /// The number of permits of a semaphore, or of further resources for `LockAll`. Default: 1.
    pub fn size(self, size: usize) -> Self {
        Self { size, ..self }
    }

    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }

    /// Sections and elections are always extended.
    pub fn auto_extend(mut self) -> Self {
        self.auto_extend = true;
        self
    }

    /// Gets the lock, and keeps it until the result is released or dropped. A section runs in a
    /// task until then. Panics if a job is skipped.
    pub fn acquire(self, wait: impl Into<Wait>) -> Boxed<Result<Held, LockError>> {
        let held = self.acquire_or_skip(wait.into());
        Box::pin(async { Ok(held.await?.expect("the job is not skipped")) })
    }

    /// Like [`acquire`](Self::acquire), with `None` for a job that is skipped.
    pub fn acquire_or_skip(self, wait: Wait) -> Boxed<Result<Option<Held>, LockError>> {
        if self.kind.has_guard() {
            Box::pin(self.take_guard(wait))
        } else {
            Box::pin(self.enter_section(wait))
        }
    }

    /// Gets the lock, calls `section`, and gives the lock up. Returns whether the section ran.
    pub fn hold(
        self,
        wait: impl Into<Wait>,
        section: impl FnOnce() + Send + 'static,
    ) -> Boxed<Result<bool, HoldError>> {
        if self.kind.has_guard() {
            let held = self.acquire_or_skip(wait.into());
            return Box::pin(async { Ok(held.await?.map(|_held| section()).is_some()) });
        }
        let section = async {
            section();
            Ok(())
        };
        self.run_section(wait.into(), Box::new(|_| Box::pin(section)))
    }

    /// Gets the lock, works under it, and releases it. Returns whether the lock was held to the end.
    pub fn work(self, work: impl FnOnce(LeaseHandle) -> Boxed<()> + Send + 'static) -> Boxed<bool> {
        let wait = Wait::Forever;
        Box::pin(async move {
            if self.kind.has_guard() {
                let held = self.acquire(wait).await.expect("the lock");
                work(held.lease()).await;
                return held.release().await.is_ok();
            }
            let section: Section = Box::new(|lease| {
                Box::pin(async {
                    work(lease).await;
                    Ok(())
                })
            });
            self.run_section(wait, section).await.is_ok()
        })
    }

    /// Keeps requests like this one from getting the resource, until the result is dropped.
    pub async fn occupy(self) -> Held {
        let request = self.redlock.lock(&self.name).auto_extend();
        if self.kind.is_permit() {
            let permits = request.some_of(self.size, self.size).await;
            Held::Several(permits.expect("all permits").into())
        } else {
            Held::One(request.await.expect("the lock"))
        }
    }

    fn configure<K: redquorum::Kind>(&self, request: Request<K>, wait: Wait) -> Request<K> {
        let mut request = request.min_hold(self.any_min_hold);
        if !self.has_default_wait {
            request = request.wait(wait);
        }
        if let Some(timeout) = self.heartbeat {
            request = request.heartbeat(timeout);
        }
        if let Some(label) = self.owner {
            request = request.owner(label);
        }
        if let Some(ttl) = self.ttl {
            request = request.ttl(ttl);
        }
        if let Some(longest) = self.max_outage {
            request = request.max_outage(longest);
        }
        if self.fail_if_busy {
            request = request.fail_if_busy();
        }
        if self.auto_extend {
            request = request.auto_extend();
        }
        request
    }

    async fn take_guard(self, wait: Wait) -> Result<Option<Held>, LockError> {
        let Self { redlock, name, .. } = &self;
        let size = self.size;
        let request = self.configure(redlock.lock(name), wait);
        Ok(Some(match self.kind {
            Kind::Plain => Held::One(request.await?),
            Kind::Fenced => Held::One(request.fenced().await?.into()),
            Kind::Shared => Held::One(request.shared().await?),
            Kind::OneOf => Held::One(request.one_of(size).await?.into()),
            Kind::SomeOf => Held::Several(request.some_of(size / 2 + 1, size).await?.into()),
            Kind::LockAll => {
                let others = (0..size).map(|number| format!("{name}:other{number}"));
                let request = redlock.lock_all(others.chain([name.clone()]));
                Held::Several(self.configure(request, wait).await?)
            }
            Kind::MinHold => Held::One(request.min_hold(self.min_hold).await?),
            Kind::Resume => {
                let ticket = match &self.ticket {
                    Some(ticket) => ticket.clone(),
                    None => request.await?.detach(DAY).await.expect("a ticket"),
                };
                Held::One(self.configure(redlock.resume(&ticket), wait).await?)
            }
            Kind::Election => {
                let mut election = redlock.election(name);
                if let Some(ttl) = self.ttl {
                    election = election.ttl(ttl);
                }
                if let Some(timeout) = self.heartbeat {
                    election = election.heartbeat(timeout);
                }
                Held::Leader(election.campaign().await?)
            }
            other => unreachable!("{other:?} has no guard"),
        }))
    }

    async fn enter_section(self, wait: Wait) -> Result<Option<Held>, LockError> {
        let (enter, entered) = oneshot::channel();
        let (end, ended) = oneshot::channel::<()>();
        let section: Section = Box::new(|lease| {
            Box::pin(async {
                if enter.send(lease).is_ok() {
                    ended.await.expect_err("it ends when the sender is dropped");
                }
                Ok(())
            })
        });
        let mut task = JoinSet::new();
        task.spawn(self.run_section(wait, section));
        if let Ok(lease) = entered.await {
            return Ok(Some(Held::Section { lease, end, task }));
        }
        match task.join_all().await.remove(0) {
            Ok(_) => Ok(None),
            Err(HoldError::Lock(error)) => Err(error),
            Err(error) => panic!("before the section: {error}"),
        }
    }

    fn run_section(self, wait: Wait, section: Section) -> Boxed<Result<bool, HoldError>> {
        let request = self.configure(self.redlock.lock(&self.name), wait);
        Box::pin(async move {
            let remember_for = self.span.unwrap_or(DAY);
            let mut once = match self.kind {
                Kind::Run => return request.run(section).await.map(|()| true),
                Kind::RunSpawned => return request.run_spawned(section).await.map(|()| true),
                Kind::HoldSpawned => {
                    let held = request.hold_spawned(section).await;
                    return held.map_err(HoldError::without_value)?.map(|()| true);
                }
                Kind::Blocking => return run_in_thread(request, section).await.map(|()| true),
                Kind::Once | Kind::OnceSpawned => request.once(&self.run, remember_for),
                Kind::OnceUntilSuccess => request.once(&self.run, remember_for).until_success(),
                Kind::OnceEvery => request.once_every(self.span.unwrap_or(PERIOD)),
                other => unreachable!("{other:?} has no section"),
            };
            if let Some(skew) = self.skew {
                once = once.skew(skew);
            }
            let job = |run: RunHandle| section(LeaseHandle::clone(&run));
            let outcome = match self.kind {
                Kind::OnceSpawned => once.run_spawned(job).await?,
                _ => once.run(job).await?,
            };
            Ok(outcome == Outcome::Ran(()))
        })
    }
}

async fn run_in_thread(request: Request, section: Section) -> Result<(), HoldError> {
    let (send, result) = oneshot::channel();
    let section = |lease| blocking::block_on(section(lease));
    std::thread::spawn(move || send.send(blocking::run(request, section)));
    result.await.expect("the thread does not panic")
}
