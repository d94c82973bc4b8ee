//! The task that sends what is queued for a master: all that has queued up since it ran last, in one go. With many tasks that
//! take and release locks, this takes the client half the work of one command at a time.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::{iter, mem};

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::task::unconstrained;

use super::link::Link;
use super::session::{Queued, Session};

/// So many commands are sent in one go at the most, since their answers are read when the last of them is there. A server
/// takes a third of a millisecond for these.
const AT_ONCE: usize = 64;

/// Sends what is queued, in order (S7), for as long as the connection stands.
pub(super) async fn run(link: Arc<Link>, session: Arc<Session>) {
    let mut under_way: VecDeque<BoxFuture<'_, ()>> = VecDeque::new();
    let (mut is_busy, mut has_yielded) = (false, false);
    let sending = poll_fn(|context| {
        // The answers come in the same order.
        while under_way
            .front_mut()
            .is_some_and(|first| first.poll_unpin(context).is_ready())
        {
            under_way.pop_front();
        }
        // Tokio runs a task right after the one that woke it. Let the other ready tasks go first, or each gets a write
        // of its own, which costs 64 tasks a sixth of their rate.
        if is_busy && link.backlog.has_queued() && !mem::replace(&mut has_yielded, true) {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        has_yielded = false;
        for block in blocks(link.take_queued(&session, context.waker())) {
            is_busy = block.len() + link.backlog.len() > 2;
            let (in_flight, session) = (link.backlog.send(block.len()), &session);
            let mut exchange = Box::pin(async move {
                session.exchange(block).await;
                in_flight.record_answer();
            });
            // Polled once, the commands are on the connection.
            if exchange.poll_unpin(context).is_pending() {
                under_way.push_back(exchange);
            }
        }
        Poll::<()>::Pending
    });
    // Tokio could otherwise have a command come back later, and later commands overtake it.
    unconstrained(sending).await;
}

/// Splits the queue into pipelines.
fn blocks(queue: Vec<Queued>) -> impl Iterator<Item = Vec<Queued>> {
    let mut queue = VecDeque::from(queue);
    iter::from_fn(move || match queue.len() {
        0 => None,
        1..=AT_ONCE => Some(mem::take(&mut queue).into()),
        _ => Some(queue.drain(..AT_ONCE).collect()),
    })
}
