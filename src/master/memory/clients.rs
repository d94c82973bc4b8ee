//! Notifications from an in-process master to its clients: invalidations, and the messages of queues.

use std::sync::{Arc, Weak};

use crate::format::token::ClientName;
use crate::master::{Command, Listener};

#[derive(Default)]
pub(super) struct Clients {
    /// A connection closes when the client's `MemoryMasterView` is dropped.
    all: Vec<(ClientName, Weak<dyn Listener>)>,
    /// The total number of messages so far.
    pub(super) messages: usize,
    /// The commands with which clients have answered messages, and which the server has yet to execute.
    pub(super) answers: Vec<Arc<Command>>,
}

impl Clients {
    pub(super) fn connect(&mut self, name: ClientName, client: Weak<dyn Listener>) {
        self.all.retain(|(_, client)| client.strong_count() > 0);
        self.all.push((name, client));
    }

    pub(super) fn notify_changed(&self, key: &[u8]) {
        self.listeners().for_each(|client| client.on_changed(key));
    }

    pub(super) fn notify_all_changed(&self) {
        self.listeners().for_each(|client| client.on_all_changed());
    }

    pub(super) fn notify_disconnected(&self) {
        self.listeners().for_each(|client| client.on_disconnected());
    }

    fn listeners(&self) -> impl Iterator<Item = Arc<dyn Listener>> {
        self.all.iter().filter_map(|(_, client)| client.upgrade())
    }

    /// Sends a message to one client. Returns whether that client is connected.
    pub(super) fn tell(&mut self, name: ClientName, kind: &[u8], key: &[u8]) -> bool {
        let client = self.all.iter().find(|(its, _)| *its == name);
        let Some(client) = client.and_then(|(_, client)| client.upgrade()) else {
            return false;
        };
        self.messages += 1;
        let mut leave = || self.answers.push(Command::leave(key.into(), name));
        client.on_message(kind, key, &mut leave);
        true
    }

    /// The client that has written this value.
    pub(super) fn named(&self, digits: &str) -> Option<ClientName> {
        let mut names = self.all.iter().map(|(name, _)| *name);
        names.find(|name| name.to_string() == digits)
    }
}
