//! Deletes a former holder's key from a master that has restarted or failed over. Such a *stale*
//! key keeps the current holder from putting its own key back there (S24).
//!
//! Say a replica is promoted while A holds a lock. A releases the lock on the old primary, and B
//! acquires the lock there. The new primary still has A's key. B may delete that key while two
//! things last: B's lease, and the time for which the old primary has granted B the lock. In that
//! time nobody else can hold the lock, or have this master's vote. So any other token that B reads
//! there is stale for good.
//!
//! There is one exception. Normally the new server grants no locks for a while, its *quarantine*. A
//! client with the setting `max_pause` can end the quarantine early, and the server may then have
//! granted the lock to that client. B deletes nothing on such a server.

use std::slice;
use std::sync::Arc;

use futures::future::join_all;
use tokio::time::timeout;

use super::LeaseState;
use super::extend::background_timeout;
use crate::coordinator::Masters;
use crate::core::MasterSet;
use crate::core::record::Extension;
use crate::format::token::Token;
use crate::format::value::Value;
use crate::master::read::{Content, Query};
use crate::master::{Action, Command};
use crate::round::replies::Replies;

/// The masters whose no may be due to a stale key, and so does not prove that the lock is lost.
#[derive(Default)]
pub(super) struct StaleKeys {
    /// Nothing is in the way any more, so the extension is worth repeating at once.
    pub(super) cleared: MasterSet,
    /// The removal must be tried again: the server is slow, or refuses writes until it has a
    /// replica.
    pub(super) pending: MasterSet,
}

/// The result on one master.
enum Removal {
    NothingStale,
    Pending,
    Cleared,
}

/// Removes former holders' keys from the masters in `among`, which have not confirmed `extension`.
pub(super) async fn remove_stale_keys(
    lease: &LeaseState,
    masters: &Arc<Masters>,
    extension: &Extension,
    among: MasterSet,
) -> StaleKeys {
    let refusers = extension.voted_no.intersection(among);
    let to_clean = among.intersection(masters_safe_to_clean(lease, masters));
    // A restarted or failed-over master may stop answering right after it has voted no. We then
    // can't read its key to prove that the key is stale.
    let reclaimable = lease.with_record(|record, now| record.reclaimable(&**masters, now));
    let has_outage = |master: usize| masters.all[master].outage().is_some();
    let silent = MasterSet::of(masters.all.len(), has_outage);
    let mut pending = refusers.intersection(reclaimable).intersection(silent);
    // Another extension may have put our key back since the refusal. This check comes last, because
    // another thread can do that at any time, and the master then drops out of the sets above.
    let lacking = lease.with_record(|record, now| record.without_grant(&**masters, now));
    let mut cleared = refusers.intersection(extension.set_first).without(lacking);
    // If the other refusals prove the loss, the holder must learn of it without delay.
    let doubtful = to_clean.union(pending).union(cleared);
    let proven = extension.voted_no.without(doubtful);
    if masters.settings.quorum.is_blocked_by(proven.len()) {
        return StaleKeys::default();
    }

    let removals = to_clean
        .iter()
        .map(|master| remove_stale_key(lease, masters, master));
    for (removal, master) in join_all(removals).await.into_iter().zip(to_clean.iter()) {
        match removal {
            Removal::NothingStale => {}
            Removal::Pending => _ = pending.insert(master),
            Removal::Cleared => _ = cleared.insert(master),
        }
    }
    StaleKeys { cleared, pending }
}

/// Reads the key on one master, and deletes the tokens in it that are provably stale.
async fn remove_stale_key(lease: &LeaseState, masters: &Arc<Masters>, master: usize) -> Removal {
    let key = &lease.claim.key;
    let own = lease.claim.token();
    let query = Query {
        keys: slice::from_ref(key),
        all_members: true,
        voting_on: None,
        timeout: background_timeout(lease, masters),
    };
    let Ok(Ok(contents)) = timeout(query.timeout, masters.all[master].read(query)).await else {
        return Removal::Pending;
    };
    // Delete nothing if a client with `max_pause` has let this new server grant locks early,
    // because the token that we have read may then be valid. Such a client sets a flag on the
    // server before it writes its token, and `has_voted_early` reads that flag. We read the flag
    // after the key: if we have seen that client's token, we also see the flag.
    let has_voted_early = masters.all[master].has_voted_early(query.timeout);
    match timeout(query.timeout, has_voted_early).await {
        Ok(Ok(false)) => {}
        Ok(Ok(true)) => return Removal::NothingStale,
        Ok(Err(_)) | Err(_) => return Removal::Pending,
    }
    // Check again that our lease is valid, and that the time for which this master's previous
    // server granted us the lock has not ended. If both have outlasted the read, nobody else can
    // hold the lock here. Otherwise the tokens that we have read may not be stale.
    if !masters_safe_to_clean(lease, masters).contains(master) {
        return Removal::Pending;
    }
    // Since the refusal, the stale key may have expired. Or another reader, or another extension of
    // this lock, has replaced it.
    if has_room(&contents[0], own) {
        return Removal::Cleared;
    }
    let is_shared = matches!(contents[0], Content::Shared(_));
    // A value that this library has not written may be an application's data, so it stays.
    let tokens = contents[0].shares().iter().map(|share| &share.token);
    let stale = tokens.filter(|token| *token != own.as_str() && !Value::is_foreign(token));
    let release = |token: &String| {
        let token = Token::stored(token, is_shared);
        let command = Command::new(Action::Release, key.clone(), token);
        Replies::send_to(MasterSet::only(master), masters, &command)
    };
    let mut releases: Vec<_> = stale.map(release).collect();
    let limit = masters.short_timeout();
    let replied = releases
        .iter_mut()
        .map(|release| release.await_replies(limit, |_| true));
    join_all(replied).await;
    let is_unconfirmed = |release: &Replies| release.answer(master).is_none();
    if releases.is_empty() {
        Removal::NothingStale
    } else if releases.iter().any(is_unconfirmed) {
        Removal::Pending
    } else {
        Removal::Cleared
    }
}

/// Whether a key with this content can take our token, or has it already.
fn has_room(content: &Content, own: &Token) -> bool {
    match content {
        Content::Free => true,
        Content::Shared(_) => own.is_shared(),
        Content::Exclusive(holder) => holder.token == own.as_str(),
        Content::Data | Content::NoExpiry | Content::Queue(_) => false,
    }
}

/// The masters on which any token but ours is provably stale at this moment.
fn masters_safe_to_clean(lease: &LeaseState, masters: &Masters) -> MasterSet {
    let current = lease.lease();
    lease.with_record(|record, now| record.with_stale_keys(masters, now, current))
}
