//! A primary and two replicas change their roles in any order, while clients try to prove a
//! switchover (S27).
//!
//! The servers follow the rules of Redis for replication ids, offsets and partial resyncs. The
//! clients decide by the core's [`History`]. Each replica that is promoted has a client of its own,
//! which knew the first primary and nothing since.
//!
//! Server 0 is the first primary. It grants the lock for as long as it accepts writes, up to the
//! overlap after clients find another. The others grant it when their client has the proof, or
//! after their quarantine. No server syncs from a replica.
//!
//! The faults include a restart, a writable replica, and a clock that is ahead or is corrected. The
//! model finds one holder with S27, and two if any one of its conditions is left out.

use std::sync::Arc;
use std::time::Duration;

use crate::core::{
    Age, Drift, History, Identity, Moment, Overlaps, Replication, Sighting, Switchover,
};
use stateright::{Model, Property};

use crate::small_models::Explore;

const ONE_HOLDER: &str = "the lock has one holder";
const OLD: usize = 0;

/// In ticks. A tick is longer than the time in which a step-down must follow a confirmation.
const TICK: Duration = Duration::from_secs(7);
const TTL: u8 = 2;
const OVERLAP: u8 = 1;
const END: u8 = OVERLAP + TTL + 1;

/// A condition of the proof that is switched off: clients see what would satisfy it.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Off {
    Nothing,
    SameProcess,
    ReadOnly,
    SameId,
    SamePreviousId,
    Clocks,
    SteadyClock,
    RecentConfirmation,
    PromptSuccessor,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
enum Role {
    Primary,
    #[default]
    Replica,
    WritableReplica,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
struct Server {
    has_restarted: bool,
    role: Role,
    /// The number of the server that was promoted to it.
    id: usize,
    previous: Option<(usize, u8)>,
    offset: u8,
    /// When the lock's key expires, by the clock of the server that has it.
    key_ends: u8,
    clock_lead: u8,
    /// The lead that it had when clients found it.
    first_lead: u8,
    /// When it became the master that clients find. That may be long after its promotion.
    found_at: Option<u8>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
struct State {
    now: u8,
    servers: [Server; 3],
    /// When clients first found another master.
    replaced_at: Option<u8>,
    /// When clients last confirmed the first primary, and what it replied afterwards, and when.
    confirmed_at: u8,
    reply: Option<(Server, u8)>,
    lease_ends: u8,
    grants: u8,
    has_two_holders: bool,
    has_skipped_quarantine: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Tick,
    Grant(usize),
    Replicate(usize),
    Promote(usize),
    Find(usize),
    /// Only once clients have found the server, because nothing shows an earlier correction.
    CorrectClock(usize),
    /// The first primary becomes a replica of this server, and syncs.
    Follow(usize, Role),
    /// It restarts as a replica, with a snapshot from before any lock.
    Restart,
    Confirm,
    AskOld,
}

fn at(tick: u8) -> Moment {
    Moment::from_origin(TICK * (100 + u32::from(tick)))
}

fn name(number: usize) -> Arc<str> {
    number.to_string().into()
}

impl Server {
    fn info(&self, number: usize, now: u8) -> Replication {
        Replication {
            process: Some(name(number + 10 * usize::from(self.has_restarted))),
            is_read_only: self.role == Role::Replica,
            id: Some(name(self.id)),
            previous: self.previous.map(|(id, end)| (name(id), end.into())),
            time: Some(TICK * u32::from(now + self.clock_lead)),
            ..Replication::default()
        }
    }
}

impl Off {
    /// What the core makes of the replies of the first primary and of this server.
    fn is_proved(self, state: &State, number: usize) -> bool {
        let Some((old, answered)) = state.reply else {
            return false;
        };
        let first = Server {
            role: Role::Primary,
            ..Server::default()
        };
        let first = first.info(OLD, 0);
        let mut old = old.info(OLD, answered);
        let mut new = state.servers[number].info(number, state.now);
        let mut confirmed = state.confirmed_at;
        let mut found = state.servers[number].found_at.expect("it is the master");
        let mut first_reading = Some((found + state.servers[number].first_lead, at(found)));
        match self {
            Self::Nothing => {}
            Self::SteadyClock => first_reading = None,
            Self::SameProcess => old.process = first.process.clone(),
            Self::ReadOnly => old.is_read_only = true,
            Self::SameId => old.id = new.id.clone(),
            Self::SamePreviousId => old.previous = new.previous.clone(),
            Self::Clocks => {
                new.time = Some(TICK * state.now.into());
                first_reading = None;
            }
            Self::RecentConfirmation => confirmed = answered,
            Self::PromptSuccessor => found = found.min(answered),
        }
        let history = &mut History::default();
        let mut enter = |server: &Replication, now| {
            let sighting = Sighting {
                identity: Identity {
                    process: server.process.clone(),
                    ..Identity::default()
                },
                age: Age::known(100 * TICK, now),
                is_promoted: server.previous.is_some(),
                address: "",
            };
            let overlaps = Overlaps {
                forced: TICK * OVERLAP.into(),
                ..Overlaps::default()
            };
            let term = history.enter(sighting, overlaps, now);
            history.record_primary(server.clone(), term);
            term
        };
        let term = enter(&first, at(0));
        enter(&new, at(found));
        history.record_confirmation(term, at(confirmed));
        history.record_step_down(&old, at(answered));
        if let Some((time, read)) = first_reading {
            history.record_time(&new, Some(TICK * time.into()), Some(read), read);
        }
        history.record_time(&new, new.time, Some(at(state.now)), at(state.now));
        history.record_clock(&new, at(state.now));
        match history.switchover(&new, Drift::default(), at(state.now)) {
            Switchover::Proved(age) => history.continue_term(&new, age, at(state.now)).is_some(),
            _ => false,
        }
    }
}

impl State {
    fn is_in_overlap(&self) -> bool {
        self.replaced_at.is_none_or(|at| self.now < at + OVERLAP)
    }

