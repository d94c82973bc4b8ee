//! A lock stays held until its holder gives it up, unless the request limits it (S12).

use std::time::Duration;

use redquorum::{LossReason, Redlock, Wait};
use tokio::runtime::RuntimeFlavor;
use tokio::time::sleep;

use crate::harness::{on_real_servers, on_virtual_time};
use crate::support::client::connect;
use crate::support::kind::Kind;
use crate::support::time::HOUR;
use crate::support::wait::{LIMIT, eventually};
use crate::{assert_none, client, memory_masters, ms};

async fn is_free(kind: Kind, rival: &Redlock, name: &str) -> bool {
    let call = kind.rival().call(rival, name);
    call.acquire(Wait::No).await.is_ok()
}

#[test]
fn s12_a_lock_whose_request_has_no_ttl_is_held_for_hours() {
    on_virtual_time(async {
        let mut failures = Vec::new();
        for kind in Kind::all_but(&[Kind::Blocking]) {
            for builder_ttl in [None, Some(ms(30_000))] {
                let masters = memory_masters();
                let builder = Redlock::builder().memory_masters(&masters);
                let builder = builder_ttl
                    .into_iter()
                    .fold(builder, |all, ttl| all.ttl(ttl));
                let (holder, rival) = (builder.build().unwrap(), client(&masters));
                let held = kind.call(&holder, "a").acquire(LIMIT).await.unwrap();
                for pause in [ms(40_000), HOUR + HOUR / 2] {
                    sleep(pause).await;
                    if !held.lease().is_valid() || is_free(kind, &rival, "a").await {
                        failures.push((kind, format!("{builder_ttl:?}: lost after {pause:?}")));
                    }
                }
                drop(held);
                sleep(ms(100)).await;
                assert_eq!(is_free(kind, &rival, "a").await, kind != Kind::MinHold);
            }
        }
        assert_none(failures);
    });
}

#[test]
fn s12_a_guard_whose_request_has_a_ttl_expires() {
    on_virtual_time(async {
        let kinds = Kind::all_but(&[Kind::Election]).filter(|kind| kind.has_guard());
        for kind in kinds {
            let call = kind.call(&client(&memory_masters()), "a");
            let held = call.ttl(ms(10_000)).acquire(LIMIT).await.unwrap();
            sleep(ms(10_000)).await;
            assert_eq!(held.lease().loss(), Some(LossReason::Expired), "{kind:?}");
        }
    });
}

#[test]
fn s12_max_hold_alone_limits_a_guard() {
    on_virtual_time(async {
        let limit = Duration::from_secs(600);
        let redlock = client(&memory_masters());
        let guard = redlock.lock("a").max_hold(limit).await.unwrap();
        sleep(limit).await;
        assert_eq!(guard.loss(), None);
        sleep(ms(10_000)).await;
        assert_eq!(guard.loss(), Some(LossReason::MaxHold));
    });
}

/// The builder's TTL is short only so that the test soon sees an extension.
#[test]
fn s12_every_kind_outlives_the_builder_s_ttl_on_real_servers() {
    on_real_servers(3, RuntimeFlavor::MultiThread, async |fleet| {
        let ttl = ms(6_000);
        let holder = connect(fleet.builder().ttl(ttl)).await;
        let rival = fleet.client().await;
        let mut all = Vec::new();
        for kind in Kind::ALL {
            let call = kind.call(&holder, &format!("{kind:?}"));
            all.push((kind, call.acquire(LIMIT).await.unwrap()));
        }
        let clock = rival.lock("clock").ttl(ttl).await.unwrap();
        eventually("a TTL has passed", async || !clock.is_valid()).await;
        for (kind, held) in all {
            assert!(!is_free(kind, &rival, &format!("{kind:?}")).await);
            held.release().await.expect("it is still held");
        }
    });
}
