//! Runs one incident under load, and reports what became of the locks.

use std::cell::Cell;
use std::future::pending;
use std::pin::pin;
use std::rc::Rc;

use futures::FutureExt;
use futures::future::{join, maybe_done};
use redquorum::{Incident, Redlock};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::holder::Holder;
use crate::support::client::until_health;
use crate::target::Target;
use crate::{RECOVERY, SECOND, contender};

pub struct Trial<'a> {
    holder: &'a Target,
    contender: &'a Target,
    is_beside_release: bool,
    ends_degraded: bool,
}

#[derive(Debug)]
#[must_use]
pub struct Outcome {
    /// What `status` said beforehand.
    pub forecast: String,
    /// How many locks were held before the incident.
    pub held: usize,
    pub lost: Vec<String>,
    /// Of the requests for free locks, with the default wait.
    pub failed: Vec<String>,
}

impl<'a> Trial<'a> {
    pub fn on(target: &'a Target) -> Self {
        Self {
            holder: target,
            contender: target,
            is_beside_release: false,
            ends_degraded: false,
        }
    }

    /// The contender has another way to the masters.
    pub fn contender(self, contender: &'a Target) -> Self {
        Self { contender, ..self }
    }

    /// The last release contends too.
    pub fn beside_release(self) -> Self {
        Self {
            is_beside_release: true,
            ..self
        }
    }

    /// A master does not come back.
    pub fn ends_degraded(self) -> Self {
        Self {
            ends_degraded: true,
            ..self
        }
    }

    /// Panics if a lock has two holders, or if the contenders don't get all locks in the end.
    pub async fn run(self, incident: Incident, cause: impl Future<Output = ()>) -> Outcome {
        let (holder, rival) = join(Holder::start(self.holder), self.contender.client()).await;
        let forecast = self.holder.forecast(incident).await;
        let names = holder.names();
        let holder = Rc::new(holder);
        let watched = Rc::downgrade(&holder);
        let granted = |name: &str| {
            let is_held = watched.upgrade().is_some_and(|holder| holder.holds(name));
            assert!(!is_held, "two holders of {name}");
        };
        let released = async {
            if self.is_beside_release {
                contender::released(self.contender, names.clone(), granted).await;
            }
        };
        let current = contender::current(&rival, names.clone(), granted);
        let mut contention = pin!(maybe_done(join(current, released)));
        let is_over = Cell::new(false);
        let trial = async {
            let noticed = until_health(&rival, |states| states.voting() < states.masters().len());
            join(cause, noticed).await;
            if !self.ends_degraded {
                let recovered = timeout(RECOVERY, until_recovered(&rival)).await;
                recovered.expect("all masters vote again");
            }
            is_over.set(true);
            holder.until_decided().await;
        };
        let ((), failed) = tokio::select! {
            ended = join(trial, self.request_free_locks(&rival, &is_over)) => ended,
            never = contention.as_mut().then(|()| pending()) => never,
        };
        let lost = holder.lost();
        Rc::into_inner(holder).unwrap().end().await;
        if rival.masters().await.has_quorum() {
            let served = timeout(RECOVERY, contention).await;
            served.expect("the contenders get all locks in the end");
        }
        Outcome {
            forecast,
            held: names.len(),
            lost,
            failed,
        }
    }

    /// Makes a request each second, in a running and in a new client, and returns the errors.
    async fn request_free_locks(&self, running: &Redlock, is_over: &Cell<bool>) -> Vec<String> {
        let mut requests = JoinSet::new();
        while !is_over.get() {
            for redlock in [running.clone(), self.contender.cold_client()] {
                let name = format!("free{}", requests.len());
                requests.spawn(async move { redlock.lock(name).await.map(drop) });
            }
            sleep(SECOND).await;
        }
        let errors = requests
            .join_all()
            .await
            .into_iter()
            .filter_map(Result::err);
        errors.map(|error| error.to_string()).collect()
    }
}

async fn until_recovered(redlock: &Redlock) {
    while redlock.masters().await.voting() < redlock.addresses().count() {
        sleep(SECOND / 5).await;
    }
}

impl Outcome {
    /// All locks were kept, as predicted.
    #[track_caller]
    pub fn assert_kept(&self) {
        assert!(
            self.lost.is_empty() && self.forecast.starts_with("yes"),
            "{self:#?}"
        );
    }

    /// The same, and no request failed.
    #[track_caller]
    pub fn assert_unnoticed(&self) {
        self.assert_kept();
        assert!(self.failed.is_empty(), "{self:#?}");
    }

    /// Locks were lost, as predicted together with this remedy.
    #[track_caller]
    pub fn assert_lost(&self, remedy: &str) {
        let is_predicted = self.forecast.starts_with("no") && self.forecast.contains(remedy);
        assert!(!self.lost.is_empty() && is_predicted, "{self:#?}");
    }
}
