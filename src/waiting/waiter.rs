//! Carries out the [steps](super::steps) of a waiting request, until an attempt is worth making.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{mem, slice};

use futures::future::try_join_all;
use tokio::time::timeout;

use super::join::Joiner;
use super::limits::WaitLimits;
use super::steps::{Event, Facts, State, Step};
use super::{Access, Place, Trigger};
use crate::coordinator::Masters;
use crate::coordinator::local_queue::{Source, Turn};
use crate::core::MasterSet;
use crate::error::LockError;
use crate::master::queue::Advice;
use crate::master::read::{Content, Query};
use crate::timing::{POLL_INTERVAL, WAKE_REACTION};

/// The approximate limit on a process's polls per second. If it waits for more locks than that, it polls each less often.
const POLL_RATE: u32 = 5_000;

/// The longest poll interval, in units of [`POLL_INTERVAL`]. A queue expires after ten.
const LONGEST_POLL: u32 = 8;

pub(super) struct Waiter<'a> {
    state: State,
    joiner: Joiner<'a>,
    is_poller: bool,
    #[cfg(feature = "metrics")]
    _counted: crate::metrics::Counted,
}

impl<'a> Waiter<'a> {
    pub(super) fn new(masters: &'a Arc<Masters>, key: &'a Arc<[u8]>, access: Access) -> Self {
        Self {
            state: State::new(masters.every()),
            joiner: Joiner::new(masters, key, access),
            is_poller: false,
            #[cfg(feature = "metrics")]
            _counted: crate::metrics::Counted::waiting(),
        }
    }

    /// Records which masters refused an attempt, and how long they took.
    pub(super) fn note(&mut self, refused: &LockError) {
        self.state.refusers = None;
        if let LockError::Taken {
            report, elapsed, ..
        } = refused
        {
            self.state.refusers = Some(report.refusers());
            self.joiner.min_timeout = 2 * *elapsed;
        }
    }

    pub(super) fn should_check_key(&mut self, refused: &LockError) -> bool {
        let is_taken = matches!(refused, LockError::Taken { .. });
        let waited = self.joiner.began.elapsed();
        self.state.should_check_key(is_taken, waited)
    }

    pub(super) async fn run(&mut self, place: &Place, limits: &WaitLimits) -> Trigger {
        let mut event = Event::Begin;
        loop {
            if let Event::Advised(advice, _) = event {
                limits.note_behind(matches!(
                    advice,
                    Advice::Behind(_) | Advice::SleepBehind { .. }
                ));
            }
            let facts = Facts {
                waited: self.joiner.began.elapsed(),
                reaction: WAKE_REACTION + self.joiner.masters.short_timeout().min(WAKE_REACTION),
                tries_at_polls: limits.counts_attempts() && !limits.is_paced(),
                has_tried: limits.attempts() > 0,
            };
            event = match self.state.step(self.joiner.access, event, facts) {
                Step::Try(trigger) => return trigger,
                // A request with limited attempts must use them up even if its turn never comes.
                Step::AwaitTurn if facts.tries_at_polls => {
                    let turn = timeout(POLL_INTERVAL, place.turn()).await;
                    Event::Turn(turn.unwrap_or(Turn::Overdue))
                }
                Step::AwaitTurn => Event::Turn(place.turn().await),
                Step::TakeOffer(permits) => Event::Offered(place.take_offer(permits)),
                Step::Offer(free) => {
                    for number in free.numbers() {
                        place.with_line(|line| line.offer(*number));
                    }
                    Event::Done
                }
                Step::Join(plan) => Box::pin(self.joiner.join(place, plan)).await,
                Step::Sleep(sleep, polls) => {
                    let backoff = polls.map_or(sleep, |polls| limits.backoff(polls));
                    self.sleep(place, sleep.min(backoff)).await
                }
                // A new connection, or a release in this process, ends this sleep.
                Step::BackOff => {
                    place.listen_to(Source::Backoff);
                    // The backoff of a paced request is timed by its pause.
                    let delay = if limits.is_paced() {
                        POLL_INTERVAL
                    } else {
                        limits.retry_delay()
                    };
                    let _ = timeout(self.scale_sleep(delay), place.woken()).await;
                    Event::BackedOff
                }
                Step::Probe(refusers) => Box::pin(self.probe(place, refusers)).await,
            };
        }
    }

    async fn sleep(&mut self, place: &Place, sleep: Duration) -> Event {
        if sleep.is_zero() {
            return Event::Done;
        }
        let longest = self.scale_sleep(sleep);
        place.with_line(|line| line.status.note_busy(longest));
        tokio::select! {
            biased;
            woken = timeout(longest, place.woken()) => woken.map_or(Event::Slept(sleep), |()| Event::Woken),
            // The preferred master was only slow. Other processes queue there, so this waiter joins there again.
            true = self.joiner.await_late_reply() => Event::Done,
        }
    }

    /// Counts this task as a poller, and lengthens its sleep if there are very many.
    fn scale_sleep(&mut self, sleep: Duration) -> Duration {
        let new = u32::from(!mem::replace(&mut self.is_poller, true));
        let pollers = &self.joiner.masters.queue.pollers;
        let pollers = pollers.fetch_add(new, Ordering::Relaxed);
        sleep.max((POLL_INTERVAL * pollers / POLL_RATE).min(POLL_INTERVAL * LONGEST_POLL))
    }

    /// Finds out whether the lock may be free although the master with the queue has its key. It reads as many masters as block a
    /// quorum together with that one, so a lock that is free on a quorum is free on one of them (P3).
    async fn probe(&self, place: &Place, refusers: MasterSet) -> Event {
        let Joiner { masters, key, .. } = self.joiner;
        let _slot = masters.queue.joins.admit().await;
        let joined = place.with_line(|line| line.source.master()).flatten();
        let others = refusers
            .iter()
            .chain(masters.every().without(refusers).iter())
            .filter(|master| Some(*master) != joined && masters.all[*master].outage().is_none());
        let query = Query {
            keys: slice::from_ref(key),
            all_members: false,
            voting_on: None,
            timeout: masters.short_timeout().max(self.joiner.min_timeout),
        };
        let count = masters.all.len() - masters.settings.quorum.needed();
        let reads = others
            .take(count)
            .map(|master| masters.all[master].read(query));
        match timeout(query.timeout, try_join_all(reads)).await {
            Ok(Ok(all)) => Event::Probed(all.iter().any(|one| matches!(one[..], [Content::Free]))),
            // An attempt waits for a slow master, and detects a silent one.
            _ => Event::Unanswered,
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let pollers = &self.joiner.masters.queue.pollers;
        pollers.fetch_sub(self.is_poller.into(), Ordering::Relaxed);
    }
}
