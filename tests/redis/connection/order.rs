//! The order of commands on one master (S7): a release is never overtaken by
//! the command that it takes back, on a new connection neither.

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll};

use redquorum::{LockError, Redlock};
use tokio::task::unconstrained;

use crate::support::proxy::Proxy;
use crate::support::server::Server;
use crate::support::wait::{LIMIT, LONG_TTL, eventually, until};
use crate::support::{self, client};

/// One master behind a proxy, so that everything depends on it.
pub(super) async fn one_behind_a_proxy(server: &Server) -> (Proxy, Redlock) {
    let proxy = Proxy::in_front_of(server.addr()).await;
    let redlock = client::connect(proxy.builder().ttl(LONG_TTL)).await;
    (proxy, redlock)
}

/// Whether the lock can be had again, and nothing of former attempts is left.
pub(super) async fn comes_back(redlock: &Redlock, server: &Server) {
    eventually("the lock can be had again", async || {
        match redlock.lock("a").try_once().await {
            Ok(lock) => lock.release().await.is_ok(),
            Err(_) => false,
        }
    })
    .await;
    let free = until(LIMIT, async || server.keys().await.is_empty());
    assert!(free.await, "left: {:?}", server.keys().await);
}

#[tokio::test]
async fn s07_a_delayed_set_of_a_broken_connection_is_killed_before_the_release() {
    let server = Server::start().await;
    let (proxy, redlock) = one_behind_a_proxy(&server).await;
    let releases = server.commandstats("evalsha").await;
    let old = server.client_ids().await;

    // The SET is under way when the client gives the connection up, and it is
    // still under way when the release has been executed on the next one.
    proxy.hold_requests_with("SET");
    let refused = redlock
        .lock("a")
        .retry(support::single_round())
        .await
        .unwrap_err();
    assert_matches!(refused, LockError::NoQuorum { .. });
    let kill = async || server.has_closed_one_of(&old).await;
    eventually("the old connection is killed", kill).await;
    eventually("all that is owed is repeated", async || {
        server.commandstats("evalsha").await > releases
    })
    .await;

    proxy.release_held();
    comes_back(&redlock, &server).await;
}

#[tokio::test]
async fn s07_where_it_may_not_be_killed_the_release_behind_a_delayed_set_removes_the_key() {
    let server = Server::start().await;
    // Redis 6 can allow a subcommand, but not forbid one.
    let rights = "~* +@all -client +client|id +client|tracking +client|caching";
    server
        .run(&format!("ACL SETUSER locks on >pw {rights}"))
        .await;
    let proxy = Proxy::in_front_of(server.addr()).await;
    let url = proxy.url().replace("redis://", "redis://locks:pw@");
    let redlock = client::connect(support::builder().masters([url]).ttl(LONG_TTL)).await;

    proxy.hold_requests_with("SET");
    let old = server.client_ids().await;
    let sets = server.commandstats("set").await;
    let releases = server.commandstats("evalsha").await;
    proxy.cancel_when_held(redlock.lock("a").try_once()).await;
    eventually(
        "the owed release is executed on a new connection",
        async || server.commandstats("evalsha").await > releases,
    )
    .await;
    assert!(!server.has_closed_one_of(&old).await);

    // Only now the SET of the old connection comes, and the first release behind it.
    proxy.release_held();
    let removed = until(LIMIT, async || {
        server.commandstats("set").await > sets && server.keys().await.is_empty()
    });
    assert!(removed.await, "left: {:?}", server.keys().await);
}

#[tokio::test]
async fn s07_no_connection_of_another_is_killed_when_the_numbers_begin_anew() {
    let mut server = Server::start().await;
    let (_proxy, redlock) = one_behind_a_proxy(&server).await;
    server.kill();
    server.restart().await;
    // Others take the numbers that our connections had.
    let mut others = Vec::new();
    for _ in 0..20 {
        others.push(server.connection().await);
    }
    comes_back(&redlock, &server).await;
    assert_eq!(server.commandstats("client|kill").await, 0);
    for other in &mut others {
        let _: () = redis::cmd("PING").query_async(other).await.unwrap();
    }
}

/// Uses up the task's budget of polls, so that tokio makes what it can wait.
fn use_up_the_budget(context: &mut Context<'_>) {
    while pin!(tokio::task::consume_budget()).poll(context).is_ready() {}
}

#[tokio::test]
async fn s06_s07_a_release_is_sent_before_the_next_set_by_a_task_without_budget_too() {
    let server = Server::start().await;
    let redlock = client::connect(server.builder().ttl(LONG_TTL)).await;
    for _ in 0..20 {
        let mut guard = Some(redlock.lock("a").try_once().await.unwrap());
        poll_fn(|context| {
            use_up_the_budget(context);
            guard.take();
            Poll::Ready(())
        })
        .await;
        // The task that hears the release out has not been polled yet.
        let next = unconstrained(redlock.lock("a").try_once()).await;
        next.unwrap().release().await.unwrap();
    }
}
