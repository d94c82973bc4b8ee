//! An extreme argument or setting works, or is refused as invalid. Nothing panics or hangs.

use std::panic::{self, AssertUnwindSafe};
use std::sync::{Mutex, Once};
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use redquorum::{Builder, DetachError, ExtendError, Guard, LockError, Redlock, Retry, Wait};
use tokio::runtime::RuntimeFlavor::CurrentThread;
use tokio::time::{sleep, timeout};

use crate::harness::{memory_master, on_real_servers, on_virtual_time};
use crate::support::call::Call;
use crate::support::client::patient;
use crate::support::held::Held;
use crate::support::kind::{DAY, Kind};
use crate::support::wait::{LIMIT, finished};
use crate::{assert_none, client, memory_masters, ms, prepare, sized};

const LONGEST_TTL: Duration = Duration::from_millis(i64::MAX as u64 / 2);

fn times() -> [Duration; 5] {
    let least = Duration::from_nanos(1);
    [
        Duration::ZERO,
        least,
        LONGEST_TTL,
        Duration::MAX - least,
        Duration::MAX,
    ]
}

#[derive(Clone, Copy)]
enum Parameter {
    Setting(fn(Builder, Duration) -> Builder),
    Argument(fn(&mut Call, Duration)),
    WaitLimit,
}

use Parameter::{Argument, Setting, WaitLimit};

const PARAMETERS: &[(&str, Parameter)] = &[
    ("default_ttl", Setting(Builder::ttl)),
    ("max_ttl", Setting(Builder::max_ttl)),
    ("max_hold", Setting(Builder::max_hold)),
    ("max_pause", Setting(Builder::max_pause)),
    ("master_timeout", Setting(Builder::master_timeout)),
    ("connect_timeout", Setting(Builder::connect_timeout)),
    ("drift_floor", Setting(Builder::drift_floor)),
    ("min_validity", Setting(Builder::min_validity)),
    ("counter_life", Setting(Builder::counter_life)),
    ("backoff", Setting(backoff)),
    ("wait", WaitLimit),
    ("ttl", Argument(|call, time| *call = call.clone().ttl(time))),
    (
        "max_outage",
        Argument(|call, time| call.max_outage = Some(time)),
    ),
    (
        "heartbeat",
        Argument(|call, time| call.heartbeat = Some(time)),
    ),
    ("min_hold", Argument(|call, time| call.any_min_hold = time)),
    ("span", Argument(|call, time| call.span = Some(time))),
    ("skew", Argument(|call, time| call.skew = Some(time))),
];

fn backoff(builder: Builder, time: Duration) -> Builder {
    builder.retry(Retry::default().base(time).cap(time))
}

fn pausable_kinds() -> Vec<Kind> {
    Kind::all_but(&[Kind::Blocking]).collect()
}

/// Runs a case on all kinds at once, and returns those that panic or hang. A panic in one of the
/// library's tasks, which no caller sees, counts too.
async fn failures(kinds: &[Kind], case: &str, check: impl AsyncFn(Kind)) -> Vec<(Kind, String)> {
    static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !info
                .location()
                .is_some_and(|at| at.file().starts_with("tests"))
            {
                PANICS.lock().unwrap().push(info.to_string());
            }
            print(info);
        }));
    });
    let run = async |kind: &Kind| {
        let ended = AssertUnwindSafe(finished(check(*kind)))
            .catch_unwind()
            .await;
        let panics = std::mem::take(&mut *PANICS.lock().unwrap());
        (ended.is_err() || !panics.is_empty()).then(|| (*kind, format!("{case} {panics:?}")))
    };
    join_all(kinds.iter().map(run))
        .await
        .into_iter()
        .flatten()
        .collect()
}

/// Runs `check` with each extreme value of each parameter, unless the builder refuses it. It also
/// gets the request's wait, and a client with ordinary settings.
async fn sweep(builder: Builder, kinds: &[Kind], check: impl AsyncFn(Call, Duration, &Redlock)) {
    let ordinary = builder.clone().build().unwrap();
    let mut failed = Vec::new();
    for (name, parameter) in PARAMETERS {
        for time in times() {
            let built = match parameter {
                Setting(set) => set(builder.clone(), time).build(),
                _ => builder.clone().build(),
            };
            let Ok(redlock) = built else { continue };
            let case = format!("{name}={time:?}");
            let check_kind = async |kind| {
                let mut call = prepare(kind, &ordinary, &format!("{kind:?} {case}")).await;
                call.redlock = redlock.clone();
                let mut wait = LIMIT / 2;
                match parameter {
                    Argument(set) => set(&mut call, time),
                    WaitLimit => wait = time,
                    Setting(_) => {}
                }
                check(call, wait, &ordinary).await;
            };
            let is_for_jobs = ["span", "skew"].contains(name);
            let mut kinds = kinds.to_vec();
            kinds.retain(|kind| kind.is_once() || !is_for_jobs);
            failed.extend(failures(&kinds, &case, check_kind).await);
            let states = finished(redlock.masters()).await.to_string();
            assert!(redlock.addresses().all(|address| states.contains(address)));
        }
    }
    assert_none(failed);
}

