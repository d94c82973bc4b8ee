//! A request with `fail_if_busy` waits through an outage, and not for a holder.

use std::time::Duration;

use futures::future::join_all;
use redquorum::{LockError, MemoryMaster, Redlock, Retry, Wait};
use tokio::runtime::RuntimeFlavor::{CurrentThread, MultiThread};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::harness::{memory_master, on_real_servers, on_virtual_time};
use crate::support::call::Call;
use crate::support::held::Held;
use crate::support::kind::Kind;
use crate::{assert_none, client, memory_masters, ms, occupy, prepare, waiting_kinds};

const DEFAULT_WAIT: Duration = ms(15_000);

/// The kinds of which only one request at a time is granted, if a semaphore has one permit.
fn exclusive_kinds() -> impl Iterator<Item = Kind> {
    waiting_kinds().filter(|kind| *kind != Kind::Shared)
}

fn masters(count: usize) -> Vec<MemoryMaster> {
    let masters = Vec::from_iter((0..count).map(|number| memory_master(&number.to_string())));
    masters.iter().for_each(|master| master.delay(ms(5)));
    masters
}

type Answer = Result<Option<Held>, LockError>;

async fn ask(mut call: Call) -> Answer {
    call.fail_if_busy = true;
    call.auto_extend()
        .acquire_or_skip(DEFAULT_WAIT.into())
        .await
}

/// Describes the answers, unless one is a grant and the others say to skip the work.
fn unless_one_is_granted(answers: &[Answer]) -> Option<String> {
    let granted = answers.iter().flatten().flatten().count();
    let errors = answers.iter().filter_map(|answer| answer.as_ref().err());
    let faults = Vec::from_iter(errors.filter(|error| !error.is_busy()));
    (granted != 1 || !faults.is_empty()).then(|| format!("{granted} granted, {faults:?}"))
}

const FAULTS: [fn(&MemoryMaster); 4] = [
    MemoryMaster::stall,
    MemoryMaster::kill,
    MemoryMaster::cut_off,
    |master| master.reject(true),
];

fn mend(master: &MemoryMaster) {
    master.reject(false);
    master.resume();
}

#[test]
fn a_held_lock_is_busy_after_as_many_round_trips_and_commands_as_without_a_wait() {
    on_virtual_time(async {
        let mut failures = Vec::new();
        for kind in waiting_kinds() {
            for is_own_task in [false, true] {
                let cost = async |fail_if_busy, wait| {
                    let masters = memory_masters();
                    let (redlock, other) = (client(&masters), client(&masters));
                    let holder = if is_own_task { &redlock } else { &other };
                    let _held = occupy(kind, holder, "a").await;
                    let mut call = prepare(kind, &redlock, "a").await;
                    call.fail_if_busy = fail_if_busy;
                    sleep(ms(500)).await;
                    let (began, before) = (Instant::now(), masters[0].executed());
                    let error = call.hold(wait, || ()).await.unwrap_err();
                    assert!(error.is_busy(), "{kind:?}: {error}");
                    (began.elapsed(), masters[0].executed() - before)
                };
                let costs = (cost(true, Wait::Forever).await, cost(false, Wait::No).await);
                if costs.0 != costs.1 {
                    failures.push((kind, format!("own task {is_own_task}: {costs:?}")));
                }
            }
        }
        assert_none(failures);
    });
}

#[test]
fn p2_of_those_who_ask_during_an_outage_one_is_granted_and_the_others_find_the_lock_busy() {
    on_virtual_time(async {
        let mut failures = Vec::new();
        for kind in exclusive_kinds() {
            for (fault, fail) in FAULTS.into_iter().enumerate() {
                // With a head start of 7 ms, the fault comes between the commands and their replies.
                for (count, processes, tasks, head_start) in
                    [(1, 3, 3, 7), (3, 3, 3, 0), (5, 2, 2, 7), (3, 1, 64, 0)]
                {
                    let masters = masters(count);
                    let clients = Vec::from_iter((0..processes).map(|_| client(&masters)));
                    let calls = (0..tasks).map(|task| kind.call(&clients[task % processes], "a"));
                    let outage = async {
                        sleep(ms(head_start)).await;
                        masters.iter().for_each(fail);
                        sleep(ms(3_000)).await;
                        masters.iter().for_each(mend);
                    };
                    let ((), answers) = tokio::join!(outage, join_all(calls.map(ask)));
                    if let Some(failure) = unless_one_is_granted(&answers) {
                        failures.push((kind, format!("fault {fault}, {count} masters: {failure}")));
                    }
                }
            }
        }
        assert_none(failures);
    });
}

