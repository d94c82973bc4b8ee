//! Frees a lock by force: sends the release that the lock's holder would send.

use std::sync::Arc;

use futures::future::join_all;
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::{AdminError, HolderInfo, HolderState, LockInfo, LockKind};
use crate::api::redlock::Redlock;
use crate::coordinator::Masters;
use crate::core::{MasterSet, Ttl};
use crate::error::as_text;
use crate::format::marker;
use crate::format::origin::values_of_marker;
use crate::format::swap::{Swap, TicketId};
use crate::format::token::{ClientName, Token};
use crate::master::{Action, Command};
use crate::round::replies::Replies;
use crate::runtime::log::log;
use crate::settings::timing::{LONG_TIMEOUT, SHORT_TIMEOUT, SINGLE_TRY_TIMEOUT};

impl Redlock {
    /// Frees a lock by force. To release a lock that you hold, call
    /// [`Guard::release`](crate::Guard::release) instead.
    ///
    /// Removes the holders that [`list`](Self::list) or [`find`](Self::find) showed, and wakes the
    /// next waiter. Returns how many of the holders still had a key. A client that has acquired the
    /// lock since the listing keeps the lock. To free a single read lock or permit, remove the
    /// other entries from [`holders`](LockInfo::holders) first.
    ///
    /// **This breaks mutual exclusion if the holder is still working.** The holder's guard stays
    /// valid until the holder notices the [loss](crate::Guard::lost). Stop the holder first.
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock) -> Result<(), redquorum::AdminError> {
    /// // The process with the label worker-3 is known to be dead, and has not been restarted.
    /// for mut lock in redlock.find("export:7").await? {
    ///     lock.holders.retain(|holder| holder.owner.as_deref() == Some("worker-3"));
    ///     let removed = redlock.unlock(&lock).await?;
    ///     println!("removed {removed} holders");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// On a master that can't be reached, the key stays until it expires. A holder that is still
    /// running may then put its key back on the other masters. Likewise, if you remove a
    /// [marker](Self::markers), the record of a job's run, the job counts as run again when the
    /// unreachable master returns with its marker.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if no quorum answers within two seconds, or four seconds for a marker. It is
    /// safe to call `unlock` again.
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime, or if the runtime's timer or I/O is not enabled.
    ///
    /// # Cancel safety
    ///
    /// After the first poll, the holders may be removed even if the future is dropped.
    pub async fn unlock(&self, lock: &LockInfo) -> Result<usize, AdminError> {
        let masters = self.coordinator.masters(&Handle::current());
        let removals = lock
            .holders
            .iter()
            .map(|holder| remove_holder(&masters, lock, holder));
        let removed = join_all(removals).await.into_iter();
        removed.map(|removed| removed.map(usize::from)).sum()
    }
}

/// Removes one holder's token from all masters. Returns whether any master still had the token.
async fn remove_holder(
    masters: &Arc<Masters>,
    lock: &LockInfo,
    holder: &HolderInfo,
) -> Result<bool, AdminError> {
    let token = Token::stored(&holder.token, lock.kind == LockKind::Shared);
    let command = |action, token| Command::new(action, holder.key.clone(), token);
    // Send the release under a new, random client name. A release also removes the client that it
    // names from the lock's queue of waiters. So under its real name, this process would lose its
    // place if it is waiting for the lock.
    let release = |token| command(Action::ReleaseAndWake(ClientName::fresh()), token);
    let mut was_held = false;
    let resource = as_text(&lock.resource);
    let replies =
        if holder.state == HolderState::MinHold && marker::job_of(&lock.resource).is_some() {
            // If a marker were deleted on one master after another, a request could restore it from
            // a master that still has it (S25). So the `Swap` command first replaces its value with
            // a placeholder on all masters, and only then is the key deleted. The placeholder has
            // the form of a ticket.
            let placeholder = TicketId::random();
            let ttl = Ttl::new(2 * SINGLE_TRY_TIMEOUT).expect("a valid TTL");
            let swap = Action::Swap(ttl, Swap::Detach(placeholder));
            // The run may have ended since the listing, or a master may have missed its result.
            let values = values_of_marker(&holder.token);
            let values = || values.iter().map(|value| Token::stored(value, false));
            was_held = is_any_agreed(masters, values().map(|value| command(swap, value))).await;
            // A master that missed the replacement still has the marker, so release that too.
            let release_placeholder = release(placeholder.token());
            let (had_marker, replies) = tokio::join!(
                is_any_agreed(masters, values().map(release)),
                send_to_all(masters, &release_placeholder)
            );
            was_held |= had_marker;
            replies
        } else {
            send_to_all(masters, &release(token)).await
        };
    was_held |= !replies.agreed().is_empty();
    if was_held {
        log!(
            WARN,
            resource = resource,
            token = holder.token.clone(),
            "a lock was freed by force"
        );
    }
    let needed = masters.settings.quorum.needed();
    if replies.agreed().len() + replies.refused().len() < needed {
        let report = replies.report();
        return Err(AdminError::no_quorum(needed, report));
    }
    Ok(was_held)
}

/// Sends the commands to all masters, and returns whether any master has agreed to any of them.
async fn is_any_agreed(
    masters: &Arc<Masters>,
    commands: impl Iterator<Item = Arc<Command>>,
) -> bool {
    let commands = Vec::from_iter(commands);
    let all = join_all(commands.iter().map(|command| send_to_all(masters, command))).await;
    all.iter().any(|replies| !replies.agreed().is_empty())
}

/// Sends the command to all masters, and waits for the replies. If a master's connection breaks,
/// the command is sent again, twice at most. That is harmless, because the command changes only a
/// key that has the token.
async fn send_to_all(masters: &Arc<Masters>, command: &Arc<Command>) -> Replies {
    let mut replies = Replies::send(masters, command);
    // This has a dead connection replaced, which the loop below would only wait out.
    let reaching = replies.await_reachable(LONG_TIMEOUT, Some(command), |_| false);
    let _ = timeout(SINGLE_TRY_TIMEOUT, reaching).await;
    // The masters that `Replies` skipped because they are known to be down. The loop sends them the
    // command anyway.
    let mut down = MasterSet::EMPTY;
    // The masters to which the loop has sent the command again, after their connection broke.
    let mut repeated = MasterSet::EMPTY;
    loop {
        let skipped = replies.skipped();
        let broken = replies.broken().without(repeated);
        // Wait the full timeout for the masters in `down` only if there is no quorum without them.
        let lacks_quorum = masters
            .settings
            .quorum
            .is_blocked_by(replies.unanswered().len());
        let awaited = if lacks_quorum {
            replies.awaited()
        } else {
            replies.awaited().without(down)
        };
        if !skipped.is_empty() {
            down = down.union(skipped);
            replies.ask_skipped(skipped);
        } else if !broken.is_empty() {
            repeated = repeated.union(broken);
            replies.ask_again(broken, command);
        } else if !awaited.is_empty() {
            replies.next_or_time_out(SINGLE_TRY_TIMEOUT).await;
        } else {
            replies.settle_within(SHORT_TIMEOUT).await;
            return replies;
        }
    }
}
