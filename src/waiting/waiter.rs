//! The second queue: the processes that want a lock. It is a sorted set on one master, with an entry for each runtime of each
//! process. Only the head of a line joins it. The master's reply says whether to try now or to sleep.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout};

use super::limits::WaitLimits;
use super::{Access, Cue, Place};
use crate::coordinator::Masters;
use crate::coordinator::local_queue::{Source, Turn};
use crate::core::MasterSet;
use crate::error::LockError;
use crate::format::permits;
use crate::format::token::Token;
use crate::master::queue::{Advice, FreePermits, Join, Score};
use crate::master::read::{Content, Query};
use crate::master::{Action, Command, Fault};
use crate::round::replies::Replies;
use crate::timing::{
    PERMIT_JOIN_TIMEOUT, POLL_INTERVAL, TRACKING_BURST, TRACKING_INTERVAL, WAKE_REACTION,
};

/// A process polls about this often a second at most. With more locks to wait for, it polls each less often.
const POLL_RATE: u32 = 5_000;

/// The longest poll interval, in units of [`POLL_INTERVAL`]. A queue expires after ten.
const LONGEST_POLL: u32 = 8;

/// After this many attempts in a row that a master advised in vain, the waiter backs off.
const FALSE_ALARMS: u32 = 3;

/// What one request has learned while it waits.
pub(super) struct Waiter<'a> {
    masters: &'a Arc<Masters>,
    key: &'a Arc<[u8]>,
    access: Access,
    began: Instant,
    /// The masters on which others hold the lock, as far as is known. `None`: there was no quorum, so there is no holder to wait for.
    refusers: Option<MasterSet>,
    /// The least time that a master gets to answer. It grows when masters are slow.
    patience: Duration,
    /// The join that the preferred master has not answered in time.
    late: Option<Replies>,
    /// The score of the process that is ahead, and when that process counts as silent if the score is still the same.
    ahead: Option<(Score, Instant)>,
    /// The key whose holder will wake nobody. The master is asked to report changes of it.
    tracked: Option<Arc<[u8]>>,
    /// The master that is doing so. It reports one change, and has to be asked again after that.
    tracker: Option<usize>,
    /// When it may be asked again.
    next_tracking: Instant,
    false_alarms: u32,
    /// How often it has found a holder that wakes nobody.
    polls: u32,
    is_poller: bool,
    /// No master let it queue before the last attempt.
    has_backed_off: bool,
    next_key_check: Instant,
    #[cfg(feature = "metrics")]
    _counted: crate::metrics::Waiting,
}

/// Why a join brought no advice.
enum NotJoined {
    /// Masters are slow. An attempt would only add to their load.
    Late,
    /// No master keeps a queue for this client.
    NoQueue,
}

impl<'a> Waiter<'a> {
    pub(super) fn new(masters: &'a Arc<Masters>, key: &'a Arc<[u8]>, access: Access) -> Self {
        let now = Instant::now();
        Self {
            masters,
            key,
            access,
            began: now,
            refusers: Some(MasterSet::first(masters.all.len())),
            patience: Duration::ZERO,
            late: None,
            ahead: None,
            tracked: None,
            tracker: None,
            next_tracking: now,
            false_alarms: 0,
            polls: 0,
            is_poller: false,
            has_backed_off: false,
            next_key_check: now,
            #[cfg(feature = "metrics")]
            _counted: crate::metrics::Waiting::begin(),
        }
    }

    /// Learns from a refused attempt.
    pub(super) fn note(&mut self, refused: &LockError) {
        self.refusers = None;
        if let LockError::Taken {
            report, elapsed, ..
        } = refused
        {
            self.refusers = Some(report.refusers());
            self.patience = 2 * *elapsed;
        }
    }

    /// Whether to find out if the key is a lock at all. Nobody can queue for one that is not, so only pollers need to.
    pub(super) fn should_check_key(&mut self, refused: &LockError) -> bool {
        let is_due = mem::take(&mut self.has_backed_off)
            && matches!(refused, LockError::Taken { .. })
            && self.next_key_check <= Instant::now();
        if is_due {
            self.next_key_check = Instant::now() + POLL_INTERVAL;
        }
        is_due
    }

