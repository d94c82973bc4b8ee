//! Clients that keep contending for one lock while a minority of the masters stays sick, and the
//! plan that a seed draws for them. `engine/sickness.rs` runs the plan.

use std::future::pending;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use redquorum::{HoldError, LockError, Outcome, Redlock, Wait};
use redquorum_test_support::rng::Rng;
use tokio::time::{sleep, timeout};

use super::client;
use super::lock_spec::permit_key;
use crate::checks::progress::turns::{Turns, WHOLE};
use crate::engine::clock::{ms, now};
use crate::engine::sickness::Sickness;
use crate::engine::world::World;

/// The check of P3 counts the commands for this resource.
const RESOURCE: &str = "r0";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Load {
    Plain,
    Fenced,
    MinHold,
    Fair,
    FairFenced,
    FairMinHold,
    /// Every second client makes fair requests.
    PartlyFair,
    /// Every second task reads.
    ReadWrite,
    /// The first client writes, and the others' read locks overlap.
    OneWriter,
    OneOf,
    SomeOf,
    LockAll,
    Once,
    /// Not among [`Load::ALL`], because its requests take no turns.
    FailIfBusy,
}

#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) load: Load,
    pub(crate) masters: usize,
    pub(crate) clients: usize,
    /// The last so many clients start only when the first master is sick.
    pub(crate) latecomers: usize,
    /// Of each client.
    pub(crate) tasks: usize,
    /// Of the semaphore of [`Load::OneOf`].
    pub(crate) permits: u32,
    pub(crate) section: Duration,
    /// A section lasts up to this much longer. Without that, a semaphore's permits are freed in bursts.
    pub(crate) spread: Duration,
    /// The longest pause of a task between its release and its next request.
    pub(crate) pause: Duration,
    /// If this is set, each client makes requests at random, this far apart on average, whether or not
    /// its earlier ones have ended. `tasks` and `pause` are then unused.
    pub(crate) arrivals: Option<Duration>,
    /// With a limited wait, requests may fail because the lock is busy.
    pub(crate) wait: Wait,
    pub(crate) layout: Layout,
    /// The round trip to a master that is far.
    pub(crate) far: Duration,
    /// Each hits another master.
    pub(crate) sicknesses: Vec<Sickness>,
}

/// Which masters are far from which clients.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Layout {
    AllNear,
    AllFar,
    /// This master is far from all clients.
    OneFar(usize),
    /// The same, but the first client is beside that master, and far from the others.
    Outpost(usize),
    /// Each client is beside one master.
    Regions,
    /// Each path has any length.
    Scattered,
}

impl Load {
    pub(crate) const ALL: [Self; 13] = [
        Self::Plain,
        Self::Fenced,
        Self::MinHold,
        Self::Fair,
        Self::FairFenced,
        Self::FairMinHold,
        Self::PartlyFair,
        Self::ReadWrite,
        Self::OneWriter,
        Self::OneOf,
        Self::SomeOf,
        Self::LockAll,
        Self::Once,
    ];

    pub(crate) fn is_fair(self) -> bool {
        matches!(self, Self::Fair | Self::FairFenced | Self::FairMinHold)
    }

    /// The keys that one holder has.
    pub(crate) fn keys(self) -> Vec<String> {
        match self {
            Self::OneOf => vec![permit_key(RESOURCE, 0)],
            Self::SomeOf => vec![permit_key(RESOURCE, 0), permit_key(RESOURCE, 1)],
            Self::LockAll => vec![RESOURCE.to_owned(), format!("{RESOURCE}b")],
            _ => vec![RESOURCE.to_owned()],
        }
    }
}

impl Plan {
    /// Eight processes near three healthy masters.
    pub(crate) fn of(load: Load) -> Self {
        Self {
            load,
            masters: 3,
            clients: 8,
            latecomers: 0,
            tasks: 1,
            permits: 2,
            section: ms(50),
            spread: Duration::ZERO,
            pause: Duration::ZERO,
            arrivals: None,
            wait: Wait::Forever,
            layout: Layout::AllNear,
            far: Duration::ZERO,
            sicknesses: Vec::new(),
        }
    }

