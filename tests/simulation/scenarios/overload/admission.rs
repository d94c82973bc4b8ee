//! Admission under overload.

use std::cell::Cell;
use std::rc::Rc;

use futures::FutureExt;
use futures::future::join_all;
use redquorum::{LockError, Redlock};
use tokio::task::unconstrained;
use tokio::time::sleep;

use crate::engine::clock::{ms, now};
use crate::engine::harness::{LATENCY, START, first_result, healthy, simulate};
use crate::engine::network::Flaw;
use crate::engine::world::World;
use crate::workload::setting::Setting;

fn one_client() -> Setting {
    healthy(2, LATENCY)
}

/// A request that is polled only once.
fn park(redlock: &Redlock, number: usize) -> impl Future + use<> {
    let mut request = unconstrained(redlock.lock(format!("parked:{number}")).into_future());
    assert!((&mut request).now_or_never().is_none());
    request
}

fn hold_packets(world: &World, held: bool) {
    for master in 0..world.masters.len() {
        let flaw = Flaw {
            held,
            ..Flaw::default()
        };
        world.network().set_path(0, master, flaw);
    }
}

/// Parks 2 000 requests at once, while the masters are silent for this long. Returns how many have
/// reached a master, and whether a later `try_once` got its lock.
fn park_requests(silence: u64) -> (usize, bool) {
    let is_served = Rc::new(Cell::new(false));
    let mut sent = 0;
    let shared = is_served.clone();
    let task = move |redlock: Redlock, _| {
        let is_served = shared.clone();
        async move {
            sleep(ms(100)).await;
            let _parked = Vec::from_iter((0..2_000).map(|number| park(&redlock, number)));
            is_served.set(redlock.lock("last").try_once().await.is_ok());
            std::future::pending().await
        }
    };
    simulate(one_client(), 1, START + ms(200 + silence), task, |world| {
        hold_packets(world, (START..START + ms(silence)).contains(&now()));
        if is_served.get() {
            let keys = world.masters[0].keys();
            sent = keys.iter().filter(|key| key.contains("parked")).count();
        }
        !is_served.get()
    });
    (sent, is_served.get())
}

#[test]
fn a_burst_is_cut_to_one_wave_and_requests_that_nobody_polls_delay_no_others() {
    for silence in [0, 240] {
        assert_eq!(park_requests(silence), (1_024, true));
    }
}

#[test]
fn requests_that_nobody_polls_do_not_throttle_the_others_for_long() {
    for parked_count in [1_020, 1_023, 1_024] {
        let task = async move |redlock: Redlock, _| {
            let _parked = Vec::from_iter((0..parked_count).map(|number| park(&redlock, number)));
            let began = now();
            let work = async |number: usize| {
                let mut took = ms(0);
                while now() < began + ms(1_000) {
                    let asked = now();
                    drop(redlock.lock(number.to_string()).await.unwrap());
                    took = now() - asked;
                    sleep(ms(50)).await;
                }
                took
            };
            join_all((0..100).map(work)).await.into_iter().max()
        };
        let slowest = first_result(one_client(), 1, START + ms(3_000), task, |_| {}).unwrap();
        assert!(slowest <= 3 * LATENCY, "{slowest:?} beside {parked_count}");
    }
}

#[test]
fn p4_a_burst_reports_an_outage_and_no_overload() {
    let task = async move |redlock: Redlock, _| {
        let ask = async |number: usize| redlock.lock(number.to_string()).try_once().await;
        let results = join_all((0..7_000).map(ask)).await.into_iter();
        let is_outage = |result: &_| matches!(result, Err(LockError::NoQuorum { .. }));
        Some(results.filter(is_outage).count())
    };
    // A second until the masters count as behind, and one for the attempt.
    let outages = first_result(one_client(), 1, START + ms(2_010), task, |world| {
        hold_packets(world, now() >= START - ms(5));
    });
    assert_eq!(outages, Some(7_000));
}
