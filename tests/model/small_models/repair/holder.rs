//! What the holder does. Each step rebuilds the library's `LockRecord` from the state, and lets it
//! decide.

use crate::core::record::{Extension, ExtensionReply, LockRecord};
use crate::core::{ExtendReply, ExtendVerdict, Grant, Lease, MasterSet, Vote};

use super::state::{MASTERS, Round, Stage, State};
use super::{Mistake, Repair};
use crate::small_models::grant::{Grantor, StoredGrant, takeover};
use crate::small_models::view::Servers;
use crate::small_models::{NOW, ago, left, terms, ticks};

/// The holder's record, and what it knows of the servers.
struct Holder {
    record: LockRecord,
    servers: Servers<MASTERS>,
}

impl Repair {
    /// Only the rows of `some` masters are rebuilt, because that takes most of the model's time.
    fn holder(&self, state: &State, some: MasterSet) -> Holder {
        let ttl = terms(self.ttl, 0).ttl();
        let mut record = LockRecord::new(MASTERS, NOW, ttl, ttl, self.has_margin);
        let mut servers = Servers::default();
        for index in some.iter() {
            let master = &state.masters[index];
            let grantor = if master.grant_is_older {
                Grantor::Previous
            } else {
                Grantor::Same
            };
            record.set_grant(index, master.grant.rebuild(grantor));
            servers.takeovers[index] = Some(takeover(self.overlap_left(master.age)));
        }
        Holder { record, servers }
    }

    fn overlap_left(&self, age: u8) -> u8 {
        if self.makes(Mistake::OverlapIgnored) {
            0
        } else {
            self.overlap.saturating_sub(age)
        }
    }

    pub(super) fn begin(&self, state: &mut State, ttl: u8) {
        let Holder {
            mut record,
            servers,
        } = self.holder(state, MasterSet::first(MASTERS));
        let plan = record.extend(&servers, NOW, terms(ttl, 0), lease(state));
        let plan = plan.expect("the model ends with the lease");
        state.round = Some(Round {
            ttl,
            elapsed: 0,
            won: false,
            after_unlock: state.unlocked,
        });
        let voting_on = if self.makes(Mistake::QuarantineOfExtension) {
            ttl
        } else {
            plan.voting_on.as_millis() as u8
        };
        let masters = state.masters.iter_mut().enumerate();
        for (index, master) in masters.filter(|(_, master)| !master.down) {
            let sets = plan.set_first.contains(index) || self.makes(Mistake::SetsWhereGrantStands);
            master.asked_in_quarantine = master.age < voting_on + self.overlap;
            master.stage = if sets { Stage::Set } else { Stage::Extend };
        }
    }

    pub(super) fn count_reply(&self, state: &mut State, index: usize, round: Round) {
        let Holder {
            mut record,
            servers,
        } = self.holder(state, MasterSet::only(index));
        let mut extension = extension(state, round);
        let master = &mut state.masters[index];
        let quarantined = master.asked_in_quarantine && !self.makes(Mistake::AnyYesCounts);
        let reply = ExtensionReply {
            reply: match master.stage {
                Stage::Extended if quarantined => ExtendReply::ExtendedInQuarantine,
                Stage::Extended => ExtendReply::Extended,
                Stage::Occupied => ExtendReply::Occupied,
                _ => ExtendReply::Missing,
            },
            arrived: NOW,
            margin: ticks(self.margin()),
        };
        let vote = record.count(&servers, &mut extension, index, reply);
        master.settle(match vote {
            Vote::Absent => Stage::Idle,
            vote => Stage::Voted {
                yes: vote == Vote::Yes,
            },
        });
        if vote == Vote::Yes {
            let (grant, _) = record.grant(&servers, index);
            master.grant = StoredGrant::read(grant, self.overlap_left(master.age));
            master.grant_is_older = false;
        }
    }

    /// Gives the votes so far to the core, and applies its verdict.
    pub(super) fn judge(&self, state: &mut State) {
        let Some(round) = state.round.filter(|round| !round.won) else {
            return;
        };
        let mut core = extension(state, round).round(Servers::<MASTERS>::majority());
        for (index, master) in state.masters.iter().enumerate() {
            if let Stage::Voted { yes } = master.stage {
                core.vote(index, if yes { Vote::Yes } else { Vote::No }, NOW);
            }
        }
        match core.verdict() {
            ExtendVerdict::Renewed(lease) => {
                state.round = Some(Round { won: true, ..round });
                state.lease = if self.makes(Mistake::LeaseOutlastsGrants) {
                    left(lease).max(state.lease)
                } else {
                    left(lease)
                };
            }
            ExtendVerdict::Lost(_) => state.lease = 0,
            ExtendVerdict::Pending | ExtendVerdict::Unknown => {}
        }
    }

    pub(super) fn close(&self, state: &mut State, round: Round) {
        let mut extension = extension(state, round);
        let is_confirmed = round.won || self.makes(Mistake::ForgetsWithoutQuorum);
        if is_confirmed && !extension.voted_no.is_empty() {
            let Holder {
                mut record,
                servers,
            } = self.holder(state, extension.voted_no);
            for index in record.drop_denied_grants(&servers, &mut extension).iter() {
                if record.grant(&servers, index).0 == Grant::default() {
                    let master = &mut state.masters[index];
                    (master.grant, master.grant_is_older) = (StoredGrant::default(), false);
                }
            }
        }
        for master in &mut state.masters {
            master.settle(Stage::Idle);
        }
        state.round = None;
    }
}

fn lease(state: &State) -> Lease {
    Lease::until(NOW.after(ticks(state.lease)))
}

/// The round under way, without what it has sent.
fn extension(state: &State, round: Round) -> Extension {
    let terms = terms(round.ttl, 0);
    let mut voted_no = MasterSet::EMPTY;
    for (index, master) in state.masters.iter().enumerate() {
        if master.stage == (Stage::Voted { yes: false }) {
            voted_no.insert(index);
        }
    }
    Extension {
        terms,
        asked: ago(round.elapsed),
        old: lease(state),
        set_first: MasterSet::EMPTY,
        set_life: terms.ttl(),
        fixed_life: None,
        voting_on: terms.ttl(),
        voted_no,
    }
}
