//! The semaphore: one exclusive lock for each permit, and one queue for all the permits.
//!
//! Each permit is a separate lock (S18). A counter of holders on each master would be wrong: with
//! two permits and three masters, three clients could each get a permit on two masters, which is a
//! majority.
//!
//! A new request tries a random permit, if possible one that no other task of its process holds or
//! tries. If the permit is taken, the request joins the semaphore's queue, where each master calls
//! one waiting process for each free permit.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::exclusive::Exclusive;
use crate::coordinator::permit_searches::{self, FreePermits, SearchNumber};
use crate::coordinator::tried_permits::TriedPermit;
use crate::error::LockError;
use crate::format::{key, permits};
use crate::lease::LeaseState;
use crate::lease::target::Target;
use crate::master::read::{Content, Query};
use crate::round::read::{Reading, Verdict, View};
use crate::runtime::random;
use crate::waiting::progress::WaitProgress;
use crate::waiting::{Access, Contender, Place, Trigger};

/// From this size on, tasks share their searches for a free permit. A smaller search costs a master
/// about as little as an attempt.
const LARGE: u16 = 64;

/// A request for any one permit of a semaphore.
pub(crate) struct Semaphore<'a> {
    /// The target's resource is the [name of the semaphore](permits::semaphore), not of a permit.
    pub(crate) target: Target<'a>,
    /// How many permits the semaphore has.
    pub(crate) permits: u16,
}

