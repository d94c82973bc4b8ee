//! S25: the commit of a job's marker is slow, lost or taken back. A run does not use up its job if,
//! before its start, it is dropped, its runtime ends or it loses its lock.

use std::cell::Cell;
use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use redquorum::{HoldError, Outcome, Wait};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::{has_commit, job, request_job, start};
use crate::engine::clock::{ms, now};
use crate::engine::harness::{
    BEGIN, Simulation, forget, with_max_pause, with_two_sets, with_two_sets_and_timeout,
};
use crate::engine::master::{Kept, Master};
use crate::engine::network::{Flaw, Health, Set};
use crate::engine::process::DropOrder;
use crate::engine::scheduler::Scheduler;
use crate::engine::server::Next;
use crate::scenarios::{connections_of, run_until_true, two_clients};
use crate::workload::client;

/// A commit is taken back, and the removal is late on one master. A duplicate reads the marker
/// there, and its copies arrive after that removal. S7 orders only the commands of one client.
#[test]
fn s25_a_copy_of_a_marker_may_arrive_after_its_source_is_removed() {
    let mut sim = Simulation::of(3);
    let world = sim.world.clone();
    let marker = job(0, false).markers(0, now()).remove(0).name;
    let is_committed = |master: usize| has_commit(&world.masters[master], &marker);
    for (client, master) in [(0, 1), (0, 2), (1, 1), (1, 2)] {
        sim.world.delay(client, master, ms(20));
    }
    let (cancel, cancelled) = oneshot::channel();
    let shared = world.clone();
    sim.start(0, async move |redlock| {
        let request = request_job((&shared, redlock, 0), Wait::No);
        tokio::select! {
            biased;
            _ = cancelled => {}
            outcome = request => panic!("the request was not dropped: {outcome:?}"),
        }
    });
    let shared = world.clone();
    let mut duplicate = sim.start(1, async move |redlock| {
        sleep(ms(3_000)).await;
        request_job((&shared, redlock, 1), Wait::No).await.unwrap()
    });
    run_until_true(&mut sim, 0..200, |_| is_committed(0));
    world.network().set_path(0, 0, Flaw::HELD);
    cancel.send(()).unwrap();
    let read_of_source = format!("1 {marker} 0 0");
    run_until_true(&mut sim, 3_000..3_300, |sim| {
        !sim.lines(&["c1 to m0", &read_of_source]).is_empty()
    });
    world.network().set_path(0, 0, Flaw::default());
    run_until_true(&mut sim, 3_000..3_300, |_| !(0..3).any(is_committed));
    sim.run_until(4_000);
    assert!(matches!(duplicate.try_recv(), Ok(Outcome::AlreadyRan)));
    assert_eq!([0, 1, 2].map(is_committed), [false, true, true]);
    world.late_writes.borrow().check(&world).unwrap();
}

/// The library's connection works long before the caller's connection is replaced.
#[test]
fn s25_a_commit_that_was_lost_with_a_connection_and_taken_back_makes_nobody_skip() {
    let mut sim = with_two_sets(1);
    let [_, mut outcome] = [(0, 0, 60), (1, 300, 5_000)].map(|(client, begin, limit)| {
        let world = sim.world.clone();
        sim.start(client, async move |redlock| {
            sleep(ms(begin)).await;
            let request = request_job((&world, redlock, client), Wait::Forever);
            timeout(ms(limit), request).await
        })
    });
    run_until_true(&mut sim, 0..60, |sim| {
        !sim.lines(&["SET {jobs}:once:0:run"]).is_empty()
    });
    let mut callers = connections_of(&sim.world, &sim.world.masters[0], 0);
    callers.retain(|id| sim.world.network().set_of(*id) == Set::Caller);
    forget(&sim, callers);
    sim.run_until(6_000);
    let outcome = outcome.try_recv().unwrap();
    assert!(matches!(outcome, Ok(Ok(Outcome::Ran(())))), "{outcome:?}");
}

