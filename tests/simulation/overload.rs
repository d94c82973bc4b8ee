//! A client that is slow to read its replies admits no more requests, although the masters have no backlog.

use std::cell::Cell;
use std::rc::Rc;

use futures::FutureExt;
use redquorum::Redlock;
use tokio::task::unconstrained;
use tokio::time::sleep;

use super::clock::{ms, now};
use super::liveness::{LATENCY, START, healthy, simulate};
use super::network::Flaw;

/// Makes 2 000 requests within 0.2 s, and polls each of them only once. Returns how many have reached a master, and whether
/// a later `try_once` got its lock.
fn park_requests(are_masters_silent: bool) -> (usize, bool) {
    let (is_served, mut sent) = (Rc::new(Cell::new(false)), 0);
    let shared = is_served.clone();
    let task = move |redlock: Redlock, _| {
        let is_served = shared.clone();
        async move {
            let parking = async {
                sleep(ms(100)).await;
                let mut parked = Vec::new();
                for number in 0..2_000 {
                    let request = redlock.lock(format!("parked:{number}"));
                    let mut request = unconstrained(request.into_future());
                    assert!((&mut request).now_or_never().is_none());
                    parked.push(request);
                    if number % 100 == 99 {
                        sleep(ms(10)).await;
                    }
                }
                parked
            };
            // The first request finds out whether the masters are silent.
            let (first, _parked) = tokio::join!(redlock.lock("first").try_once(), parking);
            assert!(first.is_ok());
            is_served.set(redlock.lock("last").try_once().await.is_ok());
            std::future::pending().await
        }
    };
    // This seed has one client.
    simulate(healthy(2, LATENCY), 1, START + ms(1_400), task, |world| {
        let held = are_masters_silent && (START..START + ms(320)).contains(&now());
        for master in 0..world.masters.len() {
            let flaw = Flaw {
                held,
                ..Flaw::default()
            };
            world.network().set_path(0, master, flaw);
        }
        if is_served.get() {
            let keys = world.masters[0].keys();
            sent = keys.iter().filter(|key| key.contains("parked")).count();
        }
        !is_served.get()
    });
    (sent, is_served.get())
}

#[test]
fn requests_count_until_they_end_and_those_that_nobody_polls_delay_others_briefly() {
    assert_eq!(park_requests(false), (1_024, true));
}

#[test]
fn a_short_silence_of_the_masters_admits_no_more_requests() {
    // The first request is still under way.
    assert_eq!(park_requests(true), (1_023, true));
}
