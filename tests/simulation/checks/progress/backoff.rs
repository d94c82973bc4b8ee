//! A request with a limited number of attempts keeps to the backoff that it was given.
//!
//! The network does not show which task sent a command, so the pauses come from a hook in the
//! library.
//!
//! A quarter of the plain requests that wait have such a backoff. No pause may exceed its bound
//! except in a quarantine, or end early unless a read could find the lock free.

use std::cell::RefCell;
use std::time::Duration;

use redquorum::{LockError, Retry, simulation};

use super::View;
use crate::engine::clock::{TICK, ms, now};
use crate::engine::master::Master;
use crate::workload::lock_spec::{Kind, LockSpec};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Policy {
    pub(crate) attempts: u32,
    pub(crate) base: Duration,
    pub(crate) cap: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pause {
    /// How many attempts came before it.
    attempts: u32,
    planned: Duration,
    began: Duration,
    ended: Duration,
}

impl Policy {
    /// The policy of a quarter of the requests that wait. None of them has a `max_outage`.
    pub(crate) fn for_wait(wait: Duration) -> Option<Self> {
        let number = wait.as_millis() as usize;
        let (base, cap) = [(50, 400), (200, 200), (5_000, 5_000)][number % 3];
        (number % 4 == 2).then_some(Self {
            attempts: [1, 2, 3, 10, 64][number % 5],
            base: ms(base),
            cap: ms(cap),
        })
    }

    pub(crate) fn retry(self) -> Retry {
        Retry::default()
            .attempts(self.attempts)
            .base(self.base)
            .cap(self.cap)
    }

    /// Checks a request that has just ended. Its wait lasted until `deadline`.
    pub(crate) fn check(
        self,
        view: View<'_>,
        spec: &LockSpec,
        deadline: Duration,
        pauses: &[Pause],
        error: Option<&LockError>,
    ) {
        let View { world, client, .. } = view;
        let breaks = |why| world.breaks(format!("c{client} has {self:?}, but {why}: {pauses:?}"));
        let attempts = 1 + pauses.last().map_or(0, |pause| pause.attempts);
        let has_used_all = matches!(error, Some(LockError::Taken { .. }));
        if attempts > self.attempts || has_used_all && attempts < self.attempts {
            breaks("it made another number of attempts");
        }
        let resumed = world.resumed_at[client].get();
        for pause in pauses.iter().filter(|pause| pause.began >= resumed) {
            let due = deadline.min(pause.began + pause.planned);
            if pause.planned > self.bound(pause.attempts) && !pause.met_quarantine(view) {
                breaks("a pause exceeds its bound");
            } else if pause.ended > due + TICK {
                breaks("an attempt came late");
            } else if pause.ended + TICK >= due {
                world.saw("a request kept to its backoff");
            } else if pause.met_free_lock(view, spec, pause.earliest_read(view, pauses)) {
                world.saw("a free lock ended a pause");
            } else if !matches!(error, Some(LockError::Shutdown)) {
                breaks("a pause ended early while the lock was held");
            }
        }
    }

    fn bound(self, attempts: u32) -> Duration {
        self.cap.min(self.base * 2u32.saturating_pow(attempts - 1))
    }
}

impl Pause {
    /// Whether quarantines ruled out a quorum in the attempt before it.
    fn met_quarantine(&self, view: View<'_>) -> bool {
        let View { world, client, .. } = view;
        let timeout = view.timeout();
        let mut periods = vec![(self.began.saturating_sub(timeout), self.began)];
        // If the client was frozen in that attempt, some of the votes are from before. What happened to
        // the masters meanwhile is no excuse.
        if periods[0].0 < world.resumed_at[client].get() {
            let frozen = world.paused_at[client].get();
            periods.push((frozen.saturating_sub(timeout), frozen));
        }
        let votes = |master: &Master| {
            let mut periods = periods.iter();
            periods.all(|(from, to)| view.span(master, *from, *to).worst.votes)
        };
        world.quorum(votes).is_none()
    }

    /// The earliest start of the read that ended this pause. A read goes on through attempts that
    /// are only counted, so it may be from an earlier pause, but it lasts for one round at most.
    fn earliest_read(&self, view: View<'_>, pauses: &[Pause]) -> Duration {
        let mut last_sent = self.began;
        for earlier in pauses.iter().rev() {
            if earlier.ended == last_sent {
                last_sent = earlier.began;
            }
        }
        let masters = view.world.masters.iter();
        let round_trips = masters.map(|master| view.longest_round_trip(master, last_sent));
        let round = view.timeout() + 2 * round_trips.max().unwrap_or_default();
        self.ended
            .saturating_sub(round)
            .clamp(last_sent, self.began)
    }

    fn met_free_lock(&self, view: View<'_>, spec: &LockSpec, from: Duration) -> bool {
        let is_reader = spec.kind == Kind::Shared;
        spec.keys().iter().any(|key| {
            let was_free = |master: &Master| {
                !master.always(key, from, self.ended, |tokens| !tokens.is_empty())
                    || is_reader && master.was_shared(key, from, self.ended)
            };
            view.world.quorum(was_free).is_some()
        })
    }
}

tokio::task_local! {
    static PAUSES: RefCell<Vec<Pause>>;
}

/// Runs a request, and also returns its pauses.
pub(crate) async fn record<T>(request: impl Future<Output = T>) -> (T, Vec<Pause>) {
    simulation::set_pause_observer(begin_pause);
    let recording = async { (request.await, PAUSES.with(RefCell::take)) };
    PAUSES.scope(RefCell::default(), recording).await
}

fn begin_pause(attempts: u32, planned: Duration) -> Box<dyn Send> {
    let pause = Pause {
        attempts,
        planned,
        began: now(),
        ..Pause::default()
    };
    // Scripted scenarios record nothing.
    let _ = PAUSES.try_with(|pauses| pauses.borrow_mut().push(pause));
    Box::new(EndOfPause)
}

struct EndOfPause;

impl Drop for EndOfPause {
    fn drop(&mut self) {
        let _ = PAUSES.try_with(|pauses| pauses.borrow_mut().last_mut().unwrap().ended = now());
    }
}
