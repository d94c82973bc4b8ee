//! A request that waits in vain says truly whether the lock was busy or the masters were broken.

use redquorum::{MemoryMaster, Wait};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::harness::on_virtual_time;
use crate::support::kind::Kind;
use crate::{assert_none, client, memory_masters, ms, occupy, prepare, waiting_kinds};

/// Who is ahead of the request.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Ahead {
    Nobody,
    /// A task of its own client, which waits too.
    Waiter,
    /// A task of its own client, which holds the lock.
    Holder,
    /// A task of its own client has just given up, so the request queues on a master without an
    /// attempt.
    Quitter,
}

/// Whether a request for a held lock is told that it is busy, if the masters stall for the last
/// `stall` ms of its `wait`.
async fn is_busy(kind: Kind, ahead: Ahead, wait: u64, stall: u64) -> bool {
    let masters = memory_masters();
    let redlock = client(&masters);
    let other = client(&masters);
    let holder = if ahead == Ahead::Holder {
        &redlock
    } else {
        &other
    };
    let _held = occupy(kind, holder, "a").await;
    let call = prepare(kind, &redlock, "a").await;
    let mut tasks = JoinSet::new();
    match ahead {
        Ahead::Waiter => drop(tasks.spawn(call.clone().hold(Wait::Forever, || ()))),
        Ahead::Quitter => drop(call.clone().hold(ms(100), || ()).await),
        Ahead::Nobody | Ahead::Holder => {}
    }
    sleep(ms(30)).await;
    let stalling = async {
        sleep(ms(wait - stall)).await;
        masters.iter().for_each(MemoryMaster::stall);
    };
    let (result, ()) = tokio::join!(call.hold(ms(wait), || ()), stalling);
    result.unwrap_err().is_busy()
}

async fn assert_all(wait: u64, stall: u64, expected: bool) {
    let mut failures = Vec::new();
    for kind in waiting_kinds() {
        for ahead in [Ahead::Nobody, Ahead::Waiter, Ahead::Holder, Ahead::Quitter] {
            if is_busy(kind, ahead, wait, stall).await != expected {
                failures.push((kind, format!("{ahead:?} is ahead")));
            }
        }
    }
    assert_none(failures);
}

#[test]
fn a_held_lock_is_busy_although_the_masters_stall_as_the_wait_ends() {
    on_virtual_time(async {
        assert_all(500, 50, true).await;
        assert_all(4_500, 50, true).await;
    });
}

#[test]
fn masters_that_have_stalled_for_seconds_are_broken_although_the_lock_was_busy() {
    on_virtual_time(async {
        assert_all(8_000, 5_000, false).await;
    });
}

/// The first waiter asks the masters, and the second sleeps through the outage.
#[test]
fn an_old_refusal_does_not_hide_an_outage_that_another_task_has_met() {
    on_virtual_time(async {
        let masters = memory_masters();
        let _held = client(&masters).lock("a").auto_extend().await.unwrap();
        let redlock = client(&masters);
        let mut tasks = JoinSet::new();
        // Readers that arrive together all make an attempt.
        for wait in (0..20).map(|number| ms(6_000 - number)) {
            tasks.spawn(redlock.lock("a").shared().wait(wait).into_future());
        }
        sleep(ms(500)).await;
        masters.iter().for_each(MemoryMaster::stall);
        for result in tasks.join_all().await {
            let error = result.unwrap_err();
            assert!(!error.is_busy(), "{error}");
        }
    });
}

/// One refusal and one fault already end the round, before the third master has failed.
#[test]
fn one_refusal_beside_two_broken_masters_is_not_busy() {
    on_virtual_time(async {
        let mut failures = Vec::new();
        for kind in waiting_kinds() {
            for wait in [Wait::No, ms(200).into(), ms(3_000).into()] {
                let masters = memory_masters();
                let redlock = client(&masters);
                let other = client(&masters);
                let _held = occupy(kind, &other, "a").await;
                let call = prepare(kind, &redlock, "a").await;
                masters[0].kill();
                masters[1].stall();
                if call.hold(wait, || ()).await.unwrap_err().is_busy() {
                    failures.push((kind, format!("{wait:?}")));
                }
            }
        }
        assert_none(failures);
    });
}
