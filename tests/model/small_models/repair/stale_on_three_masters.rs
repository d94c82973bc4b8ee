//! Stale keys (S24) on three masters, where a token may be alive on the other two, or be put back
//! by a repair.
//!
//! Two clients acquire, extend, repair and release any number of times, one master at a time. A
//! lease lasts while a quorum of its grants does, which is no shorter than a real one, and no
//! refusal ends it. The first client reads keys and releases stale tokens. Only these commands and
//! repairs can be late: `failover/reclaim/stale.rs` has the others, overlaps and read locks.
//!
//! Two restarts may bring back a released key. There is still one holder, unless a running holder
//! is unlocked.

use crate::core::record::ExtendStep;
use crate::core::{ExtendReply, Grant, Vote};
use stateright::{Model, Property};

use super::ONE_HOLDER;
use super::state::{MASTERS, QUORUM};
use crate::small_models::grant::{Grantor, StoredGrant, takeover};
use crate::small_models::{Explore, NOW, count_down, terms};

const ONLY_DEAD_TOKENS: &str = "a holder releases no token that has a lease";

const TTL: u8 = 2;

/// Tokens. The first two are the current ones of the clients, and also name them.
const HOLDER: usize = 0;
const RIVAL: usize = 1;
/// Stands for the tokens that the rival has released.
const RELEASED: usize = 2;

#[derive(Clone, Copy, Debug)]
struct StaleKeys {
    restarts: u8,
    /// What the holder checks when the answer to its read arrives, besides the quarantine.
    checks_lease: bool,
    checks_grant: bool,
    /// The holder's keys may be deleted while it runs.
    unlocks: bool,
}

impl Explore for StaleKeys {}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
struct State {
    /// Sorted, so that states that differ only in the order of the masters are one.
    masters: [Master; MASTERS],
    phases: [Phase; 2],
    restarts: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
enum Phase {
    #[default]
    Idle,
    /// The ticks left to win the round.
    Acquiring(u8),
    Holding,
    Expired,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Master {
    quarantine: u8,
    /// The ticks left of each token's key. At most one is not 0.
    keys: [u8; 3],
    /// The ticks left of a released key in a snapshot.
    saved: u8,
    grants: [StoredGrant; 2],
    /// Whether a restart came after the grant.
    grant_is_older: [bool; 2],
    read: Option<Read>,
    /// The tokens for which a release was sent. It may arrive at any time, and more than once.
    targets: [bool; 3],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Read {
    Sent,
    Found(usize),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Tick,
    Release {
        client: usize,
    },
    Unlock,
    /// The number is a position among the sorted masters, so it may change with each step.
    At(usize, Event),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    /// Acquires, extends, or repairs late, by the client's phase.
    Ask {
        client: usize,
    },
    Restart(Data),
    /// Sends the read, executes it, or delivers its answer.
    Read,
    ExecuteRelease {
        token: usize,
    },
}

/// What a server starts with.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Data {
    Empty,
    Current,
    Released,
}

impl Master {
    fn token(&self) -> Option<usize> {
        self.keys.iter().position(|life| *life > 0)
    }

    fn grant(&self, client: usize) -> Grant {
        self.grants[client].rebuild(if self.grant_is_older[client] {
            Grantor::Previous
        } else {
            Grantor::Same
        })
    }

    fn set_grant(&mut self, client: usize, grant: StoredGrant) {
        (self.grants[client], self.grant_is_older[client]) = (grant, false);
    }

    fn allows_reclaim(&self) -> bool {
        self.grant(HOLDER).allows_reclaim(takeover(0), NOW)
    }

    fn set_if_free(&mut self, client: usize) -> Option<()> {
        self.token().is_none().then(|| self.keys[client] = TTL)
    }

    fn extend(&mut self, client: usize) -> Option<()> {
        let mut grant = self.grant(client);
        if grant.step(Some(takeover(0)), NOW) == ExtendStep::SetAndExtend {
            self.set_if_free(client);
        }
        (self.keys[client] > 0).then(|| self.keys[client] = TTL)?;
        let reply = match self.quarantine {
            0 => ExtendReply::Extended,
            _ => ExtendReply::ExtendedInQuarantine,
        };
        let lease = terms(TTL, 0).lease(NOW);
        if grant.count(reply, Some(takeover(0)), lease, NOW, NOW) == Vote::Yes {
            self.set_grant(client, StoredGrant::read(grant, 0));
        }
        Some(())
    }

    fn restart(&mut self, data: Data) {
        self.keys = match data {
            Data::Empty => [0; 3],
            Data::Current => self.keys,
            Data::Released => [0, 0, self.saved],
        };
        self.quarantine = TTL;
        self.grant_is_older = self.grants.map(|grant| grant.left > 0);
    }

    fn release(&mut self, client: usize) {
        let life = std::mem::take(&mut self.keys[client]);
        self.set_grant(client, StoredGrant::default());
        if client == HOLDER {
            self.read = None;
            return;
        }
        self.saved = self.saved.max(life);
        self.targets[RELEASED] |= std::mem::take(&mut self.targets[RIVAL]);
        if self.read == Some(Read::Found(RIVAL)) {
            self.read = Some(Read::Found(RELEASED));
        }
    }

