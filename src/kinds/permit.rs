//! The semaphore: k exclusive locks with one queue.
//!
//! Each permit is a lock of its own (S18). Counting permits by majority would be wrong: with two
//! permits, three clients could each hold one on two of three masters.
//!
//! A new request tries a random permit. If that is taken, the join script names free permits or
//! queues the process. A release offers its permit to the first process that can use it, and moves
//! that process to the back, so that simultaneous releases go to different processes. The queue
//! stays on one master, because two queues would offer each permit twice.

use std::sync::Arc;

use tokio::time::timeout;

use super::exclusive::Exclusive;
use crate::core::MasterSet;
use crate::error::LockError;
use crate::format::{key, permits};
use crate::lease::LeaseState;
use crate::lease::target::Target;
use crate::master::read::{Content, Query};
use crate::round::read::{Reading, Verdict, View};
use crate::runtime::random;
use crate::waiting::progress::WaitProgress;
use crate::waiting::{Access, Contender, Place, Trigger};

pub(crate) struct Semaphore<'a> {
    /// Its resource is the [name of the semaphore](permits::semaphore).
    pub(crate) target: Target<'a>,
    pub(crate) permits: u16,
}

impl Contender for Semaphore<'_> {
    fn target(&self) -> &Target<'_> {
        &self.target
    }

    fn access(&self) -> Access {
        Access::OneOf(self.permits)
    }

    /// Tries the offered permit, or a random one. If that is taken, joining the queue normally
    /// finds a free one. A request that will not join searches here instead, so that it never fails
    /// while a permit is free.
    async fn attempt(
        &self,
        trigger: Trigger,
        place: &mut Option<Place>,
        progress: &WaitProgress,
    ) -> Result<Arc<LeaseState>, LockError> {
        let mut result = match trigger {
            // When many permits are released at once, two processes may try the same one. A request
            // that keeps losing stays at the head of its local queue. Otherwise the requests behind
            // it would take the offers that arrive meanwhile.
            Trigger::Permit(number) if progress.attempts() > 1 => {
                self.try_permit(number, None, progress).await
            }
            Trigger::Permit(number) => self.try_permit(number, place.take(), progress).await,
            _ => {
                self.try_permit(self.guess(progress).await, None, progress)
                    .await
            }
        };
        // Each refusal means that another client got a permit.
        for searches in 0..self.permits {
            // A poll searches only once. More searches would compete for permits that were offered
            // to others, and delay the local queue.
            let is_poll = searches == 0 && matches!(trigger, Trigger::Retry | Trigger::Unopposed);
            if !matches!(result, Err(LockError::Taken { .. }))
                || !is_poll && self.will_join(progress)
            {
                break;
            }
            match Box::pin(self.find_free(progress)).await {
                Some(number) => result = self.try_permit(number, None, progress).await,
                None => break,
            }
        }
        result
    }
}

impl Semaphore<'_> {
    pub(crate) async fn try_permit(
        &self,
        number: u16,
        place: Option<Place>,
        progress: &WaitProgress,
    ) -> Result<Arc<LeaseState>, LockError> {
        let resource = permits::permit(&self.target.resource, number);
        let lock = Exclusive::new(self.target.with_resource(resource));
        // The next task need not wait for the verdict. Its join follows this round on the
        // connection, and sees the permit taken.
        let leave_queue = || drop(place);
        let lease = lock.try_acquire(&mut None, progress, leave_queue).await?;
        lease.set_permit(number.into());
        Ok(lease)
    }

    /// Picks the permit to try first, normally at random. A refused round waits for masters that
    /// are still connecting, because they may break a tie. So while any master is connecting, it is
    /// faster to read which permits are free.
    async fn guess(&self, progress: &WaitProgress) -> u16 {
        let free = if self
            .target
            .masters
            .all
            .iter()
            .any(|master| master.is_connecting())
        {
            Box::pin(self.find_free(progress)).await
        } else {
            None
        };
        free.unwrap_or_else(|| random_below(self.permits.into()) as u16)
    }

    fn will_join(&self, progress: &WaitProgress) -> bool {
        let all = MasterSet::first(self.target.masters.all.len());
        !progress.limits.counts_attempts()
            && !progress.left().is_zero()
            && self
                .target
                .masters
                .queue_master(&self.target.key, all)
                .is_some()
    }

    /// Whether tasks of this process or other processes wait for a permit. It is only a hint for
    /// fairness (S19). If the queue's master is slow, the result depends on which of two equal
    /// timeouts fires first, and is usually `false`.
    pub(crate) async fn has_waiters(&self) -> bool {
        let masters = &self.target.masters;
        if masters.local_queues.is_contended(&self.target.key) {
            return true;
        }
        let Some(master) = masters.queue_master(&self.target.key, masters.every()) else {
            return false;
        };
        let query = Query {
            keys: &[key::queue(&self.target.key).into()],
            all_members: true,
            voting_on: None,
            timeout: masters.all[master].reply_timeout(),
        };
        match timeout(query.timeout, masters.all[master].read(query)).await {
            Ok(read) => read.is_ok_and(|contents| matches!(contents[..], [Content::Queue(_)])),
            Err(_) => true,
        }
    }

    async fn find_free(&self, progress: &WaitProgress) -> Option<u16> {
        let free = self.free_permits(1, progress).await;
        (!free.is_empty()).then(|| free[random_below(free.len())])
    }

    /// The permits that are free on a quorum. Returns as soon as the replies show `wanted` of them,
    /// or that there are no more, so a silent minority costs no time.
    pub(crate) async fn free_permits(&self, wanted: usize, progress: &WaitProgress) -> Vec<u16> {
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
            timeout: progress
                .round_timeout(masters, terms.ttl().as_duration())
                .min(terms.window()),
        };
        let mut reading = Reading::new(masters, masters.every(), query);
        let decided = reading.decide(|reading| {
            let is_free = |view: &View<'_>| view.verdict() == Verdict::Free;
            reading.views().filter(is_free).take(wanted).count() == wanted
                || reading
                    .views()
                    .all(|view| view.is_blocked() || is_free(&view))
        });
        let _ = timeout(query.timeout, decided).await;
        // Masters without scripts can't answer the read. If too few answered, try any permit that
        // none of them reported as held.
        let free = (0..)
            .zip(reading.views())
            .filter(|(_, view)| view.verdict() == Verdict::Free || view.free == view.answers);
        free.map(|(number, _)| number).collect()
    }
}

fn random_below(bound: usize) -> usize {
    random::number() as usize % bound
}