#[test]
fn p4_masters_that_stay_away_are_an_outage_at_the_end_of_the_wait_although_the_lock_is_held() {
    on_virtual_time(async {
        let mut failures = Vec::new();
        for kind in waiting_kinds() {
            for (fault, fail) in FAULTS.into_iter().enumerate() {
                for wait in [ms(200), ms(1_500), DEFAULT_WAIT] {
                    let masters = memory_masters();
                    let _held = occupy(kind, &client(&masters), "a").await;
                    let mut call = prepare(kind, &client(&masters), "a").await;
                    call.fail_if_busy = true;
                    masters[1..].iter().for_each(fail);
                    let began = Instant::now();
                    let error = call.acquire(wait).await.err().unwrap();
                    let took = began.elapsed();
                    if !matches!(error.cause(), LockError::NoQuorum { .. })
                        || !(wait..=wait + ms(200)).contains(&took)
                    {
                        failures.push((kind, format!("fault {fault}, {took:?}: {error}")));
                    }
                }
            }
        }
        assert_none(failures);
    });
}

#[test]
fn a_lock_that_is_still_held_after_an_outage_is_busy_at_once() {
    on_virtual_time(async {
        for kind in waiting_kinds() {
            let masters = memory_masters();
            let _held = occupy(kind, &client(&masters), "a").await;
            let call = prepare(kind, &client(&masters), "a").await;
            masters.iter().for_each(MemoryMaster::cut_off);
            let mending = async {
                sleep(ms(2_000)).await;
                masters[1..].iter().for_each(mend);
                Instant::now()
            };
            let (answer, mended) = tokio::join!(ask(call), mending);
            let error = answer.err().unwrap();
            assert!(error.is_busy(), "{kind:?}: {error}");
            assert!(mended.elapsed() <= ms(400), "{kind:?}");
        }
    });
}

/// Each master executes the first `SET`, but loses its reply and then its release.
#[test]
fn p4_the_key_of_an_unanswered_attempt_is_no_holder() {
    on_virtual_time(async {
        let mut failures = Vec::new();
        for kind in exclusive_kinds() {
            for count in [1, 3] {
                let masters = masters(count);
                let call = kind.call(&client(&masters), "a");
                masters.iter().for_each(|master| master.lose_replies(1));
                let losing = async {
                    sleep(ms(100)).await;
                    masters.iter().for_each(|master| master.lose_requests(1));
                };
                let (answer, ()) = tokio::join!(ask(call), losing);
                if let Some(failure) = unless_one_is_granted(&[answer]) {
                    failures.push((kind, format!("{count} masters: {failure}")));
                }
                // This ends the wait for the lost replies.
                masters.iter().for_each(MemoryMaster::cut_off);
            }
        }
        assert_none(failures);
    });
}

/// The request may try the held permit first, so the test is repeated.
#[test]
fn p4_a_permit_whose_set_arrives_after_its_release_is_not_held() {
    on_virtual_time(async {
        for _ in 0..20 {
            let masters = masters(1);
            let master = &masters[0];
            let _held = client(&masters).lock("a").one_of(2).auto_extend().await;
            let held_keys = master.keys();
            let call = Kind::OneOf.call(&client(&masters), "a").size(2);
            let delaying = async {
                let key = loop {
                    match master
                        .keys()
                        .into_iter()
                        .find(|key| !held_keys.contains(key))
                    {
                        Some(key) => break key,
                        None => sleep(ms(1)).await,
                    }
                };
                let token = master.get(&key).unwrap();
                master.cut_off();
                sleep(ms(500)).await;
                mend(master);
                master.set(key, token, Some(ms(3_000)));
            };
            master.lose_replies(1);
            let (answer, ()) = tokio::join!(ask(call), delaying);
            assert_eq!(unless_one_is_granted(&[answer]), None);
        }
    });
}

#[test]
fn permits_that_the_request_has_collected_are_no_leftovers() {
    on_virtual_time(async {
        for permits in [2, 64] {
            let masters = masters(1);
            let other = client(&masters);
            let _held = other.lock("a").one_of(permits).auto_extend().await;
            let request = client(&masters).lock("a").some_of(permits, permits);
            masters[0].cut_off();
            let mending = async {
                sleep(ms(1_000)).await;
                mend(&masters[0]);
                Instant::now()
            };
            let (answer, mended) = tokio::join!(request.fail_if_busy().into_future(), mending);
            assert!(answer.unwrap_err().is_busy());
            assert!(mended.elapsed() <= ms(600), "{:?}", mended.elapsed());
        }
    });
}

