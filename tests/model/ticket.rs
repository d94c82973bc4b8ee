//! Handing a lock over by a ticket, on three masters: a holder detaches, two processes resume, and a rival acquires.
//!
//! Both steps swap one token for another, once on each master, and are judged by the core's `AcquireRound`. Commands and
//! replies take any time. A master may restart, empty or with the key from before its last swap.

use redquorum::core::{AcquireRound, Age, Quarantine, Quorum, Vote};
use stateright::{Model, Property};

use crate::small::{Explore, NOW, ago, count_down, left, terms, ticks};

const ONE_GUARD: &str = "never two valid guards";
const ONE_RESUME: &str = "a ticket is resumed at most once";
const NO_GAP: &str = "nobody holds the lock between the holder and the resumer";

/// A token, and the party that uses it. The ticket's round is the detach.
type Party = usize;
const HOLDER: Party = 0;
const TICKET: Party = 1;
const RESUMERS: [Party; 2] = [2, 3];
const RIVAL: Party = 4;
const MASTERS: usize = 3;

#[derive(Clone, Copy, Debug)]
struct HandOver {
    /// Of every lease, and the length of the quarantine.
    ttl: u8,
    ticket_ttl: u8,
    restarts: u8,
    /// A take or a restore (S9, S20) may put a guard's token on a free master at any time.
    restores: bool,
    checks_gap: bool,
    mistake: Option<Mistake>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    ResumeKeepsTicketToken,
    SwapsAbsentKey,
    DetachKeepsLease,
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
struct State {
    /// Sorted, since masters are interchangeable.
    masters: [Master; MASTERS],
    phases: [Phase; 5],
    restarts: u8,
    had_gap: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Master {
    age: u8,
    /// The token, and the ticks left.
    key: Option<(Party, u8)>,
    snapshot: Option<(Party, u8)>,
    /// Whom it has said yes to.
    agreed: [bool; 5],
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
enum Phase {
    Idle,
    Asking { elapsed: u8 },
    Won { left: u8 },
    Lost,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Tick,
    Begin(Party),
    Execute(Party, usize),
    Decide(Party),
    /// The rival's whole round, on all masters but this one.
    Acquire {
        without: usize,
    },
    DropGuard(Party),
    Restore(Party, usize),
    /// The release of a token that nobody relies on any more.
    Release(usize),
    Restart {
        master: usize,
        empty: bool,
    },
}

impl State {
    fn has_won(&self, party: Party) -> bool {
        matches!(self.phases[party], Phase::Won { .. })
    }

    fn is_valid(&self, party: Party) -> bool {
        matches!(self.phases[party], Phase::Won { left: 1.. })
    }
}

impl HandOver {
    fn makes(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    fn ttl_of(&self, party: Party) -> u8 {
        if party == TICKET {
            self.ticket_ttl
        } else {
            self.ttl
        }
    }

    fn execute(&self, state: &mut State, party: Party, master: usize) -> Option<()> {
        let master = &mut state.masters[master];
        let (expected, token) = match party {
            RIVAL => (None, RIVAL),
            TICKET => (Some(HOLDER), TICKET),
            _ if self.makes(Mistake::ResumeKeepsTicketToken) => (Some(TICKET), TICKET),
            _ => (Some(TICKET), party),
        };
        let found = master.key.map(|(token, _)| token);
        let matches = found == expected || found.is_none() && self.makes(Mistake::SwapsAbsentKey);
        let age = Age::known(ticks(master.age), NOW);
        let quarantine =
            Quarantine::of(ticks(self.ttl)).remaining(terms(self.ttl, 0).ttl(), age, NOW);
        // A detach yields no lease, so masters in quarantine take part.
        let votes = quarantine.is_zero() || party == TICKET;
        if !matches || !votes || master.agreed[party] {
            return None;
        }
        master.snapshot = master.key.replace((token, self.ttl_of(party)));
        master.agreed[party] = true;
        Some(())
    }

    fn decide(&self, state: &mut State, party: Party, elapsed: u8) {
        let quorum = Quorum::majority(MASTERS).unwrap();
        let mut round = AcquireRound::new(quorum, terms(self.ttl_of(party), 0), ago(elapsed));
        for (number, master) in state.masters.iter_mut().enumerate() {
            if master.agreed[party] {
                round.vote(number, Vote::Yes, NOW);
            }
            // Only the detach relies on being sent once.
            master.agreed[party] &= party == TICKET;
        }
        let outcome = round.close(NOW).outcome();
        state.phases[party] = outcome.map_or(Phase::Lost, |lease| Phase::Won { left: left(lease) });
        state.had_gap |=
            self.checks_gap && RESUMERS.contains(&party) && outcome.is_ok() && state.has_won(RIVAL);
    }

    fn tick(&self, state: &mut State) {
        for master in &mut state.masters {
            master.age = self.ttl.min(master.age + 1);
            for key in [&mut master.key, &mut master.snapshot] {
                *key = key.and_then(|(token, left)| (left > 1).then_some((token, left - 1)));
            }
        }
        for (party, phase) in state.phases.iter_mut().enumerate() {
            match phase {
                Phase::Asking { elapsed } => *elapsed = self.ttl_of(party).min(*elapsed + 1),
                Phase::Won { left } => count_down(left),
                Phase::Idle | Phase::Lost => {}
            }
        }
    }
}

impl Explore for HandOver {}

impl Model for HandOver {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let master = Master {
            age: self.ttl,
            key: Some((HOLDER, self.ttl)),
            snapshot: None,
            agreed: [false; 5],
        };
        let mut all = State {
            masters: [master; MASTERS],
            phases: [Phase::Idle; 5],
            restarts: self.restarts,
            had_gap: false,
        };
        all.phases[HOLDER] = Phase::Won { left: self.ttl };
        let mut bare_quorum = all;
        bare_quorum.masters[0].key = None;
        vec![all, bare_quorum]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.push(Action::Tick);
        let [first, second] = RESUMERS;
        for (party, may_begin) in [
            (TICKET, state.is_valid(HOLDER)),
            (first, state.has_won(TICKET)),
            (second, state.phases[first] != Phase::Idle),
        ] {
            if state.phases[party] != Phase::Idle {
                actions.push(Action::Decide(party));
                actions.extend((0..MASTERS).map(|master| Action::Execute(party, master)));
            } else if may_begin {
                actions.push(Action::Begin(party));
            }
        }
        let guards = [first, second, RIVAL].into_iter();
        actions.extend(
            guards
                .filter(|party| state.is_valid(*party))
                .map(Action::DropGuard),
        );
        for master in 0..MASTERS {
            actions.push(Action::Acquire { without: master });
            match state.masters[master].key {
                Some((party, _)) => {
                    let is_over = match state.phases[party] {
                        Phase::Won { .. } if party == TICKET => {
                            state.has_won(first) || state.has_won(second)
                        }
                        phase => matches!(phase, Phase::Lost | Phase::Won { left: 0 }),
                    };
                    if is_over {
                        actions.push(Action::Release(master));
                    }
                }
                None if self.restores => {
                    let owners = [HOLDER, first, second]
                        .into_iter()
                        .filter(|party| state.has_won(*party));
                    actions.extend(owners.map(|party| Action::Restore(party, master)));
                }
                None => {}
            }
            if state.restarts > 0 {
                actions.extend([true, false].map(|empty| Action::Restart { master, empty }));
            }
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = *state;
        match action {
            Action::Tick => self.tick(&mut next),
            Action::Begin(party) => {
                next.phases[party] = Phase::Asking { elapsed: 0 };
                if !self.makes(Mistake::DetachKeepsLease) {
                    next.phases[HOLDER] = Phase::Won { left: 0 };
                }
            }
            Action::Execute(party, master) => {
                self.execute(&mut next, party, master)?;
                let is_awaited = matches!(next.phases[party], Phase::Asking { .. });
                next.masters[master].agreed[party] = is_awaited || party == TICKET;
            }
            Action::Decide(party) => match next.phases[party] {
                Phase::Asking { elapsed } => self.decide(&mut next, party, elapsed),
                _ => return None,
            },
            Action::Acquire { without } => {
                for master in (0..MASTERS).filter(|master| *master != without) {
                    self.execute(&mut next, RIVAL, master)?;
                }
                self.decide(&mut next, RIVAL, 0);
            }
            Action::DropGuard(party) => next.phases[party] = Phase::Won { left: 0 },
            Action::Restore(party, master) => next.masters[master].key = Some((party, self.ttl)),
            Action::Release(master) => next.masters[master].key = None,
            Action::Restart { master, empty } => {
                let master = &mut next.masters[master];
                (master.age, master.key) = (0, master.snapshot.filter(|_| !empty));
                next.restarts -= 1;
            }
        }
        if next.restarts == 0 {
            next.masters
                .iter_mut()
                .for_each(|master| master.snapshot = None);
        }
        next.masters.sort_unstable();
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(ONE_GUARD, |_, state| {
                (HOLDER..=RIVAL)
                    .filter(|party| *party != TICKET && state.is_valid(*party))
                    .count()
                    <= 1
            }),
            Property::<Self>::always(ONE_RESUME, |_, state| {
                !RESUMERS.iter().all(|party| state.has_won(*party))
            }),
            Property::<Self>::always(NO_GAP, |_, state| !state.had_gap),
            Property::<Self>::sometimes("the later resumer wins", |_, state| {
                state.is_valid(RESUMERS[1])
            }),
        ]
    }
}

const HAND_OVER: HandOver = HandOver {
    ttl: 1,
    ticket_ttl: 1,
    restarts: 0,
    restores: true,
    checks_gap: false,
    mistake: None,
};

#[test]
fn a_ticket_gives_at_most_one_guard() {
    HAND_OVER.holds();
}

#[test]
fn a_hand_over_must_end_the_lease_and_swap_an_existing_token() {
    for (mistake, property) in [
        (Mistake::ResumeKeepsTicketToken, ONE_RESUME),
        (Mistake::SwapsAbsentKey, ONE_RESUME),
        (Mistake::DetachKeepsLease, ONE_GUARD),
    ] {
        HandOver {
            mistake: Some(mistake),
            restores: false,
            ..HAND_OVER
        }
        .violates(property);
    }
}

#[test]
#[ignore = "deep: make model"]
fn deep_a_ticket_gives_at_most_one_guard() {
    HandOver {
        restarts: 2,
        ..HAND_OVER
    }
    .holds();
    HandOver {
        ttl: 2,
        ticket_ttl: 2,
        ..HAND_OVER
    }
    .holds();
    HandOver {
        ttl: 2,
        restarts: 1,
        restores: false,
        ..HAND_OVER
    }
    .holds();
}

#[test]
#[ignore = "deep: make model"]
fn deep_a_ticket_must_not_outlive_the_quarantine() {
    HandOver {
        ticket_ttl: 2,
        restarts: 1,
        restores: false,
        ..HAND_OVER
    }
    .violates(ONE_RESUME);
}

/// A limit of the protocol: if the holder's key is gone from one master, a rival can come and go before another master
/// executes the holder's delayed restore and swap. The resumer then has an outdated fencing token, but is the only holder.
#[test]
#[ignore = "deep: make model"]
fn deep_only_a_late_take_lets_a_rival_come_between() {
    let late = HandOver {
        ttl: 2,
        ticket_ttl: 2,
        checks_gap: true,
        ..HAND_OVER
    };
    late.violates(NO_GAP);
    HandOver {
        restores: false,
        ..late
    }
    .holds();
}
