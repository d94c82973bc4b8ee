//! The rollouts of `docs/migrating.md`: workers that use rslock or a hand-written lock are replaced
//! one by one.

mod client;
mod page;
mod workers;

use std::time::Duration;

use redquorum::Fault;

use self::client::Version::{HandWritten, Ported, Prefixed, Rslock};
use self::workers::roll_out;
use crate::support::client::patient;
use crate::support::server::Server;

#[test]
fn the_page_shows_the_code_that_runs_here() {
    let page = include_str!("../../../../docs/migrating.md");
    let call = ".finish_on_loss().hold(";
    assert!(page.contains(call) && include_str!("page.rs").contains(call));
}

#[tokio::test]
async fn the_old_ttl_does_not_lengthen_the_quarantine_of_the_port() {
    let server = Server::start().await;
    let redlock = patient(page::configure(&[server.url()])).build().unwrap();
    let states = redlock.masters().await;
    let Some(Fault::Quarantined { remaining }) = states.masters()[0].fault else {
        panic!("{states}");
    };
    assert!(remaining <= Duration::from_secs(3), "{states}");
}

#[tokio::test]
async fn rslock_is_replaced_without_an_overlap() {
    let outcome = roll_out(3, &[Rslock, Ported]).await;
    assert_eq!((outcome.overlaps, outcome.lost_updates), (0, 0));
}

#[tokio::test]
async fn the_same_rollout_with_a_key_prefix_overlaps() {
    let outcome = roll_out(3, &[Rslock, Prefixed]).await;
    println!("{outcome:?}");
    assert!(outcome.overlaps > 0 && outcome.lost_updates > 0);
}

#[tokio::test]
async fn a_hand_written_lock_is_replaced_without_an_overlap() {
    let outcome = roll_out(1, &[HandWritten, Ported]).await;
    assert_eq!((outcome.overlaps, outcome.lost_updates), (0, 0));
}
