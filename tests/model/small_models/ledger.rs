//! One master that evicts keys or is flushed, and two clients that want one lock (S13, S29).
//!
//! A script is one step, because a server never evicts inside it. A client that finds another birth
//! in the ledger gets no vote, and connects again. The core's `History` decides its quarantine then.

use std::sync::Arc;
use std::time::Duration;

use crate::core::{Age, History, Identity, Overlaps, Quarantine, Sighting};
use stateright::{Model, Property};

use super::{Explore, NOW, count_down, terms, ticks};

const ONE_HOLDER: &str = "never two holders";
const KEY_IS_PUT_BACK: &str = "an evicted key is put back";
const GRANTED_AFTER_LOSS: &str = "a lock is granted after the ledger was lost";
const TTL: u8 = 3;
const MOST_BIRTHS: u8 = 3;

#[derive(Clone, Copy, Debug)]
struct Rules {
    keeps_copies: bool,
    /// Copies still count on a server that no longer evicts, and gets no new ones.
    heeds_old_copies: bool,
    checks_birth: bool,
    /// A new client that finds no ledger asks the server whether it has lost data.
    reads_statistics: bool,
}

const ALL_RULES: Rules = Rules {
    keeps_copies: true,
    heeds_old_copies: true,
    checks_birth: true,
    reads_statistics: true,
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
struct State {
    /// The owner of the key, and its ticks left.
    key: Option<(usize, u8)>,
    copy: Option<(usize, u8)>,
    birth: Option<Birth>,
    births: u8,
    has_lost_data: bool,
    has_stopped_evicting: bool,
    was_put_back: bool,
    clients: [Client; 2],
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
struct Birth {
    id: u8,
    /// The ticks since then, up to the TTL, if it follows a loss.
    emptied: Option<u8>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
struct Client {
    /// The birth that it has found. `None` before its first connection.
    birth: Option<u8>,
    quarantine: u8,
    lease: u8,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Connect(usize),
    /// Acquires the lock, or extends it.
    Ask(usize),
    Release(usize),
    EvictKey,
    /// Only under `allkeys-*`. Together with `EvictKey`, this is a flush.
    EvictLedger,
    /// The policy becomes `noeviction`.
    StopEvicting,
    Tick,
}

/// The quarantine of a client that finds this birth, and has seen the birth `known` before.
fn quarantine(known: Option<u8>, birth: Birth) -> u8 {
    let mut history = History::default();
    let server = Sighting {
        identity: Identity::default(),
        age: Age::known(Duration::MAX, NOW),
        is_promoted: false,
        address: "",
    };
    let name = |id: u8| Some(Arc::from(id.to_string()));
    let mut term = history.enter(server, Overlaps::default(), NOW);
    term = history.record_ledger(term, known.and_then(name), None, NOW);
    let emptied = birth.emptied.map(|age| Age::known(ticks(age), NOW));
    term = history.record_ledger(term, name(birth.id), emptied, NOW);
    let left = term.votes_in(Quarantine::of(ticks(TTL)), terms(TTL, 0).ttl(), NOW);
    left.as_millis().try_into().unwrap()
}

impl Rules {
    fn connect(self, state: &mut State, client: usize) -> Option<()> {
        let known = state.clients[client].birth;
        if state.birth.is_none() {
            state.births = (state.births < MOST_BIRTHS).then_some(state.births + 1)?;
            let is_emptied = known.is_some() || self.reads_statistics && state.has_lost_data;
            state.birth = Some(Birth {
                id: state.births,
                emptied: is_emptied.then_some(0),
            });
        }
        let birth = state.birth.filter(|birth| Some(birth.id) != known)?;
        state.clients[client].birth = Some(birth.id);
        state.clients[client].quarantine = quarantine(known, birth);
        Some(())
    }

    fn ask(self, state: &mut State, client: usize) -> Option<()> {
        let own = state.clients[client];
        let is_same_ledger = Some(own.birth?) == state.birth.map(|birth| birth.id);
        if self.checks_birth && !is_same_ledger {
            return None;
        }
        // Only a holder puts its key back. The copy of another holder just refuses the request.
        let copy = state
            .copy
            .filter(|_| self.heeds_old_copies || !state.has_stopped_evicting);
        let found = state.key.or(copy);
        if found.is_some_and(|(owner, _)| owner == client) {
            state.was_put_back |= state.key.is_none();
            state.key = found;
        }
        // In quarantine, only a holder may set its key again (S20).
        let is_holder = own.lease > 0;
        let may_set = match found {
            Some((owner, _)) => is_holder && owner == client,
            None => is_holder || own.quarantine == 0,
        };
        if may_set {
            state.key = Some((client, TTL));
            state.copy = state
                .key
                .filter(|_| self.keeps_copies && !state.has_stopped_evicting);
            state.clients[client].lease = TTL;
        }
        Some(())
    }
}

impl Model for Rules {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, _: &State, actions: &mut Vec<Action>) {
        for client in 0..2 {
            actions.extend([Action::Connect, Action::Ask, Action::Release].map(|of| of(client)));
        }
        actions.extend([
            Action::EvictKey,
            Action::EvictLedger,
            Action::StopEvicting,
            Action::Tick,
        ]);
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut state = *state;
        match action {
            Action::Connect(client) => self.connect(&mut state, client)?,
            Action::Ask(client) => self.ask(&mut state, client)?,
            Action::Release(client) => {
                state.clients[client].lease = 0;
                state.key.take_if(|(owner, _)| *owner == client);
                state.copy.take_if(|(owner, _)| *owner == client);
            }
            Action::EvictKey if state.has_stopped_evicting => return None,
            Action::EvictKey => state.key = None,
            Action::StopEvicting => state.has_stopped_evicting = true,
            Action::EvictLedger => {
                (state.copy, state.birth, state.has_lost_data) = (None, None, true);
            }
            Action::Tick => {
                for stored in [&mut state.key, &mut state.copy] {
                    *stored = stored
                        .filter(|(_, left)| *left > 1)
                        .map(|(owner, left)| (owner, left - 1));
                }
                if let Some(Birth {
                    emptied: Some(age), ..
                }) = &mut state.birth
                {
                    *age = TTL.min(*age + 1);
                }
                for client in &mut state.clients {
                    count_down(&mut client.quarantine);
                    count_down(&mut client.lease);
                }
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_HOLDER, |_, state: &State| {
                state.clients.iter().any(|client| client.lease == 0)
            }),
            Property::sometimes(KEY_IS_PUT_BACK, |_, state: &State| state.was_put_back),
            Property::sometimes(GRANTED_AFTER_LOSS, |_, state: &State| {
                let has_new_lock = |client: &Client| {
                    client.birth > Some(1) && client.quarantine == 0 && client.lease == TTL
                };
                state.clients.iter().any(has_new_lock)
            }),
        ]
    }
}

impl Explore for Rules {}

#[test]
fn s29_no_eviction_and_no_flush_gives_a_second_holder() {
    ALL_RULES.holds();
}

#[test]
fn s29_without_copies_an_evicted_key_gives_two_holders() {
    Rules {
        keeps_copies: false,
        ..ALL_RULES
    }
    .violates(ONE_HOLDER);
}

#[test]
fn s29_a_server_that_no_longer_evicts_still_needs_its_copies() {
    Rules {
        heeds_old_copies: false,
        ..ALL_RULES
    }
    .violates(ONE_HOLDER);
}

#[test]
fn s13_without_the_birth_a_lost_ledger_gives_two_holders() {
    Rules {
        checks_birth: false,
        ..ALL_RULES
    }
    .violates(ONE_HOLDER);
    Rules {
        reads_statistics: false,
        ..ALL_RULES
    }
    .violates(ONE_HOLDER);
}
