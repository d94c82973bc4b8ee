//! Frees a lock by force: sends the release that its holder would send.

use std::sync::Arc;

use futures::future::join_all;
use tokio::runtime::Handle;

use super::{AdminError, HolderInfo, LockInfo, LockKind};
use crate::api::redlock::Redlock;
use crate::coordinator::Masters;
use crate::error::as_text;
use crate::format::token::{ProcessName, Token};
use crate::master::{Action, Command};
use crate::round::replies::Replies;
use crate::timing::{PAGE_TIMEOUT, SHORT_TIMEOUT};

impl Redlock {
    /// Removes the holders that [`list`](Self::list) or [`find`](Self::find) showed, and wakes the next waiter.
    /// Returns how many were still there. Whoever has acquired the lock since then keeps it. To free a single
    /// share or permit, remove the others from [`holders`](LockInfo::holders) first.
    ///
    /// **This breaks mutual exclusion if the holder is still working.** Its guard stays valid until it notices
    /// the [loss](crate::Guard::lost). Stop the holder first.
    ///
    /// A master that can't be reached keeps its key until that expires. A holder that still runs may then repair its lock.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if no quorum answers within two seconds. It is safe to call again.
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime, or in one without its timer and I/O.
    ///
    /// # Cancel safety
    ///
    /// After the first poll, the holders may be removed even if the future is dropped.
    pub async fn unlock(&self, lock: &LockInfo) -> Result<usize, AdminError> {
        let masters = self.coordinator.masters(&Handle::current());
        let removals = lock
            .holders
            .iter()
            .map(|holder| remove(&masters, lock, holder));
        let removed = join_all(removals).await.into_iter();
        removed.map(|removed| removed.map(usize::from)).sum()
    }
}

/// Returns whether any master still had the holder.
async fn remove(
    masters: &Arc<Masters>,
    lock: &LockInfo,
    holder: &HolderInfo,
) -> Result<bool, AdminError> {
    let token = Token::stored(&holder.token, lock.kind == LockKind::Shared);
    // A release takes its sender out of the queue. Under a fresh name, a waiter in this process keeps its place.
    let action = Action::ReleaseAndWake(ProcessName::fresh());
    let mut replies = Replies::send(masters, &Command::new(action, holder.key.clone(), token));
    let (skipped, quorum) = (replies.skipped(), masters.settings.quorum);
    replies.ask_skipped(skipped);
    // Masters that are known to be away get their full time only if a quorum needs them.
    let are_needed = quorum.is_blocked_by(skipped.len());
    replies
        .hear(PAGE_TIMEOUT, |master| {
            are_needed || !skipped.contains(master)
        })
        .await;
    replies.settle_within(SHORT_TIMEOUT).await;
    let was_held = !replies.agreed().is_empty();
    if was_held {
        let resource = as_text(&lock.resource);
        tracing::warn!(resource, token = holder.token, "a lock was freed by force");
    }
    let needed = masters.settings.quorum.needed();
    if replies.agreed().len() + replies.refused().len() < needed {
        let report = replies.report();
        return Err(AdminError { needed, report });
    }
    Ok(was_held)
}
