//! Admission control: new requests wait while the masters, the caller's runtime or the library's
//! thread are overloaded. Extensions and releases never wait here, so held locks come first.
//!
//! The load on the masters is measured by their unanswered commands. That number does not reveal an
//! overloaded client: the replies have arrived, but the tasks wait for the CPU while their leases
//! run out. So active requests are counted too. Each active request holds a [`Pass`] until the
//! request ends or has to wait for its lock.

use std::sync::Arc;

use tokio::time::{Instant, timeout};

use super::progress::WaitProgress;
use crate::coordinator::Masters;
use crate::error::LockError;
use crate::runtime::passes::Pass;
use crate::settings::timing::{ADMISSION_SILENCE, ADMISSION_WAIT};

/// New requests wait while this many requests are active. They also wait while the masters are
/// overloaded, which means that every quorum includes a master with this many unanswered commands.
const BACKLOG_LIMIT: usize = 1_024;

/// New requests also wait while this many extensions, repairs and checks of held locks are in
/// flight or waiting to start on the library's background thread.
const MONITOR_ROUNDS_LIMIT: usize = 16_384;

/// At most this many requests of one runtime wait for admission. Further requests fail with
/// `Overloaded`. `hang.rs` uses the same limit for its own queue, but lets further requests go on.
pub(super) const MAX_WAITING: usize = 65_536;

/// Admits the request if there is room and no earlier request is waiting. Returns whether the
/// request is admitted.
pub(crate) fn try_enter(masters: &Masters, progress: &WaitProgress) -> bool {
    progress.ensure_pass(|| (masters.gate.waiting() == 0).then(|| try_issue_pass(masters))?)
}

/// Waits for room, behind earlier requests. Nothing has been sent, so dropping the future leaves
/// nothing behind.
pub(crate) async fn enter(
    masters: &Arc<Masters>,
    progress: &WaitProgress,
) -> Result<(), LockError> {
    let began = Instant::now();
    let admitting = async {
        loop {
            let measured = masters.clone();
            let room = move |under_way| free_capacity(&measured, under_way);
            let woken = masters
                .gate
                .join(began, MAX_WAITING, &masters.runtime, room)?;
            woken.await.ok()?;
            if progress.ensure_pass(|| try_issue_pass(masters)) {
                return Some(());
            }
        }
    };
    let admitted = timeout(progress.left().max(ADMISSION_WAIT), admitting).await;
    admitted
        .ok()
        .flatten()
        .ok_or_else(|| LockError::Overloaded {
            waiting: masters.gate.waiting(),
            waited: began.elapsed(),
        })
}

/// Returns a `Pass`, which counts its request as active, if there is room for one more request.
fn try_issue_pass(masters: &Masters) -> Option<Pass> {
    let (pass, under_way) = masters.gate.passes.issue();
    let has_room = under_way < BACKLOG_LIMIT
        && masters
            .all
            .iter()
            .all(|master| master.backlog() < BACKLOG_LIMIT)
        && !are_monitors_behind(masters);
    (has_room || free_capacity(masters, under_way) > 0).then_some(pass)
}

/// Whether the background work for held locks has reached [`MONITOR_ROUNDS_LIMIT`].
fn are_monitors_behind(masters: &Masters) -> bool {
    masters.background.monitor_rounds.len() >= MONITOR_ROUNDS_LIMIT
}

/// How many more requests may be admitted while `under_way` requests are active.
///
/// A master's *backlog* is its number of unanswered commands. Only the smallest backlogs count, as
/// many as make a quorum of working masters. So a slow minority delays nobody.
fn free_capacity(masters: &Masters, under_way: usize) -> usize {
    if are_monitors_behind(masters) {
        return 0;
    }
    let quorum = masters.settings.quorum;
    let working = masters.all.iter().filter(|master| master.can_vote());
    let mut backlogs: Vec<usize> = working.map(|master| master.backlog()).collect();
    backlogs.sort_unstable();
    // Take the largest backlog of that quorum. If too few masters work, use those that do, or zero.
    // Requests are then still admitted, so that they can report the outage.
    let backlog = backlogs.get(quorum.needed() - 1).or(backlogs.last());
    let mut load = backlog.copied().unwrap_or(0);
    // Count the active requests too, unless there is an outage. A short silence of the masters is
    // no outage yet, because this client may be too busy to read the replies.
    let answering = masters.select(|master| masters.all[master].is_catching_up(ADMISSION_SILENCE));
    if quorum.is_met_by(answering.len()) {
        load = load.max(under_way);
    }
    // Report only half of the free capacity, because the requests that were woken last may not have
    // run yet, and so are missing from `load`.
    BACKLOG_LIMIT.saturating_sub(load).div_ceil(2)
}
