use std::sync::Arc;

use futures::FutureExt;
use tokio::time::advance;

use super::*;
use crate::format::token::ClientName;

const VALIDITY: Duration = Duration::from_secs(10);

/// A queue of `N` tasks of one client, with the arrival numbers from 0.
fn queue_of<const N: usize>(access: Access) -> (LocalQueue, [Task; N]) {
    let client = ClientName::fresh();
    let tasks: [Task; N] = std::array::from_fn(|arrival| Task {
        arrival: arrival as u64,
        wake_up: Arc::default(),
        client,
        access,
        heir: None,
    });
    let mut queue = LocalQueue::new(tasks[0].clone(), false);
    for task in &tasks[1..] {
        queue.enter(task);
    }
    (queue, tasks)
}

fn take_wake_up(task: &Task) -> bool {
    task.wake_up.notified().now_or_never().is_some()
}

#[tokio::test(start_paused = true)]
async fn the_earliest_remaining_task_succeeds_the_head() {
    let (mut queue, tasks) = queue_of::<4>(Access::Exclusive);
    assert_eq!(queue.leave(1), Departure::OthersRemain);
    assert_eq!(queue.leave(0), Departure::OthersRemain);
    assert_eq!(
        tasks.each_ref().map(take_wake_up),
        [false, false, true, false]
    );
    assert_eq!(queue.take_turn(2), Ok(Turn::MustJoin));
    assert_eq!(queue.take_turn(2), Ok(Turn::AlreadyHead));
    assert_eq!(queue.take_turn(3), Err(Instant::now() + POLL_INTERVAL));
}

