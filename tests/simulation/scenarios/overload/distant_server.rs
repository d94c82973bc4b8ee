//! Requests to a distant server are prompt again after a stall: its distance is no load (P5).

use std::time::Duration;

use futures::future::join_all;
use redquorum::Redlock;
use tokio::time::sleep;

use crate::engine::clock::{ms, now};
use crate::engine::harness::{self, Simulation, stall, with_two_sets};
use crate::workload::setting::Setting;

/// Requests so many free locks, one every `period` milliseconds. Returns how long each has taken.
async fn time_requests(redlock: &Redlock, count: u64, period: u64) -> Vec<Duration> {
    let request = async |number: u64| {
        sleep(ms(period * number)).await;
        let asked = now();
        drop(redlock.lock(number.to_string()).await.unwrap());
        now() - asked
    };
    join_all((0..count).map(request)).await
}

/// The waves must grow, although each takes over half of the timeout.
#[test]
fn p5_requests_to_a_distant_server_are_prompt_again_after_a_stall() {
    for each_way in [150, 260, 400] {
        let mut sim = with_two_sets(1);
        let mut waits = sim.start(0, async |redlock| time_requests(redlock, 250, 100).await);
        sim.run_until(0);
        sim.world.delay(0, 0, ms(each_way));
        stall(&mut sim, 3_000, 5_000);
        sim.run_until(26_000);
        assert!(waits.try_recv().unwrap().pop().unwrap() < ms(2 * each_way + 10));
    }
}

#[test]
fn p5_the_distance_of_a_server_does_not_count_as_load() {
    let mut sim = Simulation::new(Setting {
        latency: (ms(360), ms(420)),
        ..harness::setting(1)
    });
    let mut waits = sim.start(0, async |redlock| {
        sleep(ms(6_000) - now()).await;
        time_requests(redlock, 900, 20).await
    });
    stall(&mut sim, 7_000, 9_000);
    sim.run_until(40_000);
    let last_waits = waits.try_recv().unwrap().split_off(750);
    assert!(
        last_waits.iter().all(|wait| *wait < ms(900)),
        "{last_waits:?}"
    );
}
