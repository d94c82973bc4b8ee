//! Finds out whether a held lock's key was deleted on so many masters that the lock is lost (S11).

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::future::BoxFuture;
use tokio::time::timeout;

use crate::coordinator::Masters;
use crate::coordinator::watches::Watcher;
use crate::core::MasterSet;
use crate::lease::{LeaseState, LossReason};
use crate::round::replies::Replies;
use crate::settings::timing::SHORT_TIMEOUT;

/// Ends the lease if the key is gone from so many masters that the others make no quorum.
///
/// First reads the key on the `suspects`, the masters that may have lost it. Through Redis's
/// `CLIENT TRACKING`, that read also subscribes to the key's next change. Suspects without that
/// feature are not read. If a suspect lacks the key or times out, a second read goes to all masters
/// that have not timed out.
pub(super) async fn check_for_loss(
    lease: &Arc<LeaseState>,
    masters: &Arc<Masters>,
    suspects: MasterSet,
) {
    let tracking = suspects.intersection(masters.with_tracking());
    let replies = check_key_on(lease, masters, tracking).await;
    let late = replies.timed_out();
    if replies.refused().is_empty() && late.is_empty() {
        return;
    }
    let replies = check_key_on(lease, masters, masters.every().without(late)).await;
    let late = late.union(replies.timed_out());
    let log = |verdict| replies.log_verdict("check", &lease.claim.key, verdict);
    if is_gone(lease, &replies, replies.refused()) {
        end_as_gone(lease, &replies);
    } else if is_gone(lease, &replies, replies.refused().union(late)) {
        log("undecided, as masters are late");
        // The lock is lost if the masters that timed out lack the key too. Mark them to be read
        // again in the monitor's next run, because they won't report the same change twice. That
        // read skips a hung master until the master answers again.
        lease.clone().suspect(late);
    } else {
        log("kept, as a quorum may still have the lock");
    }
}

/// Runs `round`, but drops it and ends the lease as soon as the lock's key is found gone. A round
/// may wait for a hung master for seconds, and the monitor starts no other round meanwhile, so a
/// loss would otherwise be noticed late.
///
/// The future is boxed to keep the monitor's task small, because thousands of those tasks may be
/// waiting for their turn to run a round (`slot.rs`).
pub(super) fn run_unless_lost<'a>(
    lease: &'a LeaseState,
    masters: &'a Arc<Masters>,
    round: impl Future<Output = ()> + Send + 'a,
) -> BoxFuture<'a, ()> {
    Box::pin(async {
        tokio::select! {
            biased;
            () = round => {}
            () = until_lost(lease, masters) => {}
        }
    })
}

/// Returns when a check has found the lock lost, and has ended the lease. Checks the key on all
/// masters whenever one of them may have lost it, but at most once in each [`SHORT_TIMEOUT`].
async fn until_lost(lease: &LeaseState, masters: &Arc<Masters>) {
    let mut latest_check = None;
    loop {
        let found = poll_fn(|context| match &mut latest_check {
            Some(replies) => poll_key_is_gone(lease, replies, context),
            None => Poll::Pending,
        });
        if timeout(SHORT_TIMEOUT, found).await.is_ok()
            && let Some(replies) = &latest_check
        {
            return end_as_gone(lease, replies);
        }
        // Start a new check if another master may have lost the key, except for a read lock. A read
        // lock's key changes whenever a reader comes or goes, so a change is no sign of a loss.
        if lease.schedule.take_has_new_suspect() && !lease.claim.token().is_shared() {
            latest_check = Some(lease.claim.check(masters, masters.every()));
        }
    }
}

/// Ready once the replies to a check show that the lock is lost.
fn poll_key_is_gone(lease: &LeaseState, replies: &mut Replies, context: &Context<'_>) -> Poll<()> {
    loop {
        replies.read();
        if is_gone(lease, replies, replies.refused()) {
            return Poll::Ready(());
        }
        ready!(replies.wait_for(1, context));
    }
}

/// Asks the `recipients` whether the key still has our token, and waits briefly for their replies.
async fn check_key_on(
    lease: &LeaseState,
    masters: &Arc<Masters>,
    recipients: MasterSet,
) -> Replies {
    let mut replies = lease.claim.check(masters, recipients);
    let limit = masters
        .short_timeout()
        .min(lease.expire_if_due().unwrap_or_default() / 4);
    replies.settle_within(limit).await;
    replies
}

/// Whether the lock is lost, assuming that the masters in `missing` lack the key.
fn is_gone(lease: &LeaseState, check: &Replies, missing: MasterSet) -> bool {
    let masters = &**check.masters();
    lease.with_record(|record, now| record.is_gone(masters, now, check.started(), missing))
}

/// Ends the lease because `check` has found the key gone, and deletes the remaining keys.
fn end_as_gone(lease: &LeaseState, check: &Replies) {
    // Check the deadline first. If this process was paused during the check, the keys may merely
    // have expired. The lease then ends as expired, and `Gone` below does not replace that reason.
    let _ = lease.expire_if_due();
    let verdict = "lost, as too many masters lack the lock";
    check.log_verdict("check", &lease.claim.key, verdict);
    let report = check.report();
    lease.end_and_release(LossReason::Gone { report });
}