/// Takes a free lock, holds it for `time`, and gives it up. A single guard goes through a ticket.
async fn use_lock(call: Call, wait: Duration, time: Duration) {
    let held = match call.clone().auto_extend().acquire(wait).await {
        Err(LockError::Invalid(_)) => return,
        acquired => acquired.expect(&call.name),
    };
    sleep(time).await;
    held.lease().reserve(ms(1)).await.expect(&call.name);
    match held {
        Held::One(guard) => hand_over(&call.redlock, guard, DAY).await,
        other => other.release().await.expect(&call.name),
    }
}

async fn hand_over(redlock: &Redlock, guard: Guard, ttl: Duration) {
    let guard = match guard.detach(ttl).await {
        Err(DetachError::Invalid { guard, .. } | DetachError::Shared { guard }) => guard,
        ticket => redlock.resume(&ticket.unwrap()).await.unwrap(),
    };
    guard.release().await.unwrap();
}

#[test]
fn a_free_lock_is_granted_and_kept() {
    on_virtual_time(async {
        let builder = Redlock::builder().memory_masters(&memory_masters());
        let check = async |call, wait, _: &_| use_lock(call, wait, ms(4_000)).await;
        sweep(builder, &pausable_kinds(), check).await;
    });
}

#[test]
fn a_real_server_accepts_what_the_client_accepts() {
    on_real_servers(1, CurrentThread, async |fleet| {
        let check = async |call, wait, _: &_| use_lock(call, wait, Duration::ZERO).await;
        sweep(patient(fleet.builder()), &Kind::ALL, check).await;
    });
}

#[test]
fn a_held_lock_is_waited_for() {
    on_virtual_time(async {
        let builder = Redlock::builder().memory_masters(&memory_masters()[..1]);
        let kinds = Vec::from_iter(Kind::all_but(&[Kind::Blocking, Kind::Resume]));
        sweep(builder, &kinds, async |call, wait, other| {
            let held = sized(call.kind.call(other, &call.name)).occupy().await;
            let holding = async {
                sleep(ms(100)).await;
                drop(held);
            };
            match tokio::join!(call.clone().acquire(wait), holding).0 {
                Ok(_) | Err(LockError::Invalid(_)) => {}
                Err(error) => assert!(error.is_busy() && wait < ms(100), "{}: {error}", call.name),
            }
        })
        .await;
    });
}

#[test]
fn a_job_is_skipped_and_its_marker_restored() {
    on_virtual_time(async {
        let masters = memory_masters();
        let builder = Redlock::builder().memory_masters(&masters);
        sweep(builder, &[Kind::Once], async |mut call, wait, _| {
            call.any_min_hold = Duration::ZERO;
            use_lock(call.clone(), wait, Duration::ZERO).await;
            masters[0].wipe();
            match call.acquire_or_skip(wait.into()).await {
                Err(LockError::Invalid(_)) => return,
                repeated => assert!(repeated.unwrap().is_none()),
            }
            sleep(ms(100)).await;
            assert_eq!(masters[0].keys().len(), 1);
        })
        .await;
    });
}

/// Gives each extreme time to each call of a holder.
async fn check_holders(builder: Builder, kinds: &[Kind]) {
    let redlock = builder.build().unwrap();
    let mut failed = Vec::new();
    for time in times() {
        let case = format!("{time:?}");
        let check = async |kind| {
            let call = prepare(kind, &redlock, &format!("{kind:?} {case}")).await;
            let held = call.auto_extend().acquire(LIMIT).await.unwrap();
            let lease = held.lease();
            let is_short = time < ms(1);
            assert_eq!(lease.ensure(time).is_ok(), is_short);
            assert_eq!(lease.reserve(time).await.is_ok(), is_short);
            assert_eq!(lease.expiring(time).now_or_never().is_none(), is_short);
            let extended = match &held {
                Held::Section { .. } => return held.release().await.unwrap(),
                Held::Several(guards) => guards.extend(time).await,
                one => one.guards()[0].extend(time).await,
            };
            if (ms(1)..=LONGEST_TTL).contains(&time) {
                assert!(extended.unwrap() > DAY);
            } else {
                assert_matches!(extended, Err(ExtendError::Invalid(_)));
            }
            match held {
                Held::One(guard) => hand_over(&redlock, guard, time).await,
                other => other.release().await.unwrap(),
            }
        };
        failed.extend(failures(kinds, &case, check).await);
    }
    assert_none(failed);
}

