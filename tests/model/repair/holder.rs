//! What the holder does. It decides by the core's `Grant` and `ExtendRound`.

use redquorum::core::{
    ExtendReply, ExtendRound, ExtendStep, ExtendVerdict, Grant, Lease, Quorum, Vote,
};

use super::state::{MASTERS, Master, Round, Stage, State};
use super::{Mistake, Repair};
use crate::small::{self, NOW, ago, grant_left, left, takeover, terms, ticks};

fn grant(master: &Master) -> Grant {
    small::grant(master.grant, master.grant_is_older, master.age)
}

impl Repair {
    pub(super) fn begin(&self, state: &mut State, ttl: u8) {
        state.round = Some(Round {
            ttl,
            elapsed: 0,
            won: false,
            after_unlock: state.unlocked,
        });
        let quarantine = match self.makes(Mistake::QuarantineOfExtension) {
            true => ttl + self.overlap,
            false => self.quarantine(),
        };
        for master in state.masters.iter_mut().filter(|master| !master.down) {
            master.asked_in_quarantine = master.age < quarantine;
            master.stage = match grant(master).step(Some(takeover(master.age, self.overlap)), NOW) {
                ExtendStep::Extend if !self.makes(Mistake::SetsWhereGrantStands) => Stage::Extend,
                _ => Stage::Set,
            };
        }
    }

    pub(super) fn count_reply(&self, master: &mut Master, round: Round) {
        let quarantined = master.asked_in_quarantine && !self.makes(Mistake::AnyYesCounts);
        let reply = match master.stage {
            Stage::Extended if quarantined => ExtendReply::ExtendedInQuarantine,
            Stage::Extended => ExtendReply::Extended,
            Stage::Occupied => ExtendReply::Occupied,
            _ => ExtendReply::Missing,
        };
        let overlap = if self.makes(Mistake::OverlapIgnored) {
            0
        } else {
            self.overlap
        };
        let takeover = takeover(master.age, overlap);
        let asked = ago(round.elapsed);
        let lease = terms(round.ttl, 0).lease(asked);
        let mut grant = grant(master);
        master.settle(
            match grant.count(reply, Some(takeover), lease, asked, NOW) {
                Vote::Absent => Stage::Idle,
                vote => Stage::Voted {
                    yes: vote == Vote::Yes,
                },
            },
        );
        master.grant = grant_left(grant);
        master.grant_is_older = grant.allows_reclaim(takeover, NOW);
    }

    /// Gives the votes so far to the core, and applies its verdict.
    pub(super) fn judge(&self, state: &mut State) {
        let Some(round) = state.round.as_mut().filter(|round| !round.won) else {
            return;
        };
        let quorum = Quorum::majority(MASTERS).unwrap();
        let old = Lease::until(NOW.after(ticks(state.lease)));
        let mut core = ExtendRound::new(quorum, terms(round.ttl, 0), ago(round.elapsed), old);
        for (index, master) in state.masters.iter().enumerate() {
            if let Stage::Voted { yes } = master.stage {
                core.vote(index, if yes { Vote::Yes } else { Vote::No }, NOW);
            }
        }
        match core.verdict() {
            ExtendVerdict::Renewed(lease) => {
                round.won = true;
                state.lease = match self.makes(Mistake::LeaseOutlastsGrants) {
                    true => left(lease).max(state.lease),
                    false => left(lease),
                };
            }
            ExtendVerdict::Lost(_) => state.lease = 0,
            ExtendVerdict::Pending | ExtendVerdict::Unknown => {}
        }
    }

    pub(super) fn close(&self, state: &mut State, round: Round) {
        let forgets = round.won || self.makes(Mistake::ForgetsWithoutQuorum);
        for master in &mut state.masters {
            if forgets && master.stage == (Stage::Voted { yes: false }) {
                let mut grant = grant(master);
                grant.forget(ago(round.elapsed));
                master.grant = grant_left(grant);
                master.grant_is_older &= master.grant > 0;
            }
            master.settle(Stage::Idle);
        }
        state.round = None;
    }
}