    pub(crate) fn of_seed(seed: u64) -> Self {
        let mut dice = Rng::of(seed ^ 0x7369_636b);
        let masters = *dice.pick(&[3, 5]);
        let clients = *dice.pick(&[2, 3, 4, 8]);
        let master = dice.index(masters);
        let layouts = [
            (Layout::AllNear, 4),
            (Layout::AllFar, 1),
            (Layout::OneFar(master), 1),
            (Layout::Outpost(master), 1),
            (Layout::Regions, 1),
            (Layout::Scattered, 2),
        ];
        let layout = dice.weighted(&layouts);
        let far = ms(*dice.pick(&[10, 30, 30, 80, 250]));
        let sick = 1 + dice.index(masters / 2);
        let mut plan = Self {
            load: *dice.pick(&Load::ALL),
            masters,
            clients,
            latecomers: *dice.pick(&[0, 0, 1, clients / 2]),
            tasks: *dice.pick(&[1, 1, 2, 3]),
            permits: 2,
            section: ms(*dice.pick(&[10, 50, 50, 150])),
            spread: Duration::ZERO,
            pause: ms(*dice.pick(&[0, 0, 20, 300])),
            arrivals: None,
            wait: Wait::Forever,
            layout,
            far: far * u32::from(layout != Layout::AllNear),
            sicknesses: (0..sick).map(|_| Sickness::any(&mut dice)).collect(),
        };
        if plan.load == Load::OneOf {
            plan.permits = *dice.pick(&[1, 2, 2, 8]);
            plan.tasks *= plan.permits.div_ceil(2) as usize;
            plan.spread = plan.section * u32::from(dice.chance(50));
        }
        if dice.chance(25) {
            (plan.section, plan.spread) = (Duration::ZERO, ms(2));
        }
        // Requests come at half the rate at which one holder at a time can be served, or at twice that.
        if dice.chance(30) {
            let turn = 2 * plan.section + 3 * plan.far + ms(20);
            let is_overload = dice.chance(50);
            let gap = if is_overload { turn / 2 } else { 2 * turn };
            plan.arrivals = Some(gap * clients as u32);
            plan.wait = Wait::For(ms(5_000));
        }
        plan
    }

    /// The round trip between a client and a healthy master, without the network's own latency.
    pub(crate) fn distance(&self, seed: u64, client: usize, master: usize) -> Duration {
        let is_far = match self.layout {
            Layout::AllNear => false,
            Layout::AllFar => true,
            Layout::Outpost(far) if client == 0 => master != far,
            Layout::OneFar(far) | Layout::Outpost(far) => master == far,
            Layout::Regions => master != client % self.masters,
            Layout::Scattered => {
                return Rng::of(seed << 16 | (client << 8 | master) as u64).up_to(self.far);
            }
        };
        self.far * u32::from(is_far)
    }