#[test]
fn a_holder_may_ask_for_any_time() {
    on_virtual_time(async {
        let builder = Redlock::builder().memory_masters(&memory_masters());
        check_holders(builder, &pausable_kinds()).await;
    });
}

#[test]
fn a_holder_may_ask_a_real_server_for_any_time() {
    on_real_servers(1, CurrentThread, async |fleet| {
        check_holders(patient(fleet.builder()), &Kind::ALL).await;
    });
}

#[test]
fn a_drain_or_shutdown_ends_at_any_limit() {
    on_virtual_time(async {
        let mut failed = Vec::new();
        for limit in times() {
            let check = async |kind| {
                let redlock = client(&memory_masters());
                let call = prepare(kind, &redlock, "a").await;
                let held = call.acquire(Wait::No).await.unwrap();
                let holding = async {
                    sleep(ms(100)).await;
                    drop(held);
                };
                let (drained, ()) = tokio::join!(redlock.drain(limit), holding);
                assert_eq!(drained.is_ok(), limit > DAY);
                redlock.settled().await;
                redlock.shutdown(limit).await.unwrap();
            };
            failed.extend(failures(&pausable_kinds(), &format!("{limit:?}"), check).await);
        }
        assert_none(failed);
    });
}

#[test]
fn names_and_counts_out_of_range_are_refused_before_anything_is_sent() {
    on_virtual_time(async {
        let masters = memory_masters();
        let redlock = client(&masters);
        let check = async |kind: Kind| {
            let mut calls = Vec::new();
            for name in [String::new(), "n".repeat(100_000)] {
                if kind != Kind::OneOf || !name.is_empty() {
                    calls.push(kind.call(&redlock, &name));
                }
                if matches!(
                    kind,
                    Kind::Once | Kind::OnceSpawned | Kind::OnceUntilSuccess
                ) {
                    let mut call = kind.call(&redlock, "a");
                    call.run = name;
                    calls.push(call);
                }
            }
            if kind.is_permit() {
                calls.extend(
                    [0, 1 << 16, usize::MAX].map(|size| kind.call(&redlock, "a").size(size)),
                );
            }
            for call in calls {
                let error = call.acquire(Wait::Forever).await.unwrap_err();
                assert_matches!(error, LockError::Invalid(_));
            }
        };
        assert_none(failures(&pausable_kinds(), "", check).await);
        assert!(masters.iter().all(|master| master.executed() == 0));
        // Released versions grant this, since a permit's key is never empty.
        drop(redlock.lock("").one_of(1).await.unwrap());

        for count in [0, usize::MAX] {
            redlock.lock("a").some_of(count, 3).await.unwrap_err();
            redlock.inspect_permits("a", count).await.unwrap_err();
            let names = (0..count).map(|number| number.to_string());
            redlock.lock_all(names).await.unwrap_err();
            Redlock::builder()
                .memory_masters(&masters)
                .quorum(count)
                .build()
                .unwrap_err();
            Redlock::builder()
                .cluster(["redis://127.0.0.1"], count)
                .build()
                .unwrap_err();
        }
    });
}

#[test]
fn a_memory_master_takes_any_time() {
    on_virtual_time(async {
        let masters = [memory_master("m1")];
        let redlock = client(&masters);
        masters[0].set("a", "other", Some(Duration::MAX));
        assert!(redlock.lock("a").try_once().await.unwrap_err().is_busy());
        masters[0].delay(Duration::MAX);
        let refused = timeout(ms(3_000), redlock.lock("b").try_once()).await;
        assert_matches!(refused, Ok(Err(LockError::NoQuorum { .. })));
        // Each command is a task until it is answered, and the master takes 100 years each way.
        // A single sleep would be beyond the range of tokio's timer wheel.
        for _year in 0..210 {
            sleep(365 * DAY).await;
        }
    });
}
