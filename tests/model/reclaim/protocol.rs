//! What can happen next. Clients decide by the core's `Grant`, `Takeover`, `Quarantine` and `Terms`.

use redquorum::core::{Age, ExtendReply, ExtendStep, Quarantine, Vote};
use stateright::{Model, Property};

use super::state::{CLIENTS, Command, Phase, Request, SERVERS, Server, Stage, State};
use super::{Kind, Mistake, NO_KEY_LEFT, ONE_VOTE, Reclaim, TOKENS_INCREASE};
use crate::small::{NOW, ago, grant, grant_left, takeover, terms, ticks};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Action {
    Tick,
    /// A tick that the first client's clock misses.
    Drift,
    Restart {
        server: usize,
    },
    Failover {
        replicated: bool,
    },
    /// Acquires if the client is idle, and extends otherwise.
    Send {
        client: usize,
        server: usize,
        ttl: u8,
    },
    Deliver {
        client: usize,
        slot: usize,
    },
    Lose {
        client: usize,
        slot: usize,
    },
    /// A repair that arrives after its timeout.
    Stray {
        client: usize,
        server: usize,
    },
    /// Sends the release, or executes the one in flight.
    Release {
        client: usize,
    },
}

impl Model for Reclaim {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut state = State::default();
        state.servers[0] = Some(Server {
            age: self.ttl + self.overlap,
            overlap: self.overlap,
            ..Server::default()
        });
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.push(Action::Tick);
        if self.drift > 0 && state.steady_for == 0 {
            actions.push(Action::Drift);
        }
        if state.servers[self.old_primaries].is_none() {
            actions.extend([false, true].map(|replicated| Action::Failover { replicated }));
        }
        let servers = (0..SERVERS).filter(|server| state.servers[*server].is_some());
        actions.extend(servers.clone().map(|server| Action::Restart { server }));
        for (client, me) in state.clients[..self.kinds.len()].iter().enumerate() {
            for server in servers.clone() {
                actions.push(Action::Send {
                    client,
                    server,
                    ttl: self.ttl,
                });
                actions.extend(self.short_ttl.map(|ttl| Action::Send {
                    client,
                    server,
                    ttl,
                }));
                if !self.lone && me.phase == Phase::Active {
                    actions.push(Action::Stray { client, server });
                }
            }
            for slot in (0..me.requests.len()).filter(|slot| me.requests[*slot].is_some()) {
                actions.extend([
                    Action::Deliver { client, slot },
                    Action::Lose { client, slot },
                ]);
            }
            if me.phase != Phase::Idle {
                actions.push(Action::Release { client });
            }
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = *state;
        match action {
            Action::Tick => next.tick(self.ttl, 0),
            Action::Drift => {
                next.tick(self.ttl, 1);
                next.steady_for = self.ttl;
            }
            Action::Restart { server } => {
                let lingers = next.servers[server]?.lingers;
                let overlap = if self.makes(Mistake::RestartEndsOverlap) {
                    0
                } else {
                    self.overlap
                };
                next.reroute(|to| (to != server).then_some(to));
                take_over(
                    &mut next,
                    server,
                    Server {
                        overlap,
                        lingers,
                        ..Server::default()
                    },
                );
            }
            Action::Failover { replicated } => {
                let old = next.servers[0].as_mut()?;
                old.lingers = self.overlap;
                let keys = if replicated { old.keys } else { [0; CLIENTS] };
                next.servers.rotate_right(1);
                next.reroute(|to| Some(to + 1));
                take_over(
                    &mut next,
                    0,
                    Server {
                        overlap: self.overlap,
                        keys,
                        ..Server::default()
                    },
                );
            }
            Action::Send {
                client,
                server,
                ttl,
            } => self.send(&mut next, client, server, ttl)?,
            Action::Deliver { client, slot } => self.deliver(&mut next, client, slot),
            Action::Lose { client, slot } => next.clients[client].requests[slot] = None,
            Action::Stray { client, server } => {
                self.execute(&mut next, client, server, Command::Restore, self.ttl);
                self.execute(&mut next, client, server, Command::Extend, self.ttl);
            }
            Action::Release { client } => self.release(&mut next, client),
        }
        (next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(ONE_VOTE, |model, state| {
                let has_vote = |client: usize| state.clients[client].vote > 0;
                (0..CLIENTS).all(|a| !has_vote(a) || !model.rivals(a).any(has_vote))
            }),
            Property::<Self>::always(TOKENS_INCREASE, |_, state| !state.token_went_back),
            Property::<Self>::always(NO_KEY_LEFT, |_, state| {
                let mut servers = state.servers.iter().flatten();
                state.clients[0].phase != Phase::Idle || servers.all(|server| server.keys[0] == 0)
            }),
            // No former primary is left, so only the new server can have renewed this grant.
            Property::<Self>::sometimes("a grant is renewed in quarantine", |model, state| {
                state.servers[0].is_some_and(|server| server.age == model.overlap + model.ttl - 1)
                    && state.clients[0].grant == model.ttl - model.drift
                    && !state.clients[0].grant_is_older
            }),
        ]
    }
}

fn take_over(state: &mut State, position: usize, server: Server) {
    state.servers[position] = Some(server);
    for client in &mut state.clients {
        client.grant_is_older = client.grant > 0;
    }
}

