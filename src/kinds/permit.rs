//! The semaphore: k exclusive locks with one queue.
//!
//! Each permit is a lock of its own (S18). Counting permits by majority would be wrong: with two permits, three clients could
//! each hold one on two of three masters.

use std::sync::Arc;

use tokio::time::timeout;

use super::Target;
use super::exclusive::Exclusive;
use crate::coordinator::Masters;
use crate::core::{MasterSet, Ttl};
use crate::error::LockError;
use crate::format::permits;
use crate::lease::LeaseState;
use crate::master::read::Query;
use crate::round::read::{Reading, Verdict};
use crate::runtime::random;
use crate::waiting::limits::WaitLimits;
use crate::waiting::{Access, Contender, Cue, Place};

pub(crate) struct Semaphore<'a> {
    /// Its resource is the [name of the semaphore](permits::semaphore).
    pub(crate) target: Target<'a>,
    pub(crate) permits: u16,
}

impl Contender for Semaphore<'_> {
    type Won = Arc<LeaseState>;

    fn masters(&self) -> &Arc<Masters> {
        &self.target.masters
    }

    fn key(&self) -> &Arc<[u8]> {
        &self.target.key
    }

    fn ttl(&self) -> Ttl {
        self.target.terms.ttl()
    }

    fn access(&self) -> Access {
        Access::OneOf(self.permits)
    }

    /// Tries the permit that was offered, or a random one. If that is taken, joining the queue finds a free one. A request that
    /// can't rely on that searches here, so that it never fails while a permit is free.
    async fn attempt(
        &self,
        cue: Cue,
        place: &mut Option<Place>,
        limits: &WaitLimits,
    ) -> Result<Self::Won, LockError> {
        let mut result = match cue {
            // When many permits are released at once, two processes may go for the same one. A request that keeps losing stays
            // at the head of its line, or the requests behind it would take the offers that arrive meanwhile.
            Cue::Permit(number) if limits.has_retried() => {
                self.try_permit(number, None, limits).await
            }
            Cue::Permit(number) => self.try_permit(number, place.take(), limits).await,
            _ => {
                self.try_permit(self.guess(limits).await, None, limits)
                    .await
            }
        };
        // Each refusal means that somebody else got a permit.
        for searches in 0..self.permits {
            // A poll searches once. More would chase permits that were offered to others, and hold up its own line.
            let is_poll = searches == 0 && matches!(cue, Cue::Retry | Cue::Unopposed);
            if !matches!(result, Err(LockError::Taken { .. })) || !is_poll && self.will_join(limits)
            {
                break;
            }
            match Box::pin(self.find_free(limits)).await {
                Some(number) => result = self.try_permit(number, None, limits).await,
                None => break,
            }
        }
        result
    }
}

impl Semaphore<'_> {
    async fn try_permit(
        &self,
        number: u16,
        place: Option<Place>,
        limits: &WaitLimits,
    ) -> Result<Arc<LeaseState>, LockError> {
        let resource = permits::permit(&self.target.resource, number);
        let lock = Exclusive::new(self.target.with_resource(resource));
        let claim = lock.send();
        // The next task need not wait for the verdict. Its join follows this round on the connection, and sees the permit taken.
        drop(place);
        let lease = lock.finish(claim, &mut None, limits).await?;
        lease.set_permit(number.into());
        Ok(lease)
    }

    /// The permit to try first. A refused round waits for masters that are still connecting, because they may break a tie.
    /// So while there are any, it is faster to ask which permits are free.
    async fn guess(&self, limits: &WaitLimits) -> u16 {
        let free = match self
            .masters()
            .all
            .iter()
            .any(|master| master.is_connecting())
        {
            true => Box::pin(self.find_free(limits)).await,
            false => None,
        };
        free.unwrap_or_else(|| any(self.permits.into()) as u16)
    }

    fn will_join(&self, limits: &WaitLimits) -> bool {
        let all = MasterSet::first(self.masters().all.len());
        !limits.counts_attempts()
            && !limits.left().is_zero()
            && self.masters().first_in_order(self.key(), all).is_some()
    }

    /// A permit that is free on a quorum. Returns as soon as the replies decide that, so a silent minority costs no time.
    async fn find_free(&self, limits: &WaitLimits) -> Option<u16> {
        let Target {
            masters,
            key,
            terms,
            ..
        } = &self.target;
        let query = Query {
            keys: &self.access().keys(key),
            all_members: false,
            voting_on: Some(terms.ttl()),
            timeout: masters
                .verdict_limit(self.ttl().as_duration())
                .min(limits.for_masters())
                .max(masters.time_limit())
                .min(terms.window()),
        };
        let mut reading = Reading::new(masters, masters.every(), query);
        let decided = reading.decide(|reading| {
            reading.views().any(|view| view.verdict() == Verdict::Free)
                || reading.views().all(|view| view.is_blocked())
        });
        let _ = timeout(query.timeout, decided).await;
        // Masters without scripts can't say. If too few did, any permit is worth a try that none of them knows as held.
        let free = (0..)
            .zip(reading.views())
            .filter(|(_, view)| view.verdict() == Verdict::Free || view.free == view.answers);
        let free: Vec<u16> = free.map(|(number, _)| number).collect();
        (!free.is_empty()).then(|| free[any(free.len())])
    }
}

fn any(of: usize) -> usize {
    random::number() as usize % of
}
