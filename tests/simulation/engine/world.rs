//! The state that all parts of a run share.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use redquorum::LeakDetector;
use tokio::sync::{Notify, broadcast};

use super::clock::now;
use super::faults::Event;
use super::log::Log;
use super::master::Master;
use super::network::{Network, Set};
use crate::checks::coverage::Coverage;
use crate::checks::drain::{Drain, Sections};
use crate::checks::late_writes::LateWrites;
use crate::checks::leases::LeaseHistory;
use crate::checks::observer::Traffic;
use crate::checks::once::JobHistory;
use crate::checks::progress::View;
use crate::checks::progress::results::Released;
use crate::checks::progress::ties::Tie;
use crate::checks::progress::waiting::Waiters;
use crate::checks::reserved::ReservedTimes;
use crate::checks::tickets::{Issued, Tickets};
use crate::workload::setting::Setting;

type Check = Box<dyn FnOnce(&World)>;

pub(crate) struct World {
    pub(crate) network: Arc<Mutex<Network>>,
    pub(crate) masters: Vec<Master>,
    pub(crate) setting: Setting,
    pub(crate) log: RefCell<Log>,
    pub(crate) leases: RefCell<LeaseHistory>,
    pub(crate) late_writes: RefCell<LateWrites>,
    pub(crate) reservations: RefCell<ReservedTimes>,
    pub(crate) waiters: RefCell<Waiters>,
    pub(crate) jobs: RefCell<JobHistory>,
    pub(crate) tickets: RefCell<Tickets>,
    /// Passes each new ticket to all clients.
    pub(crate) issued: broadcast::Sender<Rc<Issued>>,
    pub(crate) ties: broadcast::Sender<Rc<Tie>>,
    /// What has happened to which client in this tick, for the fault injector.
    pub(crate) events: RefCell<Vec<(Event, usize)>>,
    /// When each client's latest pause began. It is set when that pause ends.
    pub(crate) paused_at: Vec<Cell<Duration>>,
    /// When each client's latest pause ended.
    pub(crate) resumed_at: Vec<Cell<Duration>>,
    /// Tells each client to shut down.
    pub(crate) terminate: Vec<Notify>,
    pub(crate) drains: Vec<Cell<Option<Drain>>>,
    pub(crate) sections: Vec<Sections>,
    /// The locks that each client's present process has given up, each with its TTL.
    pub(crate) given_up: Vec<RefCell<Vec<(Released, Duration)>>>,
    /// Watches the `Redlock` of each client's present process.
    pub(crate) leak_detectors: Vec<RefCell<Option<LeakDetector>>>,
    deferred: RefCell<BTreeMap<Duration, Vec<Check>>>,
    pub(crate) coverage: RefCell<Coverage>,
    /// Clients that have been connected to all masters.
    pub(crate) ready: Cell<usize>,
    /// Clients that have had every lock after all faults.
    pub(crate) served: Cell<usize>,
    /// Clients that have done everything.
    pub(crate) done: Cell<usize>,
    /// What the clients are at, to tell of what does not end.
    pub(crate) under_way: RefCell<BTreeMap<(usize, usize), String>>,
    pub(crate) traffic: RefCell<Traffic>,
}

impl World {
    pub(crate) fn new(setting: Setting, logs: bool) -> Rc<Self> {
        // The masters record when they have got their first keys.
        super::clock::set(Duration::ZERO);
        Rc::new(Self {
            network: Arc::new(Mutex::new(Network::new(&setting))),
            masters: (0..setting.masters)
                .map(|index| Master::new(index, &setting))
                .collect(),
            late_writes: RefCell::default(),
            reservations: RefCell::default(),
            waiters: RefCell::default(),
            jobs: RefCell::default(),
            tickets: RefCell::default(),
            issued: broadcast::Sender::new(256),
            ties: broadcast::Sender::new(256),
            events: RefCell::default(),
            paused_at: vec![Cell::default(); setting.clients],
            resumed_at: vec![Cell::default(); setting.clients],
            terminate: (0..setting.clients).map(|_| Notify::new()).collect(),
            sections: vec![Sections::default(); setting.clients],
            drains: vec![Cell::default(); setting.clients],
            given_up: (0..setting.clients).map(|_| RefCell::default()).collect(),
            leak_detectors: (0..setting.clients).map(|_| RefCell::default()).collect(),
            deferred: RefCell::default(),
            setting,
            log: RefCell::new(Log::new(logs)),
            leases: RefCell::default(),
            coverage: RefCell::default(),
            ready: Cell::new(0),
            served: Cell::new(0),
            done: Cell::new(0),

            under_way: RefCell::default(),

            traffic: RefCell::default(),
        })
    }

    pub(crate) fn network(&self) -> MutexGuard<'_, Network> {
        self.network.lock().unwrap()
    }

    /// Over the caller's connections.
    pub(crate) fn view(&self, client: usize, ttl: Duration) -> View<'_> {
        View {
            world: self,
            client,
            set: Set::Caller,
            ttl,
        }
    }

    /// The masters that pass the test, if they are a quorum.
    pub(crate) fn quorum(&self, test: impl Fn(&Master) -> bool) -> Option<Vec<usize>> {
        let passed = self.masters.iter().filter(|master| test(master));
        let passed: Vec<_> = passed.map(|master| master.index).collect();
        (passed.len() >= self.setting.quorum()).then_some(passed)
    }

    pub(crate) fn event(&self, event: Event, client: usize) {
        self.events.borrow_mut().push((event, client));
    }

    pub(crate) fn breaks(&self, promise: String) {
        self.leases.borrow_mut().breaks(promise);
    }

    /// Defers a check until after this time.
    pub(crate) fn at(&self, time: Duration, check: impl FnOnce(&World) + 'static) {
        self.deferred
            .borrow_mut()
            .entry(time)
            .or_default()
            .push(Box::new(check));
    }

    /// Runs the checks that are due, ten times a second.
    pub(crate) fn check(&self) {
        let excess_dial = self.network().excess_dial.take();
        if let Some(problem) = excess_dial {
            self.breaks(problem);
        }
        if now().subsec_millis().is_multiple_of(100) {
            let later = self.deferred.borrow_mut().split_off(&now());
            for check in self.deferred.replace(later).into_values().flatten() {
                check(self);
            }
            self.waiters.borrow().check(self);
        }
    }

    /// Call it just before a new process builds its `Redlock`.
    pub(crate) fn detect_leaks(&self, client: usize) {
        self.leak_detectors[client].replace(Some(LeakDetector::start()));
    }

    /// A client's process has ended.
    pub(crate) fn exited(&self, client: usize) {
        self.drains[client].take();
        self.sections[client].forget();
        let given_up = self.given_up[client]
            .take()
            .into_iter()
            .map(|(lock, _)| lock);
        let held = given_up
            .filter(|lock| lock.at == now())
            .map(|lock| lock.key);
        self.leases.borrow_mut().exited(client, held);
        self.forget_tasks(client);
    }

    pub(crate) fn forget_tasks(&self, client: usize) {
        let mut under_way = self.under_way.borrow_mut();
        under_way.retain(|(of, _), _| *of != client);
    }

    pub(crate) fn tell(&self, text: fmt::Arguments<'_>) {
        self.log.borrow_mut().add(text);
    }

    pub(crate) fn saw(&self, what: &'static str) {
        self.coverage.borrow_mut().saw(what);
    }
}