/// The permit that a request has chosen to try.
struct Pick<'a> {
    number: u16,
    /// Keeps the other tasks of the process away. `None` if they already use all candidates.
    _tried: Option<TriedPermit<'a>>,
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
    /// queue searches for a free permit here instead, so that it does not miss one. So does a request
    /// whose wait has ended.
    async fn attempt(
        &self,
        trigger: Trigger,
        place: &mut Option<Place>,
        progress: &WaitProgress,
    ) -> Result<Arc<LeaseState>, LockError> {
        let mut earliest = SearchNumber::next(&self.target.masters);
        let mut result = match trigger {
            Trigger::Called {
                permit: Some(number),
                ..
            } => {
                self.try_permit(number, trigger, place.take(), progress)
                    .await
            }
            _ => {
                let pick = self.pick_first_permit(earliest, progress).await;
                self.try_permit(pick.number, trigger, None, progress).await
            }
        };
        let will_queue = || progress.may_queue_untried() && self.target.masters.have_queues();
        let searches = match trigger {
            _ if !matches!(result, Err(LockError::Taken { .. })) => 0,
            _ if trigger != Trigger::Retry && will_queue() => 0,
            Trigger::Called { .. } => 1,
            // Each refusal means that another client got a permit, so one search for each permit is
            // enough.
            _ => self.permits,
        };
        let mut most_free = usize::MAX;
        for _ in 0..searches {
            let free = Box::pin(self.find_free(earliest, progress)).await;
            if free.is_empty() || free.len() > most_free {
                break;
            }
            // A request that has waited goes on only while the free permits get fewer, as they do in
            // a burst. Otherwise they are changing hands. The request would keep losing to the waiters
            // that are called for them, and would overrun a wait that has just ended.
            if trigger == Trigger::Retry {
                most_free = free.len() - 1;
            }
            let pick = self.pick(free.len(), |index| free[index]);
            earliest = SearchNumber::next(&self.target.masters);
            result = self
                .try_permit(pick.number, Trigger::Repeat, None, progress)
                .await;
            if most_free == 0 || !matches!(result, Err(LockError::Taken { .. })) {
                break;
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
        trigger: Trigger,
        place: Option<Place>,
        progress: &WaitProgress,
    ) -> Result<Arc<LeaseState>, LockError> {
        let resource = permits::permit(&self.target.resource, number);
        let lock = Exclusive::new(self.target.with_resource(resource));
        // The next task need not wait for this attempt's result. That task's command to join the
        // queue follows this attempt on the same connection, and so sees the permit as taken.
        let leave_queue = || drop(place);
        let lease = lock
            .try_acquire(trigger, &mut None, progress, leave_queue)
            .await?;
        lease.set_permit(number);
        Ok(lease)
    }

    /// Picks the permit to try first, normally at random. While any master is still connecting, a
    /// wrong guess is slow: a refused attempt waits for the connecting masters, because their votes
    /// may break a tie. It is then faster to read which permits are free.
    async fn pick_first_permit(&self, earliest: SearchNumber, progress: &WaitProgress) -> Pick<'_> {
        let masters = &self.target.masters.all;
        if masters.iter().any(|master| master.is_connecting()) {
            let free = Box::pin(self.find_free(earliest, progress)).await;
            if !free.is_empty() {
                return self.pick(free.len(), |index| free[index]);
            }
        }
        self.pick(self.permits.into(), |index| index as u16)
    }

    /// Picks one of `count` candidates, whose numbers `candidate` returns. Starts at a random one,
    /// and skips those that other tasks of this process hold or try. If that leaves none, picks the
    /// random one anyway: the other task's attempt may fail, or its lease may be over.
    fn pick(&self, count: usize, candidate: impl Fn(usize) -> u16) -> Pick<'_> {
        let Target { masters, key, .. } = &self.target;
        let start = random_below(count);
        let mut numbers = (start..count).chain(0..start).map(&candidate);
        let unused = numbers.find_map(|number| {
            let tried = TriedPermit::enter(masters, permits::permit(key, number))?;
            Some(Pick {
                number,
                _tried: Some(tried),
            })
        });
        unused.unwrap_or_else(|| Pick {
            number: candidate(start),
            _tried: None,
        })
    }

    /// Whether any task of this process, or any other process, waits for a permit. The answer is
    /// only a hint for fairness (S19). The masters are asked only for a request that `has_waited`.
    pub(crate) async fn has_waiters(&self, has_waited: bool) -> bool {
        let masters = &self.target.masters;
        if masters.local_queues.is_contended(&self.target.key) {
            return true;
        } else if !has_waited {
            return false;
        }
        let keys = [key::queue(&self.target.key).into()];
        let query = Query::new(&keys, masters.short_timeout());
        let mut reading = Reading::new(masters, masters.reachable(), query);
        let _ = timeout(query.timeout, reading.until(Reading::has_quorum)).await;
        let mut contents = reading.contents(0);
        contents.any(|content| matches!(content, Content::Queue(_)))
    }

    /// Returns the permits that look free. In a large semaphore, it may use another task's search from
    /// `earliest` on.
    async fn find_free(&self, earliest: SearchNumber, progress: &WaitProgress) -> Arc<[u16]> {
        let Target { masters, key, .. } = &self.target;
        let limit = self.search_timeout(progress);
        let search = |limit| self.free_permits(1, limit);
        if self.permits < LARGE {
            return search(limit).await.numbers.into();
        }
        let name = (key.clone(), self.permits);
        permit_searches::share(masters, name, earliest, limit, search).await
    }

    /// Returns the permits that look free: a quorum reports the permit as free, or no master that
    /// has answered reports it as taken. Stops reading as soon as `wanted` permits are free on a
    /// quorum, or the replies show that no more are free. So a silent minority of masters costs no
    /// time.
    pub(crate) async fn free_permits(&self, wanted: usize, limit: Duration) -> FreePermits {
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
            timeout: limit,
        };
        let mut reading = Reading::of_free_keys(masters, masters.every(), query);
        let decided = reading.decide(|reading| {
            let is_free = |view: &View<'_>| view.verdict() == Verdict::Free;
            reading.views().filter(is_free).take(wanted).count() == wanted
                || reading
                    .views()
                    .all(|view| view.is_blocked() || is_free(&view))
        });
        let is_certain = timeout(query.timeout, decided).await.is_ok();
        // Masters that don't allow scripts can't answer the read. So if too few masters have
        // answered for a quorum, accept any permit that no master has reported as held.
        let free = (0..)
            .zip(reading.views())
            .filter(|(_, view)| view.verdict() == Verdict::Free || view.free == view.answers);
        FreePermits {
            numbers: free.map(|(number, _)| number).collect(),
            is_certain,
        }
    }

    /// The time limit for [`free_permits`](Self::free_permits).
    pub(crate) fn search_timeout(&self, progress: &WaitProgress) -> Duration {
        let Target { masters, terms, .. } = &self.target;
        let timeout = progress.round_timeout(masters, terms.ttl().as_duration());
        timeout.min(terms.window())
    }
}

fn random_below(bound: usize) -> usize {
    random::number() as usize % bound
}