    /// Waits until an attempt is worth making.
    pub(super) async fn next_cue(&mut self, place: &Place, limits: &WaitLimits) -> Cue {
        self.tracker = None;
        let mut candidates = self.candidates();
        // Behind a holder with a short TTL, no single sleep lasts that long.
        let mut next_poll = Instant::now() + POLL_INTERVAL;
        loop {
            let turn = match limits.counts_attempts() {
                // It must use up its attempts even if its turn never comes.
                true => timeout(POLL_INTERVAL, place.turn())
                    .await
                    .unwrap_or(Turn::Overdue),
                false => place.turn().await,
            };
            match turn {
                Turn::Overdue => return Cue::Retry,
                Turn::Handed => return Cue::Unopposed,
                Turn::Kept | Turn::Queue => {}
            }
            if let Some(cue) = self.take_offer(place) {
                return cue;
            }
            let Some(among) = candidates else {
                return self.back_off(place, limits.rest()).await;
            };
            let sleep = match self.join(place, among).await {
                Ok((_, Advice::Free | Advice::Permits(_))) if self.false_alarms >= FALSE_ALARMS => {
                    self.false_alarms = 0;
                    return self.back_off(place, limits.rest()).await;
                }
                Ok((_, Advice::Free)) => {
                    self.false_alarms += 1;
                    return Cue::Retry;
                }
                Ok((_, Advice::Permits(free))) => {
                    self.false_alarms += 1;
                    for number in free.numbers() {
                        place.with_line(|line| line.offer(*number));
                    }
                    continue;
                }
                Ok((_, Advice::Sleep(sleep))) => {
                    self.tracked = None;
                    sleep
                }
                Ok((_, Advice::Behind(score))) => self.watch_the_first(score),
                Ok((
                    master,
                    Advice::Unannounced {
                        sleep_millis,
                        permit,
                    },
                )) => {
                    let sleep = Duration::from_millis(sleep_millis.into());
                    sleep.min(self.watch_the_holder(master, permit, limits))
                }
                Err(NotJoined::Late) => Duration::ZERO,
                Err(NotJoined::NoQueue) if turn == Turn::Queue || !limits.has_tried() => {
                    return Cue::Retry;
                }
                Err(NotJoined::NoQueue) => return self.back_off(place, limits.rest()).await,
            };
            self.false_alarms = 0;
            if sleep.is_zero() {
                continue;
            }
            let longest = self.stretch(sleep);
            let is_woken = tokio::select! {
                biased;
                woken = timeout(longest, place.woken()) => woken.is_ok(),
                // That master was only slow. The others queue there, so this waiter returns to it.
                true = self.hear_late_reply() => continue,
            };
            match is_woken {
                // The offer names the permit. Without one, the next join finds out.
                true if matches!(self.access, Access::OneOf(_)) => self.tracker = None,
                true => return Cue::Retry,
                false if limits.counts_attempts() => return Cue::Retry,
                false if sleep < POLL_INTERVAL && Instant::now() < next_poll => {}
                false if self.may_be_free_elsewhere().await => return Cue::Unopposed,
                // The first of all masters may have been away. New waiters queue there, and readers ask it who waits.
                false => {
                    candidates = Some(MasterSet::first(self.masters.all.len()));
                    next_poll = Instant::now() + POLL_INTERVAL;
                }
            }
        }
    }

    /// The masters on which to queue: as a rule, those that refused. But an offered permit may be refused only because its release
    /// is still on its way to the other masters. If the waiter moved there, two queues would offer each permit to two processes.
    fn candidates(&self) -> Option<MasterSet> {
        let stays = matches!(self.access, Access::OneOf(_)) && self.false_alarms + 1 < FALSE_ALARMS;
        self.refusers.map(|refusers| match stays {
            true => MasterSet::first(self.masters.all.len()),
            false => refusers,
        })
    }

