//! Fencing tokens increase, whichever version takes the lock.

use std::cell::{Cell, RefCell};

use futures::future::join_all;

use super::*;

/// Consecutive tokens show that each version continues the stored counter instead of starting from
/// the clock.
#[tokio::test]
async fn s16_both_versions_continue_one_fencing_counter() {
    let fleet = Fleet::start(1).await;
    let mut tokens = Vec::new();
    for version in [RELEASED, CURRENT, RELEASED, CURRENT] {
        let mut client = Client::start(version, &fleet);
        tokens.push(client.does("fence").await.unwrap());
        client.does("release").await;
    }
    assert!(tokens.is_sorted_by(|a, b| a + 1 == *b), "{tokens:?}");
}

#[tokio::test]
async fn on_a_busy_lock_tokens_increase_and_no_version_starves() {
    const GRANTS: usize = 600;
    let fleet = Fleet::start(3).await;
    let is_held = Cell::new(false);
    let tokens = RefCell::new(Vec::new());
    let contend = async |version| {
        let mut client = Client::start(version, &fleet);
        let mut grants = 0;
        while tokens.borrow().len() < GRANTS {
            let token = client.does("fence").await.unwrap();
            assert!(!is_held.replace(true), "two holders");
            tokens.borrow_mut().push(token);
            tokio::time::sleep(Duration::from_millis(5)).await;
            is_held.set(false);
            client.does("release").await;
            grants += 1;
        }
        grants
    };
    let grants: Vec<usize> = join_all([RELEASED, RELEASED, CURRENT, CURRENT].map(contend)).await;
    println!("two released clients, two current ones: {grants:?}");
    assert!(tokens.borrow().is_sorted_by(|a, b| a < b), "{tokens:?}");
    // A starved client gets about one grant in 200.
    assert!(
        grants.iter().all(|grants| *grants >= GRANTS / 50),
        "{grants:?}"
    );
}
