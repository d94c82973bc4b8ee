//! The marker of a run that must not repeat (S25), on three masters.
//!
//! A client takes the job's lock and reads the marker. It goes on if no master has a committed copy
//! and a quorum has none at all. Unless only success counts, it then acquires the marker, commits
//! it, and starts the run. Its writes arrive whenever they like, or never. It can give up at any
//! step, which also stands for a crash or a partition, and then removes what it wrote unless its
//! run has started. The first client is a released one: it may go on after any read, and always
//! acquires the marker.
//!
//! No run may repeat, even if a lock is lost or a master forgets. Only a run that counts, or is
//! about to start, may make others skip.

mod unlock;

use crate::core::Quorum;
use stateright::{Model, Property};

use super::Explore;

const NO_REPEAT: &str = "no run starts after one that counts";
const TRUE_SKIP: &str = "a client skips only a run that counts, or that was about to start";
const MASTERS: usize = 3;

#[derive(Clone, Copy, Debug)]
struct Job {
    until_success: bool,
    /// Clients may hold the job's lock side by side.
    loses_lock: bool,
    /// One master may forget a marker that a quorum has. Only then must a client hear all masters
    /// when it reads.
    forgets: bool,
    mistake: Option<Mistake>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    /// A marker that is not committed yet means that the job has run.
    PendingCounts,
    /// A committed marker counts only on a quorum.
    OneCopyIgnored,
    /// The read alone decides, without acquiring the marker.
    NotAcquired,
    /// The read needs no quorum.
    ReadsTooFew,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
enum Key {
    #[default]
    Free,
    Pending(usize),
    Committed(usize),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
enum Phase {
    #[default]
    Idle,
    Reading {
        heard: [bool; MASTERS],
        free: usize,
        copies: usize,
        /// Whose marker it has seen.
        found: usize,
    },
    Acquiring,
    /// It has sent the commit, and its run is about to start.
    Starting,
    /// It gave up after that.
    Withdrawn,
    Running,
    /// Its run counts, and it writes the marker.
    Committing,
    /// The same without the job's lock.
    Ended,
    Skipped(usize),
    GaveUp,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
struct State {
    keys: [Key; MASTERS],
    clients: [Phase; 3],
    /// A quorum has had the committed marker while its run had the lock. Otherwise a success is
    /// reported as an error.
    is_recorded: bool,
    has_forgotten: bool,
    has_repeated: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Advance { client: usize },
    GiveUp { client: usize },
    Reach { client: usize, master: usize },
    Forget { master: usize },
}

fn is_quorum(count: usize) -> bool {
    Quorum::majority(MASTERS).unwrap().is_met_by(count)
}

impl State {
    fn count(&self, key: Key) -> usize {
        self.keys.iter().filter(|other| **other == key).count()
    }

    fn committed(&self) -> usize {
        let is_committed = |key: &&Key| matches!(key, Key::Committed(_));
        self.keys.iter().filter(is_committed).count()
    }

    fn any(&self, is_wanted: impl Fn(Phase) -> bool) -> bool {
        self.clients.into_iter().any(is_wanted)
    }

    fn has_counted_run(&self) -> bool {
        self.any(|phase| matches!(phase, Phase::Committing | Phase::Ended))
    }

    fn is_deciding(&self) -> bool {
        self.any(|phase| {
            matches!(
                phase,
                Phase::Reading { .. } | Phase::Acquiring | Phase::Starting
            )
        })
    }
}

impl Job {
    fn advance(&self, state: &mut State, client: usize) -> Option<Phase> {
        let is_locked =
            state.is_deciding() || state.any(|p| matches!(p, Phase::Running | Phase::Committing));
        let is_acquired = is_quorum(state.count(Key::Pending(client)))
            || self.mistake == Some(Mistake::NotAcquired);
        let is_released = client == 0;
        Some(match state.clients[client] {
            Phase::Idle if self.loses_lock || !is_locked => Phase::Reading {
                heard: [false; MASTERS],
                free: 0,
                copies: 0,
                found: 0,
            },
            Phase::Reading { copies, found, .. }
                if is_quorum(copies)
                    || copies > 0 && self.mistake != Some(Mistake::OneCopyIgnored) =>
            {
                Phase::Skipped(found)
            }
            Phase::Reading { heard, .. } if self.forgets && heard != [true; MASTERS] => {
                return None;
            }
            Phase::Reading { .. } if is_released => Phase::Acquiring,
            Phase::Reading { free, .. }
                if is_quorum(free) || self.mistake == Some(Mistake::ReadsTooFew) =>
            {
                if self.until_success {
                    self.start(state)
                } else {
                    Phase::Acquiring
                }
            }
            Phase::Acquiring if is_acquired && is_released => self.start(state),
            Phase::Acquiring if is_acquired => Phase::Starting,
            Phase::Starting => self.start(state),
            Phase::Running => Phase::Committing,
            _ => return None,
        })
    }

