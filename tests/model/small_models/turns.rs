//! A turn is a quorum's decision (P3): the rule of `queue/rule.lua` and `waiting/`.
//!
//! Each waiter joins the queue of every master with one arrival time, which may be wrong by any
//! amount. While the lock is free, each master calls its earliest waiter. A waiter tries when a
//! quorum has called it, and joins again if that attempt fails.
//!
//! Another library's release calls nobody. A master reports the change of the key to its first waiter
//! instead, which can't tell that report from the one of an extension. A waiter may take one report
//! for the calls of other masters too, which is as if the key had been extended there.
//!
//! Commands reach a master in order, at any time. Replies and calls take no time. Nobody polls, so a
//! state without a next step is one in which real waiters would sleep beside a free lock.

use std::collections::VecDeque;

use stateright::{Model, Property};

use super::Explore;

const MASTERS: usize = 3;
const QUORUM: usize = 2;

/// A holder that uses another library.
const FOREIGN: usize = usize::MAX;

const SERVED: &str = "every live waiter is served";
const IN_ORDER: &str = "a waiter that has joined is not overtaken by a later one";
const SPLIT: &str = "the votes are split";
const CAME_BACK: &str = "a live waiter is dropped, and is served all the same";

#[derive(Clone, Debug)]
struct Turns {
    /// Each waiter's arrival time, by its own estimate of the masters' clocks. Waiters start in any
    /// order, so these clocks differ in every way.
    arrivals: Vec<u8>,
    /// The last master executes nothing.
    has_hung_master: bool,
    /// The first waiter freezes once it has sent its joins.
    has_frozen_waiter: bool,
    /// Another library has the lock at the start.
    has_foreign_holder: bool,
    /// How often a master may drop a waiter that is only slow.
    wrong_drops: u8,
    /// How many attempts may fail. The exploration ends there.
    failures: u8,
    rule: Rule,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Rule {
    Sound,
    /// Each master orders its waiters by when their joins have reached it.
    MastersScore,
    /// A waiter that was called stays first, even if an earlier one joins.
    CallsStick,
    NeverDrops,
    /// No waiter hears of another library's release.
    NoReports,
}

#[derive(Clone, Debug, Default, PartialEq, Hash)]
struct State {
    masters: [Master; MASTERS],
    waiters: Vec<Waiter>,
    failures: u8,
    wrong_drops: u8,
    has_overtaken: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Hash)]
struct Master {
    holder: Option<usize>,
    /// The waiters, earliest first, and whether each has been called.
    queue: Vec<(usize, bool)>,
}

#[derive(Clone, Debug, Default, PartialEq, Hash)]
struct Waiter {
    phase: Phase,
    in_flight: [VecDeque<Command>; MASTERS],
    /// The calls since the last join, or the votes on the current attempt.
    answers: [Option<bool>; MASTERS],
    /// The earlier waiters that every working master knew of when this one started.
    behind: Vec<usize>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
enum Phase {
    #[default]
    New,
    Waiting,
    Trying,
    Holding,
    Done,
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
enum Command {
    /// Also releases the key of a failed attempt.
    Join,
    Take,
    ReleaseAndLeave,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Act(usize),
    Execute { waiter: usize, master: usize },
    DropFirst { master: usize },
    ForeignExtension { master: usize },
    ForeignRelease { master: usize },
}

impl Waiter {
    fn count(&self, answer: bool) -> usize {
        let answers = self.answers.iter();
        answers.filter(|each| **each == Some(answer)).count()
    }
}

impl Turns {
    fn of(arrivals: &[u8]) -> Self {
        Self {
            arrivals: arrivals.to_vec(),
            has_hung_master: false,
            has_frozen_waiter: false,
            has_foreign_holder: false,
            wrong_drops: 0,
            failures: 1,
            rule: Rule::Sound,
        }
    }

    fn working(&self) -> std::ops::Range<usize> {
        0..MASTERS - usize::from(self.has_hung_master)
    }

    fn is_frozen(&self, waiter: usize) -> bool {
        self.has_frozen_waiter && waiter == 0
    }

    /// Equal arrival times are ordered by name, as in a sorted set.
    fn rank(&self, waiter: usize) -> (u8, usize) {
        (self.arrivals[waiter], waiter)
    }

    fn send(&self, waiter: &mut Waiter, command: Command, phase: Phase) {
        for master in self.working() {
            waiter.in_flight[master].push_back(command);
        }
        waiter.answers = Default::default();
        waiter.phase = phase;
    }

