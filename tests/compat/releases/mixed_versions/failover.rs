//! One version reads the mark of a switchover that another has proved.

use super::*;
use crate::support::proxy::Proxy;
use crate::support::wait::eventually;

#[tokio::test]
async fn s27_a_switchover_that_one_version_has_proved_ends_the_quarantine_of_the_other() {
    tokio::join!(
        switch_over(RELEASED, CURRENT),
        switch_over(CURRENT, RELEASED)
    );
}

async fn switch_over(writer: &str, reader: &str) {
    let old = Server::start().await;
    let port = old.addr().port().to_string();
    let new = Server::start_with(&["--replicaof", "127.0.0.1", &port]).await;
    until_replication(&new, "master_link_status", "up").await;
    let endpoint = Proxy::in_front_of(old.addr()).await;
    let mut witness = Client::with_quarantine(writer, endpoint.url(), DEFAULT_TTL);
    witness.does("lock").await.unwrap();
    witness.does("release").await;

    let (seconds, _): (u64, u64) = old.ask("TIME").await;
    old.run("FAILOVER").await;
    until_replication(&new, "role", "master").await;
    endpoint.lead_to(new.addr());
    witness.does("lock").await.unwrap();
    witness.does("release").await;

    let id = info(&new, "replication", "master_replid").await;
    let mark = format!("{{switchover-{id}}}:since");
    let since: Option<u64> = new.ask(&format!("GET {mark}")).await;
    let since = Duration::from_micros(since.unwrap_or_else(|| panic!("{writer} left no mark")));
    assert!(since.as_secs() < seconds, "{writer}: {since:?}");
    assert_reads_mark(reader, endpoint.url(), &new, &mark).await;
}

async fn until_replication(server: &Server, field: &str, value: &str) {
    eventually(&format!("{field} is {value}"), async || {
        let found = inspect::info(&server.url(), "replication", field).await;
        found.as_deref() == Some(value)
    })
    .await;
}
