//! Admission control: requests wait here while their attempts would only add to an overload.
//! Extensions and releases never wait, so held locks come first.
//!
//! The measure of load is the *lag*: the age of the oldest command that a quorum has not answered.
//! Once the lag reaches the long timeout, the masters are *behind*, and the gate closes. It then
//! lets the requests in by *waves*, in order of arrival. Each wave waits for the replies to the wave
//! before. The first wave is one request, and the waves grow while their replies come in time.
//!
//! The lag does not show requests that have their grants, and wait for the CPU or for a hung minority
//! while their leases run out. So a *crowd* of active requests closes the gate too, and the next wave
//! also waits until half of them have ended.
//!
//! Requests that nobody polls are no load. A crowd of them [stops counting](crate::runtime::crowd),
//! and a wave that consists mostly of them does not delay the next one.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};

use super::progress::WaitProgress;
use super::waves::{LARGEST_WAVE, Waves};
use crate::coordinator::{Coordinator, Masters};
use crate::error::LockError;
use crate::master::{Fault, Master};
use crate::round::marker::limit_for_all;
use crate::runtime::activity::Activity;
use crate::runtime::gate;
use crate::settings::timing::{ACTIVE_REQUESTS_IDLE_AFTER, ADMISSION_TICK, LONG_TIMEOUT};

/// New requests also wait while this many extensions, repairs and checks of held locks are in
/// flight or waiting to start on the library's background thread.
const MONITOR_ROUNDS_LIMIT: usize = 16_384;

/// Waits until the request may make an attempt, which is normally at once. Nothing has been sent,
/// so dropping the future leaves nothing behind.
pub(crate) async fn enter(
    masters: &Arc<Masters>,
    progress: &WaitProgress,
) -> Result<(), LockError> {
    if progress.take_admission() {
        if masters.gate.is_closed() || is_overloaded(masters) || is_crowded(masters, LARGEST_WAVE) {
            Box::pin(wait_for_wave(masters, progress)).await?;
        }
        progress.record_active(masters.active.add());
    }
    Ok(())
}

/// Lets a new request of a crowd [`enter`] before it allocates the memory for its attempts, which
/// triples its size.
pub(crate) async fn enter_early(
    coordinator: &Coordinator,
    activity: &Activity,
    progress: &WaitProgress,
) -> Result<(), LockError> {
    if activity.users.len() <= LARGEST_WAVE {
        return Ok(());
    }
    let masters = match Handle::try_current() {
        Ok(runtime) => coordinator.masters(&runtime),
        // The request reports the missing runtime when it is validated.
        Err(_) => return Ok(()),
    };
    enter(&masters, progress).await
}

/// Only attempts show an outage. So a request must try in the last second of its wait, and always if
/// it has a limit on attempts or a `max_outage`.
fn must_try(progress: &WaitProgress) -> bool {
    let limits = &progress.limits;
    progress.left() <= LONG_TIMEOUT || limits.has_attempt_limit() || limits.max_outage.is_some()
}

/// Whether this many requests are active, although the masters are not behind.
fn is_crowded(masters: &Masters, count: usize) -> bool {
    masters.active.count() >= count && lag(masters) < LONG_TIMEOUT
}

/// A request whose wait is nearly over goes ahead of a crowd, because the CPU may yet serve it within
/// its lease. That is unlikely if the request has waited here for a whole TTL.
fn must_wait_for_crowd(masters: &Masters, progress: &WaitProgress, waited: Duration) -> bool {
    is_crowded(masters, LARGEST_WAVE)
        && (progress.left() > LONG_TIMEOUT || waited >= masters.settings.ttl)
}

