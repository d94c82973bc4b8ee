//! A streak (S30): the tasks of one process pass a lease on, beside another process.
//!
//! A quorum of masters is one key here, because a streak sends nothing. A holder may read its token,
//! and guard a write with it that arrives at any later time. The next task may be frozen or cancelled
//! while the lease waits for it. The core decides whether a lease may be taken.

use stateright::{Model, Property};

use super::{Explore, NOW, count_down, terms, ticks};
use crate::core::Lease;
use crate::core::streak::Offer;

const TTL: u8 = 4;

/// The first task asks the masters, and each later one can only take over.
const TASKS: usize = 3;

const ONE_HOLDER: &str = "at most one holder has a valid lease";
const OWN_WRITES: &str = "a guarded write is not accepted under another holder";
const FRESH: &str = "a task starts with most of its TTL";
const WHOLE_STREAK: &str = "the last task takes over";

/// A rule that is left out.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Flaw {
    KeepsFormerHandle,
    PassesReadToken,
    RestartsLease,
    TakesUnchecked,
}

#[derive(Debug)]
struct Streak(Option<Flaw>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
struct Task {
    /// The ticks left of the lease, as this task's handle shows them.
    left: u8,
    has_read_token: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
enum Phase {
    Held { task: usize },
    Offered { task: usize, left: u8 },
    Over,
}

#[derive(Clone, Debug, PartialEq, Hash)]
struct State {
    /// The ticks for which the masters keep the streak's token.
    key: u8,
    /// The ticks left of the other process's lease.
    rival: u8,
    tasks: [Task; TASKS],
    phase: Phase,
    has_started_late: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Tick,
    ReadToken,
    Extend,
    /// The holder ends normally.
    Finish,
    /// The holder is cancelled, or the task for which the lease waits.
    Cancel,
    TakeOver,
    RivalAcquires,
}

fn may_be_taken(left: u8) -> bool {
    let offer = Offer {
        lease: Lease::until(NOW.after(ticks(left))),
        terms: terms(TTL, 0),
        is_undoubted: true,
        is_draining: false,
    };
    offer.may_be_taken(NOW)
}

impl State {
    fn tick(&mut self) {
        count_down(&mut self.key);
        count_down(&mut self.rival);
        for task in &mut self.tasks {
            count_down(&mut task.left);
        }
        if let Phase::Offered { left, .. } = &mut self.phase {
            count_down(left);
        }
    }

    fn release(&mut self) {
        if let Phase::Held { task } = self.phase {
            self.tasks[task].left = 0;
        }
        (self.key, self.phase) = (0, Phase::Over);
    }
}

impl Streak {
    fn has(&self, flaw: Flaw) -> bool {
        self.0 == Some(flaw)
    }

    fn finish(&self, state: &mut State, task: usize) {
        let Task {
            left,
            has_read_token,
        } = state.tasks[task];
        let is_unread = !has_read_token || self.has(Flaw::PassesReadToken);
        if !(task + 1 < TASKS && is_unread && may_be_taken(left)) {
            return state.release();
        }
        if !self.has(Flaw::KeepsFormerHandle) {
            state.tasks[task].left = 0;
        }
        let task = task + 1;
        state.phase = Phase::Offered { task, left };
    }

    fn take_over(&self, state: &mut State, task: usize, left: u8) {
        if !(may_be_taken(left) || self.has(Flaw::TakesUnchecked)) {
            return state.release();
        }
        state.has_started_late |= left < TTL * 3 / 4;
        let restarts = self.has(Flaw::RestartsLease);
        state.tasks[task].left = if restarts { TTL } else { left };
        state.phase = Phase::Held { task };
    }
}

impl Model for Streak {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut tasks = [Task::default(); TASKS];
        tasks[0].left = TTL;
        vec![State {
            key: TTL,
            rival: 0,
            tasks,
            phase: Phase::Held { task: 0 },
            has_started_late: false,
        }]
    }

    fn actions(&self, _: &State, actions: &mut Vec<Action>) {
        use Action::*;
        actions.extend([
            Tick,
            ReadToken,
            Extend,
            Finish,
            Cancel,
            TakeOver,
            RivalAcquires,
        ]);
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        match (action, state.phase) {
            (Action::Tick, _) => next.tick(),
            (Action::ReadToken, Phase::Held { task }) => next.tasks[task].has_read_token = true,
            (Action::Extend, Phase::Held { task }) if state.tasks[task].left.min(state.key) > 0 => {
                (next.key, next.tasks[task].left) = (TTL, TTL);
            }
            (Action::Finish, Phase::Held { task }) => self.finish(&mut next, task),
            (Action::Cancel, _) => next.release(),
            (Action::TakeOver, Phase::Offered { task, left }) => {
                self.take_over(&mut next, task, left);
            }
            (Action::RivalAcquires, _) if state.key == 0 => next.rival = TTL,
            _ => return None,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_HOLDER, |_, state: &State| {
                let leases = state.tasks.iter().map(|task| task.left);
                leases.chain([state.rival]).filter(|left| *left > 0).count() <= 1
            }),
            Property::always(OWN_WRITES, |_, state: &State| match state.phase {
                Phase::Held { task } if state.key > 0 => {
                    state.tasks[..task].iter().all(|task| !task.has_read_token)
                }
                _ => true,
            }),
            Property::always(FRESH, |_, state: &State| !state.has_started_late),
            Property::sometimes(WHOLE_STREAK, |_, state: &State| {
                state.phase == Phase::Held { task: TASKS - 1 }
            }),
        ]
    }
}

impl Explore for Streak {}

#[test]
fn s30_no_holder_can_tell_that_its_lease_was_passed_on() {
    Streak(None).holds();
}

#[test]
fn s30_each_rule_of_a_streak_is_needed() {
    Streak(Some(Flaw::KeepsFormerHandle)).violates(ONE_HOLDER);
    Streak(Some(Flaw::RestartsLease)).violates(ONE_HOLDER);
    Streak(Some(Flaw::PassesReadToken)).violates(OWN_WRITES);
    Streak(Some(Flaw::TakesUnchecked)).violates(FRESH);
}
