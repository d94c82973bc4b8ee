//! Turns a guard into a ticket.

use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use tokio::time::{Instant, sleep, timeout};

use super::{Ticket, await_verdict};
use crate::coordinator::Masters;
use crate::core::{Terms, Ttl};
use crate::format::swap::{Swap, TicketId};
use crate::format::token::Token;
use crate::lease::repair;
use crate::lease::telemetry::report_failed_detach;
use crate::master::{Action, Command};
use crate::round::cleanup::Cleanup;
use crate::round::replies::Replies;
use crate::settings::Settings;
use crate::settings::timing::{REPAIR_PAUSE, SHORT_TIMEOUT, SWAP_TIMEOUT, TIE_PAUSE};
use crate::{FencedGuard, Guard, InvalidTime, LossReason, Permit, RoundReport};

/// Why [`Guard::detach`] gave no ticket.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum DetachError {
    /// Shares can't be handed over. Nothing was sent.
    #[error("a shared lock can't be detached; let the other process acquire a share of its own")]
    Shared {
        /// The share, still held.
        guard: Guard,
    },
    /// The TTL can't be used. Nothing was sent.
    #[error("{cause}")]
    Invalid {
        /// What is wrong with the TTL.
        cause: InvalidTime,
        /// The lock, still held.
        guard: Guard,
    },
    /// The lock was already lost, or no quorum confirmed the ticket in time. What was left of it is
    /// released.
    #[error("the lock was lost before a quorum confirmed its ticket{}; acquire it again", report.faults_suffix())]
    Lost {
        /// What each master said; empty if the lease had ended before.
        report: RoundReport,
    },
}

impl Guard {
    /// Gives up the guard but keeps the lock taken for `ttl`, so that another process can
    /// [resume](crate::Redlock::resume) it with the ticket. Plain locks, fenced locks and permits
    /// support this.
    ///
    /// `ttl` has the bounds of [`Request::ttl`](crate::Request::ttl), but may exceed
    /// [`max_ttl`](crate::Builder::max_ttl), and does not lengthen the quarantine. Automatic
    /// extension and a minimum hold end here, and the [handles](Self::lease) of this guard report
    /// [`LossReason::Released`].
    ///
    /// A master that restarts or fails over takes part in a resume only after its quarantine, so
    /// `ttl` must cover that. In return, a ticket that outlasts the quarantine can be resumed a
    /// second time if *all* masters that executed the resume return to a state from before it. No
    /// client can tell that from a clean restart. It never gives two holders at once.
    ///
    /// # Errors
    ///
    /// See [`DetachError`]. Masters have two seconds to confirm the lock, and two to replace its
    /// value, or the master timeout if that is longer. The quorum that takes the first swap must
    /// also take the second. Nobody repairs a ticket, so each step also waits for slow masters
    /// beyond the quorum, for up to 1 s of silence with default settings.
    ///
    /// # Panics
    ///
    /// If it has to wait outside of a tokio runtime, or in one without its timer.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lock is released in the background.
    pub async fn detach(self, ttl: Duration) -> Result<Ticket, DetachError> {
        let lease = self.state();
        let claim = self.state().claim();
        if claim.token().is_shared() {
            return Err(DetachError::Shared { guard: self });
        }
        let terms = match ticket_terms(&lease.masters().settings, ttl) {
            Ok(terms) => terms,
            Err(cause) => return Err(DetachError::Invalid { cause, guard: self }),
        };
        let masters = claim.live_masters();
        // A failed swap loses the lock. So first confirm that a quorum answers and has the token,
        // which may take a repair (S9).
        let confirming = async {
            let mut pause = REPAIR_PAUSE;
            while self.is_valid() && !repair(lease, &masters).await {
                sleep(pause).await;
                pause = SHORT_TIMEOUT.min(2 * pause);
            }
        };
        let _ = timeout(SWAP_TIMEOUT, confirming).await;
        // Nobody repairs a ticket, so it should reach every master that works.
        let grace = masters.long_timeout(claim.ttl().as_duration());
        self.repair_everywhere(&masters, grace.min(self.remaining() / 4))
            .await;
        let holder_lease = lease.lease();
        // The lease ends first, because the swap may shorten the key.
        if !self.is_valid() || lease.end(LossReason::Released) != LossReason::Released {
            let report = RoundReport::default();
            return Err(DetachError::Lost { report });
        }
        lease.telemetry.set_detached();
        // Dropping the guard then deletes the old token from masters that missed the swap.
        claim.keep_taken_for(Duration::ZERO);
        let key = &claim.key;
        let pending_id = TicketId::random();
        let send_swap = |recipients, from: &Token, to, terms: Terms| {
            let action = Action::Swap(terms.ttl(), Swap::Detach(to));
            let command = Command::new(action, key.clone(), from.clone());
            let mut swaps = Replies::send_to(recipients, &masters, &command);
            swaps.ask_skipped(swaps.silent());
            (swaps, Cleanup::new(claim, key, to.token(), terms.ttl()))
        };
        let report_lost = |swaps: &Replies| {
            report_failed_detach(lease, swaps);
            let report = swaps.report();
            DetachError::Lost { report }
        };
        // Slow masters get a grace period, counted from the quorum's verdict. Counted from the
        // send, it could be over within one round trip, as it is at most a tenth of the ticket's
        // TTL.
        let limit_with_grace =
            |swaps: &Replies| (swaps.elapsed() + grace.min(ttl / 10)).min(SWAP_TIMEOUT / 2);

        // If this process dies between the swaps, nobody has a ticket. So the pending value gets a
        // short TTL, not the ticket's.
        let time_for_both_swaps = 2 * SWAP_TIMEOUT.max(masters.short_timeout());
        let pending_ttl = ttl.min(masters.settings.ttl.max(time_for_both_swaps));
        let pending_terms = ticket_terms(&masters.settings, pending_ttl).unwrap_or(terms);

        let (mut first_swap, _pending_cleanup) =
            send_swap(masters.every(), claim.token(), pending_id, pending_terms);
        let decided = await_verdict(
            "begin to detach",
            &claim.key,
            &mut first_swap,
            masters.every(),
            pending_terms,
            SWAP_TIMEOUT,
            Replies::vote,
        )
        .await;
        // After the old deadline, another client may have held the lock in between.
        let Some(pending_lease) = decided
            .ok()
            .filter(|_| holder_lease.is_valid(first_swap.now()))
        else {
            return Err(report_lost(&first_swap));
        };
        first_swap
            .await_reachable(limit_with_grace(&first_swap), None, |_| false)
            .await;
        first_swap.cancel_as_timed_out();
        let confirmed = first_swap.agreed();
        if !pending_lease.is_valid(first_swap.now()) {
            return Err(report_lost(&first_swap));
        }

        let id = TicketId::new(terms.ttl(), confirmed.len());
        let (mut second_swap, ticket_cleanup) =
            send_swap(confirmed, &pending_id.token(), id, terms);
        let limit = SWAP_TIMEOUT.saturating_sub(first_swap.elapsed());
        if await_verdict(
            "detach",
            &claim.key,
            &mut second_swap,
            confirmed,
            terms,
            limit,
            Replies::vote,
        )
        .await
        .is_err()
        {
            return Err(report_lost(&second_swap));
        }
        second_swap
            .await_reachable(limit_with_grace(&second_swap), None, |_| false)
            .await;
        ticket_cleanup.cancel();
        Ok(Ticket {
            resource: self.resource().to_vec(),
            id,
            fence: lease.fence(),
            permit: lease.permit(),
        })
    }