    /// For how long this new primary has been the master. `None` once a later one has replaced it,
    /// and the overlap is over.
    fn tenure(&self, number: usize) -> Option<u8> {
        let own = self.servers[number].found_at?;
        let other = self.servers[3 - number].found_at;
        let is_replaced = other.is_some_and(|other| own <= other && other + OVERLAP <= self.now);
        (!is_replaced).then(|| self.now - own)
    }
}

impl Explore for Off {}

impl Model for Off {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let with_lead = |lead| {
            let mut state = State::default();
            state.servers[OLD].role = Role::Primary;
            state.servers[1].clock_lead = lead;
            state.servers[1].first_lead = lead;
            state
        };
        vec![with_lead(0), with_lead(1)]
    }

    fn actions(&self, _: &State, actions: &mut Vec<Action>) {
        use Action::*;
        actions.extend([Tick, Grant(OLD), Restart, Confirm, AskOld]);
        for number in [1, 2] {
            actions.extend([
                Grant(number),
                Replicate(number),
                Promote(number),
                Find(number),
                CorrectClock(number),
            ]);
            actions.extend([Role::Replica, Role::WritableReplica].map(|role| Follow(number, role)));
        }
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut state = *before;
        let old = before.servers[OLD];
        let is_primary = |number: usize| before.servers[number].role == Role::Primary;
        match action {
            Action::Tick if state.now < END => state.now += 1,
            Action::Grant(number) if state.grants < 2 => {
                let votes = match number {
                    OLD => old.role != Role::Replica && state.is_in_overlap(),
                    _ if state.tenure(number)? >= OVERLAP + TTL => true,
                    _ => {
                        state.has_skipped_quarantine = true;
                        self.is_proved(before, number)
                    }
                };
                let server = &mut state.servers[number];
                let time = state.now + server.clock_lead;
                if !votes || time < server.key_ends {
                    return None;
                }
                server.key_ends = time + TTL;
                server.offset += u8::from(is_primary(number));
                state.has_two_holders = state.now < state.lease_ends;
                (state.lease_ends, state.grants) = (state.now + TTL, state.grants + 1);
            }
            Action::Replicate(number) if is_primary(OLD) && !is_primary(number) => {
                let replica = &mut state.servers[number];
                (replica.offset, replica.key_ends) = (old.offset, old.key_ends);
            }
            Action::Promote(number) if !is_primary(number) => {
                let server = &mut state.servers[number];
                server.previous = Some((server.id, server.offset));
                (server.role, server.id) = (Role::Primary, number);
            }
            Action::Find(number) if is_primary(number) => {
                state.servers[number].found_at.get_or_insert(state.now);
                state.replaced_at.get_or_insert(state.now);
            }
            Action::CorrectClock(number) if state.servers[number].clock_lead > 0 => {
                let server = &mut state.servers[number];
                server.found_at?;
                if server.key_ends <= state.now + server.clock_lead {
                    server.key_ends = 0;
                }
                server.clock_lead = 0;
            }
            Action::Follow(number, role) if is_primary(number) && old.id != number => {
                let new = state.servers[number];
                let is_partial =
                    matches!(new.previous, Some((id, end)) if id == old.id && old.offset <= end);
                // A writable replica that has lost its keys is unsafe with any quarantine.
                let loses_keys = !is_partial || old.has_restarted || new.key_ends < old.key_ends;
                if role == Role::WritableReplica && loses_keys {
                    return None;
                }
                state.servers[OLD] = Server {
                    role,
                    id: new.id,
                    previous: is_partial.then_some((old.id, old.offset)),
                    offset: new.offset,
                    key_ends: new.key_ends,
                    ..old
                };
            }
            Action::Restart if is_primary(OLD) => {
                state.servers[OLD] = Server {
                    has_restarted: true,
                    ..Server::default()
                }
            }
            Action::Confirm if is_primary(OLD) && state.is_in_overlap() => {
                state.confirmed_at = state.now;
            }
            Action::AskOld if !is_primary(OLD) => state.reply = Some((old, state.now)),
            _ => return None,
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(ONE_HOLDER, |_, state| !state.has_two_holders),
            Property::<Self>::sometimes("a new primary votes at once", |_, state| {
                state.has_skipped_quarantine && state.replaced_at == Some(state.now)
            }),
        ]
    }
}

#[test]
fn s27_a_proved_switchover_needs_no_quarantine() {
    Off::Nothing.holds();
}

#[test]
fn s27_each_condition_of_the_proof_is_needed() {
    use Off::*;
    for off in [
        SameProcess,
        ReadOnly,
        SameId,
        SamePreviousId,
        Clocks,
        SteadyClock,
        RecentConfirmation,
        PromptSuccessor,
    ] {
        off.violates(ONE_HOLDER);
    }
}