async fn wait_for_wave(masters: &Arc<Masters>, progress: &WaitProgress) -> Result<(), LockError> {
    // A request that retries is counted by its `Waiter`.
    #[cfg(feature = "metrics")]
    let _waiting_gauge = (progress.attempts() == 0).then(crate::metrics::GaugeGuard::waiting);
    let began = Instant::now();
    // Even a request that does not wait for its lock waits for a while, so that a burst is served.
    let limit = progress.left().max(LONG_TIMEOUT);
    let start_waves = || drop(masters.runtime.spawn(admit_in_waves(masters.clone())));
    let waits_for_crowd = || must_wait_for_crowd(masters, progress, began.elapsed());
    let mut place = None;
    loop {
        // A request that must try waits only in a burst. That adds no load to a master that is
        // behind, because its link holds the attempt back.
        let must_try = must_try(progress);
        let is_queue_due_to_masters =
            masters.gate.waiting() >= LARGEST_WAVE && !is_crowded(masters, LARGEST_WAVE / 2);
        let is_burst = room(masters) == 0 || is_queue_due_to_masters || waits_for_crowd();
        let may_pass = !is_burst || lag(masters) >= LONG_TIMEOUT;
        if may_pass && (must_try || masters.gate.waiting() == gate::CAPACITY) {
            return Ok(());
        }
        place = place.or_else(|| masters.gate.join(progress.began, start_waves));
        let left = limit.saturating_sub(began.elapsed());
        let Some(woken) = place.as_mut().filter(|_| !left.is_zero()) else {
            let (waiting, waited) = (masters.gate.waiting(), began.elapsed());
            return Err(LockError::Overloaded { waiting, waited });
        };
        let pause = if must_try {
            left.min(LONG_TIMEOUT / 4)
        } else {
            progress.left().saturating_sub(LONG_TIMEOUT)
        };
        if let Ok(woken_at) = timeout(pause, woken).await {
            masters.active.record_running(woken_at.unwrap_or(began));
            // On a busy runtime, several waves may be woken before any of them runs. They can form
            // a new crowd, so check again.
            if !waits_for_crowd() {
                masters.gate.record_passed();
                return Ok(());
            }
            place = None;
        }
    }
}

/// Runs while the gate is closed.
async fn admit_in_waves(masters: Arc<Masters>) {
    let behind_after = masters.settings.behind_after();
    let mut waves = Waves::new(behind_after);
    let mut worst_lag = lag(&masters);
    loop {
        let is_behind = worst_lag >= behind_after;
        let distance = load_of_quorum(&masters, |master| master.shortest_round_trip());
        let size = waves.next_size(worst_lag, distance);
        let room = if is_crowd_at_work(&masters) {
            0
        } else {
            room(&masters)
        };
        // One request keeps trying in a hang, so that the outage is logged and the links dial.
        let room = room.max(is_behind.into());
        let passed_before = masters.gate.passed();
        let woken = masters.gate.wake(size.min(room));
        if (woken == 0 || !is_behind) && masters.gate.try_open() {
            return;
        }
        sleep(ADMISSION_TICK).await;
        worst_lag = until_wave_is_answered(&masters, woken, passed_before).await;
        until_crowd_has_thinned(&masters, passed_before).await;
        worst_lag = worst_lag.max(lag(&masters));
    }
}

/// Waits for the replies to the commands that have been sent, and returns the highest lag meanwhile.
/// Unless the masters are slow, it does not wait for a wave that consists mostly of unpolled requests.
async fn until_wave_is_answered(masters: &Masters, woken: usize, passed_before: usize) -> Duration {
    let behind_after = masters.settings.behind_after();
    let sent = Instant::now();
    let mut worst_lag = lag(masters);
    let mut passed_earlier = 0;
    while sent.elapsed() < lag(masters).min(behind_after) {
        let passed = masters.gate.passed().wrapping_sub(passed_before);
        // While the number still rises, a busy runtime is working through the wave.
        let is_mostly_unpolled = passed == passed_earlier && passed < woken.div_ceil(2);
        if is_mostly_unpolled && worst_lag < behind_after / 2 {
            break;
        }
        passed_earlier = passed;
        sleep(ADMISSION_TICK.max(worst_lag.min(LONG_TIMEOUT) / 100)).await;
        worst_lag = worst_lag.max(lag(masters));
    }
    worst_lag
}

