//! One version detaches a lock, and another resumes the ticket.

use futures::future::join_all;

use super::*;

#[tokio::test]
async fn either_version_resumes_the_tickets_of_both_and_only_one_resumer_wins() {
    race_for_tickets("detach").await;
    race_for_tickets("detach for long").await;
}

async fn race_for_tickets(detach: &str) {
    let fleet = Fleet::start(4).await;
    let versions = [RELEASED, CURRENT];
    let mut resumers = versions.map(|version| Client::start(version, &fleet));
    for version in versions {
        let mut holder = Client::start(version, &fleet);
        for racing in [0..1, 1..2].into_iter().chain(vec![0..2; 20]) {
            let fence = holder.does("fence").await.unwrap();
            let ticket: String = holder.answers(detach).await;
            let racers = &mut resumers[racing];
            let tokens = join_all(racers.iter_mut().map(|racer| racer.does(&ticket))).await;
            let won: Vec<_> = tokens.iter().flatten().collect();
            assert_eq!(won, [&fence], "a ticket of {version}");
            let winner = tokens.iter().position(Option::is_some).unwrap();
            racers[winner].does("release").await;
            for resumer in &mut resumers {
                assert_eq!(resumer.does(&ticket).await, None, "a ticket of {version}");
            }
        }
    }
}

/// After a restart, a resumer trusts a long ticket only by the TTL and the number of copies at the
/// start of its UUID.
#[tokio::test]
async fn s26_both_versions_write_a_long_ticket_alike_and_resume_it_without_one_master() {
    for versions in BOTH_WAYS {
        let (mut fleet, [mut first, mut second]) = start_both(versions).await;
        fleet[0].kill();
        let fence = first.does("fence").await;
        let ticket: String = first.answers("detach for long").await;
        let id = ticket.split('.').nth(2).unwrap();
        let [ttl, copies, version] =
            [&id[..10], &id[10..12], &id[12..13]].map(|hex| u64::from_str_radix(hex, 16).unwrap());
        assert_eq!((ttl, copies, version), (12_000_000, 2, 8), "{ticket}");
        for master in fleet.iter().skip(1) {
            assert_eq!(
                master.get(RESOURCE).await,
                Some(format!("{id}-ticket").into())
            );
            let life: u64 = master.ask(&format!("PTTL {RESOURCE}")).await;
            assert!(life > ttl / 2, "{life}");
        }
        assert_eq!(second.does(&ticket).await, fence, "{versions:?}");
    }
}
