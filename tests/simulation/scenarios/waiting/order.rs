//! Waiters are served in the order of their arrival, unless they are gone.

use redquorum::{Redlock, Wait};
use redquorum_test_support::kind::Kind::{self, Shared};
use tokio::time::{sleep, timeout};

use super::{
    ROUND_TRIP, Room, SETTLE, connect, hold, play, queue, queue_plain, run_everywhere,
    served_within,
};
use crate::engine::clock::ms;
use crate::engine::world::World;
use crate::workload::setting::DEFAULT_TTL;

/// A job runs only once, and a minimum hold outlasts its release.
fn takes_turns(kind: Kind) -> bool {
    !kind.is_once() && kind != Kind::MinHold
}

async fn assert_served_in_order(world: &World, room: Room, clients: &[Redlock]) {
    let mut held = hold(room.rival(&connect(world).await)).await;
    let mut waiters = Vec::new();
    for (position, redlock) in clients.iter().enumerate() {
        waiters.push(queue([Room::call, Room::rival][position % 2](room, redlock)).await);
    }
    waiters.remove(2).abort();
    for waiter in waiters {
        sleep(SETTLE).await;
        drop(held);
        held = served_within(room.hand_over(), waiter).await;
    }
    drop(held);
    sleep(SETTLE).await;
    assert!(!world.masters[0].has_queue());
}

#[test]
fn processes_are_served_in_order_and_cancelled_ones_are_skipped() {
    Room::play(takes_turns, async |world, room| {
        let clients = futures::future::join_all((0..5).map(|_| connect(world))).await;
        assert_served_in_order(world, room, &clients).await;
    });
}

#[test]
fn tasks_are_served_in_order_and_cancelled_ones_are_skipped() {
    Room::play(takes_turns, async |world, room| {
        assert_served_in_order(world, room, &vec![connect(world).await; 6]).await;
    });
}

/// Three waiters are still subscribed, but nobody polls their requests.
#[test]
fn s19_silent_waiters_lose_their_places_together() {
    // A section has a task of its own, and a silent `SomeOf` holds the turnstile for a TTL.
    let can_be_silent = |kind: Kind| kind.has_guard() && kind != Kind::SomeOf;
    Room::play(can_be_silent, async |world, room| {
        // A reader stays, so no release wakes anybody.
        let is_reader = room.kind == Shared;
        let holder = if is_reader { Room::call } else { Room::rival };
        let held = hold(holder(room, &connect(world).await)).await;
        let mut silent = Vec::new();
        for _ in 0..3 {
            let mut request = room.rival(&connect(world).await).acquire(Wait::Forever);
            timeout(SETTLE, &mut request).await.unwrap_err();
            silent.push(request);
        }
        let waiter = queue(room.call(&connect(world).await)).await;
        let _reader = is_reader.then_some(held);
        // A poll, and then the time in which a process that is 300 ms away can react.
        served_within(ms(1_400) + room.hand_over(), waiter).await;
    });
}

/// Nobody has told that holder of the first waiter. The next one that joins does.
#[test]
fn p3_a_holder_that_came_between_wakes_the_first_waiter() {
    play(1, async |world| {
        // A holder whose lock is extended would notice the deletion, and wake the waiter itself.
        let expiring = connect(world).await.lock("a").ttl(DEFAULT_TTL);
        let _deleted = expiring.await.unwrap();
        let first = queue_plain(world).await;
        run_everywhere(world, "DEL a");
        let between = connect(world).await.lock("a").try_once().await.unwrap();
        let last = queue_plain(world).await;
        drop(between);
        served_within(2 * ROUND_TRIP, first).await;
        served_within(2 * ROUND_TRIP, last).await;
    });
}