/// Whether the next wave must wait for earlier requests: at least half of [`LARGEST_WAVE`] have no
/// result yet, and [`until_crowd_has_thinned`] has not marked them as idle.
fn is_crowd_at_work(masters: &Masters) -> bool {
    is_crowded(masters, LARGEST_WAVE / 2) && !masters.active.are_idle()
}

/// Waits while [`is_crowd_at_work`]. If none of its requests ends for a while, marks the crowd as
/// idle and returns. Requests that go ahead of the crowd meanwhile do not count as progress.
async fn until_crowd_has_thinned(masters: &Masters, mut passed: usize) {
    let Masters { active, gate, .. } = masters;
    let (mut watched, mut changed) = (active.watched(), Instant::now());
    // An earlier watch goes on if it still covers most of the crowd.
    if watched < active.count() / 2 {
        watched = 0;
    }
    while is_crowd_at_work(masters) {
        // The requests of a wave belong to the crowd even if they run late.
        if watched == 0 || passed != gate.passed() {
            passed = gate.passed();
            (watched, changed) = (active.watch(), Instant::now());
        } else if active.watched() < watched {
            (watched, changed) = (active.watched(), Instant::now());
        } else if changed.elapsed() >= idle_after(masters) {
            active.mark_idle(watched);
            return;
        }
        sleep(ADMISSION_TICK).await;
    }
}

/// For how long active requests may make no progress. A job holds its lock while it reads its marker,
/// and that read waits even for a master that no quorum needs.
fn idle_after(masters: &Masters) -> Duration {
    let limit = limit_for_all(masters);
    let is_awaited = |master: &Arc<dyn Master>| {
        master.lag(Instant::now()) >= ACTIVE_REQUESTS_IDLE_AFTER && master.is_catching_up(limit)
    };
    if masters.all.iter().any(is_awaited) {
        limit
    } else {
        ACTIVE_REQUESTS_IDLE_AFTER
    }
}

fn is_overloaded(masters: &Masters) -> bool {
    let (now, behind_after) = (Instant::now(), masters.settings.behind_after());
    let is_loaded =
        |master: &dyn Master| master.backlog() >= LARGEST_WAVE || master.lag(now) >= behind_after;
    // The usual case is decided without finding out which masters vote.
    let is_any_loaded = masters.all.iter().any(|master| is_loaded(&**master));
    are_monitors_behind(masters) || is_any_loaded && load_of_quorum(masters, is_loaded)
}

fn are_monitors_behind(masters: &Masters) -> bool {
    masters.background.monitor_rounds.len() >= MONITOR_ROUNDS_LIMIT
}

/// How many requests the next wave may have at most.
fn room(masters: &Masters) -> usize {
    if are_monitors_behind(masters) {
        return 0;
    }
    LARGEST_WAVE.saturating_sub(load_of_quorum(masters, |master| master.backlog()))
}

fn lag(masters: &Masters) -> Duration {
    let now = Instant::now();
    load_of_quorum(masters, |master| master.lag(now))
}

/// The highest load in the least loaded quorum, so that a slow minority delays nobody. Zero if too
/// many masters are down or in quarantine: a request must report that at once.
fn load_of_quorum<T: Copy + Default + Ord>(
    masters: &Masters,
    load: impl Fn(&dyn Master) -> T,
) -> T {
    let voters = masters
        .all
        .iter()
        .filter(|master| is_voter(master.as_ref()));
    let mut loads: Vec<T> = voters.map(|master| load(&**master)).collect();
    loads.sort_unstable();
    let slowest = loads.get(masters.settings.quorum.needed() - 1);
    slowest.copied().unwrap_or_default()
}

/// Whether the master votes, or may only be slow.
fn is_voter(master: &dyn Master) -> bool {
    match master.outage() {
        None => master.can_vote(),
        Some(Fault::Silent { .. }) => true,
        // Commands wait this long only for a dial that hangs.
        Some(_) => master.lag(Instant::now()) >= LONG_TIMEOUT,
    }
}
