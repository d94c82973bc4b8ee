//! What a client does in a tie, around the core's `AcquireRound::reopen`.
//!
//! In the library, only the client that has the key on the tie-breaker asks again, and only for a
//! short time. Here every client that has a grant may, whenever it likes.

use crate::core::{AcquireRound, MasterSet, TieReply, Vote};

use super::ballot::{Ballot, NOW};
use crate::main_model::event::Event;
use crate::main_model::setting::Mutation;
use crate::main_model::state::World;
use crate::main_model::state::client::Phase;
use crate::main_model::state::link::{Answer, Voted};
use crate::main_model::state::request::{Kind, Request};
use crate::main_model::step::Step;

impl<const C: usize> Ballot<C> {
    /// Whether the client has a grant to keep, and its round is refused or would be by a timeout.
    pub(crate) fn may_break_tie<const N: usize>(
        &self,
        world: &World<N, C>,
        client: usize,
        elapsed: u8,
    ) -> bool {
        let mut round = self.acquire(world, client, elapsed);
        // The timeout may have come at any time since the start.
        round.close(self.started(elapsed));
        round.may_be_tied() && !round.tally().yes().is_empty()
    }
}

impl<const N: usize, const C: usize> Step<'_, N, C> {
    /// The client's request is not sent to a master, because of an outage.
    pub(crate) fn skip(&mut self, client: usize, master: usize) {
        self.world.faults.outages -= 1;
        let link = self.link(client, master);
        link.requests.remove(link.requests.len() - 1);
        link.answer = Answer::Sent(Voted::Skipped);
        self.hear(client, master);
    }

    /// Whether the client keeps what it was or may yet be granted, to ask again,
    /// though its round was refused. Or it gives up, as after every refusal.
    pub(crate) fn is_tied(&self, client: usize, round: &AcquireRound) -> bool {
        let tally = round.tally();
        self.world.clients[client].reasks < self.setting.reasks
            && round.may_be_tied()
            && (tally.open() > 0 || !tally.yes().is_empty())
    }

    /// Reopens the round, and asks the masters that the core names. The replies of the other
    /// masters are counted again, or are still awaited.
    pub(crate) fn ask_again(&mut self, client: usize) {
        let me = &mut self.world.clients[client];
        let Phase::Taking { elapsed } = &mut me.phase else {
            return;
        };
        if self.setting.is(Mutation::LeaseFromLastQuestion) {
            *elapsed = 0;
        }
        let elapsed = *elapsed;
        me.reasks += 1;
        if self.setting.is(Mutation::FreshTokenInTie) {
            me.round += 1;
        }

        let mut round = self.ballot.acquire(&self.world, client, elapsed);
        if !round.is_decided() {
            self.time_out_awaited(client);
        }
        let asked = round.reopen(|master| self.world.columns[master].links[client].as_tie_reply());
        self.take_again(client, asked);
        self.ballot.count(&self.world, client, |master, vote| {
            round.vote(master, vote, NOW);
        });
        if self.setting.is(Mutation::GrantCountedTwice) {
            for master in asked.iter().take(round.tally().yes().len()) {
                round.vote(master, Vote::Yes, NOW);
            }
        }
        self.conclude_round(client, elapsed, &round);
    }

    /// The masters that have not replied lose their votes, but may still set the key.
    fn time_out_awaited(&mut self, client: usize) {
        self.shows(Event::TieAfterTimeout);
        for master in 0..N {
            let link = self.link(client, master);
            if link.as_tie_reply() == TieReply::Awaited {
                link.answer = Answer::Counted(Voted::Absent);
                link.count = None;
            }
        }
    }

    fn take_again(&mut self, client: usize, asked: MasterSet) {
        let take = Request {
            kind: Kind::Take,
            round: self.world.clients[client].round,
            extension: 0,
        };
        for master in 0..N {
            match (
                self.link(client, master).as_tie_reply(),
                asked.contains(master),
            ) {
                (TieReply::Awaited, false) => self.shows(Event::AwaitedInTie),
                (TieReply::Skipped, true) => self.shows(Event::SkippedAskedInTie),
                _ => {}
            }
        }
        for master in asked.iter() {
            let link = self.link(client, master);
            link.answer = Answer::None;
            link.count = None;
            link.requests.push(take);
        }
    }
}
