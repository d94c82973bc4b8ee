//! Stale keys (S24): a new server has a token that the previous one no longer had, and the holder
//! releases it.
//!
//! The first client reads the key whenever its grant allows a reclaim, refused or not. Any server
//! may execute the read, and the read, its answer and the releases may each take any time.
//!
//! The rule depends on the holder's lease, which rests on the other masters. So the lease may be
//! valid whenever the holder checks it. Exclusion has held up to then, so each rival that has had a
//! lease has lost it for good. A rival whose acquisition is still undecided may win later.
//! `repair/stale_on_three_masters.rs` has real leases instead of this induction.
//!
//! The model shows that the holder releases no token that can still have a lease, for exclusive,
//! read and fenced locks. It keeps its lock despite a stale key, and can lose it without the rule.
//!
//! S24 needs both of its checks. Without a valid lease, the token may be that of a holder that has
//! repaired the master. Without a standing grant, it may be that of an acquisition that is won
//! later. An unlocked holder passes both, and can release its successor's token. In both models
//! only one client follows S24, a refusal never ends a lease early, and no token changes, as it
//! does for a ticket or a minimum hold.

use crate::core::record::ExtendStep;

use super::Kind::{Exclusive, Shared};
use super::state::{CLIENTS, Origin, Phase, RELEASED, Read, SERVERS, State, TOKENS};
use super::{FAILOVERS, FENCED, KEEPS_LOCK, Kind, Mistake, ONE_VOTE, READERS, RESTARTS, Reclaim};
use crate::small_models::grant::{Change, takeover};
use crate::small_models::{Explore, NOW};

/// What must be true when the answer to the read arrives.
#[derive(Clone, Copy, Debug)]
pub(super) struct Checks {
    lease: bool,
    /// The master's grant has not ended.
    grant: bool,
    /// That grant allows a reclaim.
    new_server: bool,
    /// The master is in quarantine.
    quarantine: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Event {
    /// A restart or a failover after which the new server has these keys.
    StartWith {
        change: Change,
        server: usize,
        keys: [u8; TOKENS],
    },
    /// The second client releases on the old primary, and the new one keeps the key.
    MissedRelease,
    SendRead,
    ExecuteRead {
        server: usize,
    },
    /// The answer arrives while the holder takes this server for the master.
    Answer {
        server: usize,
    },
    ExecuteRelease {
        token: usize,
        server: usize,
    },
}

impl State {
    /// A client has released its token, and its next one is new.
    pub(super) fn retire_token(&mut self, client: usize) {
        let retire = |tokens: &mut [bool; TOKENS]| {
            tokens[RELEASED] |= std::mem::take(&mut tokens[client]) && client == 1;
        };
        retire(&mut self.targets);
        if let Some(Read::Found(tokens)) = &mut self.read {
            retire(tokens);
        }
        let life = std::mem::take(&mut self.saved[client]);
        if client == 1 {
            self.saved[RELEASED] = self.saved[RELEASED].max(life);
        }
    }
}

impl Reclaim {
    /// A new server may have any tokens that can share the key, each with no more life than it was
    /// ever given.
    pub(super) fn older_states(&self, state: &State) -> Vec<Event> {
        if !self.snapshots {
            return Vec::new();
        }
        let mut states = vec![[0; TOKENS]];
        for token in 0..TOKENS {
            for mut keys in states.clone() {
                if (0..token).all(|other| keys[other] == 0 || !self.conflict(token, other)) {
                    states.extend((1..=state.saved[token]).map(|life| {
                        keys[token] = life;
                        keys
                    }));
                }
            }
        }
        let mut changes: Vec<_> = (0..SERVERS)
            .map(|server| (Change::Restart, server))
            .collect();
        if state.servers[self.old_primaries].is_none() {
            changes.extend([(Change::Planned, 0), (Change::Forced, 0)]);
        }
        let starts = |&keys| {
            changes
                .iter()
                .map(move |&(change, server)| Event::StartWith {
                    change,
                    server,
                    keys,
                })
        };
        states[1..].iter().flat_map(starts).collect()
    }

    pub(super) fn stale_events(&self, state: &State) -> Vec<Event> {
        let mut events = Vec::new();
        if self.missed_releases && state.servers[1].is_some() {
            events.push(Event::MissedRelease);
        }
        if self.cleanup.is_none() || self.punctual {
            return events;
        }
        if state.read.is_none() {
            events.push(Event::SendRead);
        }
        for server in (0..SERVERS).filter(|server| state.servers[*server].is_some()) {
            events.extend(state.read.map(|read| match read {
                Read::Sent => Event::ExecuteRead { server },
                Read::Found(_) => Event::Answer { server },
            }));
            let targets = (0..TOKENS).filter(|token| state.targets[*token]);
            events.extend(targets.map(|token| Event::ExecuteRelease { token, server }));
        }
        events
    }

