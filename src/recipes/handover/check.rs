//! Checks a ticket before it is resumed. A resume ends with a *swap*, the command that replaces the
//! ticket in the lock's key with the new holder's token. The check is needed for two reasons:
//!
//! - A swap that fails uses up the ticket.
//! - A master that restarts from old data can have a used ticket again, and a swap alone can't
//!   detect that (S26).

use std::slice;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;

use super::await_verdict;
use crate::core::{Age, MasterSet, TicketCopies, Ttl, Vote};
use crate::error::{LockError, as_text};
use crate::format::swap::TicketId;
use crate::lease::target::Target;
use crate::master::read::{Content, Query};
use crate::master::{Action, Command, Fault};
use crate::round::claim::Claim;
use crate::round::cleanup::Cleanup;
use crate::round::replies::Replies;
use crate::settings::timing::SINGLE_TRY_TIMEOUT;
use crate::waiting::progress::WaitProgress;

/// One check that a ticket exists and is unused. The caller holds `resume_lock`, which keeps out
/// other resumers of the same ticket.
pub(super) struct TicketCheck<'a> {
    /// The detached lock, whose key stores the ticket.
    pub(super) target: &'a Target<'a>,
    pub(super) ticket: TicketId,
    /// The caller's hold on the lock that admits one resumer of this ticket at a time.
    pub(super) resume_lock: &'a Claim,
    /// The request's wait, whose remaining time limits the timeouts of the check.
    pub(super) progress: &'a WaitProgress,
}

