//! The state that all locks of one [`Redlock`](crate::Redlock) share, and the connections to its
//! masters.

pub mod events;
#[cfg(feature = "testing")]
pub(crate) mod leak_detector;
pub(crate) mod local_queue;
mod local_queues;
pub(crate) mod lock_status;
pub(crate) mod marker_waiters;
pub(crate) mod permit_searches;
mod throttle;
pub(crate) mod tried_permits;
mod view;
mod warnings;
pub(crate) mod watches;

use std::process;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use smallvec::SmallVec;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::watch;
use tokio_util::task::TaskTracker;

use self::events::Observer;
use self::local_queues::LocalQueues;
use self::marker_waiters::MarkerWaiters;
use self::permit_searches::PermitSearches;
use self::tried_permits::TriedPermits;
use self::watches::Watches;
use crate::core::{MasterSet, Ttl};
use crate::format::origin::Process;
use crate::format::token::{ClientName, Label};
use crate::master::{ConnectionOwner, Fault, Listener, Master, Need, Opener};
#[cfg(feature = "metrics")]
use crate::metrics::{self, Sample, Sampled};
use crate::runtime::activity::Activity;
use crate::runtime::background;
use crate::runtime::clock::Clock;
use crate::runtime::crowd::ActiveRequests;
use crate::runtime::gate::Gate;
use crate::runtime::mutex::lock;
use crate::runtime::per_process::{Inherited, PerProcess};
use crate::runtime::recent::RecentCache;
use crate::runtime::scheduler::{Driver, Scheduler};
#[cfg(feature = "testing")]
use crate::runtime::simulation;
use crate::settings::Settings;

/// The coordinator of all locks of one [`Redlock`](crate::Redlock).
pub(crate) struct Coordinator {
    pub(crate) settings: Arc<Settings>,
    pub(crate) observer: Observer,
    pub(crate) clock: Clock,
    /// Each master's address, with the function that opens a connection to it.
    openers: Vec<(Arc<str>, Opener)>,
    process: PerProcess<Mutex<ProcessState>>,
    activity: PerProcess<Activity>,
    /// The end of the latest quarantine that left a request without a quorum. The default wait is
    /// extended past it.
    pub(crate) quarantine_ends: Inherited<Option<tokio::time::Instant>>,
}

/// Per-process state. A forked child starts with a new one.
#[derive(Default)]
struct ProcessState {
    local_queues: Arc<LocalQueues>,
    background: Arc<Background>,
    /// One set of connections for each runtime, because acquiring and releasing are fastest in the
    /// caller's runtime.
    runtimes: Vec<Arc<Masters>>,
}

/// Counts the background work of one process. The two channels carry no messages: each piece of
/// work holds a receiver until it ends, so `closed()` waits for all of that work.
#[derive(Default)]
pub(crate) struct Background {
    /// Releases and writes of markers whose replies are still awaited.
    pub(crate) unsettled: watch::Sender<()>,
    /// Releases that no quorum has confirmed yet, so that their keys may still block other clients.
    pub(crate) unconfirmed: watch::Sender<()>,
    /// Rounds that extend, repair or check a held lock, or wait for a slot to do so.
    pub(crate) monitor_rounds: TaskTracker,
}

/// One runtime's connections to all masters, and the state that their users share.
pub(crate) struct Masters {
    pub(crate) settings: Arc<Settings>,
    pub(crate) clock: Clock,
    pub(crate) all: Vec<Arc<dyn Master>>,
    pub(crate) runtime: Handle,
    /// The held locks to notify when a master may have lost their key.
    pub(crate) watches: Arc<Watches>,
    /// Where the tasks of this process wait for one another.
    pub(crate) local_queues: Arc<LocalQueues>,
    pub(crate) marker_waiters: MarkerWaiters,
    tried_permits: TriedPermits,
    permit_searches: PermitSearches,
    /// The name under which users of these connections join the masters' queues. It is also part of
    /// their tokens.
    pub(crate) name: ClientName,
    pub(crate) background: Arc<Background>,
    /// Wakes the monitors of the locks that were acquired over these connections.
    pub(crate) scheduler: Arc<Scheduler>,
    /// Where new requests wait under overload.
    pub(crate) gate: Gate,
    pub(crate) active: ActiveRequests,
    /// The keys that were recently found to hold locks and not other data, with the holder's label.
    pub(crate) known_locks: RecentCache<Option<Arc<str>>>,
    /// [`Activity::users`] of the process that opened these connections. It is here because
    /// [`Coordinator::activity`] costs a system call.
    pub(crate) users: TaskTracker,
    /// The process that opened these connections.
    pub(crate) process: Process,
}

