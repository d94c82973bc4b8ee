//! Which keys outlive their lease, and by how much (S22).

use redquorum::Guard;

use super::*;
use crate::support::client::connect;
use crate::support::fleet::Fleet;
use crate::support::kind::Kind;

const DEFAULT_TTL: Duration = Duration::from_secs(10);

/// Asserts by how much the key outlives the lease: as it is acquired, and after an extension.
async fn assert_margin(server: &Server, guard: &Guard, margin: Duration) {
    for _ in 0..2 {
        let asked = Instant::now();
        let lease = guard.remaining();
        let life = inspect::ask(&server.url(), redis::cmd("PTTL").arg(guard.resource())).await;
        let life = Duration::from_millis(life);
        let expected = (lease + margin).saturating_sub(asked.elapsed())..=DEFAULT_TTL + margin;
        assert!(expected.contains(&life), "{guard:?}: {life:?}");
        guard.extend(DEFAULT_TTL).await.unwrap();
    }
}

#[tokio::test]
async fn s22_only_keys_of_auto_extended_locks_on_a_master_with_replicas_outlive_their_lease() {
    let fleet = Fleet::start(3).await;
    fleet[2].follow(&fleet[0]).await;
    for (server, overlap) in [(&fleet[0], OVERLAP), (&fleet[1], Duration::ZERO)] {
        let redlock = connect(Redlock::builder().masters([server.url()])).await;
        let with_builder_ttl = Redlock::builder().masters([server.url()]).ttl(DEFAULT_TTL);
        let with_builder_ttl = connect(with_builder_ttl).await;
        let extended = || redlock.lock("a").auto_extend();
        for (request, margin) in [
            (redlock.lock("a"), overlap),
            (with_builder_ttl.lock("a"), overlap),
            (redlock.lock("a").ttl(DEFAULT_TTL), Duration::ZERO),
            (extended().survive_failover(false), Duration::ZERO),
            (extended().survive_failover(true).ttl(DEFAULT_TTL), overlap),
        ] {
            let guard = request.await.unwrap();
            assert_margin(server, &guard, margin).await;
            guard.release().await.unwrap();
        }
        // The keys of these last for the minimum hold or the life of the ticket.
        let kinds = Kind::all_but(&[Kind::MinHold, Kind::Resume]);
        for kind in kinds.filter(|kind| kind.has_guard()) {
            let call = || kind.call(&redlock, "a").auto_extend();
            for (call, margin) in [(call(), overlap), (call().ttl(DEFAULT_TTL), Duration::ZERO)] {
                let held = call.acquire(LIMIT).await.unwrap();
                assert_margin(server, &held.guards()[0], margin).await;
                held.release().await.unwrap();
                assert!(!server.keys().await.contains(&kind.key("a").into()));
            }
        }
    }
}
