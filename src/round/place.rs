//! One task's place in the line for a lock, and who is next when it leaves.

use std::collections::btree_map::Entry;
use std::mem;
use std::sync::Arc;

use tokio::time::{Instant, timeout_at};

use crate::coordinator::Masters;
use crate::coordinator::local_queue::{Access, Line, Source, Task, Turn, is_recent};
use crate::core::Lease;
use crate::format::permits;
use crate::format::token::Token;
use crate::master::{Action, Command};
use crate::timing::{LONGEST_RUN, POLL_INTERVAL};

/// A place in a line. Dropping it lets the next task go ahead, or else the next process.
pub(crate) struct Place {
    masters: Arc<Masters>,
    key: Arc<[u8]>,
    task: Task,
    has_left: bool,
}

/// Who is next when a lock is released.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Next {
    /// A task of this process, whose attempt follows the release on the same connections.
    Here,
    /// A waiter that a master has to wake.
    Elsewhere,
    /// Nobody is known to wait.
    Nobody,
}

impl Place {
    /// Enters at the end of the line, or at the old position of `ticket`. Also returns whether the task may try at once:
    /// it wants an exclusive lock, there was no line, and no other process has waited recently.
    pub(crate) fn enter(
        masters: &Arc<Masters>,
        key: &Arc<[u8]>,
        access: Access,
        ticket: Option<u64>,
    ) -> (Self, bool) {
        let signal = Arc::default();
        let mut state = masters.queue.lock();
        state.next_ticket += 1;
        let task = Task {
            ticket: ticket.unwrap_or(state.next_ticket),
            signal,
            process: masters.name,
            access,
        };
        let is_first = match state.lines.get_mut(key) {
            Some(line) => {
                line.waiting.insert(task.ticket, task.clone());
                if task.ticket < line.head.ticket {
                    line.promote(&task);
                }
                false
            }
            None => {
                // Only one request defers to the processes that waited recently. Its join shows whether they still wait.
                let is_exclusive = access == Access::Exclusive;
                let others_waited = state.others_waited(key).take_if(|_| is_exclusive);
                let mut line = Line::new(task.clone());
                // A `try_once` enters only after it has won, so a notice that others wait may have arrived before the line existed.
                line.others_wait = is_recent(others_waited);
                let is_first = is_exclusive && !line.others_wait;
                state.lines.insert(key.clone(), line.into());
                is_first
            }
        };
        let place = Self {
            masters: masters.clone(),
            key: key.clone(),
            task,
            has_left: false,
        };
        (place, is_first)
    }

    pub(crate) fn ticket(&self) -> u64 {
        self.task.ticket
    }

    /// Waits until this task is the head, or the line is overdue.
    pub(crate) async fn turn(&self) -> Turn {
        loop {
            let turn = self.with_line(|line| {
                let now = Instant::now();
                if self.is_head(line) {
                    Ok(mem::take(&mut line.turn))
                } else if line.overdue_at <= now {
                    line.overdue_at = now + POLL_INTERVAL;
                    Ok(Turn::Overdue)
                } else {
                    Err(line.overdue_at)
                }
            });
            match turn.unwrap_or(Ok(Turn::Kept)) {
                Ok(turn) => return turn,
                Err(overdue_at) => drop(timeout_at(overdue_at, self.woken()).await),
            }
        }
    }

    /// Waits for a notification that the lock may be free.
    pub(crate) async fn woken(&self) {
        self.task.signal.notified().await;
    }

    pub(crate) fn listen_to(&self, source: Source) {
        self.with_line(|line| {
            line.source = source;
            line.others_wait |= source != Source::Backoff;
        });
    }

    /// Takes an offered permit. Requests may disagree on the number of permits, so the number is checked (S18).
    pub(crate) fn take_offer(&self, permits: u16) -> Option<u16> {
        self.with_line(|line| {
            let index = line.offers.iter().position(|number| *number < permits)?;
            line.served = Some(self.task.ticket);
            Some(line.offers.swap_remove(index))
        })?
    }

    /// Marks the task as the exclusive holder. The place then stays with its claim, so that the release decides who is next.
    pub(crate) fn mark_held(&self, lease: Lease) {
        let validity = lease.validity(self.masters.clock.now());
        self.with_line(|line| {
            line.promote(&self.task);
            line.is_held = true;
            line.source = Source::Undecided;
            let now = Instant::now();
            line.run_since.get_or_insert(now);
            line.status.note_quorum(now);
            // The guard may outlive its lease.
            line.overdue_at = now + validity.min(POLL_INTERVAL);
        });
    }

    /// The task will leave because of a fault. That is no sign that other processes wait, so the
    /// next request may try at once.
    pub(crate) fn forgo_turn(&self) {
        self.with_line(|line| line.served = Some(self.task.ticket));
    }

    /// Leaves the line after acquiring a read lock, and lets the next waiter try: it may be a reader too.
    pub(crate) fn admit_next(mut self) {
        let wakes = self.choose_next() == Next::Elsewhere;
        self.leave(wakes);
    }