    /// Acquires the lock, and calls `section` with the share of the lock that the task has.
    async fn take_turn(
        &self,
        redlock: &Redlock,
        (client, task): (usize, usize),
        section: impl AsyncFnOnce(u32),
    ) -> Result<(), LockError> {
        let request = redlock.lock(RESOURCE).wait(self.wait);
        let min_hold = 2 * self.section;
        let guard = match self.load {
            Load::Fenced => request.fenced().await?.into(),
            Load::FailIfBusy => request.fail_if_busy().await?,
            Load::MinHold => request.min_hold(min_hold).await?,
            Load::Fair => request.fair().await?,
            Load::FairFenced => request.fair().fenced().await?.into(),
            Load::FairMinHold => request.fair().min_hold(min_hold).await?,
            Load::PartlyFair if client % 2 == 0 => request.fair().await?,
            Load::ReadWrite if (client + task) % 2 == 0 => {
                return under(request.shared().await?, section(1)).await;
            }
            Load::OneWriter if client > 0 => {
                return under(request.shared().await?, section(1)).await;
            }
            Load::Plain | Load::PartlyFair | Load::ReadWrite | Load::OneWriter => request.await?,
            Load::OneOf => {
                let permit = request.one_of(self.permits as usize).await?;
                return under(permit.into(), section(WHOLE / self.permits)).await;
            }
            Load::SomeOf => {
                let _permits = request.some_of(2, 3).await?;
                section(WHOLE).await;
                return Ok(());
            }
            Load::LockAll => {
                let request = redlock.lock_all(self.load.keys());
                let _locks = request.wait(self.wait).await?;
                section(WHOLE).await;
                return Ok(());
            }
            Load::Once => {
                let job = request.once(format!("{client}.{task}.{:?}", now()), ms(60_000));
                let run = async |_| {
                    section(WHOLE).await;
                    Ok::<_, HoldError>(())
                };
                match job.run(run).await {
                    Err(HoldError::Lock(error)) => return Err(error),
                    outcome => assert_eq!(outcome.unwrap(), Outcome::Ran(())),
                }
                return Ok(());
            }
        };
        under(guard, section(WHOLE)).await
    }
}

async fn under(guard: redquorum::Guard, section: impl Future) -> Result<(), LockError> {
    section.await;
    guard
        .release()
        .await
        .expect("a quorum confirms the release");
    Ok(())
}

/// A client's process. Its tasks begin once it is connected to all masters.
pub(crate) async fn run(world: Rc<World>, plan: Plan, client: usize, turns: Rc<Turns>) {
    let redlock = client::redlock(&world, client);
    loop {
        let health = redlock.masters().await;
        if health.masters().iter().all(|master| master.connected) {
            break;
        }
        sleep(ms(100)).await;
    }
    world.ready.update(|count| count + 1);
    let mut dice = world.setting.dice_of_process(client);
    let may_fail = plan.wait != Wait::Forever || plan.load == Load::FailIfBusy;
    let ask = async |task: usize| {
        let turn = turns.ask(client);
        world.waiters.borrow_mut().changed(RESOURCE);
        let extra = Rng::of(world.setting.seed << 32 | turn as u64).up_to(plan.spread);
        let section = async |share| {
            world.waiters.borrow_mut().changed(RESOURCE);
            turns.enter(&world, turn, share);
            if !(plan.section + extra).is_zero() {
                sleep(plan.section + extra).await;
            }
            turns.leave(share);
        };
        // A request has left the queues when its wait ends, before it has read the key for its error.
        let mut request = pin!(plan.take_turn(&redlock, (client, task), section));
        let wait = match plan.wait {
            Wait::For(wait) => wait,
            _ => Duration::MAX,
        };
        let early = timeout(wait, &mut request).await;
        turns.stop_waiting(turn);
        let result = match early {
            Ok(result) => result,
            Err(_) => request.await,
        };
        if let Some(error) = result.err().filter(|error| !(may_fail && error.is_busy())) {
            world.breaks(format!("P3: a request of c{client} failed: {error}"));
        }
    };
    if let Some(gap) = plan.arrivals {
        let mut requests = FuturesUnordered::new();
        for task in 0.. {
            let others = async {
                while requests.next().await.is_some() {}
                pending::<()>().await
            };
            let _ = timeout(dice.up_to(2 * gap), others).await;
            requests.push(ask(task));
        }
    }
    let contend = async |task: usize, mut dice: Rng| {
        sleep(dice.millis(0, 150)).await;
        loop {
            ask(task).await;
            let pause = dice.up_to(plan.pause);
            if !pause.is_zero() {
                sleep(pause).await;
            }
        }
    };
    join_all((0..plan.tasks).map(|task| contend(task, dice.split()))).await;
}