    /// Repairs the lock until all reachable masters have it, for at most `limit`. Retries, as a
    /// rival's attempt may briefly occupy the key.
    async fn repair_everywhere(&self, masters: &Arc<Masters>, limit: Duration) {
        let lease = self.state();
        let began = Instant::now();
        let mut pause = TIE_PAUSE;
        let left = || limit.saturating_sub(began.elapsed());
        while self.is_valid() && !left().is_zero() {
            let mut checks = lease.claim().check(masters, masters.every());
            checks.ask_skipped(checks.silent());
            checks.await_reachable(left(), None, |_| false).await;
            if checks.refused().is_empty() {
                return;
            }
            sleep(pause.min(left())).await;
            pause *= 2;
            let _ = timeout(left(), repair(lease, masters)).await;
        }
    }
}

/// The terms of a ticket. `max_ttl` does not apply, because no work relies on the lock while it is
/// detached.
fn ticket_terms(settings: &Settings, ttl: Duration) -> Result<Terms, InvalidTime> {
    Ok(Terms::new(
        Ttl::new(ttl)?,
        settings.drift,
        settings.min_validity,
    )?)
}

impl FencedGuard {
    /// See [`Guard::detach`], also for errors, panics and cancel safety. The ticket carries the
    /// fencing token.
    pub async fn detach(self, ttl: Duration) -> Result<Ticket, DetachError> {
        Guard::from(self).detach(ttl).await
    }
}

impl Permit {
    /// See [`Guard::detach`], also for errors, panics and cancel safety. The ticket carries the
    /// number.
    pub async fn detach(self, ttl: Duration) -> Result<Ticket, DetachError> {
        Guard::from(self).detach(ttl).await
    }
}
