//! Servers whose `INFO` says less than that of Redis 7, or nothing just now (S13).

use redquorum::{Incident, Survives};

use super::*;
use crate::support::client::connect;
use crate::support::imitation::Imitation;
use crate::support::proxy::Proxy;
use crate::support::sentinels::{GROUP, answer, watching};
use crate::support::wait::LONG_TTL;

pub async fn imitated(server: &Server, imitation: Imitation) -> String {
    format!("redis://{}", imitation.in_front_of(server.addr()).await)
}

#[tokio::test]
async fn s13_without_a_run_id_a_reconnect_is_told_from_a_restart() {
    let mut server = Server::start().await;
    let url = imitated(&server, Imitation::DRAGONFLY).await;
    let redlock = connect(short_quarantine([url])).await;
    server.run("CLIENT KILL TYPE pubsub").await;
    until_health(&redlock, |states| states.masters()[0].last_error.is_some()).await;
    assert!(verdict(&redlock).await.votes());
    server.kill();
    let killed = Instant::now();
    server.restart().await;
    assert_pauses(&redlock, killed).await;
}

#[tokio::test]
async fn s13_behind_sentinel_the_uptime_of_a_server_that_hides_promotions_does_not_count() {
    let server = Server::start().await;
    let sentinel = watching(
        Imitation::DRAGONFLY.in_front_of(server.addr()).await.port(),
        &[],
    )
    .await;
    grow_up(&server).await;
    let began = Instant::now();
    let builder = Redlock::builder().sentinel(format!("redis://{GROUP}"), [sentinel.url()]);
    let state = verdict(&cold(builder)).await;
    assert!(state.age.unwrap() <= began.elapsed(), "{state:?}");
}

#[tokio::test]
async fn s13_a_false_uptime_does_not_count() {
    let mut server = Server::start().await;
    let url = imitated(&server, Imitation::REDIS_CLOUD).await;
    let began = Instant::now();
    assert_pauses(&cold(short_quarantine([&url])), began).await;
    server.run("DEL next").await;
    server.run("SAVE").await;
    server.restart().await;
    let restarted = Instant::now();
    let redlock = cold(short_quarantine([&url]));
    assert_pauses(&redlock, restarted).await;
    let redlock = cold(Redlock::builder().masters([url]));
    verdict(&redlock).await;
    let forecast = redlock.masters().await.forecast(Incident::Restart);
    assert_eq!(forecast.survives, Survives::Unknown, "{}", forecast.detail);
}

#[tokio::test]
async fn s13_a_promotion_is_marked_on_a_server_whose_info_has_no_time() {
    let server = promoted_replica(&[]).await;
    assert_promotion_is_marked(imitated(&server, Imitation::REDIS_6_0).await).await;
}

#[tokio::test]
async fn s13_a_server_that_is_busy_during_the_handshake_is_not_taken_for_a_new_one() {
    let server = Server::start_with(&["--lua-time-limit", "10"]).await;
    let proxy = Proxy::in_front_of(server.addr()).await;
    let redlock = connect(short_quarantine([proxy.url()])).await;
    let mut other = server.connection().await;
    let script = redis::cmd("EVAL").arg("while true do end").arg(0).take();
    let script = tokio::spawn(async move { script.exec_async(&mut other).await });
    eventually("it is busy", async || {
        answer::<()>(&server, &redis::cmd("PING")).await.is_none()
    })
    .await;
    proxy.reset();
    eventually("a handshake was refused", async || {
        state(&redlock, 0)
            .await
            .last_error
            .is_some_and(|error| error.contains("BUSY"))
    })
    .await;
    server.run("SCRIPT KILL").await;
    script.await.unwrap().unwrap_err();
    assert!(verdict(&redlock).await.votes());
}

/// A stamp that is moved forward is what a clock leaves that is set back.
#[tokio::test]
async fn s13_a_stamp_in_the_future_is_kept_and_a_second_one_dates_the_server() {
    let server = Server::start().await;
    let url = imitated(&server, Imitation::REDIS_CLOUD).await;
    let new_client = async || {
        let builder = Redlock::builder().masters([&url]).ttl(LONG_TTL);
        let redlock = cold(builder);
        until_health(&redlock, |states| states.masters()[0].connected).await;
        redlock
    };
    new_client().await;
    // The pattern leaves out the ledger.
    let [first]: [String; 1] = server.ask("KEYS *[^-]?}:since").await;
    let micros = (2 * LONG_TTL).as_micros();
    server.run(&format!("INCRBY {first} {micros}")).await;
    let future = server.get(&first).await;

    assert!(!verdict(&new_client().await).await.votes());
    assert_eq!(server.get(&first).await, future);
    let second = first.replacen('{', "{corrected-", 1);
    assert!(server.get(&second).await.is_some());

    // The clock is set back again.
    let later: u64 = server.ask(&format!("INCRBY {second} {micros}")).await;
    new_client().await;
    assert!(server.ask::<u64>(&format!("GET {second}")).await < later);

    server.run(&format!("DECRBY {second} {micros}")).await;
    let _lock = finished(new_client().await.lock("a")).await.unwrap();
}

#[tokio::test]
async fn s13_where_info_is_forbidden_the_age_counts_from_the_connection() {
    let server = Server::start().await;
    let url = limited_user(&server, "-info").await;
    grow_up(&server).await;
    let informed = cold(short_quarantine([server.url()]));
    assert!(verdict(&informed).await.votes());
    let connected = Instant::now();
    assert_pauses(&cold(short_quarantine([url])), connected).await;
}

/// A new process would meet the same pause, so the error must not advise trying again.
#[tokio::test]
async fn where_info_is_forbidden_the_error_of_a_short_wait_names_that_cause() {
    let server = Server::start().await;
    let url = limited_user(&server, "-@dangerous").await;
    let redlock = cold(Redlock::builder().masters([url]));
    let request = redlock.lock("a").wait(Duration::from_secs(15));
    let message = request.await.unwrap_err().to_string();
    assert_contains!(message, "each new connection", "allow +info");
    assert!(!message.contains("try again"), "{message}");
}

/// The old primary goes on granting locks until it is demoted, at the very end of the overlap.
#[tokio::test]
async fn s13_a_server_that_would_hide_a_failover_is_taken_to_have_had_one() {
    let check = async |imitation: Option<Imitation>| {
        let (old, new) = tokio::join!(Server::start(), Server::start());
        new.follow(&old).await;
        grow_up(&new).await;
        let promoted = Instant::now();
        new.run("REPLICAOF NO ONE").await;
        let url = match imitation {
            Some(imitation) => imitated(&new, imitation).await,
            None => limited_user(&new, "-@dangerous").await,
        };
        assert_promoted(&cold(long_quarantine([url])), promoted).await;
    };
    let hiding_ids = Imitation::without(&["master_replid2", "repl_backlog_active"]);
    let hiding = [None, Some(hiding_ids), Some(Imitation::REDIS_CLOUD)];
    futures::future::join_all(hiding.map(check)).await;
}

#[tokio::test]
async fn s22_where_info_is_forbidden_a_key_has_the_margin_for_a_failover() {
    let server = Server::start().await;
    let url = limited_user(&server, "-@dangerous").await;
    let builder = Redlock::builder().masters([url]).max_pause(SHORT);
    let redlock = connect(patient(builder).ttl(LONG_TTL).survive_failover(true)).await;
    let _guard = redlock.lock("a").auto_extend().await.unwrap();
    let life = Duration::from_millis(server.ask("PTTL a").await);
    assert!(life > LONG_TTL, "{life:?}");
}