    fn act(&self, state: &mut State, number: usize) -> Option<()> {
        let has_joined = |other: &usize| {
            let is_in = |master: &Master| master.queue.iter().any(|(each, _)| each == other);
            state.masters[self.working()].iter().all(is_in)
        };
        let is_earlier = |other: &usize| self.rank(*other) < self.rank(number);
        let earlier = (0..state.waiters.len()).filter(is_earlier);
        let ahead = Vec::from_iter(earlier.filter(has_joined));
        let is_unserved = |other: &usize| {
            let phase = state.waiters[*other].phase;
            !self.is_frozen(*other) && matches!(phase, Phase::Waiting | Phase::Trying)
        };
        let would_overtake = state.waiters[number].behind.iter().any(is_unserved);
        let waiter = &mut state.waiters[number];
        let (yes, no) = (waiter.count(true), waiter.count(false));
        match waiter.phase {
            Phase::New => {
                waiter.behind = ahead;
                self.send(waiter, Command::Join, Phase::Waiting);
            }
            _ if self.is_frozen(number) => return None,
            Phase::Waiting if yes >= QUORUM => self.send(waiter, Command::Take, Phase::Trying),
            Phase::Trying if yes >= QUORUM => {
                state.has_overtaken |= would_overtake;
                waiter.phase = Phase::Holding;
            }
            // A split vote may end as soon as a quorum has answered.
            Phase::Trying if yes + no >= QUORUM => {
                state.failures += 1;
                self.send(waiter, Command::Join, Phase::Waiting);
            }
            Phase::Holding => self.send(waiter, Command::ReleaseAndLeave, Phase::Done),
            _ => return None,
        }
        Some(())
    }

    fn execute(&self, state: &mut State, number: usize, index: usize) -> Option<()> {
        let (master, waiter) = (&mut state.masters[index], &mut state.waiters[number]);
        let command = waiter.in_flight[index].pop_front()?;
        if command == Command::Take {
            let is_granted = *master.holder.get_or_insert(number) == number;
            if waiter.in_flight[index].is_empty() && waiter.phase == Phase::Trying {
                waiter.answers[index] = Some(is_granted);
            }
            return Some(());
        }
        master.holder.take_if(|holder| *holder == number);
        let known = master.queue.iter().position(|(each, _)| *each == number);
        match (command, known) {
            (Command::Join, Some(position)) => master.queue[position].1 = false,
            (Command::Join, None) => {
                let stays_ahead = |(other, is_called): &(usize, bool)| match self.rule {
                    Rule::MastersScore => true,
                    Rule::CallsStick if *is_called => true,
                    _ => self.rank(*other) < self.rank(number),
                };
                let position = master.queue.iter().take_while(|each| stays_ahead(each));
                master.queue.insert(position.count(), (number, false));
            }
            _ => master.queue.retain(|(each, _)| *each != number),
        }
        call_first(state, index);
        Some(())
    }

    /// Only the join of a waiter behind the first drops it, so there must be one.
    fn drop_first(&self, state: &mut State, index: usize) -> Option<()> {
        let master = &mut state.masters[index];
        let [(first, true), _, ..] = master.queue[..] else {
            return None;
        };
        if master.holder.is_some() || self.rule == Rule::NeverDrops {
            return None;
        }
        master.queue.remove(0);
        if !self.is_frozen(first) {
            state.wrong_drops += 1;
            // It comes back with its old arrival time, at the latest at its next poll.
            let waiter = &mut state.waiters[first];
            if waiter.phase == Phase::Waiting {
                self.send(waiter, Command::Join, Phase::Waiting);
            }
        }
        call_first(state, index);
        (state.wrong_drops <= self.wrong_drops).then_some(())
    }

    fn release_foreign(&self, state: &mut State, index: usize) -> Option<()> {
        let holder = &mut state.masters[index].holder;
        holder.take_if(|holder| *holder == FOREIGN)?;
        if self.rule != Rule::NoReports {
            call_first(state, index);
        }
        Some(())
    }

