//! No remedy for a `rediss://` URL leads to `redis://`, which sends the password in the clear.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::support::authority::Authority;
use crate::support::client;
use crate::support::server::Server;
use crate::{NO_CLIENTS, fault, trusting};

#[track_caller]
fn assert_keeps_tls(message: &str, expected: &str) {
    assert!(!message.contains("redis://"), "{message}");
    assert_contains!(message, expected);
}

/// The fault of a peer that answers each handshake with this text, and closes the connection.
async fn fault_of_answer(answer: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("rediss://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            tokio::spawn(async move {
                client.read_buf(&mut Vec::with_capacity(1 << 16)).await?;
                client.write_all(answer.as_bytes()).await
            });
        }
    });
    fault(support::builder().masters([url])).await
}

#[cfg(feature = "tls-rustls")]
#[tokio::test]
async fn a_server_at_maxclients_is_named() {
    let server = Server::start().await;
    let authority = Authority::new();
    let url = authority.serve(&server, "here", &NO_CLIENTS).await;
    let _only_client = server.connection().await;
    server.run("CONFIG SET maxclients 1").await;
    let builder = support::builder().redis_clients([trusting(&url, &authority)]);
    assert_keeps_tls(&fault(builder).await, "maxclients");
}

#[cfg(feature = "tls-rustls")]
#[tokio::test]
async fn a_proxy_whose_server_is_down_is_named() {
    assert_keeps_tls(&fault_of_answer("").await, "a proxy whose server is down");
}

#[tokio::test]
async fn an_answer_in_plain_text_is_no_reason_to_drop_tls() {
    let fault = fault_of_answer("-ERR max number of clients reached\r\n").await;
    assert_keeps_tls(&fault, "its TLS port");
}

#[tokio::test]
async fn a_stalled_server_is_named() {
    let mut server = Server::start().await;
    let url = Authority::new().serve(&server, "here", &NO_CLIENTS).await;
    server.stop();
    let redlock = client::cold(support::builder().masters([url]));
    let error = redlock.lock("a").try_once().await.unwrap_err();
    assert_keeps_tls(&error.to_string(), "stalled");
}

#[tokio::test]
async fn a_missing_password_is_added_to_the_same_url() {
    let server = Server::start_with(&["--requirepass", "secret"]).await;
    let authority = Authority::new();
    let url = authority.serve(&server, "here", &NO_CLIENTS).await;
    for url in [url.replace("://", "://user@"), url] {
        let builder = support::builder().redis_clients([trusting(&url, &authority)]);
        assert_keeps_tls(&fault(builder).await, ":password@");
    }
}

#[test]
fn the_example_for_a_malformed_url_has_tls_too() {
    for url in [
        "rediss://h?db=3",
        "REDISS://h?password=secret",
        "valkeys://h?addr=g:1",
        "rediss://a,b",
        "rediss://h:99999",
        "rediss://::1:6379",
        "rediss+sentinel://h",
        "rediss://redis://h",
    ] {
        let error = support::builder()
            .masters([url])
            .build()
            .expect_err(url)
            .to_string();
        let (_, reason) = error.split_once("can't be used").expect(&error);
        assert_keeps_tls(reason, "rediss://");
    }
}