    fn tick(&mut self) {
        count_down(&mut self.quarantine);
        count_down(&mut self.saved);
        self.keys.iter_mut().for_each(count_down);
        for (grant, is_older) in self.grants.iter_mut().zip(&mut self.grant_is_older) {
            grant.tick();
            *is_older &= grant.left > 0;
        }
    }
}

impl State {
    /// Begins and ends leases.
    fn judge(&mut self) {
        for (client, phase) in self.phases.iter_mut().enumerate() {
            let grants = self
                .masters
                .iter()
                .filter(|master| master.grants[client].left > 0);
            *phase = match (*phase, grants.count() >= QUORUM) {
                (Phase::Acquiring(0), _) | (Phase::Holding, false) => Phase::Expired,
                (Phase::Acquiring(_), true) => Phase::Holding,
                (phase, _) => phase,
            };
        }
    }
}

impl StaleKeys {
    fn apply(&self, state: &mut State, index: usize, event: Event) -> Option<()> {
        let master = &mut state.masters[index];
        match event {
            Event::Ask { client } => {
                let left = match state.phases[client] {
                    Phase::Idle => TTL,
                    Phase::Acquiring(left) => left,
                    Phase::Holding => return master.extend(client),
                    Phase::Expired => return master.set_if_free(client),
                };
                (master.quarantine == 0).then_some(())?;
                master.set_if_free(client)?;
                let grant = StoredGrant {
                    left,
                    ..StoredGrant::default()
                };
                master.set_grant(client, grant);
                state.phases[client] = Phase::Acquiring(left);
            }
            Event::Restart(data) => {
                state.restarts = state.restarts.checked_sub(1)?;
                master.restart(data);
            }
            Event::Read => self.read(master, state.phases[HOLDER] == Phase::Holding),
            Event::ExecuteRelease { token } => {
                master.targets[token].then(|| master.keys[token] = 0)?;
            }
        }
        Some(())
    }

    fn read(&self, master: &mut Master, has_lease: bool) {
        master.read = match master.read {
            None => (has_lease && master.allows_reclaim()).then_some(Read::Sent),
            Some(Read::Sent) => master
                .token()
                .filter(|token| *token != HOLDER)
                .map(Read::Found),
            Some(Read::Found(token)) => {
                master.targets[token] |= (has_lease || !self.checks_lease)
                    && (master.allows_reclaim() || !self.checks_grant)
                    && master.quarantine > 0;
                None
            }
        };
    }
}

impl Model for StaleKeys {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            restarts: self.restarts,
            ..State::default()
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.push(Action::Tick);
        actions.extend([HOLDER, RIVAL].map(|client| Action::Release { client }));
        if self.unlocks && state.phases[HOLDER] == Phase::Holding {
            actions.push(Action::Unlock);
        }
        for index in 0..MASTERS {
            let events = [Event::Read]
                .into_iter()
                .chain([HOLDER, RIVAL].map(|client| Event::Ask { client }))
                .chain([Data::Empty, Data::Current, Data::Released].map(Event::Restart))
                .chain([RIVAL, RELEASED].map(|token| Event::ExecuteRelease { token }));
            actions.extend(events.map(|event| Action::At(index, event)));
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = *state;
        match action {
            Action::Tick => {
                next.masters.iter_mut().for_each(Master::tick);
                for phase in &mut next.phases {
                    if let Phase::Acquiring(left) = phase {
                        count_down(left);
                    }
                }
            }
            Action::Release { client } => {
                next.phases[client] = Phase::Idle;
                next.masters
                    .iter_mut()
                    .for_each(|master| master.release(client));
            }
            Action::Unlock => next
                .masters
                .iter_mut()
                .for_each(|master| master.keys[HOLDER] = 0),
            Action::At(index, event) => self.apply(&mut next, index, event)?,
        }
        // Snapshots that nothing can load would only add states.
        if next.restarts == 0 {
            next.masters.iter_mut().for_each(|master| master.saved = 0);
        }
        next.judge();
        next.masters.sort_unstable();
        (next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(ONE_HOLDER, |_, state| state.phases != [Phase::Holding; 2]),
            Property::<Self>::always(ONLY_DEAD_TOKENS, |_, state| {
                state.phases[RIVAL] != Phase::Holding
                    || state.masters.iter().all(|master| !master.targets[RIVAL])
            }),
            Property::<Self>::sometimes(
                "a bare quorum is renewed after a stale key",
                |_, state| {
                    let has = |test: fn(&Master) -> bool| state.masters.iter().any(test);
                    state.phases[HOLDER] == Phase::Holding
                        && has(|master| master.grants[HOLDER].left == 0)
                        && has(|master| {
                            master.targets[RELEASED]
                                && master.quarantine == 1
                                && master.grants[HOLDER].left == TTL
                        })
                },
            ),
            Property::<Self>::sometimes("the token of a late repair is released", |_, state| {
                state.masters.iter().any(|master| master.targets[RIVAL])
            }),
        ]
    }
}

const RULE: StaleKeys = StaleKeys {
    restarts: 1,
    checks_lease: true,
    checks_grant: true,
    unlocks: false,
};

#[test]
fn s24_holds_on_three_masters() {
    RULE.holds();
}

#[test]
fn s24_a_grant_without_a_lease_proves_no_token_dead() {
    StaleKeys {
        checks_lease: false,
        ..RULE
    }
    .violates(ONE_HOLDER);
}

#[test]
fn s24_a_lease_without_a_grant_proves_no_token_dead() {
    StaleKeys {
        restarts: 2,
        checks_grant: false,
        ..RULE
    }
    .violates(ONE_HOLDER);
}

/// The holder's lease and grant look valid after the unlock, so it takes its successor's token for
/// a stale one.
#[test]
fn an_unlocked_holder_can_release_the_next_holder_after_a_restart() {
    StaleKeys {
        unlocks: true,
        ..RULE
    }
    .violates(ONLY_DEAD_TOKENS);
}

#[test]
#[ignore = "deep: make model"]
fn deep_two_restarts() {
    StaleKeys {
        restarts: 2,
        ..RULE
    }
    .holds();
}
