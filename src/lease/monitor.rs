//! The task that looks after a lock until its lease is over: it extends and repairs the lock, and notices its loss. It
//! runs on the library's own thread, over connections of its own.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::auto_extend::AutoExtend;
use super::repair::RepairSchedule;
use super::watch::Watch;
use super::{LeaseState, LossReason, suspension, upkeep};
use crate::coordinator::Masters;
use crate::core::MasterSet;
use crate::round::replies::Replies;
use crate::timing::{MONITOR_DELAY, SUSPENSION_POLL};

/// With this many locks to look after, it pays to extend them in batches.
const MANY: usize = 64;

pub(super) async fn run(lease: Arc<LeaseState>) {
    let mut auto_extend = lease.state().auto_extend.take();
    rest(&lease, auto_extend.as_deref(), MONITOR_DELAY).await;
    if lease.until_told().is_err() {
        return;
    }
    let masters = lease.claim.lasting_masters();
    let watch = masters.watches().begin(lease.claim.key(), masters.every());
    let mut longest_rest = SUSPENSION_POLL;
    if let Some(auto_extend) = auto_extend.as_mut()
        && join_the_many(&masters)
    {
        auto_extend.align();
        longest_rest = Duration::MAX;
    }
    let mut repairs = RepairSchedule::default();
    while lease.until_told().is_ok() {
        auto_extend = auto_extend.or_else(|| lease.state().auto_extend.take());
        if let Some(auto_extend) = auto_extend.as_mut().filter(|auto| auto.is_due(&lease)) {
            // The limit may be reached during the wait for a turn.
            if let Some(_turn) = upkeep::turn(&lease, &masters).await
                && auto_extend.is_due(&lease)
            {
                // Boxed, to keep a lease that rests small.
                Box::pin(auto_extend.extend(&lease, &masters, &watch)).await;
            }
            continue;
        }
        let longest = repairs
            .due_in(lease.now())
            .unwrap_or(longest_rest)
            .min(longest_rest);
        // A master that is connected again is a suspect too.
        let suspects = tokio::select! {
            biased;
            suspects = watch.suspects() => suspects,
            () = rest(&lease, auto_extend.as_deref(), longest) => MasterSet::EMPTY,
        };
        if let Some(auto_extend) = auto_extend.as_mut().filter(|_| !suspects.is_empty()) {
            auto_extend.retry_soon(lease.now());
        }
        let news = suspects.union(lease.reclaimable(&masters));
        if !news.is_empty() || !repairs.is_idle() {
            repairs.update(lease.repairable(&masters), news);
        }
        if repairs.due_in(lease.now()) == Some(Duration::ZERO)
            && let Some(_turn) = upkeep::turn(&lease, &masters).await
        {
            Box::pin(repair(&lease, &masters, &watch, auto_extend.as_deref_mut())).await;
            repairs.record_repair(lease.now());
        }
        // Where the holder has no grant, changes are up to the repair, which backs off.
        let suspects = match suspects.is_empty() {
            true => suspects,
            false => suspects.without(lease.missing(&masters)),
        };
        // A shared lock changes with each of its holders.
        if !lease.claim.token().is_shared()
            && !suspects.is_empty()
            && let Some(_turn) = upkeep::turn(&lease, &masters).await
        {
            Box::pin(check(&lease, &masters, suspects)).await;
        }
    }
}

/// If there are many leases, one task polls the clock in place of their monitors. Returns whether there are.
fn join_the_many(masters: &Masters) -> bool {
    let (watches, clock) = (masters.watches(), masters.clock);
    if watches.len() < MANY {
        return false;
    }
    watches.suspension.get_or_init(|| {
        tokio::spawn(suspension::wake_monitors(
            Arc::downgrade(&watches),
            move || clock.now(),
        ));
    });
    true
}

async fn repair(
    lease: &Arc<LeaseState>,
    masters: &Arc<Masters>,
    watch: &Watch,
    auto_extend: Option<&mut AutoExtend>,
) {
    match auto_extend.filter(|auto_extend| auto_extend.may_extend_early(lease)) {
        Some(auto_extend) => auto_extend.extend(lease, masters, watch).await,
        None => _ = lease.repair(masters).await,
    }
}

/// Until the lease changes, is over, or is due to be extended.
async fn rest(lease: &LeaseState, auto_extend: Option<&AutoExtend>, longest: Duration) {
    let changed = lease.changed.notified();
    let Ok(left) = lease.until_told() else {
        return;
    };
    if lease.state().auto_extend.is_some() {
        return;
    }
    let due = auto_extend.and_then(|auto_extend| auto_extend.due_in(lease));
    let longest = longest.min(left).min(due.unwrap_or(longest));
    tokio::select! {
        biased;
        () = changed => {}
        () = sleep(longest) => {}
    }
}

/// Asks the masters that may have lost the key, and all if one has: if so many have lost it that a quorum
/// can't have it, the lease is over (S11).
async fn check(lease: &LeaseState, masters: &Arc<Masters>, suspects: MasterSet) {
    let replies = ask(lease, masters, suspects.intersection(masters.telling())).await;
    if replies.refused().is_empty() {
        return;
    }
    let replies = ask(lease, masters, MasterSet::first(masters.all.len())).await;
    if lease.is_gone(&replies) {
        let report = replies.report();
        lease.lose_and_release(LossReason::Gone { report });
    }
}

async fn ask(lease: &LeaseState, masters: &Arc<Masters>, some: MasterSet) -> Replies {
    let mut replies = lease.claim.check(masters, some);
    let limit = masters
        .time_limit()
        .min(lease.until_told().unwrap_or_default() / 4);
    replies.settle_within(limit).await;
    replies
}
