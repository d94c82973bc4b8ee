//! Handing a lock over by a ticket, on three masters: a holder detaches, two processes resume, and
//! a rival acquires.
//!
//! Each step swaps one token for another, once on each master, and is judged by the core's
//! `AcquireRound`. Commands and replies take any time. A master may restart: empty, cleanly, or
//! with the key from before its last swap. A resumer first counts the ticket's copies on any
//! quorum, and the core's `TicketCopies` says whether it may go on.
//!
//! Only one guard may be valid, and nobody may hold the lock between holder and resumer. A ticket
//! is resumed once, unless a quorum forgets that.

use crate::core::{AcquireRound, Age, Quarantine, Quorum, TicketCopies, Vote};
use stateright::{Model, Property};

use super::{Explore, NOW, ago, count_down, left, terms, ticks};

const ONE_GUARD: &str = "never two valid guards";
const ONE_RESUME: &str = "a ticket is resumed at most once";
/// The rival's fencing token would be above the resumer's.
const NO_GAP: &str = "nobody holds the lock between the holder and the resumer";
const SURVIVES: &str = "a ticket is resumed with the vote of a master that restarted";

/// A token, and the party that uses it. The rounds of `PENDING` and `TICKET` are the detach.
type Party = usize;
const HOLDER: Party = 0;
const PENDING: Party = 1;
const TICKET: Party = 2;
const RESUMERS: [Party; 2] = [3, 4];
const RIVAL: Party = 5;
const PARTIES: usize = 6;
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
    checks_reuse: bool,
    /// With one, longer times fit into a quick test.
    resumers: usize,
    mistake: Option<Mistake>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    ResumeKeepsTicketToken,
    SwapsAbsentKey,
    DetachKeepsLease,
    /// The ticket also goes to masters that have not confirmed the first swap.
    TicketToAllMasters,
    /// Any quorum that has the ticket will do.
    TrustsRestartedMasters,
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
struct State {
    /// Sorted, since masters are interchangeable.
    masters: [Master; MASTERS],
    phases: [Phase; PARTIES],
    restarts: u8,
    /// What would be left of the holder's lease.
    old_lease: u8,
    /// To how many masters the ticket was sent.
    written: usize,
    had_gap: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Master {
    age: u8,
    /// The token, and the ticks left.
    key: Option<(Party, u8)>,
    snapshot: Option<(Party, u8)>,
    /// Whom it has said yes to.
    agreed: [bool; PARTIES],
    /// Whose swap is on its way, and would count.
    inbox: [bool; PARTIES],
    /// It has restarted with the ticket.
    is_doubtful: bool,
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
    /// A resumer hears from all masters but this one, and sends its swap.
    Check {
        party: Party,
        without: Option<usize>,
    },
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
        with: Data,
    },
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Data {
    Empty,
    Stale,
    Current,
}

fn is_detach(party: Party) -> bool {
    party == PENDING || party == TICKET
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

    fn votes(&self, master: &Master) -> bool {
        let age = Age::known(ticks(master.age), NOW);
        Quarantine::of(ticks(self.ttl))
            .remaining(terms(self.ttl, 0).ttl(), age, NOW)
            .is_zero()
    }

    fn begin_detach(&self, state: &mut State, party: Party) {
        state.phases[party] = Phase::Asking { elapsed: 0 };
        if !self.makes(Mistake::DetachKeepsLease) {
            state.phases[HOLDER] = Phase::Won { left: 0 };
        }
        for master in &mut state.masters {
            master.inbox[party] = party == PENDING
                || std::mem::take(&mut master.agreed[PENDING])
                || self.makes(Mistake::TicketToAllMasters);
            state.written += usize::from(master.inbox[TICKET]);
        }
        if party == TICKET {
            state.phases[PENDING] = Phase::Lost;
        }
    }

    fn check(&self, state: &mut State, party: Party, without: Option<usize>) -> Option<()> {
        let quorum = Quorum::majority(MASTERS).unwrap();
        let count = |wanted: &dyn Fn(&Master) -> bool| {
            let heard = (0..MASTERS).filter(|master| Some(*master) != without);
            heard
                .map(|master| &state.masters[master])
                .filter(|master| matches!(master.key, Some((TICKET, _))) && wanted(master))
                .count()
        };
        let copies = TicketCopies {
            written: state.written,
            found: count(&|_| true),
            intact: count(&|master| !master.is_doubtful),
        };
        let is_unused = copies.allow_resume(quorum) || self.makes(Mistake::TrustsRestartedMasters);
        if !is_unused || !quorum.is_met_by(count(&|master| self.votes(master))) {
            return None;
        }
        state.phases[party] = Phase::Asking { elapsed: 0 };
        for master in &mut state.masters {
            master.inbox[party] = self.votes(master);
        }
        Some(())
    }

    fn ttl_of(&self, party: Party) -> u8 {
        if is_detach(party) {
            self.ticket_ttl
        } else {
            self.ttl
        }
    }

    fn execute(&self, state: &mut State, party: Party, master: usize) -> Option<()> {
        let master = &mut state.masters[master];
        let (expected, token) = match party {
            RIVAL => (None, RIVAL),
            PENDING => (Some(HOLDER), PENDING),
            TICKET => (Some(PENDING), TICKET),
            _ if self.makes(Mistake::ResumeKeepsTicketToken) => (Some(TICKET), TICKET),
            _ => (Some(TICKET), party),
        };
        let found = master.key.map(|(token, _)| token);
        let matches = found == expected || found.is_none() && self.makes(Mistake::SwapsAbsentKey);
        let is_asked = match party {
            RIVAL => self.votes(master),
            _ => std::mem::take(&mut master.inbox[party]),
        };
        if !matches || !is_asked {
            return None;
        }
        master.is_doubtful &= party != TICKET;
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
            master.agreed[party] &= party == PENDING;
        }
        let mut outcome = round.close(NOW).outcome().ok();
        if party == PENDING {
            let old_lease = std::mem::take(&mut state.old_lease);
            outcome = outcome.filter(|_| old_lease > 0);
        }
        state.phases[party] = outcome.map_or(Phase::Lost, |lease| Phase::Won { left: left(lease) });
        state.had_gap |= self.checks_gap
            && RESUMERS.contains(&party)
            && outcome.is_some()
            && state.has_won(RIVAL);
    }

