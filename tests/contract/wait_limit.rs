//! The wait limit holds in an outage.

use std::time::Duration;

use redquorum::{HoldError, LockError, MemoryMaster, Redlock, Wait};
use tokio::runtime::RuntimeFlavor::{CurrentThread, MultiThread};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use crate::harness::{on_real_servers, on_virtual_time};
use crate::support::call::Call;
use crate::support::kind::Kind;
use crate::support::wait;
use crate::{assert_none, client, memory_masters, ms, occupy, prepare, waiting_kinds};

const WAIT: Duration = ms(200);

/// The attempt that is under way when the wait ends gets the short timeout, and so does the read
/// that explains a refusal.
const LIMIT: Duration = ms(200 + 2 * 50 + 20);

/// How long it takes until the section starts or the request fails, and the error.
async fn verdict(call: Call) -> (Duration, Option<HoldError>) {
    let began = Instant::now();
    let (start, mut started) = oneshot::channel();
    let result = call.hold(WAIT, || start.send(Instant::now()).unwrap());
    let result = result.await;
    match started.try_recv() {
        Ok(started) => (started - began, None),
        Err(_) => (began.elapsed(), Some(result.unwrap_err())),
    }
}

#[test]
fn a_request_ends_with_its_wait_whenever_the_masters_fail() {
    on_virtual_time(async {
        let mut failures = Vec::new();
        for kind in Kind::all_but(&[Kind::Election, Kind::Blocking]) {
            for (is_held, is_killed) in [(false, false), (false, true), (true, false), (true, true)]
            {
                for after in (2..230).step_by(5) {
                    let masters = memory_masters();
                    let call = prepare(kind, &client(&masters), "a").await;
                    let mut _holder = None;
                    if is_held && kind != Kind::Resume {
                        _holder = Some(occupy(kind, &client(&masters), "a").await);
                    }
                    let outage = async {
                        sleep(ms(after)).await;
                        if is_killed {
                            masters.iter().for_each(MemoryMaster::kill);
                        } else {
                            masters.iter().for_each(MemoryMaster::stall);
                        }
                    };
                    let ((took, error), ()) = tokio::join!(verdict(call), outage);
                    // To give up the swap itself would spend the ticket, so it has its own limit.
                    let limit = match error {
                        Some(HoldError::Lock(LockError::TicketGone { .. })) => ms(after + 2_010),
                        _ => LIMIT,
                    };
                    if took > limit {
                        let case =
                            format!("held: {is_held}, killed: {is_killed}, after {after} ms");
                        failures.push((kind, format!("{case}: {took:?}")));
                    }
                    if took < ms(after) {
                        // A later outage does not meet the request either.
                        break;
                    }
                }
            }
        }
        assert_none(failures);
    });
}

#[test]
fn a_request_without_a_limit_outlasts_an_outage() {
    on_virtual_time(async {
        for kind in Kind::all_but(&[Kind::Blocking]) {
            let masters = memory_masters();
            let call = prepare(kind, &client(&masters), "a").await;
            masters.iter().for_each(MemoryMaster::cut_off);
            let mut held = Box::pin(call.hold(Wait::Forever, || ()));
            timeout(ms(60_000), &mut held).await.unwrap_err();
            masters.iter().for_each(MemoryMaster::restart);
            assert!(timeout(ms(1_000), held).await.unwrap().unwrap(), "{kind:?}");
        }
    });
}

#[test]
fn fail_if_busy_ends_with_its_wait_while_a_new_client_connects() {
    for (count, flavor) in [(1, CurrentThread), (3, MultiThread)] {
        on_real_servers(count, flavor, async |fleet| {
            fleet.iter_mut().for_each(|server| server.stop());
            for kind in waiting_kinds() {
                let builder = Redlock::builder().masters(fleet.urls());
                let redlock = builder.connect_timeout(10 * wait::LIMIT).build().unwrap();
                let mut call = kind.call(&redlock, "a");
                call.fail_if_busy = true;
                let refused = wait::finished(call.acquire(WAIT)).await.err();
                let is_late = matches!(refused, Some(LockError::WaitedTooLong { .. }));
                assert!(is_late, "{kind:?}: {refused:?}");
            }
            fleet.iter_mut().for_each(|server| server.cont());
        });
    }
}
