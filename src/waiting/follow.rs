//! Keeps the processes that wait for a semaphore in one queue.
//!
//! Clients can disagree on the master that keeps the queue (`coordinator/queue_master.rs`). Each
//! permit is then offered twice, and the processes whose offers arrive later would starve. A place in
//! both queues is no remedy: each stale offer costs an attempt, during which a good one goes stale.
//!
//! So a process that has lost an offered permit looks for waiters on the other masters, and *follows*
//! them with all its tasks. A *sound* master is one that is neither slow nor failing for this client.

use std::future::ready;
use std::sync::Arc;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::time::timeout;

use super::Place;
use super::steps::JoinPlan;
use crate::coordinator::Masters;
use crate::core::MasterSet;
use crate::format::key;
use crate::master::read::{Content, Query};

/// A request that has lost this many offers is unlikely to be merely unlucky.
const TOO_MANY_LOST_OFFERS: u8 = 3;

/// Decides where a request that has lost an offer joins next.
pub(super) async fn after_lost_offer(
    masters: &Masters,
    semaphore: &[u8],
    place: &Place,
    plan: &mut JoinPlan,
) {
    let Some(own) = masters.queue_master(semaphore, masters.every()) else {
        return;
    };
    let sound = masters.with_sound_queues();
    let has_lost_too_many = plan.lost_offers >= TOO_MANY_LOST_OFFERS;
    // If processes moved both ways at their first loss, two queues could keep trading them. Those on
    // the master of lower rank may also be unable to return.
    let others = if has_lost_too_many || !sound.contains(own) {
        sound.without(MasterSet::only(own))
    } else {
        masters.sound_queues_below(own, semaphore)
    };
    let mut next = find_waiters(masters, semaphore, others).await;
    if next.is_none() && has_lost_too_many {
        if sound.contains(own) {
            // The winners may queue on a master that is slow only for this client.
            plan.joins_all = sound != masters.every();
            plan.left_out = sound;
        } else {
            // The winners are in no queue, because they find free permits at once.
            next = masters.queue_master(semaphore, sound);
        }
    }
    if let Some(master) = next {
        masters.local_queues.follow(semaphore, master);
    }
    // The reply to the join names the offered permits that are still free.
    place.with_queue(|queue| queue.offers.discard());
    place.woken().now_or_never();
}

/// Returns the first of these masters to report that another process waits for the semaphore.
async fn find_waiters(masters: &Masters, semaphore: &[u8], among: MasterSet) -> Option<usize> {
    let keys: &[Arc<[u8]>] = &[key::queue(semaphore).into()];
    let read = async |master: usize| {
        let query = Query {
            keys,
            all_members: false,
            voting_on: None,
            timeout: masters.all[master].reply_timeout(),
        };
        // A master that fails to answer is no place to move to.
        let contents = timeout(query.timeout, masters.all[master].read(query)).await;
        match &contents.ok()?.ok()?[..] {
            [Content::Queue(first)] if !first.contains(&masters.name.channel()) => Some(master),
            _ => None,
        }
    };
    let reads = FuturesUnordered::from_iter(among.iter().map(read));
    reads.filter_map(ready).next().await
}
