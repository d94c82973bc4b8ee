//! Semaphores.

use std::cell::Cell;
use std::time::Duration;

use futures::future::join_all;
use redquorum::{Guard, LockError, Redlock, Retry, Wait};
use tokio::time::sleep;

use crate::support::fleet::Fleet;
use crate::support::kind::Kind::OneOf;
use crate::support::rng::random;
use crate::support::server::Server;
use crate::support::time::ms;
use crate::support::wait::{LONG_TTL, eventually, finished};
use crate::waiting::helpers::{at_position, without_polls};
use crate::waiting::{acquire, call, spawn, until_queued};

const PERMITS: usize = 4;

/// What a worker needs, and how it has fared.
struct Worker {
    redlock: Redlock,
    wanted: usize,
    turns: Cell<usize>,
}

/// Workers that ask again as soon as they have released their permits.
struct Contenders {
    workers: Vec<Worker>,
    is_in_use: [Cell<bool>; PERMITS],
}

impl Contenders {
    async fn new(fleet: &Fleet, processes: usize, wanted: &[usize]) -> Self {
        let processes = join_all((0..processes).map(|_| fleet.client())).await;
        let workers = wanted.iter().zip(processes.iter().cycle());
        let workers = workers.map(|(wanted, redlock)| Worker {
            redlock: redlock.clone(),
            wanted: *wanted,
            turns: Cell::default(),
        });
        Self {
            workers: workers.collect(),
            is_in_use: Default::default(),
        }
    }

    async fn work_during(&self, scenario: impl Future<Output = ()>) {
        let work = async |worker: &Worker| loop {
            let request = worker.redlock.lock("gpu").wait(Wait::Forever);
            let (numbers, _held): (_, Box<dyn Send>) = match worker.wanted {
                1 => {
                    let permit = request.one_of(PERMITS).await.unwrap();
                    (vec![permit.number()], Box::new(permit))
                }
                wanted => {
                    let permits = request.some_of(wanted, PERMITS).await.unwrap();
                    assert!(permits.iter().all(Guard::is_valid));
                    (permits.numbers().to_vec(), Box::new(permits))
                }
            };
            assert_eq!(numbers.len(), worker.wanted);
            for number in &numbers {
                assert!(!self.is_in_use[*number].replace(true), "a number twice");
            }
            sleep(Duration::from_millis(5 + random() % 10)).await;
            for number in numbers {
                self.is_in_use[number].set(false);
            }
            worker.turns.update(|turns| turns + 1);
        };
        tokio::select! {
            _ = join_all(self.workers.iter().map(&work)) => unreachable!("the workers never end"),
            () = scenario => {}
        }
    }

    /// After two more turns each, no permit that was granted before is still held.
    async fn all_are_served(&self) {
        let turns = || self.workers.iter().map(|worker| worker.turns.get());
        let before: Vec<usize> = turns().collect();
        let are_served = async || turns().zip(&before).all(|(now, then)| now >= then + 2);
        eventually("each worker is served", are_served).await;
    }
}

#[tokio::test]
async fn s18_every_task_gets_a_permit_of_its_own_while_masters_are_killed() {
    let mut fleet = Fleet::start(3).await;
    let contenders = Contenders::new(&fleet, 4, &[1; 4 * PERMITS]).await;
    let kill_each = async {
        for master in fleet.iter_mut() {
            contenders.all_are_served().await;
            master.kill();
            contenders.all_are_served().await;
            master.restart().await;
        }
    };
    contenders.work_during(kill_each).await;
}

/// Six workers that need two permits and three that need one, each with connections of its own. In
/// each round, a random minority of masters is killed or stopped.
async fn pairs_and_singles(masters: usize, rounds: usize) {
    let mut fleet = Fleet::start(masters).await;
    let contenders = Contenders::new(&fleet, 9, &[2, 2, 2, 2, 2, 2, 1, 1, 1]).await;
    let faults = async {
        for round in 0..rounds {
            contenders.all_are_served().await;
            let mut victims: Vec<&mut Server> = fleet.iter_mut().collect();
            victims.sort_by_cached_key(|_| random());
            victims.truncate(1 + random() as usize % (masters / 2));
            for (victim, master) in victims.iter_mut().enumerate() {
                sleep(Duration::from_millis(random() % 50)).await;
                master.fail((round + victim).is_multiple_of(2));
            }
            contenders.all_are_served().await;
            for master in victims {
                master.recover().await;
            }
        }
    };
    contenders.work_during(faults).await;
}

