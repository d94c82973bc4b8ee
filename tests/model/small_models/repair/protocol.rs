//! What can happen next, and what must hold.

use stateright::{Model, Property};

use super::state::{MASTERS, Master, OldPrimary, QUORUM, Stage, State};
use super::{ONE_HOLDER, Repair, STAYS_UNLOCKED, Unlock};
use crate::small_models::grant::StoredGrant;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Action {
    Tick,
    Extend {
        ttl: u8,
    },
    /// Ends the round. Its commands and replies in flight are lost.
    Close,
    Unlock,
    /// The number is a position among the sorted masters, so it may change with each step.
    At(usize, Event),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Event {
    /// Executes one command.
    Execute,
    /// Executes the remaining commands, and delivers the reply.
    Answer,
    /// The holder stops waiting for commands that may still be executed.
    TimeOut,
    ExecuteLate,
    RivalTakes,
    RivalTakesOldPrimary,
    Restart,
    Failover {
        replicated: bool,
    },
    Delete,
}

impl Model for Repair {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let free = Master {
            age: self.quarantine(),
            ..Master::default()
        };
        let granted = Master {
            key: self.key_life(self.ttl),
            grant: StoredGrant {
                left: self.ttl,
                margin: self.margin(),
                outlasts: 0,
            },
            ..free
        };
        let down = self.one_down;
        vec![State {
            masters: [free, granted, Master { down, ..granted }],
            lease: self.ttl,
            round: None,
            faults: self.faults,
            unlocked: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.push(Action::Tick);
        if state.round.is_some() {
            actions.push(Action::Close);
        } else {
            actions.push(Action::Extend { ttl: self.ttl });
            actions.extend(self.short_ttl.map(|ttl| Action::Extend { ttl }));
        }
        let may_unlock = match self.unlock {
            Unlock::Never => false,
            Unlock::OutsideRepairs => state.count(|master| master.stage == Stage::Set) == 0,
            Unlock::AnyTime => true,
        };
        if may_unlock && !state.unlocked {
            actions.push(Action::Unlock);
        }
        for index in 0..MASTERS {
            actions.extend(
                self.events(state, index)
                    .map(|event| Action::At(index, event)),
            );
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = *state;
        match action {
            Action::Tick => next.tick(self.quarantine()),
            Action::Extend { ttl } => self.begin(&mut next, ttl),
            Action::Close => self.close(&mut next, state.round?),
            Action::Unlock => {
                next.unlocked = true;
                for master in &mut next.masters {
                    // A grant may be on its way. Any other key that was never counted stays.
                    if master.grant.left > 0 || master.stage != Stage::Idle {
                        master.key = 0;
                    }
                }
            }
            Action::At(index, event) => self.apply(&mut next, index, event)?,
        }
        next.masters.sort_unstable();
        // A lease that has ended is never renewed, so no property can fail after it.
        (next.lease > 0).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::<Self>::always(ONE_HOLDER, |_, state| {
                state.count(|master| master.rival_grant > 0) < QUORUM
            }),
            Property::<Self>::always(STAYS_UNLOCKED, |_, state| {
                !state
                    .round
                    .is_some_and(|round| round.won && round.after_unlock)
            }),
        ];
        let mut reach = |applies: bool, name, test: fn(&Self, &State) -> bool| {
            properties.extend(applies.then(|| Property::sometimes(name, test)));
        };
        reach(
            self.one_down,
            "the lease outlives the lost master's grant",
            |_, state| state.count(|master| master.down && master.grant.left == 0) > 0,
        );
        reach(
            self.rival,
            "the rival's key refuses a repair",
            |_, state| {
                state.count(|master| {
                    master.rival_key > 0 && master.stage == Stage::Voted { yes: false }
                }) > 0
            },
        );
        reach(
            self.unlock != Unlock::Never,
            "a key is set after an unlock",
            |_, state| {
                state.round.is_some_and(|round| round.after_unlock)
                    && state.count(|master| master.stage == Stage::Voted { yes: true }) > 0
            },
        );
        let takeovers = self.faults.restarts + self.faults.failovers;
        reach(
            takeovers > 0,
            "each new server votes in quarantine",
            |model, state| {
                let is_young = |master: &Master| (1..model.quarantine()).contains(&master.age);
                state.count(|master| is_young(master) && master.grant.left == model.ttl)
                    == usize::from(model.faults.restarts + model.faults.failovers)
            },
        );
        reach(
            self.has_margin && self.faults.failovers > 0,
            "a yes counts in the overlap by the margin alone",
            |model, state| state.count(|master| master.grant.outlasts >= model.ttl) > 0,
        );
        properties
    }
}

impl Repair {
    fn events(&self, state: &State, index: usize) -> impl Iterator<Item = Event> {
        let master = state.masters[index];
        let faults = state.faults;
        let may_be_slow = master.is_slow() || state.count(Master::is_slow) < self.slow;
        let has_command = master.stage.is_command();
        let votes = master.age == self.quarantine();
        let is_free = master.key == 0 && master.rival_key == 0;
        let old_is_free = master.old_primary.is_some_and(|old| old.key == 0);
        [
            (Event::Execute, has_command && may_be_slow),
            (Event::Answer, has_command || master.stage.is_reply()),
            (Event::TimeOut, has_command && may_be_slow),
            (Event::ExecuteLate, master.late.is_some()),
            (Event::RivalTakes, self.rival && votes && is_free),
            (Event::RivalTakesOldPrimary, self.rival && old_is_free),
            (Event::Restart, faults.restarts > 0),
            (Event::Failover { replicated: false }, faults.failovers > 0),
            (Event::Failover { replicated: true }, faults.failovers > 0),
            (Event::Delete, faults.deletions > 0 && master.key > 0),
        ]
        .into_iter()
        .filter_map(|(event, is_possible)| is_possible.then_some(event))
    }

    fn apply(&self, state: &mut State, index: usize, event: Event) -> Option<()> {
        let master = &mut state.masters[index];
        match event {
            Event::Execute => self.execute(master, state.round?.ttl),
            Event::Answer => {
                while master.stage.is_command() {
                    self.execute(master, state.round?.ttl);
                }
                self.count_reply(state, index, state.round?);
                self.judge(state);
            }
            Event::TimeOut => {
                master.late = Some((master.stage, state.round?.ttl));
                master.settle(Stage::Idle);
            }
            Event::ExecuteLate => {
                let (command, ttl) = master.late?;
                let next = master.execute(command, self.key_life(ttl), self.shared);
                master.late = next.is_command().then_some((Stage::Extend, ttl));
            }
            Event::RivalTakes => (master.rival_key, master.rival_grant) = (self.ttl, self.ttl),
            Event::RivalTakesOldPrimary => {
                master.old_primary.as_mut()?.key = self.ttl;
                master.rival_grant = self.ttl;
            }
            Event::Restart => {
                state.faults.restarts -= 1;
                master.take_over(false);
            }
            Event::Failover { replicated } => {
                state.faults.failovers -= 1;
                // The rest of its own quarantine blocks the old primary like a key.
                let key = master
                    .key
                    .max(master.rival_key)
                    .max(self.quarantine() - master.age);
                master.old_primary = Some(OldPrimary {
                    lingers: self.overlap,
                    key,
                });
                master.take_over(replicated);
            }
            Event::Delete => {
                state.faults.deletions -= 1;
                master.key = 0;
            }
        }
        Some(())
    }

    fn execute(&self, master: &mut Master, ttl: u8) {
        master.late = None;
        master.stage = master.execute(master.stage, self.key_life(ttl), self.shared);
    }
}
