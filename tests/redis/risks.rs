//! Set-ups that the library refuses, unless their risk is accepted.

use std::time::Duration;

use redquorum::{Builder, Outcome, Redlock, Risk, Wait};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};

use crate::quarantine::incomplete_info::imitated;
use crate::support::client::{
    cold, connect, patient, until_health, until_healthy, until_unhealthy,
};
use crate::support::fleet::Fleet;
use crate::support::imitation::Imitation;
use crate::support::kind::Kind;
use crate::support::server::Server;
use crate::support::shards::Shards;
use crate::support::time::SECOND;
use crate::support::wait::{LIMIT, LONG_TTL, eventually, finished};
use crate::support::{self, inspect};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Checks that no kind of request waits or writes a key, and that only this risk lifts the refusal.
async fn assert_refused(builder: Builder, server: &Server, risk: Risk, cause: &str) {
    let others = Risk::ALL.iter().filter(|other| **other != risk);
    let builder = others.fold(patient(builder), |builder, other| {
        builder.accept_risk(*other)
    });
    let advice = format!("accept the risk `{risk}`");
    let error = finished(builder.clone().wait(Wait::Forever).connect()).await;
    let error = error.expect_err(cause);
    assert!(error.is_permanent(), "{error}");
    assert_contains!(error, cause, &advice);

    let connected = cold(builder.clone());
    until_unhealthy(&connected, &[cause]).await;
    // A ticket needs a lock, and a blocking call would stop this thread's imitation.
    for kind in Kind::all_but(&[Kind::Resume, Kind::Blocking]) {
        // The first request of a new client is queued before the server is known.
        for redlock in [&cold(builder.clone()), &connected] {
            let request = kind.call(redlock, "a").acquire(Wait::Forever);
            let Err(error) = finished(request).await else {
                panic!("{kind:?} was granted");
            };
            assert!(error.is_permanent(), "{kind:?}: {error}");
            // No accepted risk would make Garnet or Kvrocks grant a read lock.
            if !error.to_string().contains("no read locks") {
                assert_contains!(error, cause, &advice);
            }
        }
    }
    let keys = inspect::keys(&server.url()).await;
    assert!(keys.is_empty(), "{keys:?}");

    let redlock = builder.accept_risk(risk).connect().await.unwrap();
    redlock.lock("b").await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn a_server_that_can_grant_a_lock_twice_or_destroy_data_is_refused() {
    for (imitation, cause) in [
        (Imitation::GARNET, "--lua-transaction-mode"),
        (Imitation::KVROCKS, "can destroy a hash"),
        (Imitation::KEYDB_ACTIVE_REPLICA, "active replica"),
        (Imitation::UPSTASH, "Upstash"),
    ] {
        let server = Server::start().await;
        let builder = support::builder().masters([imitated(&server, imitation).await]);
        assert_refused(builder, &server, Risk::Atomicity, cause).await;
    }
}

#[tokio::test]
async fn a_cluster_node_among_the_masters_is_refused() {
    let shards = Shards::start(1, 0).await;
    let builder = support::builder().masters(shards.urls());
    let remedy = "stop all clients first";
    assert_refused(builder, &shards.nodes[0], Risk::KeyPrefix, remedy).await;
}

#[tokio::test]
async fn s14_servers_without_ids_are_refused_because_two_may_be_one() {
    let fleet = Fleet::start(2).await;
    let alias = imitated(&fleet[0], Imitation::without(&[])).await;
    fleet[0].run("ACL SETUSER default -info").await;
    let builder = support::builder().masters([fleet[0].url(), alias, fleet[1].url()]);
    let (risk, cause) = (Risk::Identity, "would have two votes");
    assert_refused(builder, &fleet[0], risk, cause).await;
}

#[tokio::test]
async fn a_server_that_could_not_restart_after_an_expiry_is_refused() {
    let settings = "--appendonly yes --lazyfree-lazy-expire no --rename-command DEL other";
    let server = Server::start_with(&Vec::from_iter(settings.split(' '))).await;
    let remedy = "set lazyfree-lazy-expire yes";
    let running = cold(patient(server.builder()));
    until_unhealthy(&running, &[remedy]).await;
    assert_refused(server.builder(), &server, Risk::Expiry, remedy).await;

    server.run("CONFIG SET lazyfree-lazy-expire yes").await;
    until_healthy(&running).await;
}

/// From Redis 7 on, a new user has no channels unless a rule gives it some.
#[tokio::test]
async fn a_fair_request_is_refused_where_it_would_be_served_in_no_order() {
    let server = Server::start().await;
    server.run("ACL SETUSER default resetchannels").await;
    let builder = || patient(server.builder());
    for redlock in [cold(builder()), connect(builder()).await] {
        let fair = || redlock.lock("a").fair().wait(Wait::Forever);
        let plain = finished(fair().into_future()).await.unwrap_err();
        let fenced = finished(fair().fenced().into_future()).await.unwrap_err();
        for error in [plain, fenced] {
            assert!(error.is_permanent(), "{error}");
            assert_contains!(error, "&redquorum:*", "accept the risk `permissions`");
        }
        redlock.lock("a").await.unwrap().release().await.unwrap();
    }
    let accepting = connect(builder().accept_risk(Risk::Permissions)).await;
    drop(accepting.lock("a").fair().await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s14_an_address_that_leads_to_two_servers_in_turn_is_refused() {
    let fleet = Fleet::start(2).await;
    // An uptime has whole seconds, so a younger server may have started just now.
    eventually("the servers have run for a while", async || {
        let uptime = fleet[1].info("server", "uptime_in_seconds").await;
        uptime.unwrap().parse::<u64>().unwrap() >= 3
    })
    .await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("redis://{}", listener.local_addr().unwrap());
    let servers = [fleet[0].addr(), fleet[1].addr()];
    tokio::spawn(async move {
        for server in servers.into_iter().cycle() {
            let (mut client, _) = listener.accept().await.unwrap();
            let mut server = TcpStream::connect(server).await.unwrap();
            tokio::spawn(async move { copy_bidirectional(&mut client, &mut server).await });
        }
    });

    let builder = || Redlock::builder().masters([&url]).ttl(5 * SECOND);
    let redlock = cold(builder());
    redlock.masters().await;
    let error = redlock.lock("a").wait(LIMIT).await.unwrap_err();
    assert!(error.is_permanent(), "{error}");
    assert_contains!(error, "several unrelated servers", "`identity`");
    drop(redlock);

    let accepting = cold(builder().accept_risk(Risk::Identity));
    accepting.masters().await;
    drop(accepting.lock("a").wait(LIMIT).await.unwrap());
}

#[tokio::test]
async fn a_refused_minority_gets_no_key_from_a_holder() {
    let fleet = Fleet::start(3).await;
    let mut urls = fleet.urls();
    urls[0] = imitated(&fleet[0], Imitation::KVROCKS).await;
    let redlock = cold(patient(support::builder().masters(urls)));
    until_health(&redlock, |states| states.voting() == 2).await;
    let guard = redlock.lock("a").await.unwrap();
    for _ in 0..2 {
        guard.extend(LONG_TTL).await.unwrap();
        redlock.settled().await;
    }
    assert!(fleet[0].keys().await.is_empty());
}

#[tokio::test]
async fn a_refusal_does_not_end_a_held_lock() {
    let fleet = Fleet::start(3).await;
    let redlock = connect(patient(fleet.builder())).await;
    let guard = fleet.hold(redlock.lock("a").ttl(LONG_TTL)).await;
    for server in fleet.iter() {
        server.run("ACL SETUSER default -info").await;
        server.run("CLIENT KILL TYPE pubsub").await;
    }
    until_health(&redlock, |states| {
        states.to_string().matches("accept the risk").count() == 3
    })
    .await;
    let refused = redlock.lock("b").await.unwrap_err();
    assert!(refused.is_permanent(), "{refused}");

    // The holder still extends its lock, and puts a missing key back.
    fleet[0].run("DEL a").await;
    eventually("the key is back", async || {
        guard.extend(LONG_TTL).await.unwrap();
        fleet[0].get("a").await.is_some()
    })
    .await;
    guard.release().await.unwrap();
}

#[tokio::test]
async fn a_key_prefix_with_stray_characters_is_refused_and_never_trimmed() {
    let server = Server::start().await;
    for (prefix, cause) in [
        ("lock:\r", "a carriage return"),
        ("\"lock:\"", "quotes"),
        ("lock: # production", "a comment"),
        ("$APP:", "an unexpanded variable"),
    ] {
        let builder = server.builder().key_prefix(prefix);
        let error = builder.clone().build().expect_err(cause);
        assert_contains!(error, &format!("{prefix:?} has {cause}"), "`odd-prefix`");

        let redlock = connect(builder.accept_risk(Risk::OddPrefix)).await;
        let _guard = redlock.lock("a").await.unwrap();
        assert!(server.get(format!("{prefix}a")).await.is_some());
    }
    for prefix in [&b"app:{lock}:"[..], "锁:".as_bytes(), b"\xff\0"] {
        server.builder().key_prefix(prefix).build().unwrap();
    }
}

#[tokio::test]
async fn a_period_that_looks_like_months_or_a_year_is_refused() {
    let server = Server::start().await;
    let careful = connect(server.builder()).await;
    let accepting = connect(server.builder().accept_risk(Risk::Calendar)).await;
    let run = async |redlock: &redquorum::Redlock, days: u32| {
        let job = redlock.lock("job").once_every(days * DAY);
        job.run(async |_| anyhow::Ok(())).await
    };
    for days in [28, 30, 31, 60, 90, 91, 92, 180, 183, 360, 365, 366] {
        let error = run(&careful, days).await.expect_err("a calendar's period");
        assert_contains!(error, "`once`", "`calendar`");
        assert_eq!(run(&accepting, days).await.unwrap(), Outcome::Ran(()));
    }
    for days in [1, 7, 14, 27, 32, 45, 100] {
        assert_eq!(run(&careful, days).await.unwrap(), Outcome::Ran(()));
    }
}
