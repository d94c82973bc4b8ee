//! Carries the masters' replies to a round. The round owns an [`Inbox`], and gives each master a
//! [`ReplyTo`]. A master that is behind may *park* a command, which means holding it back unsent.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use smallvec::SmallVec;

use super::{Fault, Reply};
use crate::core::Moment;
use crate::runtime::mutex::lock;

/// Receives the masters' replies. Dropping the inbox marks the replies as no longer awaited.
#[derive(Default)]
pub(crate) struct Inbox(Arc<InboxState>);

#[derive(Default)]
struct InboxState {
    is_closed: AtomicBool,
    received: Mutex<UnreadReplies>,
}

#[derive(Default)]
struct UnreadReplies {
    replies: SmallVec<[MasterReply; 5]>,
    has_fault: bool,
    /// The masters that have parked the command, each with its fault if the command is withdrawn.
    parked: Vec<(usize, Fault)>,
    /// The waiting task, and how many unread replies it needs.
    reader: Option<(Waker, usize)>,
}

impl UnreadReplies {
    fn should_wake_reader(&self, wanted: usize) -> bool {
        self.replies.len() >= wanted || self.has_fault
    }
}

/// A master's number and its reply. There is no arrival if the master was not asked.
type MasterReply = (usize, Reply, Option<Arrival>);

/// Details of a reply that the server has actually sent.
#[derive(Clone, Copy)]
pub(crate) struct Arrival {
    pub(crate) arrived: Moment,
    /// By how much the command's key outlives its lease on this server (S22).
    pub(crate) margin_millis: u32,
}

impl Inbox {
    /// Drains the replies that have arrived.
    pub(crate) fn read(&self, mut each: impl FnMut(usize, Reply, Option<Arrival>)) {
        let mut received = lock(&self.0.received);
        received.has_fault = false;
        for (master, reply, arrival) in received.replies.drain(..) {
            each(master, reply, arrival);
        }
    }

    /// Cancels the commands that are still parked. The reply to each is the fault stored with it.
    pub(crate) fn withdraw_parked(&self) {
        let received = &mut *lock(&self.0.received);
        for (master, fault) in received.parked.drain(..) {
            received.replies.push((master, Err(fault), None));
        }
    }

    /// Ready when this many replies are unread, or any unread reply is a fault.
    pub(crate) fn wait_for(&self, replies: usize, context: &Context<'_>) -> Poll<()> {
        let mut received = lock(&self.0.received);
        if received.should_wake_reader(replies) {
            return Poll::Ready(());
        }
        received.reader = Some((context.waker().clone(), replies));
        Poll::Pending
    }
}

/// A view of an inbox's unread replies, which still works after the inbox is dropped.
#[derive(Clone)]
pub(crate) struct LateReplies(Arc<InboxState>);

impl LateReplies {
    pub(crate) fn of(inbox: &Inbox) -> Self {
        Self(inbox.0.clone())
    }

    pub(crate) fn has_answer(&self, master: usize) -> bool {
        let replies = &lock(&self.0.received).replies;
        replies
            .iter()
            .any(|(from, reply, _)| *from == master && reply.is_ok())
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        self.0.is_closed.store(true, Ordering::Release);
    }
}

/// The sender for one master's reply. Dropping an unused sender delivers [`Fault::Broken`].
#[derive(Default)]
pub(crate) struct ReplyTo {
    inbox: Option<Arc<InboxState>>,
    master: usize,
    margin_millis: u32,
}

impl ReplyTo {
    pub(crate) fn new(inbox: &Inbox, master: usize) -> Self {
        Self {
            inbox: Some(inbox.0.clone()),
            master,
            margin_millis: 0,
        }
    }

    /// For a command whose reply nobody waits for.
    pub(crate) fn nobody() -> Self {
        Self::default()
    }

    pub(crate) fn is_awaited(&self) -> bool {
        let inbox = self.inbox.as_ref();
        inbox.is_some_and(|inbox| !inbox.is_closed.load(Ordering::Acquire))
    }

    /// Marks the command as held back, so that the round may [withdraw](Inbox::withdraw_parked) it.
    pub(crate) fn park(&mut self, fault: Fault) {
        if let Some(inbox) = &self.inbox {
            lock(&inbox.received).parked.push((self.master, fault));
        }
    }

    /// Returns whether the parked command may be sent. If not, the round has withdrawn the command,
    /// which must get no further reply.
    pub(crate) fn unpark(&mut self) -> bool {
        self.inbox = self.inbox.take().filter(|inbox| {
            let parked = &mut lock(&inbox.received).parked;
            let position = parked.iter().position(|(master, _)| *master == self.master);
            position.map(|position| parked.remove(position)).is_some()
        });
        self.inbox.is_some()
    }

    pub(crate) fn record_ttl_margin(&mut self, margin: Duration) {
        self.margin_millis = margin.as_millis() as u32;
    }

    /// Delivers the master's reply, which arrived at this time.
    pub(crate) fn answer(&mut self, reply: Reply, time: Moment) {
        let arrival = Arrival {
            arrived: time,
            margin_millis: self.margin_millis,
        };
        self.send(reply, Some(arrival));
    }

    /// Delivers the reason why the command was not sent, or gets no reply.
    pub(crate) fn refuse(&mut self, fault: Fault) {
        self.send(Err(fault), None);
    }

    fn send(&mut self, reply: Reply, arrival: Option<Arrival>) {
        let Some(inbox) = self.inbox.take() else {
            return;
        };
        let mut received = lock(&inbox.received);
        received.has_fault |= reply.is_err();
        received.replies.push((self.master, reply, arrival));
        let wanted = received.reader.as_ref().map(|(_, wanted)| *wanted);
        let is_due = wanted.is_some_and(|wanted| received.should_wake_reader(wanted));
        let reader = received.reader.take_if(|_| is_due);
        drop(received);
        if let Some((reader, _)) = reader {
            reader.wake();
        }
    }
}

impl Drop for ReplyTo {
    fn drop(&mut self) {
        if self.is_awaited() {
            self.refuse(Fault::broken("the connection was closed"));
        }
    }
}
