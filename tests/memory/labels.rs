//! The labels of owners, and the errors that name the holder.

use futures::future::join_all;
use redquorum::{ConfigError, InvalidRequest, LockError, MemoryMaster, Wait};

use crate::helpers::*;
use crate::support::kind::Kind;

#[tokio::test(start_paused = true)]
async fn errors_name_the_holder_where_owners_have_labels() {
    let masters = masters::<3>();
    let _lock = owned_by(&masters, "worker-7").lock(KEY).await.unwrap();
    let refused = owned_by(&masters, "worker-8").lock(KEY).wait(ms(10)).await;
    let refused = refused.unwrap_err();
    let LockError::Taken { holder, .. } = refused.cause() else {
        panic!("{refused}");
    };
    assert_eq!(holder.as_deref(), Some("worker-7"));
    assert_contains!(refused, "is held by worker-7");
}

#[tokio::test(start_paused = true)]
async fn a_label_comes_back_unchanged() {
    let colons = ":".repeat(64);
    let token = "0123456789ab4".repeat(4);
    let addresses = ["node-1:8080", "[::1]:80", "https://a.example:8443/b?c=%3A"];
    let odd = [
        ":",
        "a:",
        "redquorum:0123456789ab",
        "a:-kept",
        &colons,
        &token,
        "[::1] a",
        "[1799107202000,4711@web-1]a",
    ];
    for label in addresses.into_iter().chain(odd) {
        let masters = masters::<3>();
        let here = owned_by(&masters, label);
        let there = owned_by(&masters, "b:1");
        let _leader = here.election(KEY).campaign().await.unwrap();
        let _reader = here.lock("read").shared().await.unwrap();
        let _permit = here.lock("permits").one_of(2).await.unwrap();
        drop(here.lock("kept").min_hold(ms(5_000)).await.unwrap());
        here.settled().await;

        let leader = there.election(KEY).leader().await.unwrap();
        assert_eq!(leader.owner.as_deref(), Some(label));
        assert!(!leader.is_foreign());
        for name in [KEY, "read", "kept"] {
            let refused = there.lock(name).try_once().await.unwrap_err();
            let LockError::Taken { holder, .. } = refused else {
                panic!("{refused}");
            };
            assert_eq!(holder.as_deref(), Some(label));
        }
        let locks = there.list("").await.unwrap();
        assert_eq!(locks.len(), 4);
        for lock in locks {
            assert_eq!(lock.holders[0].owner.as_deref(), Some(label));
            assert_eq!(there.unlock(&lock).await.unwrap(), 1);
        }
    }
}

#[test]
fn an_empty_or_long_label_is_refused() {
    let masters = [MemoryMaster::new("m")];
    for label in ["", &"x".repeat(65)] {
        let refused = builder(&masters).owner(label).build().unwrap_err();
        assert_matches!(refused, ConfigError::Owner { .. });
    }
    assert!(builder(&masters).owner("x".repeat(64)).build().is_ok());
}

