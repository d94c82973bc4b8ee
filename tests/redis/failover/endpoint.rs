//! A fixed address, and a primary that stays up but refuses writes.

use futures::future::join_all;
use redquorum::{Redlock, Wait};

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
