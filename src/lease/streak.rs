//! Ends one holder's lease and begins the next one's, for a lock that stays in its process (S30).
//! Each holder has a [`LeaseState`] of its own, so a former holder's handle stays invalid.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::SeqCst};

use tokio::time::Instant;

use super::target::Target;
use super::{LeaseState, LossReason, telemetry};
use crate::core::streak::{self, Offer};
use crate::round::claim::Claim;
use crate::round::place::Place;
use crate::round::streak::{Streak, StreakTerms};

/// What a former holder is shown in place of the token, which now stands for its successor.
const PASSED_ON: &str = "passed-on";

/// What was done first with a lease's token. A guarded write compares the token, so a holder that has
/// read it could still write under its successor.
#[derive(Default)]
pub(super) struct TokenUse(AtomicU8);

impl TokenUse {
    const READ: u8 = 1;
    const PASSED: u8 = 2;

    /// Records this use, and returns whether the other has not come first.
    fn decide(&self, wanted: u8) -> bool {
        let decided = self.0.compare_exchange(0, wanted, SeqCst, SeqCst);
        decided.is_ok() || decided == Err(wanted)
    }
}

impl Target<'_> {
    pub(crate) fn allow_streak(&mut self) {
        self.streak = Some(StreakTerms {
            terms: self.terms,
            has_margin: self.has_margin,
            owner: self.owner.clone(),
        });
    }

    /// Lets other tasks take over the lock that this claim has just won, if the request allows that.
    pub(crate) fn begin_streak(&self, claim: &mut Claim, requested: Instant) {
        claim.streak = self.streak.clone().map(|terms| {
            let round_trip = self.masters.clock.now().since(claim.asked_at());
            Streak {
                terms,
                length: streak::length(
                    requested.elapsed(),
                    round_trip,
                    self.masters.settings.quarantine(),
                ),
                taken_over_at: None,
            }
        });
    }

    /// Takes over the lease that a holder has left at this place. If it has become too short since, the
    /// lock is released instead.
    pub(crate) fn take_over(&self, place: &mut Option<Place>) -> Option<Arc<LeaseState>> {
        let (claim, lease) = place.as_ref()?.take_over()?;
        let offer = Offer {
            lease,
            terms: self.terms,
            is_undoubted: true,
            is_draining: self.masters.users.is_closed(),
        };
        let may_be_taken = offer.may_be_taken(self.masters.clock.now());
        may_be_taken.then(|| self.hold(claim, lease, place.take()))
    }
}

impl LeaseState {
    /// The token, for the holder's own use. The lease is then never passed on.
    pub(crate) fn show_token(&self) -> &str {
        match self.token_use.decide(TokenUse::READ) {
            true => self.claim.token().as_str(),
            false => PASSED_ON,
        }
    }

    /// Keeps the lease from being passed on, because its key may get another life than its terms have.
    pub(crate) fn forbid_takeover(&self) {
        self.token_use.decide(TokenUse::READ);
    }

    /// Ends the lease, and passes the lock to the next task of this process. If this returns false, the
    /// caller must release the lock. Must not be called in a forked child.
    pub(crate) fn pass_on(&self) -> bool {
        let Some(heir) = self.claim.heir() else {
            return false;
        };
        let offer = Offer {
            lease: self.lease(),
            terms: self.terms(),
            is_undoubted: self.schedule.is_at_rest() && self.extension_faults().is_none(),
            is_draining: self.masters().users.is_closed(),
        };
        let is_passed = offer.may_be_taken(self.now())
            && self.token_use.decide(TokenUse::PASSED)
            && self.end(LossReason::Released) == LossReason::Released;
        if is_passed {
            self.claim.pass_to(&heir, offer.lease);
            telemetry::report_release(self, None);
        }
        is_passed
    }
}
