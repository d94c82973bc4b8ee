//! Servers whose `INFO` says less than that of Redis 7, or nothing just now (S13, S16).

use redquorum::Redlock;

use crate::admitted::*;
use crate::support::imitation::Imitation;
use crate::support::sentinels::{GROUP, answer, watching};
use crate::support::server::Server;
use crate::support::wait::eventually;

async fn imitated(server: &Server, imitation: Imitation) -> [String; 1] {
    [format!(
        "redis://{}",
        imitation.in_front_of(server.addr()).await
    )]
}

/// Waits for a connection after the first was lost, and returns why the master has no vote on it.
async fn fault_after_reconnect(redlock: &Redlock) -> Option<redquorum::Fault> {
    eventually("it is connected again", 20 * SECOND, async || {
        let state = state(redlock, 0).await;
        state.last_error.is_some() && (state.votes() || is_quarantined(state.fault.as_ref()))
    })
    .await;
    state(redlock, 0).await.fault
}

#[tokio::test]
async fn s13_without_a_run_id_a_reconnect_is_told_from_a_restart() {
    let mut server = Server::start().await;
    let redlock = admitted(builder(imitated(&server, Imitation::DRAGONFLY).await)).await;
    server.run("CLIENT KILL TYPE pubsub").await;
    assert_eq!(fault_after_reconnect(&redlock).await, None);
    server.restart().await;
    assert!(is_quarantined(
        fault_after_reconnect(&redlock).await.as_ref()
    ));
}

#[tokio::test]
async fn s13_behind_sentinel_the_uptime_of_a_server_that_hides_promotions_does_not_count() {
    let server = Server::start().await;
    let sentinel = watching(
        Imitation::DRAGONFLY.in_front_of(server.addr()).await.port(),
        &[],
    )
    .await;
    grow_up(&[server.url()]).await;
    let began = std::time::Instant::now();
    let builder = Redlock::builder().sentinel(format!("redis://{GROUP}"), [sentinel.url()]);
    let state = state(&builder.connect_timeout(10 * SECOND).build().unwrap(), 0).await;
    assert!(state.age.unwrap() <= began.elapsed(), "{state:?}");
}

#[tokio::test]
async fn missing_guarantees_are_reported() {
    let server = Server::start().await;
    for (imitation, warning) in [
        (Imitation::DRAGONFLY, "run it without failover"),
        (Imitation::GARNET, "run it without failover"),
        (
            Imitation::zeros(&["run_id", "master_replid"]),
            "can't be identified",
        ),
    ] {
        let redlock = admitted(without_quarantine(imitated(&server, imitation).await)).await;
        let report = redlock.masters().await.to_string();
        assert!(report.contains(warning), "{report}");
    }
}

#[tokio::test]
async fn s16_a_replication_id_of_zeros_is_no_generation() {
    let mut server = Server::start().await;
    let redlock = admitted(without_quarantine(
        imitated(&server, Imitation::GARNET).await,
    ))
    .await;
    let token = async || {
        let lock = redlock.lock("a").fenced().await.unwrap();
        let token = lock.fencing_token();
        lock.release().await.unwrap();
        token
    };
    token().await;
    server.run("SAVE").await;
    let before = token().await;
    server.restart().await;
    assert!(token().await > before);
}

#[tokio::test]
async fn s13_a_promotion_is_marked_on_a_server_whose_info_has_no_time() {
    let (primary, server) = (Server::start().await, Server::start().await);
    server
        .run(&format!("REPLICAOF 127.0.0.1 {}", primary.addr().port()))
        .await;
    server.run("REPLICAOF NO ONE").await;
    let builder = builder(imitated(&server, Imitation::REDIS_6_0).await);
    let newcomer = async || state(&builder.clone().build().unwrap(), 0).await;
    assert!(!newcomer().await.votes());
    eventually(
        "a new process need not wait",
        OVERLAP + 15 * SECOND,
        async || {
            tokio::time::sleep(SECOND / 4).await;
            newcomer().await.votes()
        },
    )
    .await;
}

#[tokio::test]
async fn s13_a_server_that_is_busy_during_the_handshake_is_not_taken_for_a_new_one() {
    let server = Server::start_with(&["--lua-time-limit", "10"]).await;
    let proxy = crate::support::proxy::Proxy::in_front_of(server.addr()).await;
    let redlock = admitted(builder([proxy.url()])).await;
    let mut other = server.connection().await;
    let script = redis::cmd("EVAL").arg("while true do end").arg(0).take();
    let script = tokio::spawn(async move { script.exec_async(&mut other).await });
    eventually("it is busy", 10 * SECOND, async || {
        answer::<()>(&server, &redis::cmd("PING")).await.is_none()
    })
    .await;
    proxy.reset();
    eventually("a handshake was refused", 10 * SECOND, async || {
        state(&redlock, 0)
            .await
            .last_error
            .is_some_and(|error| error.contains("BUSY"))
    })
    .await;
    server.run("SCRIPT KILL").await;
    script.await.unwrap().unwrap_err();
    assert_eq!(fault_after_reconnect(&redlock).await, None);
}
