//! A fixed address, and a primary that stays up although the address has left it.

use std::future::pending;
use std::net::SocketAddr;

use futures::future::join_all;
use redquorum::{Redlock, Wait};
use tokio::io::{AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::AbortOnDropHandle;

use crate::support::client;
use crate::support::proxy::Proxy;
use crate::support::server::Server;
use crate::support::wait::eventually;

const REFUSALS: [&str; 5] = ["MISCONF", "OOM", "NOREPLICAS", "NOPERM", "BUSY"];

/// Makes the server answer writes with this error, and waits until the client has met it.
async fn refuse_writes(server: &Server, error: &str, redlock: &Redlock) {
    match error {
        "MISCONF" => {
            std::fs::create_dir_all(server.dir().join("dump.rdb/taken")).unwrap();
            server.run("CONFIG SET save 1_0").await;
        }
        "OOM" => server.run("CONFIG SET maxmemory 1").await,
        "NOREPLICAS" => server.run("CONFIG SET min-replicas-to-write 2").await,
        "NOPERM" => server.run("ACL SETUSER default -@write").await,
        "BUSY" => {
            server.run("CONFIG SET lua-time-limit 1").await;
            let mut connection = server.connection().await;
            let endless = redis::cmd("EVAL").arg("while true do end").arg(0).take();
            tokio::spawn(async move { endless.exec_async(&mut connection).await });
        }
        _ => unreachable!("{error}"),
    }
    until_refused(redlock, error).await;
}

async fn until_refused(redlock: &Redlock, cause: &str) {
    eventually(cause, async || {
        let result = redlock.lock("refused").wait(Wait::No).await;
        result.is_err_and(|error| error.to_string().contains(cause))
    })
    .await;
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Successor {
    Replica,
    Unrelated,
    /// Neither server allows `INFO`.
    Unidentified,
}

async fn assert_follows(error: &str, successor: Successor) {
    let old = Server::start().await;
    let new = Server::start().await;
    match successor {
        Successor::Replica => new.follow(&old).await,
        Successor::Unrelated => {}
        Successor::Unidentified => {
            old.run("ACL SETUSER default -info").await;
            new.run("ACL SETUSER default -info").await;
        }
    }
    let address = Proxy::in_front_of(old.addr()).await;
    let builder = Redlock::builder().masters([address.url()]);
    let redlock = client::connect(builder.restart_quarantine(false)).await;
    refuse_writes(&old, error, &redlock).await;
    new.run("REPLICAOF NO ONE").await;
    address.lead_to(new.addr());
    eventually(&format!("{error}, {successor:?}: a lock"), async || {
        redlock.lock("a").wait(Wait::No).await.is_ok()
    })
    .await;
    // The library's thread has met no refusal, and would extend locks on the wrong server.
    eventually(&format!("{error}, {successor:?}: all follow"), async || {
        let clients: String = new.ask("CLIENT LIST").await;
        clients.matches(" sub=1 ").count() == 2
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_follows_the_address_from_a_refusing_primary_to_its_replica() {
    join_all(REFUSALS.map(|error| assert_follows(error, Successor::Replica))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_follows_the_address_from_a_refusing_server_to_any_other() {
    tokio::join!(
        assert_follows("OOM", Successor::Unrelated),
        assert_follows("NOREPLICAS", Successor::Unrelated),
        assert_follows("OOM", Successor::Unidentified),
    );
}

/// Without `INFO`, each new connection would cost a quarantine.
#[tokio::test]
async fn a_refusing_server_keeps_its_connection_while_the_address_leads_to_it() {
    join_all(["+info", "-info"].map(async |rule| {
        let server = Server::start().await;
        server.run(&format!("ACL SETUSER default {rule}")).await;
        let address = Proxy::in_front_of(server.addr()).await;
        let builder = Redlock::builder().masters([address.url()]);
        let redlock = client::connect(builder.restart_quarantine(false)).await;
        let before = address.connections();
        refuse_writes(&server, "OOM", &redlock).await;
        eventually("the address was checked twice", async || {
            until_refused(&redlock, "OOM").await;
            address.connections() >= before + 2
        })
        .await;
        assert_eq!(redlock.masters().await.masters()[0].last_error, None);
    }))
    .await;
}

#[tokio::test]
async fn a_quarantine_does_not_hide_that_the_new_primary_lacks_replicas() {
    let old = Server::start().await;
    let new = Server::start_with(&["--min-replicas-to-write", "2"]).await;
    new.follow(&old).await;
    let address = Proxy::in_front_of(old.addr()).await;
    let start = || client::cold(Redlock::builder().masters([address.url()]));
    let running = start();
    until_refused(&running, "quarantine").await;
    new.run("REPLICAOF NO ONE").await;
    old.follow(&new).await;
    address.lead_to(new.addr());

    let error = start().lock("a").wait(Wait::No).await.unwrap_err();
    let message = error.to_string();
    let master = address.addr().to_string();
    assert_contains!(message, "NOREPLICAS", "min-replicas-to-write", &master);
    until_refused(&running, "NOREPLICAS").await;

    new.run("CONFIG SET min-replicas-to-write 1").await;
    until_refused(&running, "use a longer wait").await;
}

/// The primary hangs, is replaced, and resumes without hearing that its replica has left.
async fn assert_leaves_a_cut_off_primary(replicas: usize) {
    // For a diskless sync, Redis 8 needs a second connection, which the pipe doesn't carry.
    let settings = ["--repl-timeout", "3600", "--repl-diskless-sync", "no"];
    let mut old = Server::start_with(&settings).await;
    let (new, other) = tokio::join!(Server::start(), Server::start());
    let replication = HalfOpenPipe::to(old.addr()).await;
    new.run(&format!("REPLICAOF 127.0.0.1 {}", replication.port))
        .await;
    eventually("the replica has synced", async || {
        let link = new.info("replication", "master_link_status").await;
        link.as_deref() == Some("up")
    })
    .await;
    if replicas == 2 {
        other.follow(&old).await;
    }
    let address = Proxy::in_front_of(old.addr()).await;
    let connect = || client::connect(address.builder());
    let (holder, requester, _idle) = tokio::join!(connect(), connect(), connect());
    let _held = holder.lock("held").auto_extend().await.unwrap();

    let before = address.connections();
    old.stop();
    eventually("a trial waits for the hung server", async || {
        assert!(requester.lock("asked").try_once().await.is_err());
        address.connections() > before
    })
    .await;
    new.run("REPLICAOF NO ONE").await;
    address.lead_to(new.addr());
    old.cont();

    eventually("all clients have left", async || {
        old.client_ids().await.is_empty()
    })
    .await;
    let listed = old.info("replication", "connected_slaves").await;
    assert_eq!(listed, Some(replicas.to_string()));
}

/// Carries one connection, and never tells the server that the client has closed it.
struct HalfOpenPipe {
    port: u16,
    _task: AbortOnDropHandle<()>,
}

impl HalfOpenPipe {
    async fn to(server: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let task = tokio::spawn(async move {
            let (mut client, _) = listener.accept().await.unwrap();
            let mut server = TcpStream::connect(server).await.unwrap();
            let (mut from_client, mut to_client) = client.split();
            let (mut from_server, mut to_server) = server.split();
            tokio::select! {
                _ = copy(&mut from_client, &mut to_server) => {}
                _ = copy(&mut from_server, &mut to_client) => {}
            }
            pending().await
        });
        Self {
            port,
            _task: AbortOnDropHandle::new(task),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s13_clients_leave_a_replaced_primary_that_still_lists_its_replica() {
    join_all([1, 2].map(assert_leaves_a_cut_off_primary)).await;
}

/// The check that follows the loss of the replica still finds the old primary.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s13_a_holder_follows_an_address_that_moves_long_after_the_promotion() {
    let (old, new) = tokio::join!(Server::start(), Server::start());
    new.follow(&old).await;
    let address = Proxy::in_front_of(old.addr()).await;
    let builder = || Redlock::builder().masters([address.url()]);
    let holder = client::connect(builder()).await;
    let guard = holder.lock("held").await.unwrap();

    let before = address.connections();
    new.run("REPLICAOF NO ONE").await;
    eventually("the address was checked three times", async || {
        address.connections() >= before + 3
    })
    .await;
    address.lead_to(new.addr());

    let rival = client::connect(builder()).await;
    let error = rival.lock("held").fail_if_busy().await.unwrap_err();
    assert!(error.is_busy(), "{error}");
    assert!(old.client_ids().await.is_empty());
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s13_a_client_that_starts_after_the_promotion_follows_the_address_on_a_crowded_server() {
    let (old, new) = tokio::join!(Server::start(), Server::start());
    new.follow(&old).await;
    new.run("REPLICAOF NO ONE").await;
    eventually("the replica has left", async || {
        old.info("replication", "connected_slaves").await.as_deref() == Some("0")
    })
    .await;
    let mut idle = Vec::new();
    for number in 0..100 {
        let mut subscriber = TcpStream::connect(old.addr()).await.unwrap();
        let subscribe = format!("SUBSCRIBE other:{number}\r\n");
        subscriber.write_all(subscribe.as_bytes()).await.unwrap();
        idle.push(subscriber);
    }
    let address = Proxy::in_front_of(old.addr()).await;
    let _redlock = client::connect(address.builder()).await;
    address.lead_to(new.addr());
    eventually("both connections have followed", async || {
        let clients: String = new.ask("CLIENT LIST").await;
        clients.matches(" sub=1 ").count() == 2
    })
    .await;
}
