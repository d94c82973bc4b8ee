//! The task that writes a master's queued commands as pipelines. With many tasks that acquire and release locks, this halves the
//! client's work compared with one command at a time.

use std::collections::VecDeque;
use std::future::{poll_fn, ready};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::{iter, mem};

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::task::unconstrained;
use tokio::time::Instant;

use crate::master::redis::link::Link;
use crate::master::redis::session::{Queued, Session};

/// The most commands in a pipeline, because its replies are delivered only when the last has arrived. A server executes this many in
/// a third of a millisecond.
const MAX_PIPELINE: usize = 64;

/// Sends queued commands in order (S7), for as long as the connection is open.
pub(crate) async fn run(link: Arc<Link>, session: Arc<Session>) {
    let mut pipelines = Pipelines {
        link: &link,
        session: &session,
        pending: VecDeque::new(),
        spare: Vec::new(),
    };
    let (mut is_busy, mut has_yielded) = (false, false);
    let sending = poll_fn(|context| {
        pipelines.receive(context);
        // Tokio runs a task right after the one that woke it. Let the other ready tasks go first, or each gets a write
        // of its own, which costs 64 tasks a sixth of their rate.
        if is_busy && link.backlog.has_queued() && !mem::replace(&mut has_yielded, true) {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        has_yielded = false;
        let queued = link.take_queued(&session, context.waker(), &mut pipelines.spare);
        for commands in split_into_pipelines(queued) {
            is_busy = commands.len() + link.backlog.len() > 2;
            pipelines.start(commands.len(), session.send_first(commands), context);
        }
        Poll::<()>::Pending
    });
    // Tokio's cooperative budget could otherwise defer a command, and let later ones overtake it.
    unconstrained(sending).await;
}

/// The pipelines on one connection, in the order in which they are answered.
struct Pipelines<'a> {
    link: &'a Link,
    session: &'a Session,
    /// Each with the time at which it was written, unless it had no reply to wait for.
    pending: VecDeque<(BoxFuture<'a, Vec<Queued>>, Option<Instant>)>,
    /// The emptied vector of the last pipeline, which saves the next one an allocation.
    spare: Vec<Queued>,
}

impl<'a> Pipelines<'a> {
    fn start(
        &mut self,
        size: usize,
        sending: impl Future<Output = Vec<Queued>> + Send + 'a,
        context: &mut Context<'_>,
    ) {
        let (in_flight, began) = (self.link.backlog.send(size), Instant::now());
        let mut pipeline = Box::pin(sending.map(move |refused| {
            in_flight.record_answer();
            refused
        }));
        // The first poll hands the commands to the connection, which fixes their order.
        match pipeline.poll_unpin(context) {
            Poll::Pending => self.pending.push_back((pipeline, Some(began))),
            Poll::Ready(refused) if refused.is_empty() => {}
            Poll::Ready(refused) => {
                self.pending.push_back((Box::pin(ready(refused)), None));
                context.waker().wake_by_ref();
            }
        }
    }

    /// Delivers the replies that have come. Refused commands go into a new pipeline, so that they don't hold up later replies.
    fn receive(&mut self, context: &mut Context<'_>) {
        let mut refused = Vec::new();
        while let Some((first, began)) = self.pending.front_mut()
            && let Poll::Ready(mut more) = first.poll_unpin(context)
        {
            if began.is_some_and(|began| self.session.correct_round_trip(began.elapsed())) {
                self.link.lower_reply_timeout(self.session.reply_timeout());
            }
            refused.append(&mut more);
            self.spare = more;
            self.pending.pop_front();
        }
        for commands in split_into_pipelines(refused) {
            self.start(commands.len(), self.session.send_again(commands), context);
        }
    }
}

/// Splits the queue into pipelines. One that fits keeps its vector.
fn split_into_pipelines(mut queue: Vec<Queued>) -> impl Iterator<Item = Vec<Queued>> {
    let mut rest = queue.split_off(queue.len().min(MAX_PIPELINE)).into_iter();
    let further = iter::repeat_with(move || rest.by_ref().take(MAX_PIPELINE).collect());
    iter::once(queue)
        .chain(further)
        .take_while(|commands| !commands.is_empty())
}