    fn tick(&self, state: &mut State) {
        count_down(&mut state.old_lease);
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
            agreed: [false; PARTIES],
            inbox: [false; PARTIES],
            is_doubtful: false,
        };
        let mut all = State {
            masters: [master; MASTERS],
            phases: [Phase::Idle; PARTIES],
            restarts: self.restarts,
            old_lease: self.ttl,
            written: 0,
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
            (PENDING, state.is_valid(HOLDER)),
            (TICKET, state.is_valid(PENDING)),
            (first, state.has_won(TICKET)),
            (
                second,
                self.resumers > 1 && state.phases[first] != Phase::Idle,
            ),
        ] {
            if state.phases[party] != Phase::Idle {
                actions.push(Action::Decide(party));
                actions.extend((0..MASTERS).map(|master| Action::Execute(party, master)));
            } else if may_begin && is_detach(party) {
                actions.push(Action::Begin(party));
            } else if may_begin {
                let unheard = (0..MASTERS).map(Some).chain([None]);
                actions.extend(unheard.map(|without| Action::Check { party, without }));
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
                        Phase::Won { .. } if party == TICKET => state.phases[first] != Phase::Idle,
                        // The guard is dropped only when the detach is over.
                        _ if party == HOLDER
                            && matches!(state.phases[PENDING], Phase::Asking { .. }) =>
                        {
                            false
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
                let data = [Data::Empty, Data::Stale, Data::Current];
                actions.extend(data.map(|with| Action::Restart { master, with }));
            }
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = *state;
        match action {
            Action::Tick => self.tick(&mut next),
            Action::Begin(party) => self.begin_detach(&mut next, party),
            Action::Check { party, without } => self.check(&mut next, party, without)?,
            Action::Execute(party, master) => {
                self.execute(&mut next, party, master)?;
                let is_awaited = matches!(next.phases[party], Phase::Asking { .. });
                next.masters[master].agreed[party] =
                    is_awaited || party == PENDING && next.is_valid(PENDING);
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
            Action::Restart { master, with } => {
                let master = &mut next.masters[master];
                master.key = match with {
                    Data::Empty => None,
                    Data::Stale => master.snapshot,
                    Data::Current => master.key,
                };
                master.is_doubtful = matches!(master.key, Some((TICKET, _)));
                // A detach yields no lease, so its swaps may wait for the new connection, and count
                // in quarantine.
                RESUMERS
                    .iter()
                    .for_each(|party| master.inbox[*party] = false);
                master.age = 0;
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
        let mut properties = vec![
            Property::<Self>::always(ONE_GUARD, |_, state| {
                (HOLDER..=RIVAL)
                    .filter(|party| !is_detach(*party) && state.is_valid(*party))
                    .count()
                    <= 1
            }),
            Property::<Self>::always(NO_GAP, |_, state| !state.had_gap),
            Property::<Self>::sometimes("the last resumer wins", |model, state| {
                state.is_valid(RESUMERS[model.resumers - 1])
            }),
        ];
        if self.checks_reuse {
            properties.push(Property::<Self>::always(ONE_RESUME, |_, state| {
                !RESUMERS.iter().all(|party| state.has_won(*party))
            }));
        }
        if self.restarts > 0 && self.ticket_ttl > self.ttl {
            properties.push(Property::<Self>::sometimes(SURVIVES, |_, state| {
                let mut masters = state.masters.iter();
                state.is_valid(RESUMERS[0])
                    && masters.any(|master| {
                        master.is_doubtful
                            && master.key.is_some_and(|(token, _)| token == RESUMERS[0])
                    })
            }));
        }
        properties
    }
}

const HAND_OVER: HandOver = HandOver {
    ttl: 1,
    ticket_ttl: 1,
    restarts: 0,
    restores: true,
    checks_gap: true,
    checks_reuse: true,
    resumers: 2,
    mistake: None,
};

/// The ticket outlives the quarantine.
const LONG_TICKET: HandOver = HandOver {
    ticket_ttl: 2,
    restarts: 1,
    restores: false,
    checks_gap: false,
    ..HAND_OVER
};

/// Time can pass during a round.
const SLOW: HandOver = HandOver {
    ttl: 2,
    ticket_ttl: 2,
    resumers: 1,
    ..HAND_OVER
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
        checks_gap: false,
        ..HAND_OVER
    }
    .holds();
    HandOver {
        resumers: 2,
        ..SLOW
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

/// If the holder's key is gone from one master, a rival can come and go before that master executes
/// the holder's delayed restore and swaps.
#[test]
#[ignore = "deep: make model"]
fn deep_s16_a_ticket_must_go_only_to_masters_that_confirmed_in_time() {
    SLOW.holds();
    HandOver {
        mistake: Some(Mistake::TicketToAllMasters),
        ..SLOW
    }
    .violates(NO_GAP);
}

#[test]
#[ignore = "deep: make model"]
fn deep_s26_a_lasting_ticket_is_resumed_once_if_a_minority_restarts() {
    LONG_TICKET.holds();
    HandOver {
        mistake: Some(Mistake::TrustsRestartedMasters),
        ..LONG_TICKET
    }
    .violates(ONE_RESUME);
}

/// A limit of any protocol: a quorum that has forgotten the resume looks like one that restarted
/// cleanly.
#[test]
#[ignore = "deep: make model"]
fn deep_s26_a_quorum_of_old_snapshots_revives_a_lasting_ticket_but_gives_no_second_holder() {
    let forgetful = HandOver {
        restarts: 2,
        ..LONG_TICKET
    };
    forgetful.violates(ONE_RESUME);
    HandOver {
        checks_reuse: false,
        ..forgetful
    }
    .holds();
}
