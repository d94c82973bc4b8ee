//! Adding, removing and replacing a master under running clients, one change at a time.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures::future::join_all;
use redquorum::{LockError, Redlock};

use crate::support::fleet::Fleet;
use crate::support::wait::eventually;
use crate::support::{self, inspect};

const LIMIT: Duration = Duration::from_secs(60);

/// Wanted by all clients all the time.
const BUSY: &str = "busy";
/// Acquired only before the first change and after the last.
const IDLE: &str = "idle";

fn client(fleet: &Fleet, list: &[usize]) -> Redlock {
    let urls = list.iter().map(|master| fleet[*master].url());
    support::builder()
        .masters(urls)
        .ttl(LIMIT)
        .wait(LIMIT)
        .build()
        .unwrap()
}

/// Rolls each list out to three busy clients in turn, and then stops the master that it dropped.
async fn roll_out(lists: &[&[usize]]) {
    let mut fleet = Fleet::start(5).await;
    let clients = [(); 3].map(|()| RefCell::new(client(&fleet, lists[0])));
    let grants = [(); 3].map(|()| Cell::new(0));
    let (is_held, last_token, is_over) = (Cell::new(false), Cell::new(0), Cell::new(false));
    let work = async |number: usize| {
        while !is_over.get() {
            let redlock = clients[number].borrow().clone();
            let guard = redlock.lock(BUSY).fenced().await.unwrap();
            assert!(!is_held.replace(true), "two holders");
            assert!(last_token.replace(guard.fencing_token()) < guard.fencing_token());
            tokio::time::sleep(Duration::from_millis(2)).await;
            is_held.set(false);
            guard.release().await.unwrap();
            grants[number].update(|grants| grants + 1);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let operate = async {
        for change in lists.windows(2) {
            for running in &clients {
                running.replace(client(&fleet, change[1]));
                let before = grants.clone();
                eventually("every client has had the lock again", LIMIT, async || {
                    grants
                        .iter()
                        .zip(&before)
                        .all(|(now, before)| now.get() >= before.get() + 5)
                })
                .await;
            }
            for removed in change[0]
                .iter()
                .filter(|master| !change[1].contains(master))
            {
                fleet[*removed].kill();
            }
        }
        is_over.set(true);
    };
    tokio::join!(join_all((0..clients.len()).map(&work)), operate);
}

#[tokio::test]
async fn masters_are_added_under_running_clients() {
    roll_out(&[&[0, 1, 2], &[0, 1, 2, 3], &[0, 1, 2, 3, 4]]).await;
}

#[tokio::test]
async fn masters_are_removed_under_running_clients() {
    roll_out(&[&[0, 1, 2, 3, 4], &[1, 2, 3, 4], &[1, 2, 4]]).await;
}

#[tokio::test]
async fn a_lock_on_a_bare_quorum_excludes_the_next_list_but_not_the_one_after() {
    let mut fleet = Fleet::start(5).await;
    for master in [0, 1] {
        inspect::ask::<()>(
            &fleet[master].url(),
            redis::cmd("SET").arg(IDLE).arg(&["holder", "PX", "600000"]),
        )
        .await;
    }
    for list in [&[0, 1, 2][..], &[0, 1, 2, 3], &[1, 2]] {
        let refused = client(&fleet, list).lock(IDLE).try_once().await;
        assert!(matches!(refused, Err(LockError::Taken { .. })), "{list:?}");
    }
    fleet[0].kill();
    let second = client(&fleet, &[1, 2, 3]).lock(IDLE).await.unwrap();
    second.release().await.unwrap();
}

/// Acquires a fencing token while the `absent` masters refuse, as if they were cut off.
async fn token(fleet: &Fleet, list: &[usize], absent: &[usize]) -> u64 {
    for master in absent {
        inspect::ask::<()>(
            &fleet[*master].url(),
            redis::cmd("SET").arg(IDLE).arg(&["other", "PX", "600000"]),
        )
        .await;
    }
    let redlock = client(fleet, list);
    let guard = redlock.lock(IDLE).fenced().await.unwrap();
    let token = guard.fencing_token();
    guard.release().await.unwrap();
    redlock.settled().await;
    for master in absent {
        inspect::ask::<()>(&fleet[*master].url(), redis::cmd("DEL").arg(IDLE)).await;
    }
    token
}

#[tokio::test]
async fn s16_an_idle_resource_needs_its_counters_refreshed_between_two_removals() {
    let (five, four, three) = ([0, 1, 2, 3, 4], [0, 1, 2, 3], [0, 1, 2]);
    for refresh in ["none", "acquire", "restart"] {
        let mut fleet = Fleet::start(5).await;
        token(&fleet, &five, &[3, 4]).await;
        let before = token(&fleet, &five, &[0, 1]).await;
        if refresh == "acquire" {
            token(&fleet, &four, &[0]).await;
        } else if refresh == "restart" {
            for master in four {
                fleet[master].kill();
                fleet[master].restart().await;
            }
        }
        let after = token(&fleet, &three, &[2]).await;
        assert_eq!(
            after > before,
            refresh != "none",
            "{refresh}: {before}, {after}"
        );
    }
}
