//! Logins from a `Builder::credentials` provider, and their renewal on open connections.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use redquorum::{Credentials, Fault, Redlock};

use super::{set_password, url};
use crate::support::client::{
    cold, connect, patient, state, until_all_vote, until_health, until_healthy, until_unhealthy,
};
use crate::support::proxy::Proxy;
use crate::support::sentinels::{GROUP, watching};
use crate::support::server::Server;
use crate::support::shards::Shards;
use crate::support::time::SECOND;
use crate::support::wait::eventually;

#[tokio::test]
async fn an_open_connection_renews_its_token_even_after_failures() {
    let server = Server::start().await;
    set_password(&server, "first", "S3CRET").await;
    let user = Arc::new(Mutex::new(Ok("first")));
    let provided = user.clone();
    let builder = server.builder().credentials(move |_| {
        let login = |user| {
            Credentials::new("S3CRET")
                .username(user)
                .expires_in(SECOND / 5)
        };
        std::future::ready(provided.lock().unwrap().map(login))
    });
    let redlock = connect(patient(builder)).await;
    for (next, warning) in [
        (Err("vault is sealed"), "vault is sealed"),
        (Ok("second"), "WRONGPASS"),
    ] {
        *user.lock().unwrap() = next;
        until_health(&redlock, |states| {
            assert!(!format!("{states:?}").contains("S3CRET"));
            states.has_quorum() && states.warnings().concat().contains(warning)
        })
        .await;
    }
    set_password(&server, "second", "S3CRET").await;
    until_healthy(&redlock).await;
    let subscribed: String = server.ask("CLIENT LIST TYPE pubsub").await;
    assert_contains!(subscribed, "user=second", "flags=Pt");
    assert_eq!(
        state(&redlock, 0).await.last_error,
        None,
        "it never reconnected"
    );
}

/// A client that is connected as `first`, and whose provider from now on names the user `second`.
async fn changing_user(url: String, before_the_change: impl FnOnce()) -> Redlock {
    let user = Arc::new(Mutex::new("first"));
    let provided = user.clone();
    let builder = support::builder().masters([url]).credentials(move |_| {
        let login = Credentials::new("S3CRET").username(*provided.lock().unwrap());
        std::future::ready(Ok::<_, String>(login.expires_in(SECOND / 5)))
    });
    let redlock = connect(patient(builder)).await;
    before_the_change();
    *user.lock().unwrap() = "second";
    redlock
}

/// Redis 7.2 and later may not answer it, and each later command would get the next one's reply.
#[tokio::test]
async fn a_login_that_is_refused_is_never_sent_on_a_connection_in_use() {
    let server = Server::start().await;
    set_password(&server, "first", "S3CRET").await;
    let _redlock = changing_user(server.url(), || ()).await;
    eventually("the login is refused", async || {
        let refusals = format!("{:?}", server.ask::<redis::Value>("ACL LOG").await);
        assert!(!refusals.contains("user=first"), "{refusals}");
        refusals.contains("second")
    })
    .await;
}

#[tokio::test]
async fn a_connection_that_refuses_a_tried_login_is_replaced() {
    let (old, new) = tokio::join!(Server::start(), Server::start());
    set_password(&old, "first", "S3CRET").await;
    set_password(&new, "second", "S3CRET").await;
    let proxy = Proxy::in_front_of(old.addr()).await;
    let _redlock = changing_user(proxy.url(), || proxy.lead_to(new.addr())).await;
    eventually("the old server has no client", async || {
        !old.ask::<String>("CLIENT LIST")
            .await
            .contains("user=first")
    })
    .await;
}

#[tokio::test]
async fn a_provider_that_fails_or_hangs_is_named_and_retried() {
    let server = Server::start().await;
    set_password(&server, "app", "S3CRET").await;
    let phase = Arc::new(AtomicUsize::new(0));
    let seen = phase.clone();
    let builder = support::builder()
        .masters([url(&server)])
        .credentials(move |_| {
            let phase = seen.load(SeqCst);
            async move {
                match phase {
                    0 => Err("vault is sealed"),
                    1 => std::future::pending().await,
                    _ => Ok(Credentials::new("S3CRET")),
                }
            }
        });
    let redlock = cold(builder.connect_timeout(SECOND / 5));
    for cause in ["vault is sealed", "no answer within 1s"] {
        until_health(&redlock, |states| {
            matches!(states.masters()[0].fault, Some(Fault::Credentials { .. }))
                && states.to_string().contains(cause)
        })
        .await;
        phase.fetch_add(1, SeqCst);
    }
    until_all_vote(&redlock).await;
    // A reconnect uses the cached login.
    phase.store(0, SeqCst);
    server.run("CLIENT KILL USER app").await;
    until_all_vote(&redlock).await;
}

#[tokio::test]
async fn each_sentinel_primary_and_cluster_node_gets_its_own_login() {
    let shards = Shards::start(1, 0).await;
    let primary = Server::start().await;
    let sentinel = watching(primary.addr().port(), &["--requirepass", "watcher"]).await;
    for server in [&primary, &shards.nodes[0]] {
        server
            .run(&format!("CONFIG SET requirepass {}", server.addr()))
            .await;
    }
    let file = primary.dir().join("password");
    std::fs::write(&file, "watcher").unwrap();
    let builder = support::builder()
        .cluster(shards.urls(), 2)
        .credentials(async |server| {
            Ok::<_, String>(if server.is_sentinel {
                Credentials::from_url()
            } else {
                Credentials::new(format!("{}:{}", server.host, server.port))
            })
        });
    let with_sentinel = |url| {
        builder
            .clone()
            .sentinel(format!("redis://{GROUP}"), [url])
            .quorum(3)
    };
    connect(with_sentinel(sentinel.url())).await;
    let bare = with_sentinel(format!("redis://{}", sentinel.addr()));
    until_unhealthy(&cold(bare.clone()), &["needs a password"]).await;
    connect(bare.sentinel_password_file(file)).await;
}
