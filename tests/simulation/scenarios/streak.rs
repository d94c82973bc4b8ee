//! Busy processes pass a lock from task to task, beside faults and other kinds of request (S30).
//!
//! The other workloads tell holders apart by their tokens, and a holder that has read its token passes
//! nothing on. So this one records when each holder relied on the lock.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use redquorum::{Guard, LeaseHandle, Redlock, Wait};
use redquorum_test_support::rng::Rng;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use crate::engine::clock::{ms, now};
use crate::engine::harness::{BEGIN, Simulation, setting};
use crate::engine::network::Health;
use crate::engine::world::World;
use crate::workload::setting::Setting;

const CLIENTS: usize = 3;
const FAULTS_END: u64 = 3_000;

/// After the faults, a lock may have to expire, and a master to end its quarantine.
const WORK_ENDS: u64 = FAULTS_END + 13_000;

/// A period in which a holder relied on the lock.
#[derive(Clone, Copy, Debug)]
struct Tenure {
    from: Duration,
    until: Duration,
    client: usize,
    is_shared: bool,
}

#[derive(Default)]
struct Record {
    tenures: RefCell<Vec<Tenure>>,
    takeovers: Cell<usize>,
}

struct Task {
    redlock: Redlock,
    client: usize,
    dice: Rng,
    record: Rc<Record>,
}

impl Task {
    async fn run(mut self) {
        while now() < BEGIN + ms(WORK_ENDS) {
            // A slower pace after the faults saves the time of the test.
            if now() > BEGIN + ms(FAULTS_END) {
                sleep(self.dice.millis(0, 600)).await;
            }
            let patience = *self.dice.pick(&[2, 9, 30, 20_000, 20_000, 20_000]);
            if let Ok(None) = timeout(ms(patience), self.take_a_turn()).await {
                sleep(ms(20)).await;
            }
        }
    }

    async fn take_a_turn(&mut self) -> Option<()> {
        let (request, kind) = (self.redlock.lock("a"), self.dice.below(24));
        let guard: Guard = match kind {
            0 => request.fenced().await.ok()?.into(),
            1 => request.fair().await.ok()?,
            2 => request.shared().await.ok()?,
            3 => request.ttl(ms(2_000)).await.ok()?,
            4 => request.try_once().await.ok()?,
            5..12 => return request.hold(|lease| self.work(lease, false)).await.ok(),
            _ => request.await.ok()?,
        };
        let lease = guard.lease();
        self.work(lease.clone(), kind == 2).await;
        if self.dice.chance(90) {
            let is_taken_over = guard.release().await.ok()?.removed == 0;
            self.record
                .takeovers
                .update(|count| count + usize::from(is_taken_over));
            assert!(!lease.is_valid(), "S30: a former holder's handle is valid");
        }
        Some(())
    }

    /// A holder that is cancelled or frozen has relied on the lock until it last saw a valid lease.
    async fn work(&mut self, lease: LeaseHandle, is_shared: bool) {
        let (from, client) = (now(), self.client);
        for _ in 0..=self.dice.below(3) {
            if lease.is_valid() {
                let (tenures, until) = (&self.record.tenures, now());
                tenures.borrow_mut().push(Tenure {
                    from,
                    until,
                    client,
                    is_shared,
                });
            }
            sleep(ms(1)).await;
        }
    }
}

/// Begins or ends one fault. No fault takes a lock from a holder with a valid lease.
fn disturb(world: &World, dice: &mut Rng, has_restarted: &mut bool) {
    let (client, master) = (dice.index(CLIENTS), dice.index(world.masters.len()));
    match dice.below(12) {
        0 => world.network().set_client(client, Health::Stalled),
        1 => world.set_health(master, Health::Stalled),
        2 => world.reset_connections(master),
        3 => world.delay(client, master, dice.millis(0, 10)),
        4 if !std::mem::replace(has_restarted, true) => world.restart(master..master + 1),
        _ => heal(world),
    }
}

fn heal(world: &World) {
    world.set_health_of_all(Health::Up);
    for client in 0..CLIENTS {
        world.network().set_client(client, Health::Up);
    }
}

/// Returns how many leases of guards were taken over.
fn run(seed: u64) -> usize {
    let mut dice = Rng::of(seed);
    let mut sim = Simulation::new(Setting {
        has_two_sets: dice.chance(50),
        ..setting(*dice.pick(&[1, 3, 5]))
    });
    let record = Rc::<Record>::default();
    // The last client drains at some moment of the faults.
    let drains_after = dice.millis(500, FAULTS_END);
    for client in 0..CLIENTS {
        let (record, mut dice) = (record.clone(), dice.split());
        sim.start(client, async move |redlock| {
            for _ in 0..*dice.pick(&[2, 4, 16]) {
                let (redlock, dice, record) = (redlock.clone(), dice.split(), record.clone());
                spawn_local(
                    Task {
                        redlock,
                        client,
                        dice,
                        record,
                    }
                    .run(),
                );
            }
            if client == CLIENTS - 1 {
                sleep(drains_after).await;
                // A fault can keep it from confirming its releases.
                let _ = redlock.drain(ms(2_000)).await;
            }
        });
    }
    let mut has_restarted = false;
    for time in (500..FAULTS_END).step_by(70) {
        sim.run_until(time);
        disturb(&sim.world, &mut dice, &mut has_restarted);
    }
    heal(&sim.world);
    sim.run_until(WORK_ENDS + 1_500);

    let mut tenures = record.tenures.take();
    // Of one holder's records, only the last counts.
    tenures.reverse();
    tenures.sort_by_key(|tenure| (tenure.from, tenure.client));
    tenures.dedup_by(|earlier, last| earlier.from == last.from && earlier.until < last.until);
    for (index, one) in tenures.iter().enumerate() {
        let mut overlapping = tenures[index + 1..]
            .iter()
            .take_while(|next| next.from < one.until);
        let rival = overlapping.find(|next| !(one.is_shared && next.is_shared));
        assert!(rival.is_none(), "seed {seed}: {one:?} beside {rival:?}");
    }
    for client in 0..CLIENTS - 1 {
        let is_late =
            |tenure: &Tenure| tenure.client == client && tenure.from > ms(WORK_ENDS - 1_500);
        assert!(
            tenures.iter().any(is_late),
            "seed {seed}: P3: c{client} gets no turn"
        );
    }
    sim.scheduler.kill(0);
    let mut last = sim.start(0, async |redlock| {
        redlock.lock("a").wait(Wait::No).await.map(drop)
    });
    sim.run_until(WORK_ENDS + 2_000);
    let last = last.try_recv();
    assert!(
        matches!(last, Ok(Ok(()))),
        "seed {seed}: the lock is stranded: {last:?}"
    );
    record.takeovers.get()
}

#[test]
fn s30_streaks_keep_one_holder_and_strand_no_lock() {
    assert!((0..4).map(run).sum::<usize>() > 50);
}

#[test]
#[ignore = "takes minutes"]
fn long_streaks_keep_one_holder_with_many_more_seeds() {
    assert!((4..200).map(run).sum::<usize>() > 2_000);
}