#[tokio::test]
async fn s18_workers_that_need_two_permits_are_served_while_masters_fail() {
    pairs_and_singles(3, 2).await;
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_s18_workers_that_need_two_permits_are_served_while_masters_fail() {
    pairs_and_singles(5, 100).await;
}

#[tokio::test]
async fn neither_large_nor_small_requests_starve() {
    let fleet = Fleet::start(3).await;
    let mixes: [&[usize]; 2] = [&[4, 4, 4, 1], &[4, 1, 1, 1, 1, 1, 1, 1, 1]];
    for wanted in mixes {
        for processes in [1, 2, wanted.len()] {
            let contenders = Contenders::new(&fleet, processes, wanted).await;
            let scenario = async {
                contenders.all_are_served().await;
                contenders.all_are_served().await;
            };
            contenders.work_during(scenario).await;
            let turns = || contenders.workers.iter().map(|worker| worker.turns.get());
            let least = turns().min().unwrap();
            let most = turns().max().unwrap();
            assert!(most <= 20 * least, "{least} and {most} turns");
            join_all(
                contenders
                    .workers
                    .iter()
                    .map(|worker| worker.redlock.settled()),
            )
            .await;
        }
    }
}

#[tokio::test]
async fn all_of_many_permits_pass_from_one_process_to_the_next() {
    let fleet = Fleet::start(3).await;
    let here = fleet.client().await;
    let there = fleet.client().await;
    for permits in [64, 1_024] {
        let all = |redlock: &Redlock| {
            let request = redlock.lock("gpu").ttl(LONG_TTL).wait(Wait::Forever);
            request.some_of(permits, permits)
        };
        let held = all(&here).await.unwrap();
        let waiter = tokio::spawn(all(&there).into_future());
        fleet.wait_until_queued("{gpu}:permit:any", 1).await;
        drop(held);
        let held = finished(waiter).await.unwrap().unwrap();
        assert_eq!(held.numbers(), Vec::from_iter(0..permits));
        drop(held);
        there.settled().await;
    }
}

#[tokio::test]
async fn limited_attempts_for_a_permit_run_out_behind_another_task() {
    let fleet = Fleet::start(1).await;
    let permit = call(OneOf, &fleet.client().await).size(2);
    let _held = permit.clone().occupy().await;
    let _head = spawn(permit.clone());
    until_queued(&fleet, OneOf, 1).await;
    let request = permit.redlock.lock(&permit.name).one_of(2);
    let request = request.retry(Retry::default().attempts(2));
    let refused = finished(request.wait(Wait::Forever)).await.unwrap_err();
    assert_matches!(refused, LockError::Taken { .. });
}

#[tokio::test]
async fn a_permit_that_no_waiter_can_use_is_not_passed_back_and_forth() {
    let fleet = Fleet::start(1).await;
    let permit = call(OneOf, &fleet.client().await);
    let _held = permit.clone().size(2).occupy().await;
    let third = acquire(permit.size(3)).await;
    for _ in 0..2 {
        spawn(call(OneOf, &without_polls(&fleet).await).size(2));
    }
    until_queued(&fleet, OneOf, 2).await;
    let before = fleet[0].commandstats("evalsha").await;
    third.release().await.unwrap();
    sleep(ms(700)).await;
    let scripts = fleet[0].commandstats("evalsha").await - before;
    assert!(scripts < 20, "{scripts}");
}

/// Processes disagree on the number of permits during a rollout.
#[tokio::test]
async fn a_waiter_keeps_its_turn_when_a_permit_beyond_its_number_is_released() {
    let fleet = Fleet::start(1).await;
    let holder = fleet.client().await;
    let low = acquire(call(OneOf, &holder)).await;
    let high = acquire(call(OneOf, &holder).size(2)).await;
    let mut waiters = Vec::new();
    for (position, permits) in [1, 2, 2].into_iter().enumerate() {
        let redlock = at_position(&fleet, position).await;
        waiters.push(spawn(call(OneOf, &redlock).size(permits)));
        until_queued(&fleet, OneOf, position + 1).await;
    }
    drop(high);
    let _high = waiters.remove(1).await.unwrap();
    drop(low);
    waiters.remove(0).await.unwrap();
}

#[tokio::test]
async fn a_refusal_by_a_large_full_semaphore_does_not_read_each_permit() {
    let fleet = Fleet::start(1).await;
    let request = fleet.client().await.lock("gpu").ttl(LONG_TTL);
    let _held = request.some_of(1_000, 1_000).await.unwrap();
    let redlock = fleet.client().await;
    let reads = async || fleet[0].calls(&["get", "mget", "pttl", "strlen"]).await;
    let before = reads().await;
    let refused = redlock.lock("gpu").one_of(1_000).fail_if_busy().await;
    assert!(refused.unwrap_err().is_busy());
    let without_wait = reads().await - before;
    assert!(without_wait < 20, "{without_wait}");

    // After a wait, the request also looks for a holder's label.
    let refused = redlock.lock("gpu").one_of(1_000).wait(ms(500)).await;
    assert!(refused.unwrap_err().is_busy());
    let with_wait = reads().await - before - without_wait;
    assert!(with_wait < 100, "{with_wait}");
}

#[tokio::test]
async fn simultaneous_refusals_by_a_large_semaphore_share_their_reads() {
    let fleet = Fleet::start(1).await;
    let request = fleet.client().await.lock("gpu").ttl(LONG_TTL);
    let held = request.some_of(1_000, 1_000).await.unwrap();
    let redlock = fleet.client().await;
    let requests = || (0..64).map(|_| redlock.lock("gpu").one_of(1_000).try_once());
    let before = fleet[0].commandstats("mget").await;
    for refused in join_all(requests()).await {
        assert!(refused.unwrap_err().is_busy());
    }
    let reads = fleet[0].commandstats("mget").await - before;
    assert!(reads < 64, "{reads}");
    held.release().await.unwrap();
    assert!(join_all(requests()).await.iter().all(Result::is_ok));
}

#[tokio::test]
async fn the_last_permit_of_a_large_semaphore_is_found_beside_other_data_and_without_mget() {
    for permission in ["+mget", "-mget"] {
        let fleet = Fleet::start(1).await;
        fleet
            .run(&format!("ACL SETUSER default {permission}"))
            .await;
        for number in (0..100).filter(|number| *number != 42) {
            let key = format!("{{gpu}}:permit:{number}");
            match number % 2 {
                0 => fleet.run(&format!("SETEX {key} 600 other")).await,
                _ => fleet.run(&format!("SADD {key} member")).await,
            }
        }
        let request = fleet.client().await.lock("gpu").one_of(100);
        assert_eq!(request.try_once().await.unwrap().number(), 42);
        assert!(fleet[0].commandstats("set").await < 10, "it does not guess");
    }
}