impl Coordinator {
    pub(crate) fn new(
        openers: Vec<(Arc<str>, Opener)>,
        settings: Settings,
        observer: Observer,
        clock: Clock,
    ) -> Self {
        Self {
            settings: Arc::new(settings),
            observer,
            clock,
            openers,
            activity: PerProcess::new(),
            quarantine_ends: Inherited::default(),
            process: PerProcess::new(),
        }
    }

    /// The masters' addresses, without credentials.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = &str> {
        self.openers.iter().map(|(address, _)| &**address)
    }

    /// Returns the connections for a caller in this runtime. A current-thread runtime runs tasks
    /// only during `block_on`, so its callers get the connections of the library's own thread.
    pub(crate) fn masters(&self, caller: &Handle) -> Arc<Masters> {
        match (self.clock, caller.runtime_flavor()) {
            (Clock::System, RuntimeFlavor::CurrentThread) => {
                self.masters_on_runtime(&background::runtime().unwrap_or_else(|| caller.clone()))
            }
            #[cfg(feature = "testing")]
            (
                Clock::Tokio {
                    is_simulated: true, ..
                },
                _,
            ) => self.masters_on_runtime(
                &simulation::runtimes().map_or_else(|| caller.clone(), |set| set.caller),
            ),
            _ => self.masters_on_runtime(caller),
        }
    }

    /// Returns this runtime's connections to the masters, and opens them on first use.
    fn masters_on_runtime(&self, runtime: &Handle) -> Arc<Masters> {
        let mut process = lock(&self.process);
        let mut runtimes = process.runtimes.iter();
        if let Some(masters) = runtimes.find(|masters| masters.runtime.id() == runtime.id()) {
            return masters.clone();
        }
        // Forget runtimes that have ended, or they would pile up: each test creates its own.
        process.runtimes.retain(|masters| !masters.have_ended());
        let masters = Arc::new(self.open(runtime, &process));
        process.runtimes.push(masters.clone());
        process.local_queues.add_client(&masters);
        #[cfg(feature = "metrics")]
        if matches!(self.clock, Clock::System) {
            metrics::sample(&masters);
        }
        masters
    }

    /// The runtime for work that must outlive the caller's runtime. Outside of tests, it runs on
    /// the library's own thread.
    pub(crate) fn background_runtime(&self, masters: &Masters) -> Handle {
        self.background_runtime_of(&masters.runtime)
    }

    fn background_runtime_of(&self, caller: &Handle) -> Handle {
        match self.clock {
            #[cfg(feature = "testing")]
            Clock::Tokio {
                is_simulated: true, ..
            } => simulation::runtimes().map_or_else(|| caller.clone(), |set| set.library),
            // Paused time exists only on the caller's runtime.
            #[cfg(feature = "testing")]
            Clock::Tokio { .. } if !crate::runtime::clock::is_real_time(caller) => caller.clone(),
            _ => background::runtime().unwrap_or_else(|| caller.clone()),
        }
    }

    /// Runs the scheduler of these masters on the background runtime.
    pub(crate) fn spawn_scheduler(&self, masters: &Masters, driver: Driver) {
        let library = self.background_runtime(masters);
        // A test may pause Tokio's clock later, which affects only the caller's runtime. So the
        // scheduler runs on both runtimes, and on the library's only while time is real.
        #[cfg(feature = "testing")]
        if self.clock.has_memory_masters() && library.id() != masters.runtime.id() {
            let caller = masters.runtime.clone();
            caller.spawn(driver.clone().run(|| true));
            library.spawn(driver.run(move || crate::runtime::clock::is_real_time(&caller)));
            return;
        }
        library.spawn(driver.run(|| true));
    }

    /// Returns connections to the masters that outlive the caller's runtime.
    pub(crate) fn background_masters(&self, masters: &Masters) -> Arc<Masters> {
        // In-memory masters answer on any thread.
        #[cfg(feature = "testing")]
        if self.clock.has_memory_masters() {
            return self.masters_on_runtime(&masters.runtime);
        }
        self.masters_on_runtime(&self.background_runtime(masters))
    }

    fn open(&self, runtime: &Handle, process: &ProcessState) -> Masters {
        let watches = Arc::<Watches>::default();
        let name = ClientName::fresh();
        let open = |(master, (_, open)): (usize, &(_, Opener))| {
            let listener = NotificationRouter {
                master,
                name,
                local_queues: process.local_queues.clone(),
                watches: watches.clone(),
            };
            open(ConnectionOwner {
                listener: Box::new(listener),
                client_name: name,
                runtime: runtime.clone(),
            })
        };
        Masters {
            settings: self.settings.clone(),
            clock: self.clock,
            all: self.openers.iter().enumerate().map(open).collect(),
            runtime: runtime.clone(),
            watches,
            local_queues: process.local_queues.clone(),
            marker_waiters: MarkerWaiters::default(),
            tried_permits: TriedPermits::default(),
            permit_searches: PermitSearches::default(),
            name,
            background: process.background.clone(),
            scheduler: Arc::new(Scheduler::new(self.clock)),
            gate: Gate::default(),
            active: ActiveRequests::default(),
            known_locks: RecentCache::default(),
            users: self.activity().users.clone(),
            process: Process::current(self.clock),
        }
    }

    pub(crate) fn activity(&self) -> &Activity {
        self.activity.get_or_init(Activity::new)
    }

    pub(crate) fn background(&self) -> Arc<Background> {
        lock(&self.process).background.clone()
    }

    /// The wall-clock time since the Unix epoch.
    pub(crate) fn wall_time(&self) -> Duration {
        self.clock.wall_time()
    }

    /// The key of a resource.
    pub(crate) fn key(&self, resource: &Arc<[u8]>) -> Arc<[u8]> {
        match &*self.settings.key_prefix {
            [] => resource.clone(),
            prefix => [prefix, resource].concat().into(),
        }
    }
}

