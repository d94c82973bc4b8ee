//! The model: what can happen next in a state.

use std::fmt;

use crate::core::Lease;
use stateright::{Model, Property};

use super::driver::ballot::Ballot;
use super::event::{Events, Seen};
use super::setting::{Mutation, Setting};
use super::state::World;
use super::state::client::Phase;
use super::state::count::Count;
use super::state::link::Answer;
use super::step::Step;
use crate::small_models::{NOW, terms, ticks};

pub(crate) struct Protocol<const N: usize, const C: usize = 2> {
    pub(crate) setting: Setting<C>,
    pub(crate) ballot: Ballot<C>,
    pub(crate) seen: Seen,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    /// A tick passes everywhere.
    Tick,
    Begin {
        client: usize,
    },
    Execute {
        client: usize,
        master: usize,
        index: usize,
    },
    ExecuteStray {
        client: usize,
        master: usize,
    },
    Hear {
        client: usize,
        master: usize,
    },
    /// It waits no longer, or its future is dropped: what follows is the same.
    TimeOut {
        client: usize,
    },
    /// It breaks a tie. If its round has no verdict, it first waits no longer.
    AskAgain {
        client: usize,
    },
    Skip {
        client: usize,
        master: usize,
    },
    Extend {
        client: usize,
        repairs: Option<usize>,
    },
    Release {
        client: usize,
    },
    Crash {
        master: usize,
    },
    Replace {
        master: usize,
    },
    Revert {
        master: usize,
        to: Count,
        keeps_key: bool,
    },
    Reconnect {
        client: usize,
        master: usize,
    },
    Jump {
        master: usize,
    },
}

impl<const N: usize, const C: usize> Protocol<N, C> {
    pub(crate) fn new(setting: Setting<C>) -> Self {
        Self {
            ballot: Ballot::new(N, &setting),
            setting,
            seen: Seen::default(),
        }
    }

    pub(crate) fn step(&self, world: &World<N, C>, action: Action) -> (World<N, C>, Events) {
        let mut step = Step::new(self, world);
        match action {
            Action::Tick => step.tick(),
            Action::Begin { client } => step.begin(client),
            Action::Execute {
                client,
                master,
                index,
            } => step.execute(client, master, index),
            Action::ExecuteStray { client, master } => step.execute_stray(client, master),
            Action::Hear { client, master } => step.hear(client, master),
            Action::TimeOut { client } => step.time_out(client),
            Action::AskAgain { client } => step.ask_again(client),
            Action::Skip { client, master } => step.skip(client, master),
            Action::Extend { client, repairs } => step.extend(client, repairs),
            Action::Release { client } => step.release(client),
            Action::Crash { master } => step.crash(master),
            Action::Replace { master } => step.replace(master),
            Action::Revert {
                master,
                to,
                keeps_key,
            } => step.revert(master, to, keeps_key),
            Action::Reconnect { client, master } => step.reconnect(client, master),
            Action::Jump { master } => step.jump(master),
        }
        step.end()
    }

    /// Only the order of the tokens matters, and nobody will get one any more.
    fn is_over(&self, world: &World<N, C>) -> bool {
        let mut clients = world.clients.iter().zip(self.setting.rounds);
        self.setting.is_about_tokens() && !clients.any(|(client, rounds)| client.may_win(rounds))
    }

    /// Of masters that are alike, one is enough: what follows is the same. They
    /// are side by side.
    fn distinct_masters(&self, world: &World<N, C>) -> impl Iterator<Item = usize> {
        let is_alike = |master: usize| {
            self.setting.symmetry
                && master > 0
                && world.columns[master] == world.columns[master - 1]
        };
        (0..N).filter(move |master| !is_alike(*master))
    }

    fn client_actions(&self, world: &World<N, C>, client: usize, actions: &mut Vec<Action>) {
        let me = &world.clients[client];
        match me.phase {
            Phase::Idle if me.round < self.setting.rounds[client] => {
                actions.push(Action::Begin { client });
            }
            Phase::Idle => {}
            Phase::Taking { .. } | Phase::Fencing { .. } => {
                actions.push(Action::TimeOut { client });
                if self.may_ask_again(world, client) {
                    actions.push(Action::AskAgain { client });
                }
            }
            Phase::Held { left } => {
                actions.push(Action::Release { client });
                if left > 0
                    && me.extension < self.setting.extensions[client]
                    && self.can_extend(self.setting.ttl(client, me.extension + 1), left)
                {
                    let choices = self.distinct_masters(world).map(Some).chain([None]);
                    actions.extend(choices.map(|repairs| Action::Extend { client, repairs }));
                }
            }
            Phase::Extending { .. } => {
                actions.extend([Action::Release { client }, Action::TimeOut { client }]);
            }
            Phase::Releasing { .. } => actions.push(Action::TimeOut { client }),
        }
    }

    /// Whether masters accept an extension to `ttl` of a lease with so much left. One that all
    /// refuse changes nothing.
    fn can_extend(&self, ttl: u8, left: u8) -> bool {
        let (ttl, left) = match self.setting.mutation {
            Some(Mutation::FixedBelowLease) => (ttl, 0),
            Some(Mutation::FixedBelowExtension) => (1, left),
            _ => (ttl, left),
        };
        self.setting.fixed_ttl.is_none_or(|fixed| {
            let old = Lease::until(NOW.after(ticks(left)));
            terms(fixed, self.setting.drift).covers(terms(ttl, 0).ttl(), old, NOW)
        })
    }

