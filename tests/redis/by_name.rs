//! Locks by name on a real server.

use std::time::{Duration, Instant};

use redquorum::NamedLocks;

use crate::support::server::Server;
use crate::support::wait::eventually;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropping_it_lets_its_locks_expire_and_then_closes_its_connections() {
    let ttl = Duration::from_secs(5);
    let server = Server::start().await;
    let locks = NamedLocks::new(&server.builder().connect().await.unwrap());
    let began = Instant::now();
    locks.acquire("a", ttl).await.unwrap();
    assert!(!server.client_ids().await.is_empty());
    drop(locks);
    eventually("the key is gone", async || server.get("a").await.is_none()).await;
    // The server's clock may differ a little from ours.
    assert!(began.elapsed() > ttl * 9 / 10, "the lock was released");
    eventually("the connections are closed", async || {
        server.client_ids().await.is_empty()
    })
    .await;
}