    fn start(&self, state: &mut State) -> Phase {
        if self.until_success {
            state.has_repeated |= state.is_recorded;
            return Phase::Running;
        }
        state.has_repeated |= state.has_counted_run();
        Phase::Committing
    }

    /// The client's next command arrives at the master.
    fn reach(&self, state: &mut State, client: usize, master: usize) -> Option<()> {
        let key = &mut state.keys[master];
        let pending = Key::Pending(client);
        let committed = Key::Committed(client);
        match &mut state.clients[client] {
            Phase::Reading {
                heard,
                free,
                copies,
                found,
            } if !heard[master] => {
                heard[master] = true;
                match *key {
                    Key::Free => *free += 1,
                    Key::Pending(_) if self.mistake != Some(Mistake::PendingCounts) => {}
                    Key::Pending(owner) | Key::Committed(owner) => {
                        (*copies, *found) = (*copies + 1, owner);
                    }
                }
            }
            Phase::Acquiring if *key == Key::Free => *key = pending,
            Phase::Running | Phase::GaveUp if *key == pending => *key = Key::Free,
            Phase::Withdrawn if *key == pending || *key == committed => *key = Key::Free,
            Phase::Starting | Phase::Committing | Phase::Ended
                if *key == pending || *key == Key::Free =>
            {
                *key = committed;
            }
            Phase::Skipped(owner) if *key == Key::Free => *key = Key::Committed(*owner),
            _ => return None,
        }
        Some(())
    }
}

impl Explore for Job {}

impl Model for Job {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for client in 0..state.clients.len() {
            actions.extend([Action::Advance { client }, Action::GiveUp { client }]);
            actions.extend((0..MASTERS).map(|master| Action::Reach { client, master }));
        }
        // The quarantine keeps a master that has just restarted out of an attempt that began
        // before.
        if self.forgets && state.is_recorded && !state.has_forgotten && !state.is_deciding() {
            actions.extend((0..MASTERS).map(|master| Action::Forget { master }));
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut state = *state;
        match action {
            Action::Advance { client } => {
                state.clients[client] = self.advance(&mut state, client)?
            }
            Action::GiveUp { client } => {
                state.clients[client] = match state.clients[client] {
                    Phase::Reading { .. } | Phase::Acquiring | Phase::Running => Phase::GaveUp,
                    Phase::Starting => Phase::Withdrawn,
                    Phase::Committing => Phase::Ended,
                    _ => return None,
                }
            }
            Action::Reach { client, master } => self.reach(&mut state, client, master)?,
            Action::Forget { master } => {
                state.keys[master] = Key::Free;
                state.has_forgotten = true;
            }
        }
        state.is_recorded |=
            is_quorum(state.committed()) && state.clients.contains(&Phase::Committing);
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(NO_REPEAT, |_, state| !state.has_repeated),
            Property::<Self>::always(TRUE_SKIP, |_, state| {
                !state.any(|phase| matches!(phase, Phase::Skipped(_)))
                    || state.has_counted_run()
                    || state.any(|phase| matches!(phase, Phase::Starting | Phase::Withdrawn))
            }),
            Property::<Self>::sometimes("one gives up, one runs and one skips", |_, state| {
                state.clients == [Phase::GaveUp, Phase::Ended, Phase::Skipped(1)]
            }),
        ]
    }
}

const JOB: Job = Job {
    until_success: false,
    loses_lock: false,
    forgets: false,
    mistake: None,
};

#[test]
fn s25_a_run_starts_at_most_once_even_if_its_lock_is_lost() {
    let job = Job {
        loses_lock: true,
        ..JOB
    };
    job.holds();
    let mistake = Some(Mistake::NotAcquired);
    Job { mistake, ..job }.violates(NO_REPEAT);
}

#[test]
fn s25_a_success_is_found_by_reading_a_quorum() {
    let job = Job {
        until_success: true,
        ..JOB
    };
    job.holds();
    let mistake = Some(Mistake::ReadsTooFew);
    Job { mistake, ..job }.violates(NO_REPEAT);
}

#[test]
fn s25_one_committed_copy_is_enough() {
    for until_success in [false, true] {
        let job = Job {
            until_success,
            forgets: true,
            ..JOB
        };
        job.holds();
        let mistake = Some(Mistake::OneCopyIgnored);
        Job { mistake, ..job }.violates(NO_REPEAT);
    }
}

#[test]
fn s25_only_a_committed_marker_skips_a_run() {
    for until_success in [false, true] {
        let job = Job {
            until_success,
            ..JOB
        };
        job.holds();
        let mistake = Some(Mistake::PendingCounts);
        Job { mistake, ..job }.violates(TRUE_SKIP);
    }
}
