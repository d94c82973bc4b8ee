//! Turns a guard into a ticket.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use tokio::time::{Instant, sleep, timeout};

use super::{Ticket, await_verdict};
use crate::api::finish::finish;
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
use crate::settings::timing::{REPAIR_PAUSE, SHORT_TIMEOUT, SINGLE_TRY_TIMEOUT, TIE_PAUSE};
use crate::{FencedGuard, Guard, InvalidTime, LossReason, Permit, RoundReport};

/// Why [`Guard::detach`] gave no ticket.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum DetachError {
    /// A [shared](crate::Request::shared) lock can't be handed over. Nothing was sent.
    #[error("a shared lock can't be detached; let the other process acquire a share of its own")]
    Shared {
        /// The shared lock, which is still held.
        guard: Guard,
    },
    /// The TTL can't be used. Nothing was sent.
    #[error("{cause}")]
    Invalid {
        /// What is wrong with the TTL.
        cause: InvalidTime,
        /// The lock, which is still held.
        guard: Guard,
    },
    /// The lock was already lost, or no quorum confirmed the ticket in time. The lock's remaining
    /// keys are released.
    #[error("the lock was lost before a quorum confirmed its ticket{}; acquire it again", report.faults_suffix())]
    Lost {
        /// What each master replied. The report is empty if the lease had ended before `detach`
        /// tried to change the value of the lock's key.
        report: RoundReport,
    },
}

impl Guard {
    /// Gives up the guard but keeps the lock taken for `ttl`, so that another process can
    /// [resume](crate::Redlock::resume) the lock with the returned ticket. Plain locks, fenced
    /// locks and permits can be detached.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn enqueue_export(_ticket: String) -> anyhow::Result<()> { Ok(()) }
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// let guard = redlock.lock("export:7").await?;
    /// // Nobody extends a ticket, so its TTL must cover the job's time in the queue.
    /// let ticket = guard.detach(Duration::from_secs(3600)).await?;
    /// // If the ticket never reaches a worker, the lock stays taken for the whole hour.
    /// enqueue_export(ticket.to_string()).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// `ttl` has the bounds of [`Request::ttl`](crate::Request::ttl), but may exceed
    /// [`max_ttl`](crate::Builder::max_ttl). Detaching ends automatic extension and any [minimum
    /// hold](crate::Request::min_hold). The [handles](Self::lease) of this guard then report
    /// [`LossReason::Released`].
    ///
    /// After a restart or failover, a master has a
    /// [pause](crate::guide::operations#restart-quarantine), in which it can't take part in a
    /// resume. So choose a `ttl` that is longer than the pause, or the ticket may expire before it
    /// can be resumed. A long `ttl` does not lengthen the pause.
    ///
    /// A ticket that outlasts the pause can be resumed twice in one case: *all* masters that
    /// executed the first resume go back to older data that still has the ticket, for example by
    /// restarting from a snapshot. No client can tell that from a restart that lost nothing. Even
    /// then, the lock never has two holders at once.
    ///
    /// # Errors
    ///
    /// See [`DetachError`]. `detach` takes two steps:
    ///
    /// 1. It confirms that a quorum still has the lock, for up to two seconds.
    /// 2. It swaps the value of the lock's key twice: first to a temporary value, and then to the
    ///    ticket. A quorum must execute both swaps. The masters have two seconds for that, or the
    ///    [master timeout](crate::Builder::master_timeout) if that is longer.
    ///
    /// The ticket is not sent again to a master that missed it. So each step also waits for slow
    /// masters after a quorum has answered. With default settings, a step gives up on a master
    /// after at most 1 s of silence.
    ///
    /// # Panics
    ///
    /// If the future has to wait outside of a tokio runtime, or in a runtime whose timer is not
    /// enabled.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lock is released in the background.
    pub async fn detach(self, ttl: Duration) -> Result<Ticket, DetachError> {
        let clock = self.lease_state().masters().clock;
        let has_lock = |result: &_| !matches!(result, Err(DetachError::Lost { .. }));
        finish(&clock, pin!(self.swap_for_ticket(ttl)), has_lock).await
    }