    pub(super) fn apply(&self, state: &mut State, event: Event) -> Option<()> {
        match event {
            Event::StartWith {
                change,
                server,
                keys,
            } => {
                match change {
                    Change::Restart => self.restart(state, server)?,
                    _ => self.fail_over(state, change, false)?,
                }
                state.servers[server].as_mut()?.keys = keys;
            }
            Event::MissedRelease => {
                let life = state.servers[0]?.keys[1];
                (life > 0 && state.clients[1].requests == [None; 2]).then_some(())?;
                self.release(state, 1);
                let keys = &mut state.servers[0].as_mut()?.keys;
                keys[RELEASED] = keys[RELEASED].max(life);
            }
            Event::SendRead => {
                (0..SERVERS).find(|server| allows_reclaim(state, *server))?;
                state.read = Some(Read::Sent);
                state.clients[0].undecided = 0;
            }
            Event::ExecuteRead { server } => {
                let keys = state.servers[server]?.keys;
                let spares = |token| {
                    if self.makes(Mistake::ReleasesOtherReaders) {
                        token == 0
                    } else {
                        !self.conflict(0, token)
                    }
                };
                let found = std::array::from_fn(|token| keys[token] > 0 && !spares(token));
                state.read = found.contains(&true).then_some(Read::Found(found));
            }
            Event::Answer { server } => self.answer(state, server)?,
            Event::ExecuteRelease { token, server } => {
                let keys = &mut state.servers[server].as_mut()?.keys;
                if self.makes(Mistake::DeletesAnyToken) {
                    *keys = [0; TOKENS];
                } else {
                    keys[token] = 0;
                }
            }
        }
        Some(())
    }

    fn answer(&self, state: &mut State, server: usize) -> Option<()> {
        let (checks, Read::Found(tokens)) = (self.cleanup?, state.read.take()?) else {
            return None;
        };
        let me = state.clients[0];
        let grant = me
            .grant
            .rebuild(me.granted_by.seen_from(Origin::at(server)));
        let stands = grant.step(None, NOW) == ExtendStep::Extend;
        let passes = (!checks.lease || !self.lone || stands)
            && (!checks.grant || stands)
            && (!checks.new_server || allows_reclaim(state, server))
            && (!checks.quarantine || state.servers[server]?.quarantine > 0);
        if !passes {
            return Some(());
        }
        for rival in self.rivals(0).filter(|_| checks.lease) {
            let rival = &mut state.clients[rival];
            if rival.phase == Phase::Active && rival.undecided == 0 {
                rival.phase = Phase::Expired;
                (rival.grant, rival.granted_by, rival.vote) = Default::default();
            }
        }
        for (target, found) in state.targets.iter_mut().zip(tokens) {
            *target |= found;
        }
        Some(())
    }

    /// The whole rule without delays, for a punctual holder. `None` if it sends no read.
    pub(super) fn clean_up_at_once(&self, state: &mut State) -> Option<()> {
        self.cleanup?;
        self.apply(state, Event::SendRead)?;
        self.apply(state, Event::ExecuteRead { server: 0 });
        self.answer(state, 0);
        for token in 1..=CLIENTS {
            if std::mem::take(&mut state.targets[token]) {
                self.apply(state, Event::ExecuteRelease { token, server: 0 });
            }
        }
        Some(())
    }