impl TicketCheck<'_> {
    /// Returns a master's vote on the swap. The master counts as absent unless its quarantine had
    /// ended before `resume_lock` was requested.
    ///
    /// A restarted master may have forgotten an earlier resume of this ticket, so the check must
    /// find that resume on the other masters. The earlier resume may still be under way during the
    /// quarantine, but not after it. So only a check that began after the quarantine is sure to see
    /// the earlier resume.
    pub(super) fn vote_on_swap(&self, replies: &Replies, master: usize) -> Vote {
        let now = replies.now();
        let quarantine = self.target.masters.settings.quarantine();
        // Compute the full length of a quarantine, by asking how much would remain for a server
        // that starts now. `in_full` ignores `max_pause`, the setting that shortens quarantines.
        let quarantine =
            quarantine
                .in_full()
                .remaining(self.target.terms.ttl(), Age::since(now), now);
        let min_data_age = quarantine.saturating_add(now.since(self.resume_lock.asked_at()));
        if self.has_kept_data_for(master, min_data_age) {
            replies.vote(master)
        } else {
            Vote::Absent
        }
    }

    /// Returns a master's vote on whether the ticket exists. The master counts as absent unless it
    /// has granted `resume_lock`, which shows that the master accepts writes. The condition of
    /// `vote_on_swap` applies too.
    fn vote_on_check(&self, replies: &Replies, master: usize) -> Vote {
        if self.resume_lock.granted_by().contains(master) {
            self.vote_on_swap(replies, master)
        } else {
            Vote::Absent
        }
    }

    /// Whether the master has neither restarted nor failed over for at least `time`. Its full
    /// quarantine must also be over, even if `max_pause` shortens it for ordinary locks. If the
    /// quarantine is turned off, the result is true whenever the master's server is known.
    fn has_kept_data_for(&self, master: usize, time: Duration) -> bool {
        // Round up to 1 ms, because `Ttl::new` fails for less. The fallback to `Ttl::MAX` is meant
        // only for times that are too long.
        let time = Ttl::new(time.max(Duration::from_millis(1))).unwrap_or(Ttl::MAX);
        self.target.masters.all[master].full_quarantine(time) == Some(Duration::ZERO)
    }

    /// Succeeds if a quorum has the ticket, and the ticket is unused. After any error but
    /// `TicketGone`, the request may try again.
    pub(super) async fn run(&self) -> Result<(), LockError> {
        let Target {
            masters,
            key,
            terms,
            ..
        } = self.target;
        let quorum = masters.settings.quorum;
        let command = Command::new(Action::Check, key.clone(), self.ticket.token());
        let mut replies = Replies::send(masters, &command);
        let vote_of = |replies: &Replies, master| self.vote_on_check(replies, master);
        let limit = SINGLE_TRY_TIMEOUT.min(self.progress.attempt_timeout());
        let decided = await_verdict(
            "check the ticket",
            key,
            &mut replies,
            masters.every(),
            *terms,
            limit,
            vote_of,
        )
        .await;
        if decided.is_err() {
            // Wait for the remaining replies, which may show that the ticket is gone for good.
            replies.settle().await;
            return Err(if quorum.is_blocked_by(replies.refused().len()) {
                self.delete_and_report_gone(&replies)
            } else {
                self.no_quorum_error(&replies, quorum.needed())
            });
        }
        match self.ticket.ttl_and_copies() {
            Some((ttl, written)) => self.verify_unused(replies, ttl, written).await,
            // The ticket's UUID has version 4, and so does not record how many masters got it.
            // `verify_unused` needs that number. So the only protection against a second resume is
            // that a restarted master may not vote during its quarantine.
            None => Ok(()),
        }
    }

    /// Checks with [`TicketCopies::allow_resume`] that the ticket was not resumed before. `ttl` is
    /// the ticket's original TTL, and `written` is the number of masters that were sent the ticket.
    /// A master's copy of the ticket is *intact* if the master has neither restarted nor failed
    /// over since it got the copy.
    ///
    /// The check takes up to three steps, and stops as soon as the ticket counts as unused:
    ///
    /// 1. Count the copies in the replies that have arrived.
    /// 2. For each copy that is not known to be intact, read how old the copy is. The copy is
    ///    intact if its master has kept its data for that long.
    /// 3. Wait for the replies of slow masters, and repeat the first two steps.
    async fn verify_unused(
        &self,
        mut replies: Replies,
        ttl: Ttl,
        written: usize,
    ) -> Result<(), LockError> {
        let masters = &self.target.masters;
        let allows_resume = |found: MasterSet, intact: MasterSet| {
            let found = found.len();
            let intact = intact.len();
            TicketCopies {
                written,
                found,
                intact,
            }
            .allow_resume(masters.settings.quorum)
        };
        let limit = || {
            self.progress
                .round_timeout(masters, self.target.terms.ttl().as_duration())
        };
        let mut intact = MasterSet::EMPTY;
        let mut restarted = MasterSet::EMPTY;
        for waits_for_all in [false, true] {
            if waits_for_all {
                replies.settle_within(limit()).await;
            }
            let found = replies.agreed();
            // Find the masters that have kept their data for the ticket's whole TTL. The ticket
            // expires after that TTL, so these masters can't have restarted or failed over since
            // they got it. If such a master has the ticket, add the master to `intact`, without
            // reading the ticket's age there.
            let older_than_ticket =
                masters.select(|master| self.has_kept_data_for(master, ttl.as_duration()));
            intact = intact.union(found.intersection(older_than_ticket));
            if allows_resume(found, intact) {
                return Ok(());
            }
            let of_unknown_age = found.without(intact.union(restarted)).iter();
            let ages = of_unknown_age
                .map(async |master| (master, self.read_ticket_age(master, ttl, limit()).await));
            for (master, age) in join_all(ages).await {
                let Some(age) = age else { continue };
                if self.has_kept_data_for(master, age) {
                    intact.insert(master);
                } else if self.vote_on_check(&replies, master) == Vote::Yes {
                    // `has_kept_data_for` was false, which does not yet prove a restart since the
                    // master got the ticket. It is also false while the master is in quarantine for
                    // an earlier restart. A yes vote shows that the quarantine is over, so only
                    // then does the master count as restarted.
                    restarted.insert(master);
                }
            }
            if allows_resume(found, intact) {
                return Ok(());
            }
        }
        // The ticket could not be shown to be unused. Masters that have not answered or are in
        // quarantine may still show that in a later attempt. So assume the best of those masters,
        // and keep the ticket if the check would then pass.
        let may_have_ticket = masters.every().without(replies.refused());
        if allows_resume(may_have_ticket, may_have_ticket.without(restarted)) {
            return Err(self.no_quorum_error(&replies, written));
        }
        Err(self.delete_and_report_gone(&replies))
    }

    /// Returns an upper bound on how long this master has had the ticket, computed from the key's
    /// remaining TTL. Returns `None` if the ticket can't be read on this master.
    async fn read_ticket_age(&self, master: usize, ttl: Ttl, limit: Duration) -> Option<Duration> {
        let masters = &self.target.masters;
        let query = Query::new(slice::from_ref(&self.target.key), limit);
        let asked = masters.clock.now();
        let read = timeout(limit, masters.all[master].read(query)).await;
        match read.ok()?.ok()?.first()? {
            Content::Exclusive(copy) if copy.token == self.ticket.value() => {
                let age_at_read = ttl.as_duration().saturating_sub(copy.remaining);
                Some(age_at_read + masters.clock.now().since(asked))
            }
            _ => None,
        }
    }

    /// Deletes the ticket from all masters in the background, since nobody can resume it any more.
    /// Returns the `TicketGone` error.
    fn delete_and_report_gone(&self, replies: &Replies) -> LockError {
        let ttl = self.ticket.ttl_and_copies().map(|(ttl, _)| ttl);
        let ttl = ttl.unwrap_or(self.target.terms.ttl());
        drop(Cleanup::new(
            self.resume_lock,
            &self.target.key,
            self.ticket.token(),
            ttl,
        ));
        LockError::TicketGone {
            resource: as_text(&self.target.resource),
            report: replies.report().with_faults_of(&self.resume_lock.report()),
        }
    }

    /// Builds the error for a check that too few masters could confirm. The ticket stays usable.
    fn no_quorum_error(&self, replies: &Replies, needed: usize) -> LockError {
        let Target { masters, terms, .. } = self.target;
        let mut report = replies.report().with_faults_of(&self.resume_lock.report());
        // A master that has the ticket can't vote while it is in quarantine after a restart or
        // failover. Add that reason to the report. The faults taken from `resume_lock` may not
        // include it, because the `max_pause` setting shortens the quarantine for ordinary locks
        // such as `resume_lock`, but not for tickets.
        for master in replies.agreed().iter() {
            let remaining = masters.all[master].full_quarantine(terms.ttl());
            if let Some(fault) = remaining.and_then(Fault::quarantine) {
                report.set_fault(master, fault);
            }
        }
        LockError::NoQuorum {
            resource: as_text(&self.target.resource),
            needed,
            elapsed: replies.elapsed(),
            report: replies.explain_quarantine(report, terms.ttl()),
        }
    }
}