    async fn swap_for_ticket(self, ttl: Duration) -> Result<Ticket, DetachError> {
        let lease = self.lease_state();
        let claim = self.lease_state().claim();
        if claim.token().is_shared() {
            return Err(DetachError::Shared { guard: self });
        }
        let terms = match ticket_terms(&lease.masters().settings, ttl) {
            Ok(terms) => terms,
            Err(cause) => return Err(DetachError::Invalid { cause, guard: self }),
        };
        if lease.masters().is_forked() {
            // This process is a forked child, and the lock belongs to the parent. Don't touch the
            // lock's state: a thread of the parent may have held one of its mutexes at the fork.
            let report = RoundReport::default();
            return Err(DetachError::Lost { report });
        }
        let masters = claim.live_masters();
        // Before the key's value is changed, confirm that a quorum answers and has the holder's
        // token, because a failed change loses the lock. `repair` confirms that, and also puts the
        // key back on masters that lack it (S9).
        let confirming = async {
            let mut pause = REPAIR_PAUSE;
            while self.is_valid() && !repair(lease, &masters).await {
                sleep(pause).await;
                pause = SHORT_TIMEOUT.min(2 * pause);
            }
        };
        let _ = timeout(SINGLE_TRY_TIMEOUT, confirming).await;
        // Put the holder's token back on every reachable master that lacks it. A master gets the
        // ticket only in exchange for that token, and the ticket is never sent again later.
        //
        // `grace` is the longest wait for slow masters. The repair is also limited to a quarter
        // of the remaining lease, because the token must still be replaced before the lease ends.
        let grace = masters.long_timeout(claim.ttl().as_duration());
        self.repair_everywhere(&masters, grace.min(self.remaining() / 4))
            .await;
        let holder_lease = lease.lease();
        // End the holder's lease before the token is replaced. The new value has its own TTL, so
        // the key may then expire before the lease would have ended. If the lock is already lost,
        // `end` returns the reason for that loss instead of `Released`.
        if !self.is_valid() || lease.end(LossReason::Released) != LossReason::Released {
            let report = RoundReport::default();
            return Err(DetachError::Lost { report });
        }
        lease.telemetry.set_detached();
        // Turn `min_hold` off. The guard is dropped when this function ends, and its release must
        // delete the old token from any master that still has it. With a `min_hold`, the release
        // would leave the key in place.
        claim.keep_taken_for(Duration::ZERO);
        let key = &claim.key;
        let pending_id = TicketId::random();
        // Sends a *swap*, which asks the recipients to replace the key's value `from` with the
        // value `to`. Returns the replies, and a `Cleanup`. Dropping the `Cleanup` deletes the new
        // value from the masters.
        let send_swap = |recipients, from: &Token, to, terms: Terms| {
            let action = Action::Swap(terms.ttl(), Swap::Detach(to));
            let command = Command::new(action, key.clone(), from.clone());
            let mut swaps = Replies::send_to(recipients, &masters, &command);
            // `send_to` skips masters whose earlier replies are overdue. Ask them too, because a
            // master that is only slow should get the ticket.
            swaps.ask_skipped(swaps.silent());
            (swaps, Cleanup::new(claim, key, to.token(), terms.ttl()))
        };
        let report_lost = |swaps: &Replies| {
            report_failed_detach(lease, swaps);
            let report = swaps.report();
            DetachError::Lost { report }
        };
        // Returns how long to wait for slow masters after a quorum has confirmed a swap. The limit
        // counts from when the swap was sent. It is the time that the quorum took plus a grace
        // period, up to half of `SINGLE_TRY_TIMEOUT`. The grace period alone would not do: it is at most
        // a tenth of `ttl`, which can be less than one round trip.
        let limit_with_grace =
            |swaps: &Replies| (swaps.elapsed() + grace.min(ttl / 10)).min(SINGLE_TRY_TIMEOUT / 2);

        // The first swap writes a temporary value, the *pending* value. If this process dies
        // between the swaps, nobody has a ticket, and the pending value blocks the lock until it
        // expires. So the pending value gets a short TTL, not the ticket's TTL.
        let time_for_both_swaps = 2 * SINGLE_TRY_TIMEOUT.max(masters.short_timeout());
        let pending_ttl = ttl.min(masters.settings.ttl.max(time_for_both_swaps));
        let pending_terms = ticket_terms(&masters.settings, pending_ttl).unwrap_or(terms);

        // The first swap replaces the holder's token with the pending value. When this function
        // ends, even with success, `_pending_cleanup` deletes the pending value from masters that
        // have missed the second swap.
        let (mut first_swap, _pending_cleanup) =
            send_swap(masters.every(), claim.token(), pending_id, pending_terms);
        let decided = await_verdict(
            "begin to detach",
            &claim.key,
            &mut first_swap,
            masters.every(),
            pending_terms,
            SINGLE_TRY_TIMEOUT,
            Replies::vote,
        )
        .await;
        // Fail unless a quorum has confirmed the first swap before the holder's lease would have
        // ended. If the confirmation comes later, another client may have held the lock between the
        // end of the lease and the swap (S26).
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
        // Fail if the pending value is no longer valid on a quorum. `confirmed` includes masters
        // that replied after the quorum. Those late replies can be trusted only while the pending
        // value keeps other clients from holding the lock (S26).
        if !pending_lease.is_valid(first_swap.now()) {
            return Err(report_lost(&first_swap));
        }

        // The second swap replaces the pending value with the ticket. The ticket's id records the
        // TTL, and the number of masters that are sent the ticket. The process that resumes the
        // ticket needs both to detect an earlier resume.
        let id = TicketId::new(terms.ttl(), confirmed.len());
        let (mut second_swap, ticket_cleanup) =
            send_swap(confirmed, &pending_id.token(), id, terms);
        let limit = SINGLE_TRY_TIMEOUT.saturating_sub(first_swap.elapsed());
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

    /// Puts the token back on every reachable master that lacks it, and gives up after `limit`. The
    /// repair is retried, because another client's attempt may briefly occupy the key.
    async fn repair_everywhere(&self, masters: &Arc<Masters>, limit: Duration) {
        let lease = self.lease_state();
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

/// Validates a ticket's TTL, and returns it with the configured clock drift and minimum validity.
/// `max_ttl` does not apply, because nobody works under a lock while it is detached.
fn ticket_terms(settings: &Settings, ttl: Duration) -> Result<Terms, InvalidTime> {
    Ok(Terms::new(
        Ttl::new(ttl)?,
        settings.drift,
        settings.min_validity,
    )?)
}

impl FencedGuard {
    /// Gives up the guard but keeps the lock taken for `ttl`, so that another process can resume
    /// the lock with the returned ticket. The ticket carries the fencing token. See
    /// [`Guard::detach`] for details, an example, errors, panics and cancel safety.
    pub async fn detach(self, ttl: Duration) -> Result<Ticket, DetachError> {
        Guard::from(self).detach(ttl).await
    }
}

impl Permit {
    /// Gives up the guard but keeps the permit taken for `ttl`, so that another process can resume
    /// the permit with the returned ticket. The ticket carries the permit's number. See
    /// [`Guard::detach`] for details, an example, errors, panics and cancel safety.
    pub async fn detach(self, ttl: Duration) -> Result<Ticket, DetachError> {
        Guard::from(self).detach(ttl).await
    }
}
