//! Changing the list of masters under running clients, with fencing tokens.
//!
//! During a rollout, clients use the old list or the new one. An attempt reaches any subset of its
//! list in one step; the main model covers the order of its messages. A counter that is missing or
//! of another generation starts from the clock, above all earlier tokens.
//!
//! There is one holder, and tokens increase, if masters change one at a time and the counters are
//! refreshed in between.

use crate::core::{AcquireVerdict, FenceRound, Quorum, Vote};
use stateright::{Model, Property};

use super::{Explore, NOW, terms};

const ONE_HOLDER: &str = "never two holders";
const TOKENS_INCREASE: &str = "fencing tokens increase";
const MASTERS: usize = 5;

/// A set of masters, one bit each.
type Masters = u8;

fn members(set: Masters) -> impl Iterator<Item = usize> {
    (0..MASTERS).filter(move |master| set >> master & 1 == 1)
}

#[derive(Clone, Copy, Debug)]
struct Procedure {
    lists: &'static [Masters],
    /// Locks acquired with the old list end before the next change.
    drains: bool,
    between: Between,
    attempts: u8,
}

/// What the operator does for the fencing counters between two changes.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Between {
    Nothing,
    /// Waits for `counter_life`.
    Wait,
    /// Restarts every master of the list, one at a time.
    Restart,
    /// Has the resource acquired once with a fencing token.
    Acquire,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
struct State {
    /// The oldest and the newest list in use.
    oldest: usize,
    newest: usize,
    counters: [Option<u8>; MASTERS],
    /// The masters that the step between two changes has not dealt with yet.
    pending: Masters,
    /// The holder's list, and where its keys are.
    holder: Option<(usize, Masters)>,
    token: u8,
    attempts: u8,
    violated: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Attempt {
        list: usize,
        granted: Masters,
    },
    Release,
    BeginRollout,
    EndRollout,
    /// A restart or the expiry of the counter.
    Reset {
        master: usize,
    },
}

impl Procedure {
    fn attempt(&self, state: &mut State, list: usize, granted: Masters) {
        state.attempts += 1;
        let clock = state.attempts * (self.attempts + 1);
        let mut counts = Vec::new();
        for (position, master) in members(granted).enumerate() {
            let count = state.counters[master].map_or(clock, |count| count + 1);
            state.counters[master] = Some(count);
            counts.push((position, u64::from(count)));
        }
        if self.between == Between::Wait {
            // Even a failed attempt renews the life of these counters.
            state.pending &= !granted;
        }
        let quorum = Quorum::majority(members(self.lists[list]).count()).unwrap();
        let mut round = FenceRound::new(quorum, terms(1, 0), NOW, &counts, NOW).unwrap();
        for (position, _) in counts {
            round.vote(position, Vote::Yes, NOW);
        }
        if !matches!(round.close(NOW), AcquireVerdict::Won(_)) {
            return;
        }
        let token = round.token().try_into().unwrap();
        members(granted).for_each(|master| state.counters[master] = Some(token));
        if state.holder.replace((list, granted)).is_some() {
            state.violated = Some(ONE_HOLDER);
        } else if token <= state.token {
            state.violated = Some(TOKENS_INCREASE);
        }
        state.token = token;
        if self.between == Between::Acquire {
            state.pending = 0;
        }
    }
}

impl Explore for Procedure {}

impl Model for Procedure {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut used = State::default();
        members(self.lists[0]).for_each(|master| used.counters[master] = Some(0));
        vec![State::default(), used]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if state.attempts == self.attempts {
            return;
        }
        let (held_with, taken) = state.holder.unwrap_or((state.newest, 0));
        for list in state.oldest..=state.newest {
            let free = self.lists[list] & !taken;
            let subsets = (1..=free).filter(|subset| subset & !free == 0);
            actions.extend(subsets.map(|granted| Action::Attempt { list, granted }));
        }
        actions.push(Action::Release);
        if state.oldest < state.newest {
            if !self.drains || held_with == state.newest {
                actions.push(Action::EndRollout);
            }
        } else if let Some(master) = members(state.pending).next() {
            if self.between != Between::Acquire {
                actions.push(Action::Reset { master });
            }
        } else if state.newest + 1 < self.lists.len() {
            actions.push(Action::BeginRollout);
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = *state;
        match action {
            Action::Attempt { list, granted } => self.attempt(&mut next, list, granted),
            Action::Release => next.holder = None,
            Action::BeginRollout => next.newest += 1,
            Action::EndRollout => {
                next.oldest = next.newest;
                if self.between != Between::Nothing && next.newest + 1 < self.lists.len() {
                    next.pending = self.lists[next.newest];
                }
            }
            Action::Reset { master } => {
                next.counters[master] = None;
                next.pending &= !(1 << master);
            }
        }
        if next.attempts == self.attempts {
            // Nothing follows, so states that differ only in these are one.
            (next.counters, next.pending) = Default::default();
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(ONE_HOLDER, |_, state| state.violated != Some(ONE_HOLDER)),
            Property::<Self>::always(TOKENS_INCREASE, |_, state| {
                state.violated != Some(TOKENS_INCREASE)
            }),
            Property::<Self>::sometimes("the last list grants a lock", |model, state| {
                state
                    .holder
                    .is_some_and(|(list, _)| list + 1 == model.lists.len())
            }),
        ]
    }
}

const GROW: &[Masters] = &[0b111, 0b1111, 0b11111];
const SHRINK: &[Masters] = &[0b11111, 0b1111, 0b111];
const ADD_THEN_REMOVE: &[Masters] = &[0b111, 0b1111, 0b1110];
const REMOVE_THEN_ADD: &[Masters] = &[0b111, 0b110, 0b1110];

fn procedure(lists: &'static [Masters], between: Between, attempts: u8) -> Procedure {
    Procedure {
        lists,
        drains: true,
        between,
        attempts,
    }
}

fn every_change_holds(attempts: u8) {
    for lists in [GROW, SHRINK, ADD_THEN_REMOVE, REMOVE_THEN_ADD] {
        procedure(lists, Between::Restart, attempts).holds();
        procedure(lists, Between::Acquire, attempts).holds();
    }
}

#[test]
fn one_master_at_a_time_with_refreshed_counters_is_safe() {
    every_change_holds(2);
    procedure(ADD_THEN_REMOVE, Between::Restart, 3).holds();
}

#[test]
fn two_masters_in_one_change_give_two_holders() {
    procedure(&[0b111, 0b11111], Between::Restart, 2).violates(ONE_HOLDER);
    procedure(&[0b111, 0b1110], Between::Restart, 2).violates(ONE_HOLDER);
}

#[test]
fn a_lock_held_across_two_changes_gives_two_holders() {
    Procedure {
        drains: false,
        ..procedure(GROW, Between::Restart, 2)
    }
    .violates(ONE_HOLDER);
}

#[test]
fn s16_two_changes_without_refreshed_counters_repeat_a_token() {
    procedure(SHRINK, Between::Nothing, 2).violates(TOKENS_INCREASE);
    procedure(ADD_THEN_REMOVE, Between::Nothing, 3).violates(TOKENS_INCREASE);
}

#[test]
#[ignore = "deep: make model"]
fn deep_waiting_for_counters_to_expire_is_not_enough() {
    procedure(SHRINK, Between::Wait, 4).violates(TOKENS_INCREASE);
}

#[test]
#[ignore = "deep: make model"]
fn deep_one_master_at_a_time_with_refreshed_counters_is_safe() {
    every_change_holds(4);
}
