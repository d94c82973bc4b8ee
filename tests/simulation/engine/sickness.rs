//! Makes a minority of the masters sick for good, while clients keep contending for one lock. A
//! *sick* master answers late, never or with errors, or it has a key that nobody will release.

use std::rc::Rc;
use std::time::Duration;

use redquorum_test_support::rng::Rng;

use super::clock::{ms, now};
use super::harness::setting;
use super::master::Master;
use super::network::Health;
use super::scheduler::Scheduler;
use super::world::World;
use crate::checks::progress::turns::Turns;
use crate::workload::contention::{self, Plan};
use crate::workload::setting::Setting;

/// The time from one event of a run to the next: the first requests, and each master's sickness.
const INTERVAL: Duration = ms(1_500);

/// How long a run goes on after its last event.
const SICK_FOR: Duration = ms(9_000);

/// The token of a client that is gone, and the channel of that client.
pub(crate) const LEFTOVER: &str = "0123456789ab0123456789ab81238567890123456789";
pub(crate) const ITS_CHANNEL: &str = "redquorum:0123456789ab";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Sickness {
    /// Each round trip takes this much longer.
    Slow(Duration),
    /// The same, but only those of the second client.
    SlowForOne(Duration),
    /// The master answers nothing.
    Hung,
    /// The master stalls for this long, four times a second or less often.
    Hiccups(Duration),
    OutOfMemory,
    NoReplicas,
    /// An application's data is at the lock's key.
    WrongType,
    /// The master keeps a key of a client that has died.
    Leftover,
    /// The same, but the client is cut off, so the master still takes it for subscribed.
    CutOffHolder,
}

impl Sickness {
    pub(crate) fn any(dice: &mut Rng) -> Self {
        let longest = *dice.pick(&[40, 80, 250, 500]);
        let delay = dice.millis(5, longest);
        let stall = dice.millis(20, 250);
        dice.weighted(&[
            (Self::Slow(delay), 8),
            (Self::SlowForOne(delay), 1),
            (Self::Hiccups(stall), 3),
            (Self::OutOfMemory, 2),
            (Self::NoReplicas, 1),
            (Self::WrongType, 1),
            (Self::Leftover, 2),
            (Self::CutOffHolder, 1),
            (Self::Hung, 1),
        ])
    }

    fn begin(self, world: &World, plan: &Plan, master: &Master) {
        let slow_down = |client: usize, delay: Duration| {
            let distance = plan.distance(world.setting.seed, client, master.index);
            world.delay(client, master.index, (distance + delay) / 2);
        };
        match self {
            Self::Slow(delay) => (0..plan.clients).for_each(|client| slow_down(client, delay)),
            Self::SlowForOne(delay) => slow_down(1, delay),
            Self::Hung => world.set_health(master.index, Health::Stalled),
            Self::OutOfMemory => master.server().is_out_of_memory = true,
            Self::NoReplicas => master.server().options.needs_replica = true,
            Self::CutOffHolder => master.subscribe_for_good(ITS_CHANNEL),
            Self::Hiccups(_) | Self::WrongType | Self::Leftover => {}
        }
    }

    /// Called at each tick. A key is set as soon as no holder has it.
    fn go_on(self, world: &World, plan: &Plan, master: &Master) {
        let set_keys = |command: fn(&str) -> String| {
            let keys = plan.load.keys().into_iter();
            let free = keys.filter(|key| master.token(key).is_none());
            free.for_each(|key| master.run(&command(&key)));
        };
        match self {
            Self::Hiccups(stall) => {
                let phase = now().as_millis() % (stall + ms(280)).as_millis();
                if phase == 0 {
                    world.set_health(master.index, Health::Stalled);
                } else if phase == stall.as_millis() {
                    world.set_health(master.index, Health::Up);
                }
            }
            Self::WrongType => set_keys(|key| format!("SET {key} data NX")),
            Self::Leftover | Self::CutOffHolder => {
                set_keys(|key| format!("SET {key} {LEFTOVER} NX PX 3600000"))
            }
            _ => {}
        }
    }
}

/// Every fourth seed also runs [the plan that it draws](Plan::of_seed).
pub(crate) fn has_seed(seed: u64) -> bool {
    seed % 4 == 1
}

/// Default settings, with the seed's clocks and sets of connections.
pub(crate) fn setting_of(seed: u64, plan: &Plan) -> Setting {
    let mut dice = Rng::of(seed);
    Setting {
        seed,
        clients: plan.clients,
        has_two_sets: dice.chance(50),
        latency: (ms(1), dice.millis(1, 3)),
        ..setting(plan.masters)
    }
}

/// Returns the requests of the run. The error is the first promise that is broken.
pub(crate) fn run(world: &Rc<World>, plan: &Plan) -> Result<Rc<Turns>, String> {
    let mut scheduler = Scheduler::new(world);
    world.tell(format_args!("--- {plan:?}"));
    let turns = Rc::new(Turns::new(plan));
    for client in 0..plan.clients {
        for master in 0..plan.masters {
            let distance = plan.distance(world.setting.seed, client, master);
            world.delay(client, master, distance / 2);
        }
    }
    let start = |scheduler: &mut Scheduler, client| {
        let process = contention::run(world.clone(), plan.clone(), client, turns.clone());
        scheduler.start(client, process);
    };
    let mut sick: Vec<(&Master, Sickness)> = Vec::new();
    let run_for = |scheduler: &mut Scheduler, sick: &[(&Master, Sickness)], time| {
        let end = now() + time;
        while now() < end {
            for (master, sickness) in sick {
                sickness.go_on(world, plan, master);
            }
            turns.check_idle_time(world);
            scheduler.step()?;
        }
        Ok::<_, String>(())
    };

    let early = plan.clients - plan.latecomers;
    (0..early).for_each(|client| start(&mut scheduler, client));
    while world.ready.get() < early {
        run_for(&mut scheduler, &sick, ms(100))?;
    }
    for sickness in &plan.sicknesses {
        run_for(&mut scheduler, &sick, INTERVAL)?;
        let is_healthy = |master: &&Master| sick.iter().all(|(its, _)| its.index != master.index);
        let healthy = Vec::from_iter(world.masters.iter().filter(is_healthy));
        let master = healthy[(world.setting.seed / 4) as usize % healthy.len()];
        world.tell(format_args!("--- m{}: {sickness:?}", master.index));
        sickness.begin(world, plan, master);
        sick.push((master, *sickness));
        if sick.len() == 1 {
            (early..plan.clients).for_each(|client| start(&mut scheduler, client));
        }
    }
    run_for(&mut scheduler, &sick, SICK_FOR)?;
    world.saw("clients contended beside a sick master");
    Ok(turns)
}
