//! How commands enter a link's queue, and how they leave it for the connection.

use std::collections::HashSet;
use std::mem;
use std::sync::{Arc, MutexGuard};
use std::task::Waker;
use std::time::Duration;

use tokio::time::Instant;

use super::liveness::{Admission, Event, State};
use super::{Link, RUNTIME_ENDED, SendQueue};
use crate::core::Moment;
use crate::master::redis::session::{QueuedCommand, Session};
use crate::master::{Action, Command, Fault, Need, ReplyTo, UnconfirmedRelease};
use crate::runtime::receipt::Receipt;

impl Link {
    /// Queues a command, unless the master has no vote, or can't be reached.
    pub(crate) fn send(&self, command: &Arc<Command>, now: Moment, need: Need, mut reply: ReplyTo) {
        let action = command.action;
        let mut queue = self.queue();
        if let Action::Extend { voting_on, .. } = action {
            self.handle(&mut queue, Event::Extending(voting_on.as_duration()));
        }
        // A release must follow the commands that wait for the next connection (S7).
        let must_follow =
            action.is_release() && queue.session.is_none() && !queue.commands.is_empty();
        let admission = queue.liveness.admit(Instant::now, action, need);
        let refusal = match &queue.session {
            _ if queue.has_ended => Some(Fault::unreachable(RUNTIME_ENDED)),
            _ if admission == Admission::Refuse && !must_follow => queue.outage(),
            Some(session) => session.refusal(command, now),
            None => None,
        };
        if let Some(fault) = refusal.or_else(|| self.backlog.refusal(action)) {
            return reply.refuse(fault);
        }
        if queue.session.is_none() && admission != Admission::Refuse {
            let position = queue.commands.len();
            queue.first_since_dial.get_or_insert(position);
            self.handle(&mut queue, Event::Needed);
        }
        let command = command.clone();
        if admission == Admission::Park {
            let fault = queue.fault();
            queue.parked.park(QueuedCommand { command, reply }, fault);
        } else {
            self.enqueue(queue, QueuedCommand { command, reply });
        }
    }

    /// Queues a command that leaves a lock's queue, without awaiting the reply. It is only a hint
    /// (S19), and is dropped if the master is down or behind.
    pub(crate) fn send_unawaited(&self, release: &Arc<Command>) {
        let queue = self.queue();
        if queue.liveness.state() != State::Down
            && !queue.liveness.is_behind(Instant::now())
            && self.backlog.refusal(release.action).is_none()
        {
            let (command, reply) = (release.clone(), ReplyTo::nobody());
            self.enqueue(queue, QueuedCommand { command, reply });
        }
    }

    fn enqueue(&self, mut queue: MutexGuard<'_, SendQueue>, queued: QueuedCommand) {
        if queued.command.action.is_release() && queue.session.is_some() {
            queue.receipts.extend(Receipt::issue());
        }
        let earlier = queue.parked.unpark_before(&queued.command);
        queue.commands.extend(earlier);
        queue.commands.push(queued);
        queue.liveness.record_command(Instant::now);
        self.backlog.set_queued(queue.commands.len());
        let sender = queue.sender.take();
        drop(queue);
        if let Some(sender) = sender {
            sender.wake();
        }
    }

    /// Drops the queued commands that have the token of one of these releases. The releases are
    /// about to be sent first, so such a command could set a released key again (S12).
    pub(crate) fn drop_overtaken(&self, releases: &[UnconfirmedRelease]) {
        if releases.is_empty() {
            return;
        }
        let tokens: HashSet<&str> = releases
            .iter()
            .map(|release| release.token.as_str())
            .collect();
        let mut queue = self.queue();
        let fault = queue.fault();
        let is_overtaken = |command: &Command| {
            !command.action.is_release() && tokens.contains(command.token.as_str())
        };
        queue.parked.refuse(is_overtaken, &fault);
        queue.refuse(|queued| is_overtaken(&queued.command).then(|| fault.clone()));
        self.backlog.set_queued(queue.commands.len());
    }

    /// Takes the queued commands and their receipts, unless `session` has ended. The empty vector
    /// `spare` becomes the new queue. `sender` is woken when another command is queued.
    ///
    /// To save locking the queue twice, the sender also reports its progress here: `reply_time` is
    /// how long a new reply took, and `in_flight` is when the oldest unanswered pipeline was sent.
    pub(crate) fn take_queued(
        &self,
        session: &Arc<Session>,
        (reply_time, in_flight): (Option<Duration>, Option<Instant>),
        sender: &Waker,
        spare: &mut Vec<QueuedCommand>,
    ) -> (Vec<QueuedCommand>, Vec<Receipt>) {
        let mut queue = self.queue();
        if session.ended.initialized() {
            return Default::default();
        }
        if let Some(took) = reply_time {
            if queue.liveness.is_round_trip_outdated(took) {
                self.handle(&mut queue, Event::Measured(took));
            }
            self.handle(&mut queue, Event::Replied);
        }
        let has_changed = queue.liveness.record_in_flight(in_flight);
        if has_changed && queue.liveness.is_silent() {
            self.state_changed.notify_waiters();
        }
        match &mut queue.sender {
            Some(before) => before.clone_from(sender),
            none => *none = Some(sender.clone()),
        }
        self.backlog.set_queued(0);
        let commands = if queue.commands.is_empty() {
            Vec::new()
        } else {
            queue.liveness.record_command(Instant::now);
            mem::replace(&mut queue.commands, mem::take(spare))
        };
        (commands, mem::take(&mut queue.receipts))
    }
}