impl Masters {
    /// Whether the runtime of the connections has ended.
    pub(crate) fn have_ended(&self) -> bool {
        self.all.iter().all(|master| master.has_ended())
    }

    /// Whether this process is a forked child of the one that opened these connections. This costs
    /// a system call. A `pthread_atfork` handler would be faster, but would miss `_Fork` and
    /// `clone`, and the child would then release its parent's locks (S17).
    pub(crate) fn is_forked(&self) -> bool {
        self.process.pid != process::id()
    }

    /// The label of this client's locks, unless a request has its own.
    pub(crate) fn owner(&self) -> &str {
        let chosen = self.settings.owner.as_deref();
        chosen.unwrap_or(&self.process.program)
    }

    /// The start of a token that is drawn now, for a request with this label.
    pub(crate) fn label<'a>(&'a self, owner: Option<&'a str>) -> Label<'a> {
        Label {
            process: &self.process,
            now: self.clock.wall_time(),
            owner: owner.unwrap_or_else(|| self.owner()),
        }
    }

    /// Spawns a task on the connections' runtime. A shutdown waits for it.
    pub(crate) fn spawn_unsettled(&self, task: impl Future<Output = ()> + Send + 'static) {
        let unsettled = self.background.unsettled.subscribe();
        self.runtime.spawn(async move {
            task.await;
            drop(unsettled);
        });
    }

    /// The set of all masters.
    pub(crate) fn every(&self) -> MasterSet {
        MasterSet::first(self.all.len())
    }

    /// The masters that report changed keys through `CLIENT TRACKING`.
    pub(crate) fn with_tracking(&self) -> MasterSet {
        self.select(|master| self.all[master].tracks_keys())
    }

    /// The median of the masters' clocks, since the Unix epoch. Until a master has shown its clock, the
    /// result is this machine's time.
    pub(crate) fn time(&self) -> Duration {
        let times = self.all.iter().filter_map(|master| master.server_time());
        let mut times = SmallVec::<[_; 5]>::from_iter(times);
        times.sort_unstable();
        let median = times.get(times.len() / 2).copied();
        median.unwrap_or_else(|| self.clock.wall_time())
    }

