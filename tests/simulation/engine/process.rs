//! A client's process: the library's runtime, and the caller's if it has its own connections.
//!
//! Two paused tokio clocks differ by a fraction of a millisecond that no seed decides. So only the
//! library's runtime has a clock, and it is the current runtime of every task. The caller's runtime
//! is made of [`Executor`]s without one.
//!
//! In three seeds of four, a client has two sets of connections, as under `#[tokio::main]`. In the
//! others it has only those of the library's thread, as in a current-thread runtime. The log names
//! the set of each command.
//!
//! In one seed of four, a caller's runtime ends with its tasks and connections, and a new one goes
//! on with the same `Redlock`. Guards outlive the old runtime, and are extended, released or
//! dropped from the new one.

use std::pin::pin;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use redquorum::simulation::{self, Runtimes};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::Notify;
use tokio::task::{JoinHandle, LocalSet};
use tokio::time::{advance, sleep};

use super::clock::{self, TICK, ms, now};
use super::executor::{Executor, has_work};
use super::network::Set;
use super::world::World;
use crate::checks::leases;

/// How far the library's clock is ahead of the real one. Destructors read the real clock while an
/// [`Executor`] is dropped, and such a time must lie in the distant past however slow the machine is.
const HEAD_START: Duration = ms(1 << 30);

pub(crate) struct Process {
    world: Rc<World>,
    client: usize,
    main: JoinHandle<()>,
    /// The caller's own tasks.
    tasks: LocalSet,
    /// Empty with one set of connections. The first has what the library spawns on the caller's
    /// runtime. Each of the others keeps one connection, because a runtime drops its tasks in an
    /// order that no seed decides.
    caller: Vec<Executor>,
    handover: Arc<Handover>,
    /// Its clock moves only when the process is scheduled.
    library: Runtime,
    /// Never runs. If it is set, the library spawns its background tasks there.
    stuck_thread: Option<Executor>,
    clock: Duration,
}

/// Stops the library's runtime before it advances the clock, if the caller's has work.
#[derive(Default)]
struct Handover {
    caller: Mutex<Vec<Handle>>,
    is_due: Notify,
}

/// What an ending runtime drops first.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DropOrder {
    /// As when `main` returns. The releases of its guards are queued, and never sent.
    TasksFirst,
    /// The runtime has closed when it drops the tasks.
    ConnectionsFirst,
}

impl Process {
    pub(crate) fn start(
        world: &Rc<World>,
        client: usize,
        main: impl Future<Output = ()> + 'static,
    ) -> Self {
        let handover = Arc::<Handover>::default();
        let shared = handover.clone();
        let mut builder = Builder::new_current_thread();
        builder
            .enable_time()
            .start_paused(true)
            .on_thread_park(move || {
                if shared.caller.lock().unwrap().iter().any(has_work) {
                    shared.is_due.notify_one();
                }
            });
        let library = builder.build().expect("a runtime without I/O starts");
        library.block_on(advance(HEAD_START));
        let tasks = LocalSet::new();
        let mut process = Self {
            world: world.clone(),
            client,
            main: tasks.spawn_local(main),
            tasks,
            caller: Vec::new(),
            handover,
            library,
            stuck_thread: None,
            clock: now(),
        };
        if world.setting.has_two_sets {
            process.add(Executor::new());
        }
        process
    }

    /// From now on no monitor starts to run, as if the library's thread were blocked.
    pub(crate) fn block_library_thread(&mut self) {
        assert!(self.world.setting.has_two_sets);
        self.stuck_thread = Some(Executor::new());
    }

    pub(crate) fn has_exited(&self) -> bool {
        self.main.is_finished()
    }

    /// Whether the first executor has only the supervisors of connections. To drop other tasks
    /// among them would not replay.
    pub(crate) fn can_replace_runtime(&self) -> bool {
        let supervisors = self.world.setting.voters();
        self.caller.len() > 1 && self.caller[0].handle().metrics().num_alive_tasks() == supervisors
    }

    pub(crate) fn replace_runtime(
        &mut self,
        order: DropOrder,
        main: impl Future<Output = ()> + 'static,
    ) {
        self.install();
        self.world.network().close_callers(self.client);
        self.handover.caller.lock().unwrap().clear();
        let tasks = std::mem::take(&mut self.tasks);
        let caller = std::mem::take(&mut self.caller);
        let entered = self.library.enter();
        match order {
            DropOrder::TasksFirst => drop((tasks, caller)),
            DropOrder::ConnectionsFirst => {
                self.world.sections[self.client].abandon();
                drop((caller, tasks));
            }
        }
        drop(entered);
        simulation::set_runtimes(None);
        self.add(Executor::new());
        self.main = self.tasks.spawn_local(main);
    }

    /// Drops the caller's own tasks. They own the `Redlock`, the guards, and the handles in the
    /// lease history.
    pub(crate) fn drop_owners(&mut self) {
        self.install();
        let _entered = self.library.enter();
        self.tasks = LocalSet::new();
        simulation::set_runtimes(None);
    }

    /// Counts the tasks of all runtimes, without the caller's own.
    pub(crate) fn live_tasks(&self) -> usize {
        let callers = self.caller.iter().map(Executor::handle);
        let runtimes = callers.chain([self.library.handle()]);
        runtimes
            .map(|runtime| runtime.metrics().num_alive_tasks())
            .sum()
    }

    pub(crate) fn tick(&mut self) {
        let world = self.world.clone();
        let client = self.client;
        let paused_for = now() - self.clock;
        self.install();
        let mut tick = pin!(async {
            // As after SIGCONT, the timers fire before the sockets are read.
            if !paused_for.is_zero() {
                world.paused_at[client].set(now() - paused_for);
                world.resumed_at[client].set(now());
                advance(paused_for).await;
            }
            world.network().wake(client);
            leases::look(&world, client);
            sleep(TICK).await;
        });
        while !self.run_library(&mut tick) {
            self.run_caller();
        }
        simulation::set_runtimes(None);
        self.clock = now() + TICK;
    }

    /// Returns whether the tick is over, or else the caller's runtime has work.
    fn run_library(&self, tick: impl Future<Output = ()>) -> bool {
        self.tasks.block_on(&self.library, async {
            tokio::select! {
                biased;
                () = tick => true,
                () = self.handover.is_due.notified() => false,
            }
        })
    }

    fn run_caller(&mut self) {
        // The first tasks are the supervisors, one for each master. Each spawns the task of its
        // connection on the current runtime.
        while self.caller.len() <= self.world.setting.voters() && has_work(self.caller[0].handle())
        {
            let connection = Executor::new();
            self.caller[0].poll_one(connection.handle());
            self.add(connection);
        }
        self.world.network().dialing = Set::Caller;
        for executor in &self.caller {
            if has_work(executor.handle()) {
                executor.run_until_idle(self.library.handle());
            }
        }
        self.world.network().dialing = Set::Library;
    }

    fn add(&mut self, executor: Executor) {
        self.handover
            .caller
            .lock()
            .unwrap()
            .push(executor.handle().clone());
        self.caller.push(executor);
    }

    /// Makes this the process that the library runs in.
    fn install(&self) {
        simulation::set_wall_time(Some(clock::wall_time(self.client, now())));
        let stuck = self.stuck_thread.as_ref().map(Executor::handle);
        simulation::set_runtimes(self.caller.first().map(|caller| Runtimes {
            caller: caller.handle().clone(),
            library: stuck.unwrap_or(self.library.handle()).clone(),
        }));
    }
}
