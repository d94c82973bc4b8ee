//! What the masters' messages, and events of their connections, mean for a local queue.

use std::time::Duration;

use tokio::time::Instant;

use super::{Access, HeadState, LocalQueue};
use crate::core::MasterSet;
use crate::format::token::ClientName;

/// The masters' messages since the head's last join.
#[derive(Clone, Default)]
pub(crate) struct Calls {
    /// The latest call of each master, oldest first.
    pub(crate) latest: Vec<Call>,
    /// The masters that have reported a change of the key.
    pub(crate) changed: MasterSet,
    /// The head must join again, because it may have lost its place or be about to.
    pub(crate) must_join: bool,
}

/// One master's message that it is this process's turn.
#[derive(Clone, Copy)]
pub(crate) struct Call {
    pub(crate) master: usize,
    /// The number of the permit, or 0 for a lock.
    pub(crate) number: u16,
    pub(crate) arrived: Instant,
    /// The key is not free yet, but a minimum hold ends after this time.
    pub(crate) hold: Option<Duration>,
}

impl Call {
    pub(crate) fn new((master, number): (usize, u16)) -> Self {
        Self {
            master,
            number,
            arrived: Instant::now(),
            hold: None,
        }
    }
}

impl LocalQueue {
    /// Records the `permits` for this process's tasks to try, and what each master has `promised` it.
    pub(crate) fn accept(
        &mut self,
        permits: Vec<u16>,
        promised: impl Iterator<Item = (usize, u16)>,
    ) {
        self.offers = permits;
        self.calls.latest = promised.map(Call::new).collect();
    }

    /// Takes an offered permit whose number is below `permits`. Requests may disagree on the size of the
    /// semaphore, so some offers may be out of a task's range (S18).
    pub(crate) fn take_offer(&mut self, arrival: u64, permits: u16) -> Option<u16> {
        let index = self.offers.iter().position(|number| *number < permits)?;
        self.last_served = Some(arrival);
        Some(self.offers.remove(index))
    }

    /// Records a master's call to `client`. Returns whether the head will use it, or else leave the
    /// masters' queues later.
    pub(in crate::coordinator) fn on_called(&mut self, client: ClientName, call: Call) -> bool {
        if self.head_state == HeadState::BackingOff {
            return false;
        } else if client != self.head.client {
            // If this client left now, a later process could be called before the head's join arrives.
            return self.keeps_order() && self.names.contains(&client);
        }
        self.others_may_wait = true;
        self.declined.clear();
        self.calls
            .latest
            .retain(|other| other.master != call.master);
        self.calls.latest.push(call);
        if self.head_state == HeadState::Joined {
            self.wake_head();
        }
        true
    }

    /// Records a master's report to `client` that the key has changed.
    pub(in crate::coordinator) fn on_changed(&mut self, client: ClientName, master: usize) {
        if client == self.head.client && self.head_state == HeadState::Joined {
            self.calls.changed.insert(master);
            self.wake_head();
        }
    }

    /// Passing on a permit that the head can't use has taken the process out of that master's queue, so
    /// the head joins again. It stops doing so after a few, or such a permit could go round for ever.
    pub(in crate::coordinator) fn on_declined(&mut self, client: ClientName, master: usize) {
        const MOST_DECLINED: usize = 3;
        let declined = self.declined.iter().filter(|other| **other == master);
        if declined.count() < MOST_DECLINED && self.on_reminded(client) {
            self.declined.push(master);
        }
    }

    /// Has the head join again, if it has joined as `client`. Returns whether it has.
    pub(in crate::coordinator) fn on_reminded(&mut self, client: ClientName) -> bool {
        let has_joined = client == self.head.client && self.head_state == HeadState::Joined;
        if has_joined {
            self.calls.must_join = true;
            self.wake_head();
        }
        has_joined
    }

    /// Records that another client waits for the lock, which was acquired under the name `holder`.
    /// Returns whether a task of this queue will wake that client.
    pub(in crate::coordinator) fn on_wanted(&mut self, holder: ClientName) -> bool {
        (self.others_may_wait, self.has_met_others) = (true, true);
        self.debug_assert_invariants();
        // A head on other connections may itself be that waiter, if its join overtook the holder's
        // release.
        self.head_holds_lock || self.head.client == holder
    }

    /// Wakes the head if no master will tell it that this process has released the key with this number.
    pub(in crate::coordinator) fn on_released(&mut self, number: u16) {
        if self.head_state == HeadState::BackingOff {
            if matches!(self.head.access, Access::OneOf(_)) && !self.offers.contains(&number) {
                self.offers.push(number);
            }
            self.wake_head();
        }
    }

    /// Records that a release by this process has woken another.
    pub(in crate::coordinator) fn on_woke_another(&mut self) {
        self.has_met_others |= self.head_holds_lock;
    }

    pub(in crate::coordinator) fn on_disconnected(&mut self, client: ClientName) {
        // A notice that others wait may have been lost with the connection.
        self.others_may_wait = true;
        self.on_reminded(client);
    }

    /// Wakes the head if it waits outside the masters' queues, because there may be a quorum now.
    pub(in crate::coordinator) fn on_connected(&self) {
        if self.head_state == HeadState::BackingOff {
            self.wake_head();
        }
    }
}
