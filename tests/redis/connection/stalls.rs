//! A connection to a server that stalls is kept (P5), and one that died silently is replaced (P2).

use tokio::time::sleep;

use crate::support::client::{self, connect, until_all_vote};
use crate::support::fleet::Fleet;
use crate::support::proxy::Proxy;
use crate::support::server::Server;
use crate::support::shards::{DEFAULTS, Shards};
use crate::support::time::SECOND;
use crate::support::wait::{LIMIT, LONG_TTL, eventually};
use crate::support::{builder, inspect};

#[tokio::test]
async fn p5_a_stalled_connection_is_kept_while_the_server_refuses_new_ones() {
    let server = Server::start().await;
    let redlock = connect(server.builder().ttl(LONG_TTL)).await;
    let guard = redlock.lock("a").await.unwrap();
    let operator = server.connection().await;
    let run = async |line: &str| -> String {
        let mut command = redis::Cmd::new();
        command.arg(Vec::from_iter(line.split(' ')));
        command.query_async(&mut operator.clone()).await.unwrap()
    };
    run("CONFIG SET maxclients 1").await;
    run("CLIENT PAUSE 600000 WRITE").await;
    let (second, ()) = tokio::join!(redlock.lock("b"), async {
        eventually("two trials are refused", async || {
            let refused = inspect::info_field(&run("INFO stats").await, "rejected_connections");
            refused.unwrap().parse::<u32>().unwrap() >= 2
        })
        .await;
        run("CLIENT UNPAUSE").await;
    });
    second.unwrap().release().await.unwrap();
    guard.release().await.unwrap();
}

#[tokio::test]
async fn p5_a_cluster_node_that_stalls_keeps_its_connection() {
    let mut shards = Shards::start_with(3, 0, DEFAULTS).await;
    let redlock = connect(builder().cluster(shards.urls(), 3)).await;
    shards.nodes[0].stop();
    eventually("the node is silent", async || {
        redlock.masters().await.voting() == 2
    })
    .await;
    // The periodic probe is overdue too by then.
    sleep(SECOND * 3 / 2).await;
    shards.nodes[0].cont();
    until_all_vote(&redlock).await;
    for master in redlock.masters().await.masters() {
        assert_eq!(master.last_error, None);
    }
}

/// The timeout leaves a busy machine time for the new connections, if they are made in time.
#[tokio::test]
async fn p2_a_single_attempt_replaces_connections_that_died_silently() {
    for masters in [1, 3] {
        let fleet = Fleet::start(masters).await;
        let proxies = fleet.proxies().await;
        let builder = crate::support::builder().masters(proxies.iter().map(Proxy::url));
        let redlock = client::connect(builder.ttl(LONG_TTL).master_timeout(LIMIT / 2)).await;
        proxies.iter().for_each(Proxy::half_open);
        let guard = redlock.lock("a").try_once().await.unwrap();
        guard.release().await.unwrap();
    }
}