    async fn hear_late_reply(&mut self) -> bool {
        let Some(mut reply) = self.late.take() else {
            return false;
        };
        let has_answered = reply.hear(POLL_INTERVAL, |_| true).await && reply.advice().is_some();
        if has_answered {
            self.patience = (2 * reply.elapsed()).min(POLL_INTERVAL);
        }
        has_answered
    }

    fn take_offer(&self, place: &Place) -> Option<Cue> {
        match self.access {
            Access::OneOf(permits) => place.take_offer(permits).map(Cue::Permit),
            Access::Exclusive | Access::Shared => None,
        }
    }

    /// Sleeps outside of any master's queue. A new connection, or a release in this process, ends the sleep.
    async fn back_off(&mut self, place: &Place, pause: Duration) -> Cue {
        place.listen_to(Source::Backoff);
        self.has_backed_off = true;
        let _ = timeout(self.stretch(pause), place.woken()).await;
        self.take_offer(place).unwrap_or(Cue::Retry)
    }

    /// Counts this task as a poller, and lengthens its sleep if there are very many.
    fn stretch(&mut self, sleep: Duration) -> Duration {
        let new = u32::from(!mem::replace(&mut self.is_poller, true));
        let pollers = self.masters.queue.pollers.fetch_add(new, Ordering::Relaxed);
        sleep.max((POLL_INTERVAL * pollers / POLL_RATE).min(POLL_INTERVAL * LONGEST_POLL))
    }

    /// Returns the time until the first process counts as silent. A live one joins again at each poll, and reacts to a wake-up.
    fn watch_the_first(&mut self, score: Score) -> Duration {
        let now = Instant::now();
        let silent_at = match self.ahead {
            Some((before, silent_at)) if before == score => silent_at,
            _ => {
                let reaction = WAKE_REACTION + self.masters.time_limit().min(WAKE_REACTION);
                now + reaction
                    + if score.is_positive() {
                        POLL_INTERVAL
                    } else {
                        Duration::ZERO
                    }
            }
        };
        self.ahead = Some((score, silent_at));
        silent_at.saturating_duration_since(now).min(POLL_INTERVAL)
    }

    /// Returns how long to sleep behind a holder that will wake nobody. Polling alone rarely hits the gap that a busy client
    /// leaves between two locks, so the next join also has the master track the key.
    fn watch_the_holder(&mut self, master: usize, permit: u16, limits: &WaitLimits) -> Duration {
        let (key, is_only_key) = match self.access {
            Access::OneOf(permits) => (permits::permit(self.key, permit), permits == 1),
            Access::Exclusive | Access::Shared => (self.key.clone(), true),
        };
        if self.masters.all[master].tracks() {
            if self.tracked.replace(key).is_none() {
                return Duration::ZERO;
            } else if is_only_key {
                return POLL_INTERVAL;
            }
            self.tracker = None;
        }
        self.polls = self.polls.saturating_add(1);
        limits.backoff(self.polls - 1)
    }

    /// Limits how often changes of the key wake this waiter. It may be an application's counter.
    async fn pace_tracking(&mut self) {
        let now = Instant::now();
        if self.next_tracking > now + TRACKING_BURST {
            sleep_until(self.next_tracking - TRACKING_BURST).await;
        }
        self.next_tracking = self.next_tracking.max(now) + TRACKING_INTERVAL;
    }