#[test]
fn a_task_that_returns_gets_its_old_position() {
    let (mut queue, [first, _]) = queue_of(Access::Exclusive);
    queue.leave(0);
    queue.enter(&first);
    assert!(queue.is_head(0));
    assert_eq!(queue.waiting.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn p3_local_hand_overs_end_after_the_longest_streak() {
    let (mut queue, [first, second, _]) = queue_of(Access::Exclusive);
    queue.become_holder(&first, VALIDITY);
    assert!(queue.on_wanted(first.client));
    advance(SHORTEST_STREAK).await;
    assert_eq!(queue.choose_successor(&first), Successor::LocalTask);
    queue.leave(0);
    assert_eq!(queue.take_turn(1), Ok(Turn::HandedOver));

    queue.become_holder(&second, VALIDITY);
    advance(Duration::from_millis(1)).await;
    assert_eq!(queue.choose_successor(&second), Successor::WokenByMaster);
    queue.leave(1);
    assert_eq!(queue.take_turn(2), Ok(Turn::MustJoin));
}

#[tokio::test(start_paused = true)]
async fn a_task_on_other_connections_gets_no_local_hand_over() {
    let (mut queue, [holder]) = queue_of(Access::Exclusive);
    queue.become_holder(&holder, VALIDITY);
    queue.enter(&Task {
        arrival: 1,
        client: ClientName::fresh(),
        ..holder.clone()
    });
    assert_eq!(queue.choose_successor(&holder), Successor::WokenByMaster);
}

#[tokio::test(start_paused = true)]
async fn p3_a_process_keeps_its_place_until_a_fair_task_on_other_connections_has_joined() {
    for is_fair in [true, false] {
        let (mut queue, [holder]) = queue_of(Access::Exclusive);
        queue.begin_join();
        assert_eq!(queue.take_former_names(), []);
        queue.become_holder(&holder, VALIDITY);
        queue.enter(&Task {
            arrival: 1,
            client: ClientName::fresh(),
            ..holder.clone()
        });
        if is_fair {
            queue.mark_fair(1);
        }
        queue.choose_successor(&holder);
        queue.leave(0);
        let is_held_back =
            |queue: &mut LocalQueue| queue.on_called(holder.client, Call::new((0, 0)));
        assert_eq!(is_held_back(&mut queue), is_fair);
        queue.begin_join();
        assert_eq!(is_held_back(&mut queue), is_fair);

        let former = Vec::from_iter(is_fair.then_some(holder.client));
        assert_eq!(queue.take_former_names(), former);
        // A join under the former name may still arrive, and nobody else would remove that entry.
        assert!(!is_held_back(&mut queue));
        assert_eq!(queue.into_remainder().former_names, []);
    }
}

#[tokio::test(start_paused = true)]
async fn s19_one_task_tries_out_of_turn_if_the_head_is_stuck() {
    let (mut queue, [_, _, last]) = queue_of(Access::Exclusive);
    queue.confirm_head_is_active(POLL_INTERVAL);
    advance(POLL_INTERVAL).await;
    assert!(queue.take_turn(2).is_err());
    advance(WAKE_REACTION).await;
    assert_eq!(queue.take_turn(2), Ok(Turn::Overdue));
    assert!(queue.take_turn(1).is_err());

    queue.become_holder(&last, VALIDITY);
    queue.leave(2);
    assert!(queue.is_head(0));
    assert_eq!(queue.waiting.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn s19_a_holder_whose_lease_is_over_is_replaced() {
    let (mut queue, [expired, next]) = queue_of(Access::Exclusive);
    queue.become_holder(&expired, POLL_INTERVAL / 2);
    advance(POLL_INTERVAL / 2).await;
    assert_eq!(queue.take_turn(1), Ok(Turn::Overdue));
    queue.become_holder(&next, VALIDITY);
    assert!(queue.waiting.is_empty());

    // The late release of the old guard does not disturb the new holder.
    assert_eq!(queue.choose_successor(&expired), Successor::WokenByMaster);
    assert_eq!(queue.leave(0), Departure::OthersRemain);
    assert_eq!(queue.choose_successor(&next), Successor::Nobody);
    assert_eq!(
        queue.leave(1),
        Departure::WasLast {
            is_contended: false
        }
    );
}

#[tokio::test(start_paused = true)]
async fn p3_a_fair_task_that_was_replaced_as_overdue_takes_its_place_back() {
    let (mut queue, [_, _, _]) = queue_of(Access::Exclusive);
    queue.mark_fair(2);
    advance(POLL_INTERVAL).await;
    for arrival in [2, 1, 0] {
        assert_eq!(queue.take_turn(arrival), Ok(Turn::MustJoin));
    }
    assert!(queue.take_turn(1).is_err() && queue.take_turn(2).is_err());
}

#[test]
fn a_task_that_forgoes_its_turn_has_not_given_up() {
    for gave_up in [true, false] {
        let (mut queue, [_]) = queue_of(Access::Exclusive);
        if !gave_up {
            queue.forgo_turn(0);
        }
        assert_eq!(
            queue.leave(0),
            Departure::WasLast {
                is_contended: gave_up
            }
        );
    }
}

#[test]
fn s18_an_offer_is_taken_once_and_only_within_the_size_of_the_semaphore() {
    let (mut queue, [_]) = queue_of(Access::OneOf(3));
    assert!(queue.can_use(2) && !queue.can_use(3));
    queue.accept(vec![2, 1], [(0, 2)].into_iter());
    assert_eq!(queue.take_offer(0, 2), Some(1));
    assert_eq!(queue.take_offer(0, 2), None);
    assert_eq!(queue.into_remainder().calls.latest[0].number, 2);
}

#[test]
fn a_change_of_connections_wakes_only_a_head_that_it_affects() {
    let (mut queue, [head]) = queue_of(Access::Exclusive);
    queue.begin_join();
    assert!(queue.expects_wake_up());
    queue.on_connected();
    queue.on_disconnected(ClientName::fresh());
    assert!(!take_wake_up(&head));
    queue.on_disconnected(head.client);
    assert!(take_wake_up(&head));

    queue.begin_backoff();
    assert!(!queue.expects_wake_up());
    queue.on_connected();
    assert!(take_wake_up(&head));
}

#[test]
fn only_a_waiting_writer_counts_as_ahead() {
    let (mut queue, [first, _]) = queue_of(Access::Exclusive);
    assert!(!queue.has_writer_ahead(Some(0)));
    assert!(queue.has_writer_ahead(Some(1)));
    queue.become_holder(&first, VALIDITY);
    assert!(!queue.has_writer_ahead(Some(1)));
    assert!(queue.has_writer_ahead(None));
}

#[test]
fn a_hundred_thousand_tasks_are_served_in_order() {
    let (mut queue, [first]) = queue_of(Access::Exclusive);
    for arrival in 1..100_000 {
        queue.enter(&Task {
            arrival,
            ..first.clone()
        });
    }
    for arrival in 0..100_000 {
        assert!(queue.is_head(arrival));
        queue.leave(arrival);
    }
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "the head is also among the waiting tasks")]
fn a_broken_invariant_is_noticed() {
    let (mut queue, [head]) = queue_of(Access::Exclusive);
    queue.enter(&head);
}
