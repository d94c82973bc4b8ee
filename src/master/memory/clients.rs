//! Notifications from an in-process master to its clients: invalidations and wake-ups.
//!
//! Waiters poll an in-process master with backoff. The master remembers the order in which it
//! refused the clients, and wakes them in that order. Only a client with a fair request joins that
//! list by itself.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::Instant;

use crate::format::permits;
use crate::format::token::ClientName;
use crate::master::queue::{Advice, Join};
use crate::master::{Action, Answer, Command, Listener};
use crate::settings::timing::{POLL_INTERVAL, WAKE_REACTION};

/// One client's connection, which closes when the client's `MemoryMasterView` is dropped.
pub(super) type Client = Weak<dyn Listener>;

#[derive(Default)]
pub(super) struct Clients {
    all: Vec<Client>,
    /// The refused clients of each lock or semaphore, in the order of their first refusal.
    refused: HashMap<Vec<u8>, Vec<RefusedClient>>,
    /// The total number of wake-ups so far.
    pub(super) wake_ups: usize,
}

/// A client that was refused a lock. Only the client itself knows whether it is still waiting.
struct RefusedClient {
    client: Client,
    is_reader: bool,
    arrival: Instant,
    last_attempt: Instant,
    /// The name under which the client has joined. It then stays until it leaves under that name.
    joined_as: Option<ClientName>,
}

impl Clients {
    pub(super) fn connect(&mut self, client: Client) {
        self.all.retain(|client| client.strong_count() > 0);
        self.all.push(client);
    }

    pub(super) fn notify_changed(&self, key: &[u8]) {
        self.listeners().for_each(|client| client.on_changed(key));
    }

    pub(super) fn notify_all_changed(&self) {
        self.listeners().for_each(|client| client.on_all_changed());
    }

    fn listeners(&self) -> impl Iterator<Item = Arc<dyn Listener>> {
        self.all.iter().filter_map(Weak::upgrade)
    }

    /// Whether `command` asks for a read lock while an earlier client waits for the exclusive lock.
    pub(super) fn is_behind_writer(
        &self,
        client: &Client,
        command: &Command,
        now: Instant,
    ) -> bool {
        let refused = self.refused.get(&*command.key).into_iter().flatten();
        matches!(command.action, Action::TakeShared(_, Some(_)))
            && refused
                .take_while(|other| !other.client.ptr_eq(client))
                .filter(|other| !other.is_reader && now <= other.last_attempt + POLL_INTERVAL)
                .filter_map(|writer| writer.client.upgrade())
                .any(|writer| writer.on_wanted(&command.key))
    }

    /// Records the result of an attempt. Other commands are ignored.
    pub(super) fn record_attempt(
        &mut self,
        client: &Client,
        command: &Command,
        answer: Answer,
        now: Instant,
    ) {
        let is_reader = match command.action {
            // This client's entry in `refused` belongs to a waiting writer, and must stay.
            Action::TakeShared(_, Some(ClientName::NOBODY)) => return,
            Action::TakeShared(..) => true,
            Action::Take(_) | Action::TakeFenced(_) => false,
            _ => return,
        };
        let queue = queue_of(&command.key);
        let mut refused = self.refused.remove(&queue).unwrap_or_default();
        match refused.iter().position(|other| other.client.ptr_eq(client)) {
            Some(position) if answer.is_no() || refused[position].joined_as.is_some() => {
                refused[position].is_reader = is_reader;
                refused[position].last_attempt = now;
            }
            Some(position) => drop(refused.remove(position)),
            None if answer.is_no() => refused.push(RefusedClient {
                client: client.clone(),
                is_reader,
                arrival: now,
                last_attempt: now,
                joined_as: None,
            }),
            None => {}
        }
        let Some(first) = refused.first() else {
            return;
        };
        let admits_next = is_reader && first.is_reader && !answer.is_no();
        self.refused.insert(queue, refused);
        if admits_next {
            self.wake_first(&command.key);
        }
    }

    /// Does what `join/fair.lua` does.
    pub(super) fn join(
        &mut self,
        client: &Client,
        key: &[u8],
        join: Join,
        is_free: bool,
        now: Instant,
    ) -> Advice {
        let arrival = now - Duration::from_millis(join.waited_millis.into());
        let refused = self.refused.entry(queue_of(key)).or_default();
        refused.retain(|other| {
            !other.client.ptr_eq(client) && now <= other.last_attempt + 2 * POLL_INTERVAL
        });
        let entry = RefusedClient {
            client: client.clone(),
            is_reader: false,
            arrival,
            last_attempt: now,
            joined_as: Some(join.client_name),
        };
        let position = refused.partition_point(|other| other.arrival <= arrival);
        refused.insert(position, entry);
        match (position, is_free) {
            (0, true) => return Advice::Free,
            (0, false) => return Advice::Sleep(WAKE_REACTION),
            (_, true) => self.wake_first(key),
            (_, false) => {}
        }
        let millis = POLL_INTERVAL.as_millis() as u32;
        Advice::SleepBehind { millis }
    }

    /// Removes the client that has joined under this name. Returns whether there was one.
    pub(super) fn leave(&mut self, key: &[u8], name: ClientName) -> bool {
        let has_name = |entry: &mut RefusedClient| entry.joined_as == Some(name);
        let refused = self.refused.get_mut(key);
        refused.is_some_and(|refused| refused.extract_if(.., has_name).count() > 0)
    }

    /// Wakes the first client that still waits for this key, and forgets the clients before it.
    pub(super) fn wake_first(&mut self, key: &[u8]) {
        let queue = queue_of(key);
        let mut refused = self.refused.remove(&queue).unwrap_or_default();
        let wake = |entry: &RefusedClient| {
            entry
                .client
                .upgrade()
                .is_some_and(|client| client.on_woken(key))
        };
        if let Some(first) = refused.iter().position(wake) {
            self.wake_ups += 1;
            refused.drain(..first);
            self.refused.insert(queue, refused);
        }
    }
}

/// The key under which waiters are listed. All permits of a semaphore share one list.
fn queue_of(key: &[u8]) -> Vec<u8> {
    permits::parse_key(key).map_or_else(|| key.to_vec(), |(semaphore, _)| semaphore.to_vec())
}