    fn may_ask_again(&self, world: &World<N, C>, client: usize) -> bool {
        let me = &world.clients[client];
        let Phase::Taking { elapsed } = me.phase else {
            return false;
        };
        me.reasks < self.setting.reasks && self.ballot.may_break_tie(world, client, elapsed)
    }

    fn link_actions(
        &self,
        world: &World<N, C>,
        client: usize,
        master: usize,
        actions: &mut Vec<Action>,
    ) {
        let link = &world.columns[master].links[client];
        let requests = link.requests.iter().map(|request| request.kind);
        for (index, kind) in requests.clone().enumerate() {
            let mut earlier = requests.clone().take(index);
            if earlier.all(|earlier| self.setting.overtakes(kind, earlier)) {
                actions.push(Action::Execute {
                    client,
                    master,
                    index,
                });
            }
        }
        if link.may_stray() {
            actions.push(Action::ExecuteStray { client, master });
        }
        // An awaited request for the lock is the last on its connection.
        let is_taking = matches!(world.clients[client].phase, Phase::Taking { .. });
        let is_unsent = link.answer == Answer::None && !link.requests.is_empty();
        if world.faults.outages > 0 && is_taking && is_unsent {
            actions.push(Action::Skip { client, master });
        }
        let answers = matches!(link.answer, Answer::Sent(_));
        if answers {
            actions.push(Action::Hear { client, master });
        }
        let carries = answers || !link.requests.is_empty();
        if world.faults.reconnects > 0 && carries && !link.may_stray() {
            actions.push(Action::Reconnect { client, master });
        }
    }

    fn master_actions(&self, world: &World<N, C>, master: usize, actions: &mut Vec<Action>) {
        let this = &world.columns[master].master;
        if world.faults.crashes > 0 {
            actions.push(Action::Crash { master });
        }
        if world.faults.replacements > 0 {
            actions.push(Action::Replace { master });
        }
        if world.faults.reverts > 0 {
            self.reverts(world, master, actions);
        }
        if world.faults.jumps > 0 && !this.jumped && this.has_key() {
            actions.push(Action::Jump { master });
        }
    }
}

impl<const N: usize, const C: usize> Protocol<N, C> {
    fn reverts(&self, world: &World<N, C>, master: usize, actions: &mut Vec<Action>) {
        let has_key = world.columns[master].master.has_key();
        for to in world.older_counts(master) {
            for keeps_key in [false, true].into_iter().take(1 + usize::from(has_key)) {
                actions.push(Action::Revert {
                    master,
                    to,
                    keeps_key,
                });
            }
        }
    }
}

impl<const N: usize, const C: usize> Model for Protocol<N, C> {
    type State = World<N, C>;
    type Action = Action;

    fn init_states(&self) -> Vec<World<N, C>> {
        World::all_new(&self.setting)
    }

    fn actions(&self, world: &World<N, C>, actions: &mut Vec<Action>) {
        if world.broken.is_some() || self.is_over(world) {
            return;
        }
        actions.push(Action::Tick);
        for client in 0..C {
            self.client_actions(world, client, actions);
        }
        for master in self.distinct_masters(world) {
            for client in 0..C {
                self.link_actions(world, client, master, actions);
            }
            self.master_actions(world, master, actions);
        }
    }

    fn next_state(&self, world: &World<N, C>, action: Action) -> Option<World<N, C>> {
        let (next, events) = self.step(world, action);
        self.seen.add(events);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always(
            "every promise",
            |_, world: &World<N, C>| world.broken.is_none(),
        )]
    }
}

impl fmt::Debug for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |client: usize| ["A", "B", "C"][client];
        match *self {
            Action::Tick => write!(f, "a tick"),
            Action::Begin { client } => write!(f, "{} begins a round", name(client)),
            Action::Execute {
                client,
                master,
                index: 0,
            } => write!(f, "m{master} executes {}'s request", name(client)),
            Action::Execute {
                client,
                master,
                index,
            } => write!(
                f,
                "m{master} executes {}'s request, {index} too soon",
                name(client)
            ),
            Action::ExecuteStray { client, master } => {
                write!(f, "m{master} executes a stray request of {}", name(client))
            }
            Action::Hear { client, master } => write!(f, "{} hears m{master}", name(client)),
            Action::TimeOut { client } => write!(f, "{} waits no longer", name(client)),
            Action::AskAgain { client } => write!(f, "{} asks again", name(client)),
            Action::Skip { client, master } => write!(f, "{} skips m{master}", name(client)),
            Action::Extend {
                client,
                repairs: None,
            } => write!(f, "{} begins an extension", name(client)),
            Action::Extend {
                client,
                repairs: Some(master),
            } => write!(
                f,
                "{} begins an extension that repairs m{master}",
                name(client)
            ),
            Action::Release { client } => write!(f, "{} releases", name(client)),
            Action::Crash { master } => write!(f, "m{master} restarts without its memory"),
            Action::Replace { master } => write!(f, "another server takes m{master}'s place"),
            Action::Revert {
                master, keeps_key, ..
            } => {
                let key = if keeps_key {
                    "and its key"
                } else {
                    "without its key"
                };
                write!(f, "m{master} restarts with an older counter {key}")
            }
            Action::Reconnect { client, master } => {
                write!(f, "{} connects to m{master} anew", name(client))
            }
            Action::Jump { master } => write!(f, "the clock of m{master} jumps a tick ahead"),
        }
    }
}