    fn is_over(&self, state: &State) -> bool {
        let mut waiters = state.waiters.iter().enumerate();
        waiters.all(|(number, waiter)| self.is_frozen(number) || waiter.phase == Phase::Done)
    }
}

/// A call counts only once the master has answered the waiter's latest join.
fn call_first(state: &mut State, index: usize) {
    let master = &mut state.masters[index];
    if let (None, Some((first, is_called @ false))) = (master.holder, master.queue.first_mut()) {
        *is_called = true;
        let waiter = &mut state.waiters[*first];
        if waiter.phase == Phase::Waiting && waiter.in_flight[index].is_empty() {
            waiter.answers[index] = Some(true);
        }
    }
}

/// The first waiter takes the report for a call, although the lock is not free.
fn extend_foreign(state: &mut State, index: usize) -> Option<()> {
    let master = &state.masters[index];
    let waiter = &mut state.waiters[master.queue.first()?.0];
    let is_news = waiter.in_flight[index].is_empty() && waiter.answers[index].is_none();
    (master.holder == Some(FOREIGN) && waiter.phase == Phase::Waiting && is_news)
        .then(|| waiter.answers[index] = Some(true))
}

impl Model for Turns {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let master = Master {
            holder: self.has_foreign_holder.then_some(FOREIGN),
            queue: Vec::new(),
        };
        vec![State {
            masters: [(); MASTERS].map(|()| master.clone()),
            waiters: vec![Waiter::default(); self.arrivals.len()],
            ..State::default()
        }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        steps.extend((0..state.waiters.len()).map(Step::Act));
        for master in self.working() {
            steps.push(Step::DropFirst { master });
            steps.push(Step::ForeignExtension { master });
            steps.push(Step::ForeignRelease { master });
            steps.extend((0..state.waiters.len()).map(|waiter| Step::Execute { waiter, master }));
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut state = state.clone();
        match step {
            Step::Act(waiter) => self.act(&mut state, waiter),
            Step::Execute { waiter, master } => self.execute(&mut state, waiter, master),
            Step::DropFirst { master } => self.drop_first(&mut state, master),
            Step::ForeignExtension { master } => extend_foreign(&mut state, master),
            Step::ForeignRelease { master } => self.release_foreign(&mut state, master),
        }?;
        Some(state)
    }

    fn within_boundary(&self, state: &State) -> bool {
        state.failures <= self.failures
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::<Self>::always(SERVED, |model, state| {
                model.is_over(state) || !model.next_states(state).is_empty()
            }),
            Property::<Self>::always(IN_ORDER, |_, state| {
                !state.has_overtaken || state.wrong_drops > 0
            }),
        ];
        if !self.has_frozen_waiter {
            properties.push(Property::sometimes(SPLIT, |_, state: &State| {
                state.failures > 0
            }));
        }
        if self.wrong_drops > 0 {
            properties.push(Property::<Self>::sometimes(CAME_BACK, |model, state| {
                state.wrong_drops > 0 && model.is_over(state)
            }));
        }
        properties
    }
}

impl Explore for Turns {}

#[test]
fn p3_waiters_are_served_in_order_whichever_starts_first() {
    Turns {
        failures: 2,
        ..Turns::of(&[1, 2])
    }
    .holds();
}

#[test]
fn p3_a_hung_master_is_only_a_missing_call() {
    Turns {
        has_hung_master: true,
        failures: 2,
        ..Turns::of(&[2, 1, 2])
    }
    .holds();
}

#[test]
fn s19_dropping_a_live_waiter_is_harmless() {
    Turns {
        wrong_drops: 1,
        ..Turns::of(&[1, 2])
    }
    .holds();
}

#[test]
fn s19_a_frozen_waiter_must_be_dropped() {
    let frozen = |rule| Turns {
        has_frozen_waiter: true,
        rule,
        ..Turns::of(&[1, 2])
    };
    frozen(Rule::Sound).holds();
    frozen(Rule::NeverDrops).violates(SERVED);
}

#[test]
fn p3_a_report_of_a_change_stands_in_for_the_call_of_another_library() {
    let foreign = |rule| Turns {
        has_foreign_holder: true,
        has_hung_master: true,
        failures: 2,
        rule,
        ..Turns::of(&[1, 2])
    };
    foreign(Rule::Sound).holds();
    foreign(Rule::NoReports).violates(SERVED);
}

#[test]
fn p3_masters_that_order_their_waiters_differently_give_nobody_a_turn() {
    for rule in [Rule::MastersScore, Rule::CallsStick] {
        Turns {
            has_hung_master: true,
            rule,
            ..Turns::of(&[1, 2])
        }
        .violates(SERVED);
    }
}
