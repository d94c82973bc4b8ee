//! Another server that takes a master's place at its address may lack the master's locks. It has
//! no vote for the quarantine, however long it has been up (S13).

use futures::future::join_all;

use super::*;
use crate::support::client::connect;
use crate::support::fleet::Fleet;
use crate::support::proxy::Proxy;
use crate::support::server::DURABLE;

pub(super) async fn until_age_restarts(redlock: &Redlock, changed: Instant) {
    until_health(redlock, |states| {
        let age = states.masters()[0].age;
        age.is_some_and(|age| age <= changed.elapsed())
    })
    .await;
}

#[tokio::test]
async fn s13_another_server_at_a_known_address_is_in_quarantine_even_if_it_syncs_always() {
    let replace = async |args| {
        let mut fleet = Fleet::start_with(2, args).await;
        let proxy = Proxy::in_front_of(fleet[0].addr()).await;
        let redlock = connect(short_quarantine([proxy.url()])).await;
        grow_up(&fleet[1]).await;
        fleet[0].kill();
        let replaced = Instant::now();
        proxy.move_to(fleet[1].addr());
        assert_pauses(&redlock, replaced).await;
    };
    join_all([&[], DURABLE].map(replace)).await;
}

/// Both sync always. What the replica has it keeps at a restart, and that may be less than
/// its master had.
#[tokio::test]
async fn s13_a_replica_that_restarts_as_a_master_is_not_taken_for_its_master() {
    let mut fleet = Fleet::start_with(2, DURABLE).await;
    fleet[0].mark_data("").await;
    let proxy = Proxy::in_front_of(fleet[0].addr()).await;
    let redlock = connect(long_quarantine([proxy.url()])).await;
    fleet[1].follow(&fleet[0]).await;
    eventually("the replica has no mark", async || {
        fleet[1].keys().await == [b"{ledger-0}:since"]
    })
    .await;
    fleet[0].kill();
    fleet[1].restart().await;
    proxy.move_to(fleet[1].addr());
    assert!(!verdict(&redlock).await.votes());
}

#[tokio::test]
async fn s13_a_restart_that_a_proxy_of_the_protocol_hides_is_noticed_some_time() {
    let fleet = Fleet::start(2).await;
    let proxy = Proxy::in_front_of(fleet[0].addr()).await;
    let redlock = cold(long_quarantine([proxy.url()]));
    until_aged(&redlock, SECOND).await;
    let slipped = Instant::now();
    proxy.slip_to(fleet[1].addr());
    until_age_restarts(&redlock, slipped).await;
    let cause = verdict(&redlock).await.last_error.unwrap();
    assert_contains!(cause, "not the same any more");
}
