//! What a client does: the library's driver around the core, which decides.

pub(super) mod ballot;
mod fencing;
mod ties;

use crate::core::{
    AcquireRound, AcquireVerdict, ExtendRound, ExtendVerdict, LeaseLoss, Refusal, ReleaseRound,
    ReleaseVerdict, Vote,
};

use self::ballot::{NOW, ticks};
use super::event::Event;
use super::promise::Promise;
use super::setting::Mutation;
use super::state::client::Phase;
use super::state::link::{Answer, Voted};
use super::state::request::{Kind, Request};
use super::step::Step;

impl<const N: usize, const C: usize> Step<'_, N, C> {
    /// Begins a round with a fresh token (S4): asks all masters at once.
    pub(crate) fn begin(&mut self, client: usize) {
        let me = &mut self.world.clients[client];
        me.round += 1;
        me.phase = Phase::Taking { elapsed: 0 };
        let round = me.round;
        for master in 0..N {
            self.link(client, master).forgot = false;
        }
        self.ask_all(client, Kind::Take, round, 0);
    }

    /// Asks all masters to extend the key. The old lease stands meanwhile (S10).
    /// The master that it `repairs` is first asked to set the key (S9).
    pub(crate) fn extend(&mut self, client: usize, repairs: Option<usize>) {
        let me = &mut self.world.clients[client];
        me.extension += 1;
        me.phase = Phase::Extending {
            left: me.validity(),
            elapsed: 0,
        };
        let round = me.round;
        let extension = me.extension;
        if let Some(master) = repairs {
            self.send_seed(client, master);
        }
        self.ask_all(client, Kind::Extend, round, extension);
    }

    /// The owner's release: nothing of the lock is relied on any more.
    pub(crate) fn release(&mut self, client: usize) {
        let me = &mut self.world.clients[client];
        let round = me.round;
        me.phase = if self.setting.confirms {
            Phase::Releasing {
                left: me.validity(),
            }
        } else {
            Phase::Idle
        };
        self.ask_all(client, Kind::Release, round, 0);
    }

    /// Releases a round that was lost on all masters, whatever they answered or
    /// will (S5, S6, S8).
    pub(crate) fn give_up(&mut self, client: usize) {
        let round = self.world.clients[client].round;
        let to_granted = self.setting.is(Mutation::ReleaseToGranted);
        for column in &mut self.world.columns {
            let link = &mut column.links[client];
            if !to_granted || link.has_counted(Voted::Yes) {
                link.requests.push(Request::release(round));
            }
        }
        self.rest(client);
    }

    fn send_seed(&mut self, client: usize, master: usize) {
        let request = Request {
            kind: Kind::Reseed,
            round: self.world.clients[client].round,
            extension: self.world.clients[client].extension,
        };
        self.link(client, master).requests.push(request);
    }

    pub(crate) fn ask_all(&mut self, client: usize, kind: Kind, round: u8, extension: u8) {
        self.world.forget_answers(client);
        self.send_to_all(
            client,
            Request {
                kind,
                round,
                extension,
            },
        );
    }

    fn rest(&mut self, client: usize) {
        self.world.forget_answers(client);
        let me = &mut self.world.clients[client];
        me.phase = Phase::Idle;
        me.reasks = 0;
    }

    pub(crate) fn hold(&mut self, client: usize, left: u8) {
        let me = &mut self.world.clients[client];
        me.phase = Phase::Held { left };
        me.reasks = 0;
        self.world.forget_answers(client);
    }

    /// Whether the client waits for the answer to this request.
    pub(crate) fn is_awaited(&self, client: usize, master: usize, request: Request) -> bool {
        let me = &self.world.clients[client];
        if request.round != me.round {
            return false;
        }
        match (request.kind, me.phase) {
            // A master that has timed out, or knows the fencing token already, is not waited for.
            (Kind::Take, Phase::Taking { .. }) | (Kind::Raise, Phase::Fencing { .. }) => !matches!(
                self.world.columns[master].links[client].answer,
                Answer::Counted(_)
            ),
            (Kind::Extend, Phase::Extending { .. }) => request.extension == me.extension,
            (Kind::Release, Phase::Releasing { .. }) => true,
            _ => false,
        }
    }

    /// Processes the answer of a master.
    pub(crate) fn hear(&mut self, client: usize, master: usize) {
        let Answer::Sent(voted) = self.link(client, master).answer else {
            return;
        };
        let seat = self.ballot.seat(&self.world, client, master);
        match self.world.clients[client].phase {
            Phase::Taking { elapsed } => {
                let mut round = self.ballot.acquire(&self.world, client, elapsed);
                self.link(client, master).answer = Answer::Counted(voted);
                round.vote(seat, voted.into(), NOW);
                if !self.is_tied(client, &round) {
                    self.conclude_round(client, elapsed, &round);
                }
            }
            Phase::Fencing { elapsed } => {
                let mut round = self.ballot.fence_begun(&self.world, client, elapsed);
                self.link(client, master).answer = Answer::Counted(voted);
                round.vote(seat, voted.into(), NOW);
                self.conclude_fence(client, &round);
            }
            Phase::Extending { left, elapsed } => {
                let mut round = self.ballot.extend(&self.world, client, elapsed, left);
                let voted = self.vote_on_extension(client, master, voted);
                self.link(client, master).answer = Answer::Counted(voted);
                round.vote(seat, voted.into(), NOW);
                self.conclude_extension(client, &round);
            }
            Phase::Releasing { left } => {
                let mut round = self.ballot.release(&self.world, client);
                self.link(client, master).answer = Answer::Counted(voted);
                round.vote(seat, voted.into(), NOW);
                self.conclude_release(client, &round, left > 0);
            }
            Phase::Idle | Phase::Held { .. } => {}
        }
    }

    /// Stops waiting for answers: the core closes the round.
    pub(crate) fn time_out(&mut self, client: usize) {
        match self.world.clients[client].phase {
            Phase::Taking { elapsed } => {
                let mut round = self.ballot.acquire(&self.world, client, elapsed);
                round.close(NOW);
                self.shows(Event::TimedOut);
                self.conclude_round(client, elapsed, &round);
            }
            Phase::Fencing { elapsed } => {
                let mut round = self.ballot.fence_begun(&self.world, client, elapsed);
                round.close(NOW);
                self.shows(Event::TimedOut);
                self.conclude_fence(client, &round);
            }
            Phase::Extending { left, elapsed } => {
                let mut round = self.ballot.extend(&self.world, client, elapsed, left);
                round.close(NOW);
                self.conclude_extension(client, &round);
            }
            Phase::Releasing { left } => {
                let mut round = self.ballot.release(&self.world, client);
                round.close(NOW);
                self.conclude_release(client, &round, left > 0);
            }
            Phase::Idle | Phase::Held { .. } => {}
        }
    }

    pub(crate) fn conclude_round(&mut self, client: usize, elapsed: u8, round: &AcquireRound) {
        let is_won = matches!(round.verdict(), AcquireVerdict::Won(_));
        if is_won && self.world.clients[client].reasks > 0 {
            self.shows(Event::GrantedByAskingAgain);
        }
        match round.verdict() {
            AcquireVerdict::Pending => {}
            AcquireVerdict::Won(lease) if self.setting.fenced => self.fence(client, elapsed, lease),
            AcquireVerdict::Won(lease) => {
                self.shows(Event::GRANTED[client]);
                self.check_quorum(client);
                self.hold(client, ticks(lease.validity(NOW)));
            }
            AcquireVerdict::Lost(refusal) => {
                if refusal == Refusal::TooLate {
                    self.shows(Event::RefusedTooLate);
                } else if round.tally().open() > 0 {
                    self.shows(Event::RefusedEarly);
                }
                self.give_up(client);
            }
        }
    }

    /// A broken driver sends the key to a master, and counts it without a reply.
    fn vote_on_extension(&mut self, client: usize, master: usize, voted: Voted) -> Voted {
        if voted == Voted::No && self.setting.is(Mutation::ReseedCounts) {
            self.send_seed(client, master);
            return Voted::Yes;
        }
        voted
    }

    fn conclude_extension(&mut self, client: usize, round: &ExtendRound) {
        match round.verdict() {
            ExtendVerdict::Pending => {}
            ExtendVerdict::Renewed(lease) => {
                self.shows(Event::Renewed);
                self.check_quorum(client);
                self.hold(client, ticks(lease.validity(NOW)));
            }
            ExtendVerdict::Lost(loss) => {
                self.shows(match loss {
                    LeaseLoss::Gone => Event::ExtensionGone,
                    LeaseLoss::Expired => Event::ExtensionExpired,
                });
                self.give_up(client);
            }
            ExtendVerdict::Unknown => {
                self.shows(Event::ExtensionUnknown);
                self.hold(client, self.world.clients[client].validity());
            }
        }
    }

    fn conclude_release(&mut self, client: usize, round: &ReleaseRound, was_valid: bool) {
        match round.verdict() {
            ReleaseVerdict::Pending => return,
            ReleaseVerdict::Released => {
                self.shows(Event::Released);
                let left = self.world.have(self.own_token(client));
                if N - left < self.quorum() {
                    self.breaks(Promise::ReleaseToldRight);
                }
            }
            ReleaseVerdict::NotHeld => {
                self.shows(Event::NotHeld);
                if was_valid && !self.has_forgotten() {
                    self.breaks(Promise::ReleaseToldRight);
                }
            }
            ReleaseVerdict::Unconfirmed => self.shows(Event::ReleaseUnconfirmed),
        }
        self.rest(client);
    }

    /// Whether a master may have lost a key before its time.
    fn has_forgotten(&self) -> bool {
        let faults = self.world.faults;
        let left = (
            faults.crashes,
            faults.replacements,
            faults.reverts,
            faults.jumps,
        );
        left != (
            self.setting.crashes,
            self.setting.replacements,
            self.setting.reverts,
            self.setting.jumps,
        )
    }

    pub(crate) fn check_quorum(&mut self, client: usize) {
        if self.world.had(self.own_token(client)) < self.quorum() {
            self.breaks(Promise::OnQuorum);
        }
    }

    /// What a quorum is, whatever a broken driver takes for one.
    fn quorum(&self) -> usize {
        N / 2 + 1
    }

    /// A master has executed a request of this client.
    pub(crate) fn answered(&mut self, client: usize, master: usize, request: Request, vote: Vote) {
        if request.kind == Kind::Take && vote == Vote::Yes {
            self.note_late_grant(client, request);
        }
        let is_awaited = self.is_awaited(client, master, request);
        let count = self.world.columns[master].master.count;
        let link = self.link(client, master);
        if is_awaited && link.answer == Answer::None {
            link.answer = Answer::Sent(vote.into());
            if request.kind == Kind::Take && vote == Vote::Yes {
                link.count = count;
            }
        }
    }

    fn note_late_grant(&mut self, client: usize, request: Request) {
        let me = &self.world.clients[client];
        if request.round != me.round || !me.cares() {
            self.shows(Event::LateGrantReleased);
        } else if matches!(me.phase, Phase::Fencing { .. }) {
            self.shows(Event::LateGrantFenced);
        } else if me.validity() > 0 {
            self.shows(Event::LateGrantKept);
        }
    }
}
