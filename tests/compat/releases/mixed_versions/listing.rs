//! One version lists and unlocks the locks of another.

use super::*;

#[tokio::test]
async fn either_version_lists_and_unlocks_the_holders_of_the_other_whose_labels_have_colons() {
    for versions in BOTH_WAYS {
        for order in ["lock", "fence", "share", "permit"] {
            let (_fleet, [mut holder, mut operator]) = start_both(versions).await;
            holder.does(order).await;
            let owners: Vec<String> = operator.answers("owners").await;
            assert_eq!(owners, [format!("[::1]:client-{}", versions[0])], "{order}");
            assert_eq!(operator.answers::<usize>("unlock").await, 1, "{order}");
            let owners: Vec<String> = operator.answers("owners").await;
            assert!(owners.is_empty(), "{order}: {owners:?}");
        }
    }
}

#[tokio::test]
async fn the_token_of_a_released_leader_is_recognised() {
    let fleet = Fleet::start(3).await;
    let mut leader = Client::start(RELEASED, &fleet);
    assert!(leader.answers::<bool>("lead").await);
    let locks = fleet.client().await.list("").await.unwrap();
    assert!(locks[0].holders[0].is_leader());
}

#[tokio::test]
async fn the_release_reads_the_label_of_a_current_leader_unchanged() {
    let (_fleet, [mut leader, mut follower]) = start_both([CURRENT, RELEASED]).await;
    assert!(leader.answers::<bool>("lead").await);
    let owners: Vec<String> = follower.answers("owners").await;
    assert_eq!(owners, ["[::1]:client-current"]);
}

#[tokio::test]
async fn the_release_respects_lists_and_unlocks_a_client_without_a_label() {
    let program = std::env::current_exe().unwrap();
    let program = program.file_name().unwrap().to_str().unwrap();
    let fleet = Fleet::start(3).await;
    let redlock = fleet.client().await;
    let mut released = Client::start(RELEASED, &fleet);
    let mut expect_holder = async |label: &str| {
        assert_eq!(released.does("try").await, None);
        assert_eq!(released.answers::<Vec<String>>("owners").await, [label]);
        assert_eq!(released.answers::<usize>("unlock").await, 1);
    };
    let request = || redlock.lock(RESOURCE).ttl(LONG_TTL);
    let _plain = fleet.hold(request()).await;
    expect_holder(program).await;
    let _labelled = fleet.hold(request().owner("request:7")).await;
    expect_holder("request:7").await;
    let election = redlock.election(RESOURCE).ttl(LONG_TTL);
    let leadership = election.campaign().await.unwrap();
    fleet.until_held(&leadership.lease()).await;
    expect_holder(program).await;
}
