//! Which keys outlive their lease, and by how much (S22).

use std::time::Duration;

use redquorum::{Guard, Redlock, Request};

use crate::admitted::{OVERLAP, SECOND};
use crate::support::inspect;
use crate::support::server::Server;
use crate::support::wait::eventually;

const DEFAULT_TTL: Duration = Duration::from_secs(10);

type Configure = fn(Request) -> Request;

/// Asserts by how much the key outlives the lease: as it is acquired, and after an extension. Then releases it.
async fn assert_margin(server: &Server, guard: Guard, margin: Duration) {
    for _ in 0..2 {
        let before = guard.remaining();
        let mut pttl = redis::cmd("PTTL");
        let life: u64 = inspect::ask(&server.url(), pttl.arg(guard.resource())).await;
        let life = Duration::from_millis(life);
        let least = guard.remaining().min(before) + margin;
        assert!(
            (least..=DEFAULT_TTL + margin).contains(&life),
            "{guard:?}: {life:?}"
        );
        guard.extend(DEFAULT_TTL).await.unwrap();
    }
    let key = guard.resource().to_vec();
    guard.release().await.unwrap();
    assert!(!server.keys().await.contains(&key));
}

#[tokio::test]
async fn s22_only_keys_of_auto_extended_locks_on_a_master_with_replicas_outlive_their_lease() {
    let (primary, alone) = (Server::start().await, Server::start().await);
    let port = primary.addr().port().to_string();
    let _replica = Server::start_with(&["--replicaof", "127.0.0.1", &port]).await;
    eventually("it has a replica", 10 * SECOND, async || {
        primary
            .ask::<String>("INFO replication")
            .await
            .contains("connected_slaves:1")
    })
    .await;
    let cases: [(Configure, bool); 5] = [
        (|request| request.auto_extend(), true),
        (|request| request, false),
        (|request| request.auto_extend().ttl(DEFAULT_TTL), false),
        (
            |request| request.auto_extend().survive_failover(false),
            false,
        ),
        (
            |request| {
                request
                    .auto_extend()
                    .survive_failover(true)
                    .ttl(DEFAULT_TTL)
            },
            true,
        ),
    ];
    for (server, overlap) in [(&primary, OVERLAP), (&alone, Duration::ZERO)] {
        let redlock = Redlock::builder().masters([server.url()]).build().unwrap();
        for (configure, outlives) in cases {
            let (request, margin) = (
                || configure(redlock.lock("a")),
                overlap * u32::from(outlives),
            );
            assert_margin(server, request().await.unwrap(), margin).await;
            assert_margin(server, request().fenced().await.unwrap().into(), margin).await;
            assert_margin(server, request().shared().await.unwrap(), margin).await;
            assert_margin(server, request().one_of(2).await.unwrap().into(), margin).await;
        }
    }
}