impl Reclaim {
    fn makes(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    fn rivals(&self, client: usize) -> impl Iterator<Item = usize> {
        let shares = |client: usize| self.kinds[client] == Kind::Shared;
        (0..self.kinds.len())
            .filter(move |other| *other != client && !(shares(client) && shares(*other)))
    }

    fn send(&self, state: &mut State, client: usize, to: usize, ttl: u8) -> Option<()> {
        let Server { age, overlap, .. } = state.servers[to]?;
        let quarantine = Quarantine::of(ticks(self.ttl)).with_overlap(ticks(overlap));
        let votes = quarantine
            .remaining(terms(ttl, 0).ttl(), Age::known(ticks(age), NOW), NOW)
            .is_zero();
        let me = &mut state.clients[client];
        let step = grant(me.grant, me.grant_is_older, age).step(Some(takeover(age, overlap)), NOW);
        let command = match me.phase {
            Phase::Idle if votes => Command::Take,
            Phase::Releasing => return None,
            _ if self.lone && me.grant == 0 => return None,
            // An idle client has won the lock on the other masters.
            _ if step == ExtendStep::SetAndExtend => Command::Restore,
            _ => Command::Extend,
        };
        let slots = &me.requests[..self.in_flight[client].max(1)];
        let slot = slots.iter().position(Option::is_none)?;
        me.phase = Phase::Active;
        me.requests[slot] = Some(Request {
            stage: Stage::Command(command, to),
            ttl,
            elapsed: 0,
            quarantined: (!votes).then_some((age.min(overlap), overlap)),
        });
        while self.in_flight[client] == 0 && state.clients[client].requests[slot].is_some() {
            self.deliver(state, client, slot);
        }
        Some(())
    }

    fn deliver(&self, state: &mut State, client: usize, slot: usize) {
        let request = state.clients[client].requests[slot].take().unwrap();
        let Stage::Command(command, server) = request.stage else {
            return self.count(state, client, request);
        };
        let yes = self.execute(state, client, server, command, request.ttl);
        let stage = match command {
            Command::Restore => Some(Stage::Command(Command::Extend, server)),
            _ => yes.then_some(Stage::Yes),
        };
        state.clients[client].requests[slot] = stage.map(|stage| Request { stage, ..request });
    }

    fn execute(
        &self,
        state: &mut State,
        client: usize,
        at: usize,
        command: Command,
        ttl: u8,
    ) -> bool {
        let keys = &mut state.servers[at].as_mut().unwrap().keys;
        let yes = match command {
            Command::Extend => keys[client] > 0,
            _ if keys[client] > 0 => self.kinds[client] == Kind::Shared,
            _ => self.rivals(client).all(|rival| keys[rival] == 0),
        };
        if !yes {
            return false;
        }
        keys[client] = keys[client].max(ttl);
        if self.kinds[client] == Kind::Fenced {
            self.count_token(state, at, command);
        }
        true
    }

    /// A server's first count comes from its clock, which is behind by anything less than the TTL.
    fn count_token(&self, state: &mut State, at: usize, command: Command) {
        let by_clock = state.clocks_behind_for == 0;
        let counter = &mut state.servers[at].as_mut().unwrap().counter_is_ahead;
        if command == Command::Restore && self.makes(Mistake::RestoreCounts) {
            counter.get_or_insert(by_clock);
        } else if command == Command::Take {
            state.token_went_back |= !*counter.get_or_insert(by_clock);
            state.clocks_behind_for = self.ttl;
            for (position, server) in state.servers.iter_mut().enumerate() {
                if let Some(Server {
                    counter_is_ahead: Some(ahead),
                    ..
                }) = server
                {
                    *ahead = position == at;
                }
            }
        }
    }

    /// A yes arrives. If it counts it moves the grant, whatever becomes of its round.
    fn count(&self, state: &mut State, client: usize, request: Request) {
        let me = &mut state.clients[client];
        let skips_quarantine = self.makes(Mistake::AnyYesCounts) || me.had_grant;
        let reply = match request.quarantined {
            Some(_) if !skips_quarantine => ExtendReply::ExtendedInQuarantine,
            _ => ExtendReply::Extended,
        };
        let (age, overlap) = request.quarantined.unwrap_or_default();
        let overlap = if self.makes(Mistake::OverlapIgnored) {
            0
        } else {
            overlap
        };
        let ignores_drift = self.makes(Mistake::DriftIgnored) && request.quarantined.is_some();
        let drift = if ignores_drift { 0 } else { self.drift };
        let asked = ago(request.elapsed);
        let lease = terms(request.ttl, drift).lease(asked);
        let mut grant = grant(me.grant, me.grant_is_older, age);
        let vote = grant.count(reply, Some(takeover(age, overlap)), lease, asked, NOW);
        if vote != Vote::Yes || me.phase != Phase::Active {
            return;
        }
        me.grant = grant_left(grant);
        me.vote = me.vote.max(me.grant);
        me.grant_is_older = false;
        me.had_grant = self.makes(Mistake::EndedGrantCounts);
    }

    fn release(&self, state: &mut State, client: usize) {
        let me = &mut state.clients[client];
        (me.grant, me.vote, me.grant_is_older, me.had_grant) = (0, 0, false, false);
        let overtakes = |request: &Request| {
            self.makes(Mistake::ReleaseOvertakes)
                && matches!(request.stage, Stage::Command(Command::Restore, _))
        };
        if !me.requests.iter().flatten().all(overtakes) {
            me.phase = Phase::Releasing;
            return;
        }
        me.phase = Phase::Idle;
        for server in state.servers.iter_mut().flatten() {
            server.keys[client] = 0;
        }
    }
}
