//! Sends the commands of extensions. [`Extension`] says which those are.

use std::sync::Arc;
use std::time::Duration;

use super::claim::{Claim, Sent};
use super::replies::Replies;
use crate::coordinator::Masters;
use crate::core::record::Extension;
use crate::core::{Lease, MasterSet, Terms};
use crate::master::{Action, Command};

/// The replies to the `SET NX` that precedes an extension, if one was needed. Dropping them cancels
/// the `SET`s still queued.
pub(crate) type Sets = Option<Replies>;

impl Claim {
    /// Asks all masters to extend the lease `old`, over any connections. `None` if it is over, or
    /// was released.
    pub(crate) fn extend(
        &self,
        masters: &Arc<Masters>,
        terms: Terms,
        old: Lease,
    ) -> Option<(Extension, Sets, Replies)> {
        if masters.is_forked() {
            return None;
        }
        let mut sent = self.sent();
        let now = masters.clock.now();
        let extension = sent.record().extend(&**masters, now, terms, old)?;
        let set = || self.write(Action::Restore(extension.set_life), terms.ttl());
        let sets = self.send_sets(&mut sent, masters, extension.set_first, set);
        let action = Action::Extend {
            ttl: terms.ttl(),
            fixed: extension.fixed_life,
            voting_on: extension.voting_on,
        };
        let replies = Replies::send(masters, &self.write(action, extension.voting_on));
        Some((extension, sets, replies))
    }

    /// Asks all masters to keep the key for a minimum hold. `None` if that needs no command.
    pub(crate) fn lengthen(&self, min_hold: Duration) -> Option<(Sets, Replies)> {
        let mut sent = self.sent();
        let masters = &self.masters;
        let plan = sent.record().lengthen(masters.clock.now(), min_hold)?;
        let set = || self.write(Action::Restore(self.ttl()), self.ttl());
        let sets = self.send_sets(&mut sent, masters, plan.set_first, set);
        let action = Action::Extend {
            ttl: plan.life,
            fixed: Some(plan.life),
            voting_on: plan.life,
        };
        let replies = Replies::send(masters, &self.write(action, self.ttl()));
        Some((sets, replies))
    }

    /// Sends both commands of an extension to the masters that it skipped, unless a release was
    /// sent meanwhile.
    pub(crate) fn extend_on_skipped(&self, sets: &mut Sets, extensions: &mut Replies) {
        let mut sent = self.sent();
        let record = sent.record();
        if !record.is_active() {
            return extensions.leave_skipped();
        }
        if let Some(sets) = sets {
            sets.ask_skipped(extensions.skipped());
            record.record_sets(self.via(sets.masters()), sets.may_have_agreed());
        }
        extensions.ask_skipped(extensions.skipped());
    }

    fn send_sets(
        &self,
        sent: &mut Sent,
        masters: &Arc<Masters>,
        some: MasterSet,
        set: impl FnOnce() -> Arc<Command>,
    ) -> Sets {
        (!some.is_empty()).then(|| {
            let sets = Replies::send_to(some, masters, &set());
            sent.record()
                .record_sets(self.via(masters), sets.may_have_agreed());
            sets
        })
    }
}