#[tokio::test(start_paused = true)]
async fn every_waiter_of_every_kind_names_it() {
    // These have no wait that could end while another holds the lock, or no virtual time.
    for kind in Kind::all_but(&[Kind::Election, Kind::Blocking]) {
        for (waiters, each_way) in [(1, 0), (2, 20), (64, 1), (64, 20)] {
            let masters = masters::<3>();
            let holder = builder(&masters).owner("web-2").build().unwrap();
            let rival = kind.rival().call(&holder, KEY).size(1);
            let _held = rival.acquire(Wait::No).await.unwrap();
            delay(&masters, &[each_way; 3]);
            let redlock = redlock(&masters);
            let wait = |_| kind.call(&redlock, KEY).size(1).acquire(ms(2000));
            for refused in join_all((0..waiters).map(wait)).await {
                let error = refused.err().unwrap().to_string();
                assert!(
                    error.contains("held by web-2"),
                    "{waiters} of {kind:?} at {each_way} ms: {error}"
                );
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn requests_for_several_permits_do_not_name_the_waiter_ahead() {
    let masters = masters::<3>();
    let request = |owner| {
        let redlock = builder(&masters).owner(owner).build().unwrap();
        redlock.lock(KEY).some_of(2, 2)
    };
    let _held = request("holder").await.unwrap();
    let _ahead = tokio::spawn(request("waiter").into_future());
    tokio::time::sleep(ms(10)).await;
    let error = request("last").wait(ms(200)).await.unwrap_err().to_string();
    assert_contains!(error, "held by holder");
}

#[tokio::test(start_paused = true)]
async fn a_refusal_says_when_the_key_expires() {
    let masters = masters::<5>();
    let _held = hold(&masters, ms(10_000)).await;
    tokio::time::sleep(ms(2_500)).await;
    let request = || redlock(&masters).lock(KEY);
    let error = request().fail_if_busy().await.unwrap_err().to_string();
    assert_contains!(
        error,
        "someone else, and its key expires in 8 s unless it is extended"
    );
    let error = request().wait(ms(3_000)).await.unwrap_err().to_string();
    assert_contains!(
        error,
        "its key expires in 5 s unless it is extended; gave up after 3 s"
    );
}

#[tokio::test(start_paused = true)]
async fn copies_that_have_missed_an_extension_do_not_shorten_the_stated_expiry() {
    let masters = masters::<5>();
    let held = hold(&masters, ms(60_000)).await;
    for master in &masters[..2] {
        master.set(KEY, held.token(), Some(ms(8_000)));
    }
    let error = redlock(&masters).lock(KEY).try_once().await.unwrap_err();
    assert_contains!(error.to_string(), "its key expires in 60 s");
}

#[tokio::test(start_paused = true)]
async fn a_holder_states_its_process_and_when_it_got_the_lock() {
    let masters = masters::<3>();
    let redlock = owned_by(&masters, "worker");
    let _earlier = hold(&masters, ms(5_000)).await;
    let origin_of = async |name| {
        redlock.find(name).await.unwrap()[0].holders[0]
            .origin
            .clone()
    };
    let _free = redlock.lock("free").await.unwrap();
    let _waited_for = redlock.lock(KEY).await.unwrap();
    tokio::time::sleep(ms(60_000)).await;

    let first = origin_of("free").await.unwrap();
    let second = origin_of(KEY).await.unwrap();
    assert_eq!(
        (second.pid, &second.host),
        (std::process::id(), &first.host)
    );
    let later = second.since.duration_since(first.since).unwrap();
    assert!((ms(4_000)..ms(7_000)).contains(&later), "{later:?}");
}

#[tokio::test(start_paused = true)]
async fn every_kind_states_its_process_and_is_labelled_by_its_request_or_else_its_program() {
    for kind in Kind::all_but(&[Kind::Blocking]) {
        for label in [None, Some("request-7")] {
            // An election has no request to label.
            if label.is_some() && kind == Kind::Election {
                continue;
            }
            let masters = masters::<3>();
            let redlock = redlock(&masters);
            let mut call = kind.call(&redlock, KEY);
            call.owner = label;
            let _held = call.acquire(Wait::No).await.unwrap();
            let locks = redlock.list("").await.unwrap();
            assert!(!locks.is_empty(), "{kind:?}");
            for holder in locks.into_iter().flat_map(|lock| lock.holders) {
                let expected = label.map_or_else(program, str::to_owned);
                assert_eq!(holder.owner, Some(expected), "{kind:?}");
                assert_eq!(holder.origin.unwrap().pid, std::process::id(), "{kind:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_requests_label_replaces_the_clients_for_that_request_only() {
    let masters = masters::<3>();
    let worker = owned_by(&masters, "worker");
    let _labelled = worker.lock("a").owner("request-7").await.unwrap();
    let _other = worker.lock("b").await.unwrap();
    for (name, label) in [("a", "request-7"), ("b", "worker")] {
        let request = redlock(&masters).lock(name).owner("request-8");
        let refused = request.try_once().await.unwrap_err();
        assert_contains!(refused, &format!("is held by {label}"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_with_an_empty_or_long_label_sends_nothing() {
    let masters = masters::<3>();
    let request = |length| redlock(&masters).lock(KEY).owner("x".repeat(length));
    for length in [0, 65, 1 << 20] {
        let refused = request(length).await.unwrap_err();
        assert_matches!(refused, LockError::Invalid(InvalidRequest::Owner { .. }));
    }
    assert_eq!(masters[0].executed(), 0);
    let _longest = request(64).await.unwrap();
}