    /// Joins the queue on the first of these masters that answers, in the order that all clients share.
    async fn join(
        &mut self,
        place: &Place,
        mut among: MasterSet,
    ) -> Result<(usize, Advice), NotJoined> {
        let masters = self.masters;
        // A master that answered late stays silent until its probe is answered too, which wakes this task.
        let is_silent =
            |master: usize| matches!(masters.all[master].outage(), Some(Fault::Silent { .. }));
        if among.iter().all(is_silent) {
            place.listen_to(Source::Backoff);
            let _ = timeout(POLL_INTERVAL, place.woken()).await;
        }
        if self.tracked.is_some() && self.tracker.is_none() {
            self.pace_tracking().await;
        }
        let _slot = masters.queue.joins.admit().await;
        let mut missed = None;
        self.late = None;
        while let Some(master) = masters.first_in_order(self.key, among) {
            let tracked = self
                .tracked
                .as_ref()
                .filter(|_| masters.all[master].tracks());
            place.listen_to(match tracked {
                Some(_) => Source::Tracking(master as u8),
                None => Source::Queue(master as u8),
            });
            // Tracking starts before the join reads the key, so that no release falls between them.
            let is_new = mem::replace(&mut self.tracker, tracked.map(|_| master)) != Some(master);
            let _tracking = tracked
                .filter(|_| is_new)
                .map(|key| self.send(master, Action::Check, key));
            let action = self.join_action(place);
            let mut reply = self.send(master, action, self.key);
            let least = match self.access {
                Access::OneOf(_) => masters.time_limit().min(PERMIT_JOIN_TIMEOUT),
                Access::Exclusive | Access::Shared => Duration::ZERO,
            };
            let limit = masters.all[master]
                .usual_limit()
                .max(self.patience)
                .max(least);
            if !reply.hear(limit, |_| true).await {
                missed = Some(limit);
                self.late.get_or_insert(reply);
                self.tracker = None;
            } else if let Some(advice) = reply.advice() {
                return Ok((master, advice));
            }
            among = among.without(MasterSet::only(master));
        }
        match missed {
            Some(limit) if limit < POLL_INTERVAL => {
                self.patience = (2 * limit).clamp(Duration::from_millis(1), POLL_INTERVAL);
                Err(NotJoined::Late)
            }
            // Only an attempt finds out that masters are silent.
            _ => Err(NotJoined::NoQueue),
        }
    }

    fn join_action(&mut self, place: &Place) -> Action {
        let join = Join {
            process: self.masters.name,
            waited_millis: self
                .began
                .elapsed()
                .as_millis()
                .try_into()
                .unwrap_or(u32::MAX),
        };
        let Access::OneOf(permits) = self.access else {
            let silent = self
                .ahead
                .take_if(|(_, silent_at)| *silent_at <= Instant::now());
            return Action::Join(join, silent.map(|(score, _)| score));
        };
        let others = place.with_line(|line| {
            // The head is alive, so the others need not search all permits themselves.
            line.overdue_at = Instant::now() + POLL_INTERVAL + WAKE_REACTION;
            line.waiting.len()
        });
        let wanted = (1 + others.unwrap_or(0)).min(FreePermits::MOST) as u8;
        Action::JoinSemaphore {
            join,
            permits,
            wanted,
        }
    }

    /// Checks another of the refusing masters every two seconds. The master with the queue may be the only one that still has
    /// the key, for example that of a client that died.
    async fn may_be_free_elsewhere(&self) -> bool {
        let seconds = self.began.elapsed().as_secs() as usize;
        let refusers = self.refusers.unwrap_or_default();
        let other = refusers.iter().nth(seconds / 2 % refusers.len().max(1));
        let Some(other) = other.filter(|_| seconds.is_multiple_of(2)) else {
            return false;
        };
        if let Access::OneOf(_) = self.access {
            // The attempt asks a quorum which permits are free.
            return true;
        }
        let _slot = self.masters.queue.joins.admit().await;
        let query = Query {
            keys: std::slice::from_ref(self.key),
            all_members: false,
            voting_on: None,
            timeout: self.masters.all[other].usual_limit(),
        };
        let read = timeout(query.timeout, self.masters.all[other].read(query)).await;
        matches!(read, Ok(Ok(contents)) if matches!(contents[..], [Content::Free]))
    }

    fn send(&self, master: usize, action: Action, key: &Arc<[u8]>) -> Replies {
        let token = Token::none(self.access == Access::Shared);
        let command = Command::new(action, key.clone(), token);
        Replies::send_to(MasterSet::only(master), self.masters, &command)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let pollers = &self.masters.queue.pollers;
        pollers.fetch_sub(self.is_poller.into(), Ordering::Relaxed);
    }
}
