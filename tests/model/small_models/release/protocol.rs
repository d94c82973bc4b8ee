//! What can happen next, and what must hold.

use std::array;
use std::time::Duration;

use crate::core::record::{LockRecord, PendingRelease, ReleaseOutcome, TakeStatus, Via};
use crate::core::{MasterSet, ReleaseRound, Terms, Vote};
use stateright::{Model, Property};

use super::state::{Command, Master, State};
use super::{GONE_IS_TRUE, Mistake, NO_KEY_STAYS, RELEASED_IS_TRUE, Releases};
use crate::small_models::view::Servers;
use crate::small_models::{NOW, terms};

const BOTH: [Via; 2] = [Via::Own, Via::Background];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Action {
    Repair(Via),
    Lose,
    Release,
    /// The release has its verdict, has timed out, or was dropped.
    StopWaiting,
    EndRuntime,
    At(usize, Via, Event),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Event {
    /// Executes the next command, and delivers its reply.
    Execute,
    /// The same for the request, while another holder's key is in the way.
    Refuse,
    ExecuteStray,
    Break,
    Reconnect,
    Resend,
    Retry,
}

fn lock_terms() -> Terms {
    terms(10, 0)
}

impl<const N: usize> Model for Releases<N> {
    type State = State<N>;
    type Action = Action;

    fn init_states(&self) -> Vec<State<N>> {
        let ttl = lock_terms().ttl();
        let mut state = State {
            record: LockRecord::new(N, NOW, ttl, ttl, false),
            release: None,
            was_valid: false,
            outcome: None,
            masters: array::from_fn(|_| Master::default()),
            has_ended: false,
            breaks: self.breaks,
            repairs: self.repairs,
        };
        state.record.record_win(lock_terms().lease(NOW));
        for master in 0..N {
            state.connection(master, Via::Own).send(Command::Take);
            state.record.record_take(master, TakeStatus::Unanswered);
        }
        vec![state]
    }

    fn actions(&self, _: &State<N>, actions: &mut Vec<Action>) {
        use Event::{Break, Execute, ExecuteStray, Reconnect, Refuse, Resend, Retry};
        actions.extend([Action::Release, Action::StopWaiting]);
        actions.extend(self.loses.then_some(Action::Lose));
        actions.extend(self.ends.then_some(Action::EndRuntime));
        for via in BOTH {
            actions.push(Action::Repair(via));
            for event in [
                Execute,
                Refuse,
                ExecuteStray,
                Break,
                Reconnect,
                Resend,
                Retry,
            ] {
                actions.extend((0..N).map(|master| Action::At(master, via, event)));
            }
        }
    }

    fn next_state(&self, state: &State<N>, action: Action) -> Option<State<N>> {
        let mut next = state.clone();
        let live = state.live();
        let is_idle = state.release.is_none();
        match action {
            Action::Repair(via) => self.repair(&mut next, via)?,
            Action::Lose => {
                let pending = next.record.release_lost(live, NOW)?;
                send_release(&mut next, pending, live);
            }
            Action::Release if is_idle && !state.record.is_released() => {
                let granted = state.select(|master| master.granted == Some(true));
                next.was_valid = state.record.is_active()
                    && Servers::<N>::majority().is_met_by(granted.len())
                    && !(self.is_failing_over && state.has_ended);
                let pending = next.record.release(live, NOW);
                send_release(&mut next, pending, live);
            }
            Action::StopWaiting => self.stop_waiting(&mut next)?,
            Action::EndRuntime if !state.has_ended => {
                next.has_ended = true;
                for master in 0..N {
                    self.cut(&mut next, master, Via::Own);
                    self.pass_on(&mut next, master);
                }
            }
            Action::At(master, via, event) => self.apply(&mut next, master, via, event)?,
            Action::Release | Action::EndRuntime => return None,
        }
        if next.record.is_released() {
            for master in &mut next.masters {
                master.was_free |= !master.keys[0];
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::<Self>::always(NO_KEY_STAYS, |_, state| {
                !state.is_at_rest() || state.select(|master| master.keys[0]).is_empty()
            }),
            Property::<Self>::always(GONE_IS_TRUE, |_, state| {
                state.outcome != Some(ReleaseOutcome::Gone)
            }),
            Property::<Self>::sometimes("a release is retried and confirmed", |_, state| {
                state.outcome == Some(ReleaseOutcome::Unconfirmed) && state.is_at_rest()
            }),
        ];
        // An old primary can't speak for the new one.
        properties.extend((!self.is_failing_over).then(|| {
            Property::<Self>::always(RELEASED_IS_TRUE, |_, state| {
                let free = state.select(|master| master.was_free).len();
                state.outcome != Some(ReleaseOutcome::Released)
                    || Servers::<N>::majority().is_met_by(free)
            })
        }));
        properties
    }
}

fn send_release<const N: usize>(state: &mut State<N>, pending: PendingRelease, via: Via) {
    state.release = Some((pending, via));
    for master in 0..N {
        state.connection(master, via).send(Command::Release);
    }
}

impl<const N: usize> Releases<N> {
    fn repair(&self, state: &mut State<N>, via: Via) -> Option<()> {
        state.repairs = state.repairs.checked_sub(1)?;
        let servers = Servers::<N>::default();
        let old = lock_terms().lease(NOW);
        let plan = state.record.extend(&servers, NOW, lock_terms(), old)?;
        for master in plan.set_first.iter() {
            if state.connection(master, via).send(Command::Repair) {
                state.record.record_sets(via, MasterSet::only(master));
            }
        }
        Some(())
    }

    fn stop_waiting(&self, state: &mut State<N>) -> Option<()> {
        let (pending, _) = state.release.take()?;
        let mut round = ReleaseRound::new(Servers::<N>::majority());
        let retries = pending.retries();
        for (index, master) in state.masters.iter_mut().enumerate() {
            round.vote(index, master.vote.take().unwrap_or(Vote::Absent), NOW);
            master.may_resend = false;
            let forgets = self.makes(Mistake::OwnRepairNotFollowed) && master.granted.is_some();
            let [own, background] = &mut master.connections;
            own.retries |= retries.own.contains(index) && !forgets;
            background.retries |= retries.background.contains(index);
            for command in own.sent.iter_mut().chain(&mut background.sent) {
                if *command == Command::Release {
                    *command = Command::LateRelease;
                }
            }
        }
        if state.has_ended {
            (0..N).for_each(|master| self.pass_on(state, master));
        }
        if state.record.is_released() && state.outcome.is_none() {
            let servers = Servers::<N>::default();
            let verdict = round.verdict();
            let record = &state.record;
            let was_valid = state.was_valid;
            let outcome =
                record.release_outcome(&servers, (NOW, NOW), &pending, verdict, was_valid);
            state.outcome = Some(outcome);
        }
        if let Some(second) = pending
            .follow_up()
            .filter(|_| !self.makes(Mistake::NoFollowUp))
        {
            send_release(state, second, Via::Background);
        }
        Some(())
    }

    /// The background connection takes over the retry of one whose runtime has ended.
    fn pass_on(&self, state: &mut State<N>, master: usize) {
        let [own, background] = &mut state.masters[master].connections;
        if std::mem::take(&mut own.retries) && !self.makes(Mistake::NoSuccessor) {
            (background.retries, background.kills) = (true, !self.makes(Mistake::NoKill));
        }
    }

    fn cut(&self, state: &mut State<N>, master: usize, via: Via) {
        let sent = state.connection(master, via).sent.clone();
        state.connection(master, via).cut();
        if sent.contains(&Command::Take) {
            state.record.record_take(master, TakeStatus::Broken);
        }
        if let Some((pending, _)) = &mut state.release
            && sent.contains(&Command::Release)
        {
            state.masters[master].may_resend = self.makes(Mistake::BreakNotRecorded)
                || !pending.record_broken(MasterSet::only(master)).is_empty();
        }
    }

    fn apply(&self, state: &mut State<N>, index: usize, via: Via, event: Event) -> Option<()> {
        let server = usize::from(self.is_failing_over && via == Via::Own);
        let is_alive = via == Via::Background || !state.has_ended;
        let master = &mut state.masters[index];
        let key = &mut master.keys[server];
        let connection = &mut master.connections[via as usize];
        let first = connection.sent.first().copied();
        match event {
            Event::Execute => {
                let had_key = execute(first?, key);
                connection.sent.remove(0);
                deliver(state, index, via, first?, had_key);
            }
            Event::Refuse if first == Some(Command::Take) => {
                connection.sent.remove(0);
                deliver(state, index, via, Command::Take, true);
            }
            Event::ExecuteStray if !connection.strays.is_empty() => {
                execute(connection.strays.remove(0), key);
            }
            Event::Break if !connection.is_down => {
                state.breaks = state.breaks.checked_sub(1)?;
                self.cut(state, index, via);
            }
            Event::Reconnect if connection.is_down && is_alive => {
                connection.is_down = false;
                connection.strays.clear();
            }
            Event::Resend if master.may_resend && state.release?.1 == via => {
                connection.send(Command::Release).then_some(())?;
                master.may_resend = false;
            }
            Event::Retry if connection.retries && !connection.sent.contains(&Command::Retry) => {
                connection.send(Command::Retry).then_some(())?;
                if std::mem::take(&mut connection.kills) {
                    master.connections[Via::Own as usize].strays.clear();
                }
            }
            _ => return None,
        }
        Some(())
    }
}

/// Returns whether the server had the key.
fn execute(command: Command, key: &mut bool) -> bool {
    std::mem::replace(key, matches!(command, Command::Take | Command::Repair))
}

fn deliver<const N: usize>(
    state: &mut State<N>,
    master: usize,
    via: Via,
    command: Command,
    had_key: bool,
) {
    match command {
        Command::Take => {
            let granted = TakeStatus::Granted {
                arrived: NOW,
                margin: Duration::ZERO,
            };
            let take = if had_key {
                TakeStatus::Declined
            } else {
                granted
            };
            state.record.record_take(master, take);
            state.masters[master].granted = Some(!had_key);
        }
        Command::Release => {
            state.masters[master].vote = Some(if had_key { Vote::Yes } else { Vote::No });
            let removed = state.select(|master| master.vote == Some(Vote::Yes));
            let missing = state.select(|master| master.vote == Some(Vote::No));
            let (pending, _) = state.release.as_mut().expect("it is awaited");
            pending.record_replies(removed, missing);
        }
        // A retry that was added meanwhile is another entry of the list, and this reply does not
        // confirm it.
        Command::Retry => {
            let connection = state.connection(master, via);
            connection.retries = connection.kills;
        }
        Command::Repair | Command::LateRelease => {}
    }
}
