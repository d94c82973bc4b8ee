//! Waiters are served in the order of their arrival, unless they are gone.

use redquorum::{Redlock, Retry, Wait};
use redquorum_test_support::kind::Kind::{self, OneOf, Shared};
use tokio::time::{sleep, timeout};

use super::{
    ROUND_TRIP, Room, SETTLE, connect, five_masters, hold, longest, queue, served_within, ten_turns,
};
use crate::engine::clock::ms;
use crate::engine::world::World;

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
        // A permit is reserved for each of them in turn.
        let limit = if room.kind == OneOf { 2_000 } else { 1_250 };
        served_within(ms(limit) + room.hand_over(), waiter).await;
    });
}

#[test]
fn p3_short_pauses_do_not_overtake_a_waiter() {
    let busy = async |redlock: Redlock, _task| {
        let retry = Retry::default().attempts(1000).base(ms(20)).cap(ms(20));
        loop {
            let _lock = redlock.lock("a").retry(retry).await.unwrap();
            sleep(ms(1)).await;
        }
    };
    let waits = [1, 2, 64].map(|tasks| longest(five_masters(2), tasks, ten_turns, busy, |_| {}));
    assert!(
        waits.iter().all(|wait| *wait <= ms(10) + 8 * ROUND_TRIP),
        "{waits:?}"
    );
}
