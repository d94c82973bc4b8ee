//! Waits for the masters beyond a quorum, where a single one matters: it may have the last copy of
//! a marker, or miss a ticket.

use std::sync::Arc;
use std::time::Duration;

use super::replies::Replies;
use crate::core::MasterSet;
use crate::master::{Command, Fault, Need};
use crate::runtime::timeout::within;

impl Replies {
    /// Waits until `is_enough` holds or every reachable master has replied, up to `limit` from the
    /// start of the round.
    ///
    /// A master is reachable while it is connected or connecting, until it has been silent for
    /// `limit`. So a hung master delays only the requests made early in its silence.
    ///
    /// `repeat` is for a command that must reach all masters, however long that takes. It is sent
    /// once more to those that missed it, and a master that is
    /// [catching up](crate::master::Master::is_catching_up) gets time beyond `limit`.
    pub(crate) async fn await_reachable(
        &mut self,
        limit: Duration,
        repeat: Option<&Arc<Command>>,
        is_enough: impl Fn(&Self) -> bool,
    ) {
        let masters = self.masters().clone();
        let mut repeated = MasterSet::EMPTY;
        loop {
            self.read();
            if self.unanswered().is_empty() || is_enough(self) {
                return;
            }
            let left = limit.saturating_sub(self.elapsed());
            let time_for = |master: usize| match masters.all[master].outage() {
                None | Some(Fault::Silent { .. })
                    if repeat.is_some() && masters.all[master].is_catching_up(limit) =>
                {
                    limit
                }
                None => left,
                Some(Fault::Silent { since }) => left.min(limit.saturating_sub(since)),
                Some(_) => Duration::ZERO,
            };
            let missed = self.unanswered().without(self.awaited().union(repeated));
            let missed =
                masters.select(|master| missed.contains(master) && !time_for(master).is_zero());
            if let Some(command) = repeat.filter(|_| !missed.is_empty()) {
                // A silent master was skipped, so this is only its first try (S25).
                repeated = repeated.union(missed.without(self.silent()));
                self.ask_again(missed, command);
                self.ask_skipped(missed);
                // Asking reads new replies too, and one of them may call for another try.
                continue;
            }
            let longest = self.awaited().iter().map(time_for).max();
            let Some(longest) = longest.filter(|longest| !longest.is_zero()) else {
                return;
            };
            let step = longest.min(self.short_timeout());
            let replied = within(step, |context| self.wait_for(1, context)).await;
            if replied.is_none() {
                self.report_overdue(self.elapsed(), Need::Needed);
            }
        }
    }
}