    fn choose_next(&self) -> Next {
        let next = self.with_line(|line| {
            line.served = Some(self.task.ticket);
            if !self.is_head(line) {
                return Next::Elsewhere;
            }
            if let Some((_, next)) = line.waiting.first_key_value() {
                if next.process != self.task.process {
                    // No direct handover: the next task uses other connections, so its attempt could overtake the release.
                    line.others_wait = true;
                } else if line.run_since.get_or_insert_with(Instant::now).elapsed() <= LONGEST_RUN {
                    line.turn = Turn::Handed;
                    return Next::Here;
                }
            }
            line.run_since = None;
            line.turn = Turn::Queue;
            match mem::take(&mut line.others_wait) {
                true => Next::Elsewhere,
                false => Next::Nobody,
            }
        });
        next.unwrap_or(Next::Elsewhere)
    }

    /// Leaves the line. The last task to leave takes the process out of the masters' queue, and passes on what it was offered.
    fn leave(&mut self, wakes: bool) {
        self.has_left = true;
        let (others_wait, offers) = match self.remove() {
            Some(line) => (line.others_wait, line.offers),
            None => (false, Vec::new()),
        };
        if !wakes && !others_wait && offers.is_empty() {
            return;
        }
        match self.task.access {
            Access::OneOf(_) => {
                self.notify_masters(Action::Leave(self.task.process), self.key.clone());
                for number in offers {
                    self.wake_next(permits::permit(&self.key, number));
                }
            }
            Access::Exclusive | Access::Shared => self.wake_next(self.key.clone()),
        }
        // Another thread may have started a new line and joined before the commands above were sent. They cancel that join,
        // so wake its head to join again.
        let has_joined = |source| source != Source::Undecided;
        if !wakes {
            self.masters.queue.notify(&self.key, has_joined, has_joined);
        }
    }

    /// Removes the task, and returns the line if it was the last one.
    fn remove(&self) -> Option<Box<Line>> {
        let mut state = self.masters.queue.lock();
        let Entry::Occupied(mut entry) = state.lines.entry(self.key.clone()) else {
            return None;
        };
        let line = entry.get_mut();
        if !self.is_head(line) {
            line.waiting.remove(&self.task.ticket);
            return None;
        }
        let Some((_, next)) = line.waiting.pop_first() else {
            let line = entry.remove();
            if !line.is_held && line.served != Some(self.task.ticket) {
                // The task gave up, so other processes may be waiting. The next request must not overtake them by trying at once.
                *state.others_waited(&self.key) = Some(Instant::now());
            }
            return Some(line);
        };
        if line.turn != Turn::Handed {
            line.turn = Turn::Queue;
        }
        line.head = next;
        if mem::take(&mut line.is_held) {
            line.status.note_released();
        }
        line.overdue_at = Instant::now() + POLL_INTERVAL;
        line.wake();
        None
    }

    /// Wakes the next process, by sending a release with a token that no lock has. That deletes nothing.
    fn wake_next(&self, key: Arc<[u8]>) {
        self.notify_masters(Action::ReleaseAndWake(self.task.process), key);
    }

    fn notify_masters(&self, action: Action, key: Arc<[u8]>) {
        let command = Command::new(action, key, Token::none(false));
        for master in &self.masters.all {
            if master.queue_server().is_some() || matches!(action, Action::ReleaseAndWake(_)) {
                master.send_unawaited(&command);
            }
        }
    }

    pub(crate) fn with_line<T>(&self, change: impl FnOnce(&mut Line) -> T) -> Option<T> {
        let mut state = self.masters.queue.lock();
        state.lines.get_mut(&self.key).map(|line| change(line))
    }

    pub(crate) fn is_head(&self, line: &Line) -> bool {
        line.head.ticket == self.task.ticket
    }

    /// Called before the release is sent. Returns whether the release must wake another process. `was_refused`: some master did not
    /// grant the lock to this holder.
    pub(super) fn prepare_release(&self, was_refused: bool) -> bool {
        let wakes = match self.choose_next() {
            Next::Here => false,
            Next::Elsewhere => true,
            // Waiters on a master that refused this holder could not notify it.
            Next::Nobody => was_refused,
        };
        // Waiters for a semaphore don't notify the holders of its permits, so a permit's release always wakes.
        wakes || permits::of(&self.key).is_some()
    }

    /// Called once the release is queued on all connections. Lets the next task try.
    pub(super) fn finish_release(mut self) {
        self.leave(false);
        if permits::of(&self.key).is_some() {
            let has_no_queue = |source| source == Source::Backoff;
            self.masters
                .queue
                .notify(&self.key, |_| false, has_no_queue);
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        // After a fork, a thread of the parent may have had the queue locked.
        if !self.has_left && !self.masters.is_forked() {
            self.leave(false);
        }
    }
}
