//! Removes a former holder's key that stands in the way of a reclaim (S24).
//!
//! Say a replica is promoted while A holds a lock. A releases it on the old primary, and B acquires it there. The new primary still
//! has A's key. But while B's lease and grant last, nobody else holds the lock or has this master's vote. So a token that B reads there
//! is dead for good, and B may release it. That does not hold once a client with `max_pause` has let
//! the server vote.

use std::slice;
use std::sync::Arc;

use futures::future::join_all;
use tokio::time::timeout;

use super::LeaseState;
use crate::coordinator::Masters;
use crate::core::MasterSet;
use crate::format::token::Token;
use crate::format::value::Value;
use crate::master::read::{Content, Query};
use crate::master::{Action, Command};
use crate::round::replies::Replies;

/// The result of removing stale keys. The results of several masters are combined with `max`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Removal {
    NothingStale,
    /// The next round must try again: the server is slow, or refuses writes until it has a replica.
    Pending,
    /// Another extension may find the key free.
    Done,
}

impl LeaseState {
    /// Removes what is stale on the masters that have not extended the key. The `refusers` among them have voted no.
    pub(super) async fn remove_stale_keys(
        &self,
        masters: &Arc<Masters>,
        among: MasterSet,
        refusers: MasterSet,
    ) -> Removal {
        // A master can count as silent right after its reply. Whether it is in quarantine is then unknown.
        let reclaimable = self.with_record(|record, now| record.reclaimable(&**masters, now));
        let mut refusers = refusers.intersection(reclaimable).iter();
        let least = match refusers.any(|master| masters.all[master].outage().is_some()) {
            true => Removal::Pending,
            false => Removal::NothingStale,
        };
        let among = among.intersection(self.with_stale_keys(masters));
        let removals = among
            .iter()
            .map(|master| self.remove_stale_key(masters, master));
        join_all(removals).await.into_iter().fold(least, Ord::max)
    }

    async fn remove_stale_key(&self, masters: &Arc<Masters>, master: usize) -> Removal {
        let (key, own) = (&self.claim.key, self.claim.token());
        let query = Query {
            keys: slice::from_ref(key),
            all_members: true,
            voting_on: None,
            timeout: self.background_timeout(masters),
        };
        let Ok(Ok(contents)) = timeout(query.timeout, masters.all[master].read(query)).await else {
            return Removal::Pending;
        };
        let is_shared = matches!(contents[0], Content::Shared(_));
        if is_shared && own.is_shared() {
            return Removal::NothingStale;
        }
        // This must follow the read, because a successor's token is written after that record.
        match timeout(
            query.timeout,
            masters.all[master].has_voted_early(query.timeout),
        )
        .await
        {
            Ok(Ok(false)) => {}
            Ok(Ok(true)) => return Removal::NothingStale,
            Ok(Err(_)) | Err(_) => return Removal::Pending,
        }
        // Only a token that was there before the lease and the grant ended is known to be stale.
        if !self.with_stale_keys(masters).contains(master) {
            return Removal::Pending;
        }
        let tokens = contents[0].shares().iter().map(|share| &share.token);
        let stale = tokens.filter(|token| *token != own.as_str() && !Value::is_foreign(token));
        let release = |token: &String| {
            let command = Command::new(
                Action::Release,
                key.clone(),
                Token::stored(token, is_shared),
            );
            Replies::send_to(MasterSet::only(master), masters, &command)
        };
        let mut releases: Vec<_> = stale.map(release).collect();
        let limit = masters.short_timeout();
        join_all(
            releases
                .iter_mut()
                .map(|release| release.await_replies(limit, |_| true)),
        )
        .await;
        let is_unconfirmed = |release: &Replies| release.answer(master).is_none();
        // A key that has expired since the refusal is out of the way too.
        if releases.is_empty() && !matches!(contents[0], Content::Free) {
            Removal::NothingStale
        } else if releases.iter().any(is_unconfirmed) {
            Removal::Pending
        } else {
            Removal::Done
        }
    }

    fn with_stale_keys(&self, masters: &Masters) -> MasterSet {
        let lease = self.lease();
        self.with_record(|record, now| record.with_stale_keys(masters, now, lease))
    }
}
