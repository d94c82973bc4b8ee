//! The semaphore: one exclusive lock for each permit, and one queue for all the permits.
//!
//! Each permit is a separate lock (S18). A counter of holders on each master would be wrong: with
//! two permits and three masters, three clients could each get a permit on two masters, which is a
//! majority.
//!
//! A new request tries a random permit. If the permit is taken, the request runs the script that
//! joins the queue, which either names free permits or queues the process. A release offers the
//! freed permit to the first queued process that can use it. The release also moves that process to
//! the back of the queue, so that simultaneous releases go to different processes. The queue stays
//! on one master, because two queues would offer each permit twice.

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

/// A request for any one permit of a semaphore.
pub(crate) struct Semaphore<'a> {
    /// The target's resource is the [name of the semaphore](permits::semaphore), not of a permit.
    pub(crate) target: Target<'a>,
    /// How many permits the semaphore has.
    pub(crate) permits: u16,
}

impl Contender for Semaphore<'_> {
    fn target(&self) -> &Target<'_> {
        &self.target
    }

    fn access(&self) -> Access {
        Access::OneOf(self.permits)
    }

    /// Tries the permit that was offered to the request, or else a random permit. If the permit is
    /// taken, joining the queue normally finds a free permit. A request that will not join the
    /// queue searches for a free permit here instead, so that the request never fails while a
    /// permit is free.
    async fn attempt(
        &self,
        trigger: Trigger,
        place: &mut Option<Place>,
        progress: &WaitProgress,
    ) -> Result<Arc<LeaseState>, LockError> {
        let mut result = match trigger {
            // When many permits are released at once, two processes may try the same permit. A
            // request that keeps losing such races keeps its place at the head of this process's
            // queue. Otherwise the requests behind it would take the offers that arrive meanwhile.
            Trigger::Permit {
                number,
                keeps_losing,
            } => {
                self.try_permit(number, place.take_if(|_| !keeps_losing), progress)
                    .await
            }
            _ => {
                self.try_permit(self.pick_first_permit(progress).await, None, progress)
                    .await
            }
        };
        // Each refusal means that another client got a permit, so one search for each permit is
        // enough.
        for searches in 0..self.permits {
            // A queued request that polls for a permit searches only once. More searches would
            // compete for permits that were offered to other processes, and would delay the
            // requests of this process that wait behind it.
            let is_poll =
                searches == 0 && matches!(trigger, Trigger::Retry | Trigger::IgnoringQueue);
            if !matches!(result, Err(LockError::Taken { .. }))
                || !is_poll && self.will_join_queue(progress)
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
    /// Makes one attempt to acquire the permit with this number. Gives up `place`, the request's
    /// place in this process's queue, as soon as the command is sent.
    pub(crate) async fn try_permit(
        &self,
        number: u16,
        place: Option<Place>,
        progress: &WaitProgress,
    ) -> Result<Arc<LeaseState>, LockError> {
        let resource = permits::permit(&self.target.resource, number);
        let lock = Exclusive::new(self.target.with_resource(resource));
        // The next task need not wait for this attempt's result. That task's command to join the
        // queue follows this attempt on the same connection, and so sees the permit as taken.
        let leave_queue = || drop(place);
        let lease = lock.try_acquire(&mut None, progress, leave_queue).await?;
        lease.set_permit(number);
        Ok(lease)
    }

    /// Picks the permit to try first, normally at random. While any master is still connecting, a
    /// wrong guess is slow: a refused attempt waits for the connecting masters, because their votes
    /// may break a tie. It is then faster to read which permits are free.
    async fn pick_first_permit(&self, progress: &WaitProgress) -> u16 {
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

    /// Whether the request will join the semaphore's queue on a master if this attempt is refused.
    fn will_join_queue(&self, progress: &WaitProgress) -> bool {
        let all = MasterSet::first(self.target.masters.all.len());
        progress.may_queue_untried()
            && self
                .target
                .masters
                .queue_master(&self.target.key, all)
                .is_some()
    }

    /// Whether any task of this process, or any other process, waits for a permit. The answer is
    /// only a hint for fairness (S19). If the master that keeps the queue is slow, the answer
    /// depends on which of two equal timeouts fires first, and is usually `false`.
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

    /// Picks a random permit among the permits that look free.
    async fn find_free(&self, progress: &WaitProgress) -> Option<u16> {
        let free = self.free_permits(1, progress).await;
        (!free.is_empty()).then(|| free[random_below(free.len())])
    }

    /// Returns the permits that look free: a quorum reports the permit as free, or no master that
    /// has answered reports it as taken. Stops reading as soon as `wanted` permits are free on a
    /// quorum, or the replies show that no more are free. So a silent minority of masters costs no
    /// time.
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
        // Masters that don't allow scripts can't answer the read. So if too few masters have
        // answered for a quorum, accept any permit that no master has reported as held.
        let free = (0..)
            .zip(reading.views())
            .filter(|(_, view)| view.verdict() == Verdict::Free || view.free == view.answers);
        free.map(|(number, _)| number).collect()
    }
}

fn random_below(bound: usize) -> usize {
    random::number() as usize % bound
}