#[test]
fn a_ticket_is_resumed_after_an_outage() {
    on_virtual_time(async {
        let masters = memory_masters();
        let call = prepare(Kind::Resume, &client(&masters), "a").await;
        masters.iter().for_each(MemoryMaster::cut_off);
        let mending = async {
            sleep(ms(3_000)).await;
            masters.iter().for_each(mend);
        };
        let (answer, ()) = tokio::join!(ask(call), mending);
        assert_eq!(unless_one_is_granted(&[answer]), None);
    });
}

#[test]
fn p3_a_crowd_in_an_outage_retries_no_more_than_a_few_requests_and_goes_on_together() {
    on_virtual_time(async {
        let masters = memory_masters();
        let redlock = client(&masters);
        masters[1..].iter().for_each(MemoryMaster::cut_off);
        let calls = (0..500).map(|name| Kind::Plain.call(&redlock, &name.to_string()));
        let crowd = JoinSet::from_iter(calls.map(ask));
        sleep(ms(1_000)).await;
        let before = masters[0].executed();
        sleep(ms(5_000)).await;
        let commands = masters[0].executed() - before;
        assert!(commands <= 5 * 100, "{commands}");
        masters.iter().for_each(mend);
        let mended = Instant::now();
        assert!(crowd.join_all().await.iter().all(Result::is_ok));
        assert!(mended.elapsed() <= ms(500), "{:?}", mended.elapsed());
    });
}

#[test]
fn the_other_limits_of_a_request_end_its_wait_in_an_outage() {
    on_virtual_time(async {
        let masters = memory_masters();
        let redlock = client(&masters);
        masters.iter().for_each(MemoryMaster::cut_off);
        let request = || redlock.lock("a").fail_if_busy();
        let paced = Retry::default().attempts(3).base(ms(500)).cap(ms(500));
        for (request, expected) in [
            (request().wait(Wait::No), ms(0)..=ms(0)),
            (request().max_outage(ms(700)), ms(700)..=ms(700)),
            (
                request().retry(Retry::default().attempts(3)),
                ms(0)..=ms(20),
            ),
            (request().retry(paced), ms(20)..=ms(1_000)),
        ] {
            let began = Instant::now();
            let error = request.await.unwrap_err();
            assert_matches!(error, LockError::NoQuorum { .. });
            assert!(expected.contains(&began.elapsed()), "{:?}", began.elapsed());
        }
    });
}

/// Three clients ask for the lock of each kind.
async fn three_ask(clients: &[Redlock; 3]) {
    let each = exclusive_kinds().map(async |kind| {
        let name = format!("{kind:?}");
        let calls = clients.iter().map(|redlock| kind.call(redlock, &name));
        let answers = join_all(calls.map(ask)).await;
        unless_one_is_granted(&answers).map(|failure| (kind, failure))
    });
    assert_none(join_all(each).await.into_iter().flatten().collect());
}

#[test]
fn one_of_three_is_granted_after_real_servers_have_stalled() {
    for (count, flavor) in [(1, CurrentThread), (5, MultiThread)] {
        on_real_servers(count, flavor, async |fleet| {
            let clients = tokio::join!(fleet.client(), fleet.client(), fleet.client()).into();
            fleet.iter_mut().for_each(|server| server.stop());
            tokio::join!(three_ask(&clients), async {
                sleep(ms(3_000)).await;
                fleet.iter_mut().for_each(|server| server.cont());
            });
        });
    }
}

#[test]
fn p4_locks_that_are_partly_held_are_busy_after_real_servers_have_stalled() {
    for (count, flavor) in [(1, CurrentThread), (1, MultiThread), (3, MultiThread)] {
        on_real_servers(count, flavor, async |fleet| {
            let (redlock, other) = tokio::join!(fleet.client(), fleet.client());
            let _lock = other.lock("b").await.unwrap();
            let _permit = other.lock("pool").one_of(2).await.unwrap();
            fleet.iter_mut().for_each(|server| server.stop());
            let (all, some, ()) = tokio::join!(
                tokio::spawn(redlock.lock_all(["a", "b"]).fail_if_busy().into_future()),
                tokio::spawn(
                    redlock
                        .lock("pool")
                        .some_of(2, 2)
                        .fail_if_busy()
                        .into_future()
                ),
                async {
                    sleep(ms(1_500)).await;
                    fleet.iter_mut().for_each(|server| server.cont());
                }
            );
            assert_matches!(all.unwrap(), Err(LockError::Taken { .. }));
            assert_matches!(some.unwrap(), Err(LockError::Taken { .. }));
        });
    }
}