/// Requests the job as client 0, gives its paths the flaw for `millis` once the marker is pending,
/// and drops the request after 300 ms. Afterwards the client is farther from the masters than others.
fn lose_commit_and_give_up(
    sim: &mut Simulation,
    max_pause: Option<Duration>,
    (flaw, millis): (Flaw, u64),
) {
    let world = sim.world.clone();
    sim.scheduler.start(0, async move {
        let redlock = match max_pause {
            Some(max_pause) => with_max_pause(&world, 0, max_pause),
            None => client::redlock(&world, 0),
        };
        sleep(BEGIN).await;
        let request = request_job((&world, &redlock, 0), Wait::Forever);
        timeout(ms(300), request).await.unwrap_err();
        pending().await
    });
    let marker = job(0, false).markers(0, now()).remove(0).name;
    let is_pending = |master: &Master| master.token(&marker).is_some();
    let lost_at = run_until_true(sim, 0..60, |sim| sim.world.masters.iter().all(is_pending));
    // Held paths would also keep back the replies, without which no commit is sent.
    let lost_at = lost_at + u64::from(flaw.held);
    for (time, flaw) in [(lost_at, flaw), (lost_at + millis, Flaw::delayed(ms(20)))] {
        sim.run_until(time);
        for master in 0..sim.world.masters.len() {
            sim.world.network().set_path(0, master, flaw);
        }
    }
}

fn was_ever_committed(sim: &Simulation) -> bool {
    let marker = job(0, false).markers(0, now()).remove(0).name;
    let is_pending = |values: &[&[u8]]| !values.iter().any(|value| value.ends_with(b"-kept"));
    let mut masters = sim.world.masters.iter();
    !masters.all(|master| master.always(&marker, BEGIN, now(), is_pending))
}

/// Client 1 waits for the job whose commit client 0 takes back, and must run it.
fn assert_next_request_runs(flaw: Flaw) {
    for masters in [1, 3, 5] {
        for start in [Simulation::of, with_two_sets] {
            for millis in [350, 500, 2_000] {
                let mut sim = start(masters);
                let world = sim.world.clone();
                let mut outcome = sim.start(1, async move |redlock| {
                    sleep(ms(100)).await;
                    request_job((&world, redlock, 1), Wait::Forever).await
                });
                lose_commit_and_give_up(&mut sim, None, (flaw, millis));
                let outcome = loop {
                    assert!(now() < ms(15_000), "the request does not end");
                    sim.scheduler.step().unwrap();
                    if let Ok(outcome) = outcome.try_recv() {
                        break outcome;
                    }
                };
                assert!(
                    matches!(outcome, Ok(Outcome::Ran(()))),
                    "{masters} masters, {millis} ms: {outcome:?}"
                );
            }
        }
    }
}

#[test]
fn s25_a_commit_that_was_taken_back_is_not_sent_again() {
    assert_next_request_runs(Flaw::DEAF);
}

/// TCP delivers the commit after all, together with the release of the job's lock.
#[test]
fn s25_a_commit_that_arrives_late_is_taken_back_before_the_lock_is_released() {
    assert_next_request_runs(Flaw::HELD);
}

/// A client with `max_pause` repeats its recent releases on a new server.
#[test]
fn s25_a_commit_that_was_taken_back_is_not_sent_to_a_server_that_has_missed_that() {
    for max_pause in [None, Some(ms(3_000))] {
        let mut sim = Simulation::of(1);
        lose_commit_and_give_up(&mut sim, max_pause, (Flaw::DEAF, 500));
        sim.run_until(4_000);
        sim.world.kill(0);
        sim.world.masters[0].go_on(&sim.world, Next::Restarted, Kept::AllBut(ms(3_800)));
        sim.run_until(8_000);
        assert!(!was_ever_committed(&sim), "{max_pause:?}");
    }
}

/// The commit takes more than half of the lease. An extension over the other connection ends
/// only after that half.
#[test]
fn s25_a_run_waits_for_its_commit_while_its_lock_is_extended() {
    let mut sim = with_two_sets_and_timeout(ms(500));
    let world = sim.world.clone();
    let marker = move || world.masters[0].token("{job}:once:n:run");
    let marker_at_start = marker.clone();
    let mut outcome = sim.start(0, async move |redlock| {
        let job = redlock.lock("job").ttl(ms(300)).once("n", ms(60_000));
        let section = async |_| Ok::<_, HoldError>(marker_at_start().unwrap());
        job.run(section).await.unwrap()
    });
    run_until_true(&mut sim, 0..20, |_| marker().is_some());
    for connection in sim.world.masters[0].connections() {
        let mut network = sim.world.network();
        let delay = match network.set_of(connection) {
            Set::Caller => ms(200),
            Set::Library => ms(35),
        };
        network.spoil(connection, Flaw::delayed(delay));
    }
    sim.run_until(2_000);
    let outcome = outcome.try_recv().unwrap();
    assert!(
        matches!(&outcome, Outcome::Ran(value) if value.ends_with("-kept")),
        "{outcome:?}"
    );
}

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

/// The commit is taken back over the library's connections. It may be on its way on the others.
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
