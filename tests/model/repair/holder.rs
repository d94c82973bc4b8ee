//! What the holder does. It decides by the core's `Grant` and `ExtendRound`.

use redquorum::core::{
    ExtendReply, ExtendRound, ExtendStep, ExtendVerdict, Grant, Lease, Quorum, Vote,
};

use super::state::{MASTERS, Master, Round, Stage, State};
use super::{Mistake, Repair};
use crate::grant::{Grantor, StoredGrant, takeover};
use crate::small::{NOW, ago, drift, left, terms, ticks};

fn grant(master: &Master) -> Grant {
    master.grant.rebuild(match master.grant_is_older {
        true => Grantor::Previous,
        false => Grantor::Same,
    })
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
            let takeover = takeover(self.overlap.saturating_sub(master.age));
            master.stage = match grant(master).step(Some(takeover), NOW) {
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
            self.overlap.saturating_sub(master.age)
        };
        let asked = ago(round.elapsed);
        let lease = terms(round.ttl, 0).lease(asked);
        let mut grant = grant(master);
        let vote = grant.count(reply, Some(takeover(overlap)), lease, asked, NOW);
        master.settle(match vote {
            Vote::Absent => Stage::Idle,
            vote => Stage::Voted {
                yes: vote == Vote::Yes,
            },
        });
        if vote == Vote::Yes {
            grant.record_margin(lease, ticks(self.margin()), drift(0));
            master.grant = StoredGrant::read(grant, overlap);
            master.grant_is_older = false;
        }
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
                if grant == Grant::default() {
                    (master.grant, master.grant_is_older) = (StoredGrant::default(), false);
                }
            }
            master.settle(Stage::Idle);
        }
        state.round = None;
    }
}
