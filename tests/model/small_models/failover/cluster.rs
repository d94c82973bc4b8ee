//! In a cluster a vote belongs to a slot, wherever the slot lives.
//!
//! Three voter slots move freely among the nodes, with their keys. Nodes restart empty. A client
//! counts as a holder as soon as a quorum of its grants is unexpired, which covers every order of
//! commands and replies. Every client is new: it knows a node's age, but not where a slot was
//! before.
//!
//! The model shows that there is one holder, unless a slot leaves a node that is in quarantine.

use crate::core::{Age, Quarantine, Quorum};
use stateright::{Model, Property};

use crate::small_models::{Explore, NOW, count_down, left, terms, ticks};

const ONE_HOLDER: &str = "never two holders";
const VOTERS: usize = 3;

#[derive(Clone, Copy, Debug)]
struct Cluster {
    nodes: usize,
    ttl: u8,
    mistake: Option<Mistake>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    /// A node's quarantine applies to only one of its slots.
    OneSlotQuarantined,
    /// The operator moves a slot away from a node in quarantine.
    MovedInQuarantine,
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
struct State {
    ages: [u8; VOTERS],
    /// Sorted, since slots are interchangeable.
    slots: [Slot; VOTERS],
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Slot {
    node: usize,
    /// The ticks left of each client's key, and of what the client counts on.
    keys: [u8; 2],
    grants: [u8; 2],
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Tick,
    Restart {
        node: usize,
    },
    Move {
        slot: usize,
        node: usize,
    },
    /// Acquires or extends.
    Ask {
        client: usize,
        slot: usize,
    },
    Release {
        client: usize,
        slot: usize,
    },
}

impl State {
    fn holds(&self, client: usize) -> bool {
        let grants = self.slots.iter().filter(|slot| slot.grants[client] > 0);
        Quorum::majority(VOTERS).unwrap().is_met_by(grants.count())
    }
}

impl Explore for Cluster {}

impl Model for Cluster {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            ages: [self.ttl; VOTERS],
            slots: Default::default(),
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.push(Action::Tick);
        actions.extend((0..self.nodes).map(|node| Action::Restart { node }));
        for (slot, Slot { node, .. }) in state.slots.iter().enumerate() {
            let age = Age::known(ticks(state.ages[*node]), NOW);
            let votes = Quarantine::of(ticks(self.ttl))
                .remaining(terms(self.ttl, 0).ttl(), age, NOW)
                .is_zero();
            let is_second = state.slots[..slot].iter().any(|other| other.node == *node);
            if votes || is_second && self.mistake == Some(Mistake::OneSlotQuarantined) {
                actions.extend([0, 1].map(|client| Action::Ask { client, slot }));
            }
            if votes || self.mistake == Some(Mistake::MovedInQuarantine) {
                actions.extend((0..self.nodes).map(|node| Action::Move { slot, node }));
            }
            actions.extend([0, 1].map(|client| Action::Release { client, slot }));
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let State {
            mut ages,
            mut slots,
        } = *state;
        match action {
            Action::Tick => {
                ages = ages.map(|age| self.ttl.min(age + 1));
                for slot in &mut slots {
                    slot.keys
                        .iter_mut()
                        .chain(&mut slot.grants)
                        .for_each(count_down);
                }
            }
            Action::Restart { node } => {
                ages[node] = 0;
                for slot in slots.iter_mut().filter(|slot| slot.node == node) {
                    slot.keys = [0; 2];
                }
            }
            Action::Move { slot, node } => slots[slot].node = node,
            Action::Ask { client, slot } if slots[slot].keys[1 - client] > 0 => return None,
            Action::Ask { client, slot } => {
                slots[slot].keys[client] = self.ttl;
                slots[slot].grants[client] = left(terms(self.ttl, 0).lease(NOW));
            }
            Action::Release { client, slot } => {
                slots[slot].keys[client] = 0;
                slots[slot].grants[client] = 0;
            }
        }
        slots.sort_unstable();
        Some(State { ages, slots })
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(ONE_HOLDER, |_, state| !(state.holds(0) && state.holds(1))),
            Property::<Self>::sometimes("a lock is held on one node", |_, state| {
                state.holds(0) && state.slots.iter().all(|slot| slot.node == 1)
            }),
        ]
    }
}

const CLUSTER: Cluster = Cluster {
    nodes: 3,
    ttl: 1,
    mistake: None,
};

#[test]
fn s14_voter_slots_may_share_a_node() {
    CLUSTER.holds();
}

#[test]
fn s13_every_slot_of_a_restarted_node_must_wait_out_its_quarantine() {
    for mistake in [Mistake::OneSlotQuarantined, Mistake::MovedInQuarantine].map(Some) {
        Cluster { mistake, ..CLUSTER }.violates(ONE_HOLDER);
    }
}

#[test]
#[ignore = "deep: make model"]
fn deep_voter_slots_may_share_a_node() {
    Cluster { ttl: 3, ..CLUSTER }.holds();
}