    /// Whether a quorum of the masters can call this client's waiters.
    pub(crate) fn have_queues(&self) -> bool {
        let with_queues = self.all.iter().filter(|master| master.keeps_queues());
        self.settings.quorum.is_met_by(with_queues.count())
    }

    /// Reports that a request has no quorum without the silent masters.
    pub(crate) fn report_silent_as_needed(&self) {
        for master in self.all.iter() {
            if let Some(Fault::Silent { .. }) = master.outage() {
                master.report_overdue(Need::Needed);
            }
        }
    }

    /// How long a round waits for masters that its verdict does not need: the longest of their
    /// reply timeouts, and at least the configured short timeout.
    pub(crate) fn short_timeout(&self) -> Duration {
        let limits = self.all.iter().map(|master| master.reply_timeout());
        limits.fold(self.settings.short_timeout(), Duration::max)
    }

    /// How long a round for a lock with this TTL waits for masters that its verdict needs.
    pub(crate) fn long_timeout(&self, ttl: Duration) -> Duration {
        self.settings.long_timeout(ttl).max(self.short_timeout())
    }

    /// The masters that are neither silent nor down.
    pub(crate) fn reachable(&self) -> MasterSet {
        self.select(|master| self.all[master].outage().is_none())
    }

    /// For how long the known quarantines rule out a quorum for a lock with this TTL.
    pub(crate) fn min_time_until_quorum(&self, ttl: Ttl) -> Duration {
        let mut times = Vec::from_iter(self.all.iter().map(|master| master.quarantine(ttl)));
        times.sort_unstable();
        times[self.settings.quorum.needed() - 1].unwrap_or_default()
    }

    /// Whether quarantines rule out a quorum for a lock with this TTL, ignoring `max_pause`.
    pub(crate) fn is_quorum_quarantined(&self, ttl: Ttl) -> bool {
        let quarantined = self
            .all
            .iter()
            .filter_map(|master| master.full_quarantine(ttl))
            .filter(|remaining| !remaining.is_zero());
        self.settings.quorum.is_blocked_by(quarantined.count())
    }

    /// The set of the masters whose index satisfies `is_wanted`.
    pub(crate) fn select(&self, is_wanted: impl Fn(usize) -> bool) -> MasterSet {
        let wanted = (0..self.all.len()).filter(|master| is_wanted(*master));
        wanted
            .map(MasterSet::only)
            .fold(MasterSet::EMPTY, MasterSet::union)
    }
}

#[cfg(feature = "metrics")]
impl Sampled for Masters {
    fn add_to(&self, sample: &mut Sample) {
        if self.have_ended() {
            return;
        }
        for master in &self.all {
            let is_down = sample
                .masters_down
                .entry(master.address().clone())
                .or_default();
            *is_down |= master.outage().is_some() || master.write_refusal().is_some();
        }
        let voters = self
            .all
            .iter()
            .filter(|master| master.can_vote() && master.write_refusal().is_none());
        sample.lacks_quorum |= !self.settings.quorum.is_met_by(voters.count());
        let servers = self
            .all
            .iter()
            .filter_map(|master| master.discovered_server());
        sample.settings.add(&self.settings, servers);
    }
}

/// Forwards one master's notifications to the watched locks and the local queue.
struct NotificationRouter {
    master: usize,
    name: ClientName,
    local_queues: Arc<LocalQueues>,
    watches: Arc<Watches>,
}

impl Listener for NotificationRouter {
    fn on_changed(&self, key: &[u8]) {
        self.watches.on_changed(self.master, key);
        self.local_queues.on_changed(self.name, self.master, key);
    }

    fn on_all_changed(&self) {
        self.watches.on_all_changed(self.master);
        self.local_queues.on_connected();
    }

    fn on_called(&self, key: &[u8], hold: Option<Duration>) -> bool {
        self.local_queues
            .on_called(self.name, self.master, key, hold)
    }

    fn on_reminded(&self, key: &[u8]) -> bool {
        self.local_queues.on_reminded(self.name, key)
    }

    fn on_left(&self, key: &[u8]) {
        self.local_queues.on_left(self.name, self.master, key);
    }

    fn on_wanted(&self, key: &[u8]) -> bool {
        self.local_queues.on_wanted(self.name, key)
    }

    fn on_disconnected(&self) {
        self.local_queues.on_disconnected(self.name);
    }
}
