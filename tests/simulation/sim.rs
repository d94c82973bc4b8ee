//! The scheduler. At each tick the masters run, and then each client that is not paused.

use std::rc::Rc;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinHandle, LocalSet};
use tokio::time::{advance, sleep};

use super::clock::{self, TICK, now};
use super::ledger;
use super::world::World;

pub(crate) struct Sim {
    world: Rc<World>,
    processes: Vec<Option<Process>>,
}

/// A client's process, on a runtime whose clock moves only when it is scheduled.
struct Process {
    main: JoinHandle<()>,
    tasks: LocalSet,
    runtime: Runtime,
    clock: Duration,
}

impl Sim {
    pub(crate) fn new(world: &Rc<World>) -> Self {
        clock::set(Duration::ZERO);
        redquorum::simulation::seed(Some(world.setting.seed));
        Self {
            world: world.clone(),
            processes: (0..world.setting.clients).map(|_| None).collect(),
        }
    }

    pub(crate) fn start(&mut self, client: usize, main: impl Future<Output = ()> + 'static) {
        let mut builder = Builder::new_current_thread();
        let runtime = builder.enable_time().start_paused(true).build();
        let tasks = LocalSet::new();
        self.world.network().start_client(client);
        self.processes[client] = Some(Process {
            main: tasks.spawn_local(main),
            tasks,
            runtime: runtime.expect("a runtime without I/O starts"),
            clock: now(),
        });
    }

    pub(crate) fn is_running(&self, client: usize) -> bool {
        self.processes[client].is_some()
    }

    pub(crate) fn has_exited(&self, client: usize) -> bool {
        let process = self.processes[client].as_ref();
        process.is_some_and(|process| process.main.is_finished())
    }

    pub(crate) fn kill(&mut self, client: usize) {
        // A runtime drops its tasks in an order that no seed decides, so neither the network nor the random numbers may depend on it.
        self.world.network().stop_client(client);
        self.processes[client] = None;
        let seed = self.world.setting.seed ^ ((now().as_millis() as u64 + 1) << 32);
        redquorum::simulation::seed(Some(seed));
    }

    pub(crate) fn step(&mut self) {
        let world = &*self.world;
        world.network().record_status();
        for master in &world.masters {
            master.tick(world);
        }
        let period = world.setting.scheduling_period();
        let is_due = now().subsec_millis().is_multiple_of(period);
        for (client, process) in self.processes.iter_mut().enumerate() {
            if let Some(process) = process
                && is_due
                && !world.network().is_paused(client)
            {
                process.tick(world, client);
            }
        }
        clock::set(now() + TICK);
    }
}

impl Process {
    fn tick(&mut self, world: &World, client: usize) {
        let paused_for = now() - self.clock;
        redquorum::simulation::set_wall_time(Some(clock::wall_time(client, now())));
        self.tasks.block_on(&self.runtime, async {
            // As after SIGCONT, the timers fire before the sockets are read.
            if !paused_for.is_zero() {
                world.resumed_at[client].set(now());
                advance(paused_for).await;
            }
            world.network().wake(client);
            ledger::look(world, client);
            sleep(TICK).await;
        });
        self.clock = now() + TICK;
    }
}
