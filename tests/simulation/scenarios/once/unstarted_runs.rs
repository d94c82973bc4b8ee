//! S25: a run does not use up its job if, before its start, it is dropped, its runtime ends or it
//! loses its lock.

use std::cell::Cell;
use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use redquorum::Wait;
use tokio::time::{sleep, timeout};

use super::{has_commit, job, request_job, start};
use crate::engine::clock::{ms, now};
use crate::engine::network::Health;
use crate::engine::process::DropOrder;
use crate::engine::scheduler::Scheduler;
use crate::scenarios::two_clients;
use crate::workload::client;

/// The commit and its removal reach one master long before the others, and duplicates restore what
/// they find missing.
#[test]
fn s25_a_run_that_is_dropped_before_its_start_does_not_use_up_the_job() {
    for dropped_after in (0..600).step_by(30).map(ms) {
        let (world, mut scheduler) = Scheduler::of(two_clients(3), false);
        for master in [1, 2] {
            world.delay(0, master, ms(50));
        }
        for (client, limit, requests) in [(0, dropped_after, 1), (1, ms(10_000), 100)] {
            let world = world.clone();
            scheduler.start(client, async move {
                let redlock = client::redlock(&world, client);
                let job = job(0, false);
                redlock.masters().await;
                sleep(ms(1_000) + ms(100) * client as u32 - now()).await;
                let section = async |_| {
                    world.served.update(|count| count + 1);
                    Ok(())
                };
                for _ in 0..requests {
                    let request = job.request((&world, &redlock, client), Wait::No, section);
                    let _ = timeout(limit, request).await;
                    sleep(ms(10)).await;
                }
                pending().await
            });
        }
        scheduler.run_for(ms(4_000)).unwrap();
        assert_eq!(world.served.get(), 1, "{dropped_after:?}");
    }
}

/// Ends the first client's runtime this long after its marker has reached the nearest master.
/// Returns how often the job runs, while the other client repeats its request.
fn runs_if_runtime_ends(after: Duration, order: DropOrder) -> usize {
    let mut setting = two_clients(3);
    setting.has_two_sets = true;
    let (world, mut scheduler) = Scheduler::of(setting, false);
    let job = job(0, false);
    for master in [1, 2] {
        world.delay(0, master, ms(20));
    }
    let kept = Rc::new(Cell::new(None));
    for (client, requests) in [(0, 1), (1, 100)] {
        let world = world.clone();
        let job = job.clone();
        let kept = kept.clone();
        scheduler.start(client, async move {
            let redlock = client::redlock(&world, client);
            redlock.masters().await;
            if client == 0 {
                kept.set(Some(redlock.clone()));
            }
            sleep(ms(1_000) + ms(100) * client as u32 - now()).await;
            let section = async |_| {
                world.served.update(|count| count + 1);
                Ok(())
            };
            for _ in 0..requests {
                let request = job.request((&world, &redlock, client), Wait::No, section);
                let _ = request.await;
                sleep(ms(1)).await;
            }
            pending().await
        });
    }
    let marker = job.markers(0, now()).remove(0).name;
    while world.masters[0].token(&marker).is_none() {
        scheduler.step().unwrap();
    }
    scheduler.run_for(after).unwrap();
    scheduler.replace_runtime(0, order, async move {
        let _redlock = kept.take();
        pending().await
    });
    scheduler.run_for(ms(2_000)).unwrap();
    world.served.get()
}

/// The commit is taken back over the library's connections. It may be on its way on the others, or
/// be retried.
#[test]
fn s25_a_run_whose_runtime_ends_before_its_start_does_not_use_up_the_job() {
    for order in [DropOrder::TasksFirst, DropOrder::ConnectionsFirst] {
        // The commit is sent after about 42 ms.
        for after in [20, 40, 41, 42, 43, 44, 46, 50, 70].map(ms) {
            assert_eq!(
                runs_if_runtime_ends(after, order),
                1,
                "{after:?}, {order:?}"
            );
        }
    }
}

#[test]
fn s25_a_run_that_loses_its_lock_before_its_start_does_not_use_up_the_job() {
    let (world, mut scheduler) = Scheduler::of(two_clients(3), false);
    let job = job(0, false);
    let shared = world.clone();
    scheduler.start(0, async move {
        let redlock = client::redlock(&shared, 0);
        let request = request_job((&shared, &redlock, 0), Wait::No);
        assert!(request.await.is_err());
        pending().await
    });
    let marker = job.markers(0, now()).remove(0).name;
    let is_committed = |master| has_commit(master, &marker);
    while !world.masters.iter().any(is_committed) {
        scheduler.step().unwrap();
    }
    world.network().set_client(0, Health::Stalled);
    scheduler.run_for(ms(11_000)).unwrap();
    world.network().set_client(0, Health::Up);
    scheduler.run_for(ms(1_000)).unwrap();
    start(&mut scheduler, 1, vec![job], ms(0));
    scheduler.run_for(ms(1_000)).unwrap();
    assert_eq!(world.served.get(), 1);
    assert_eq!(world.coverage.borrow().count("a run was skipped"), 0);
}
