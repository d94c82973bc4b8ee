//! Removes a former holder's key that keeps the current holder from putting its own key back after
//! a restart or failover (S24).
//!
//! Say a replica is promoted while A holds a lock. A releases the lock on the old primary, and B
//! acquires the lock there. The new primary still has A's key. As long as B's lease and B's grant
//! from this master last, nobody else holds the lock or has this master's vote. So any other token
//! that B reads there is stale for good, and B may delete it. This argument fails once a client
//! with `max_pause` has ended the server's quarantine early, because the server may then have
//! granted the lock to that client.

use std::slice;
use std::sync::Arc;

use futures::future::join_all;
use tokio::time::timeout;

use super::LeaseState;
use super::extend::background_timeout;
use crate::coordinator::Masters;
use crate::core::MasterSet;
use crate::format::token::Token;
use crate::format::value::Value;
use crate::master::read::{Content, Query};
use crate::master::{Action, Command};
use crate::round::replies::Replies;

/// The result of removing stale keys. The variants are ordered, so that `max` combines the results
/// of several masters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StaleKeyRemoval {
    NothingStale,
    /// The removal must be tried again in the next extension: the server is slow, or refuses writes
    /// until it has a replica.
    RetryLater,
    /// At least one master no longer has a stale key, so the extension is worth repeating at once.
    Done,
}

/// Removes former holders' keys from the masters in `among`, which have not extended our key.
/// `refusers` are the masters that voted no.
pub(super) async fn remove_stale_keys(
    lease: &LeaseState,
    masters: &Arc<Masters>,
    among: MasterSet,
    refusers: MasterSet,
) -> StaleKeyRemoval {
    // A master may go silent right after its refusal. While that master is silent, we can't prove
    // that its key is stale, so the removal must be tried again later.
    let reclaimable = lease.with_record(|record, now| record.reclaimable(&**masters, now));
    let mut refusers = refusers.intersection(reclaimable).iter();
    let fallback = if refusers.any(|master| masters.all[master].outage().is_some()) {
        StaleKeyRemoval::RetryLater
    } else {
        StaleKeyRemoval::NothingStale
    };
    let among = among.intersection(masters_safe_to_clean(lease, masters));
    let removals = among
        .iter()
        .map(|master| remove_stale_key(lease, masters, master));
    join_all(removals)
        .await
        .into_iter()
        .fold(fallback, Ord::max)
}

async fn remove_stale_key(
    lease: &LeaseState,
    masters: &Arc<Masters>,
    master: usize,
) -> StaleKeyRemoval {
    let key = &lease.claim.key;
    let own = lease.claim.token();
    let query = Query {
        keys: slice::from_ref(key),
        all_members: true,
        voting_on: None,
        timeout: background_timeout(lease, masters),
    };
    let Ok(Ok(contents)) = timeout(query.timeout, masters.all[master].read(query)).await else {
        return StaleKeyRemoval::RetryLater;
    };
    let is_shared = matches!(contents[0], Content::Shared(_));
    // Other readers' tokens are no obstacle to a read lock.
    if is_shared && own.is_shared() {
        return StaleKeyRemoval::NothingStale;
    }
    // Ask whether a client with `max_pause` has ended this server's quarantine early. Such a client
    // marks the server before it writes its token. So this question must come after the read: if
    // the read has seen that client's token, the question sees the mark.
    let has_voted_early = masters.all[master].has_voted_early(query.timeout);
    match timeout(query.timeout, has_voted_early).await {
        Ok(Ok(false)) => {}
        Ok(Ok(true)) => return StaleKeyRemoval::NothingStale,
        Ok(Err(_)) | Err(_) => return StaleKeyRemoval::RetryLater,
    }
    // Check again after the read, because a token is known to be stale only if we saw it while our
    // lease and our grant were still valid.
    if !masters_safe_to_clean(lease, masters).contains(master) {
        return StaleKeyRemoval::RetryLater;
    }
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
    // A key that has expired since the refusal is out of the way too.
    if releases.is_empty() && !matches!(contents[0], Content::Free) {
        StaleKeyRemoval::NothingStale
    } else if releases.iter().any(is_unconfirmed) {
        StaleKeyRemoval::RetryLater
    } else {
        StaleKeyRemoval::Done
    }
}

/// The masters on which any token but ours is provably stale at this moment.
fn masters_safe_to_clean(lease: &LeaseState, masters: &Masters) -> MasterSet {
    let current = lease.lease();
    lease.with_record(|record, now| record.with_stale_keys(masters, now, current))
}