    fn checking(self, checks: Checks) -> Self {
        Self {
            cleanup: Some(checks),
            ..self
        }
    }
}

fn allows_reclaim(state: &State, server: usize) -> bool {
    let me = state.clients[0];
    state.servers[server].is_some_and(|asked| {
        let grant = me
            .grant
            .rebuild(me.granted_by.seen_from(Origin::at(server)));
        grant.allows_reclaim(takeover(asked.overlap), NOW)
    })
}

const RULE: Checks = Checks {
    lease: true,
    grant: true,
    new_server: true,
    quarantine: true,
};
const LEASE_AND_GRANT: Checks = Checks {
    new_server: false,
    quarantine: false,
    ..RULE
};

const SNAPSHOTS: Reclaim = Reclaim {
    in_flight: [0; 3],
    snapshots: true,
    cleanup: Some(RULE),
    ..RESTARTS
};
const PROMOTIONS: Reclaim = Reclaim {
    in_flight: [0; 3],
    missed_releases: true,
    cleanup: Some(RULE),
    ..FAILOVERS
};
const BOTH: Reclaim = Reclaim {
    snapshots: true,
    ..PROMOTIONS
};
const TWO_READERS: Reclaim = Reclaim {
    kinds: READERS,
    lone: true,
    ..SNAPSHOTS
};

const READER_AND_WRITER: &[Kind] = &[Shared, Exclusive];
const WRITER_AND_READER: &[Kind] = &[Exclusive, Shared];
const PAIRS: [&[Kind]; 3] = [RESTARTS.kinds, READER_AND_WRITER, WRITER_AND_READER];

/// One master, and a holder that acquires on the old primary or before the restart.
fn punctual_settings() -> impl Iterator<Item = Reclaim> {
    let margin = Reclaim {
        overlap: 2,
        margins: [true; 3],
        ..PROMOTIONS
    };
    [SNAPSHOTS, PROMOTIONS, margin]
        .into_iter()
        .flat_map(|setting| {
            PAIRS.map(|kinds| Reclaim {
                lone: true,
                punctual: true,
                ..setting.of(kinds)
            })
        })
}

#[test]
fn s24_a_punctual_holder_keeps_its_lock_despite_a_stale_key() {
    punctual_settings().for_each(Reclaim::holds);
}

#[test]
fn s24_without_the_rule_a_stale_key_ends_the_lock() {
    for setting in punctual_settings() {
        Reclaim {
            cleanup: None,
            ..setting
        }
        .violates(KEEPS_LOCK);
    }
}

#[test]
fn s24_holds_through_restarts_from_snapshots() {
    for kinds in PAIRS.into_iter().chain([FENCED]) {
        SNAPSHOTS.of(kinds).holds();
    }
    TWO_READERS.holds();
}

#[test]
fn s24_holds_with_late_commands() {
    Reclaim {
        in_flight: [1, 0, 0],
        ..SNAPSHOTS
    }
    .holds();
}

#[test]
fn s24_holds_if_a_release_reaches_only_the_old_primary() {
    PROMOTIONS.holds();
}

/// So it does no harm if the holder takes a server for newer than it is.
#[test]
fn s24_a_valid_lease_and_a_standing_grant_are_enough() {
    SNAPSHOTS.checking(LEASE_AND_GRANT).holds();
}

#[test]
fn s24_the_release_must_compare_the_token() {
    for kinds in PAIRS {
        SNAPSHOTS
            .of(kinds)
            .with(Mistake::DeletesAnyToken)
            .violates(ONE_VOTE);
    }
}

/// The holder's grant outlasts its lease. A rival wins on the other masters and repairs this one,
/// and the holder reads its token.
#[test]
fn s24_the_lease_must_be_valid_when_the_answer_arrives() {
    let checks = Checks {
        lease: false,
        ..RULE
    };
    for kinds in PAIRS {
        SNAPSHOTS.of(kinds).checking(checks).violates(ONE_VOTE);
    }
}

/// The read is late, and finds the token of an acquisition that is won after the holder's lease.
/// The master restarts again, so it is in quarantine when the answer arrives.
#[test]
fn s24_the_grant_must_stand_when_the_answer_arrives() {
    let checks = Checks {
        grant: false,
        new_server: false,
        ..RULE
    };
    for kinds in PAIRS {
        SNAPSHOTS.of(kinds).checking(checks).violates(ONE_VOTE);
    }
}

#[test]
fn s24_checks_before_the_read_are_not_enough_even_on_one_master() {
    let none = Checks {
        lease: false,
        grant: false,
        ..LEASE_AND_GRANT
    };
    Reclaim {
        lone: true,
        ..SNAPSHOTS.checking(none)
    }
    .violates(ONE_VOTE);
}

#[test]
fn s24_a_reader_must_spare_other_readers() {
    TWO_READERS
        .with(Mistake::ReleasesOtherReaders)
        .violates(ONE_VOTE);
}

#[test]
#[ignore = "deep: make model"]
fn deep_failovers_to_older_states() {
    BOTH.holds();
    BOTH.checking(LEASE_AND_GRANT).holds();
    Reclaim {
        margins: [true; 3],
        ..BOTH
    }
    .holds();
}

#[test]
#[ignore = "deep: make model"]
fn deep_late_commands() {
    Reclaim {
        in_flight: [1, 1, 0],
        ..SNAPSHOTS
    }
    .holds();
    Reclaim {
        in_flight: [1, 0, 0],
        ..PROMOTIONS
    }
    .holds();
}

#[test]
#[ignore = "deep: make model"]
fn deep_read_locks() {
    SNAPSHOTS.of(READERS).holds();
    SNAPSHOTS.of(&[Exclusive, Shared, Shared]).holds();
    PROMOTIONS.of(READERS).holds();
}

#[test]
#[ignore = "deep: make model"]
fn deep_drift() {
    Reclaim {
        ttl: 3,
        drift: 1,
        ..SNAPSHOTS
    }
    .holds();
}
