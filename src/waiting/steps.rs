//! The steps that a waiting request can take, and their results. `state.rs` chooses each [`Step`].
//! `waiter.rs` carries it out, and feeds the outcome back as a [`StepResult`].

use std::time::Duration;

use super::Trigger;
use crate::coordinator::local_queue::Turn;
use crate::coordinator::queue_master::Pace;
use crate::core::MasterSet;
use crate::master::queue::{Advice, FreePermits, Score};
use crate::settings::timing::{PASSED_OVER_FOR, POLL_INTERVAL};

/// The least time between two reads of the key on masters other than the one where the waiter
/// queues. It is 1.5 poll intervals, so the waiter reads at every second poll.
///
/// The waiter needs these reads because its own master can be misleading. A dead client may have
/// left its key there, while the lock is free on a quorum of the other masters.
pub(super) const OTHER_MASTERS_READ_INTERVAL: Duration =
    POLL_INTERVAL.saturating_add(POLL_INTERVAL.checked_div(2).unwrap());

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Step {
    /// Wait for the tasks of this process that are ahead.
    AwaitTurn,
    /// Take one of the permits that were offered to this process, if there is one. A release, or a
    /// master's reply to `Join`, *offers* a permit by naming it as free. The value is the
    /// semaphore's number of permits.
    TakeOffer(u16),
    /// Offer these permits to the tasks of this process.
    Offer(FreePermits),
    /// Join the queue of processes on a master. Joining again is also how a waiter polls.
    Join(JoinPlan),
    /// Sleep until woken, or for this long. A process with very many waiters lengthens the sleep.
    Sleep(Duration),
    /// Like `Sleep`, but end after a jittered backoff if that is shorter than `longest`. The
    /// backoff grows with the number of earlier `polls`. This step is for a holder whose release
    /// wakes nobody, such as a client of another library.
    SleepUntilPoll {
        longest: Duration,
        polls: u32,
    },
    /// Sleep for a jittered backoff, without joining a master's queue.
    BackOff,
    /// Read the key on masters other than the one where the waiter queues, to see whether the lock
    /// is free there. Prefer the masters in this set, which refused the last attempt.
    ReadOtherMasters(MasterSet),
    Try(Trigger),
}

/// How to join the queue of processes.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct JoinPlan {
    /// The masters that may keep the queue.
    pub(super) candidates: MasterSet,
    /// Ask the master to remove the first process from the queue if that process still has this
    /// score in the queue's sorted set. A live process changes its score at every poll, so an
    /// unchanged score shows that the process has stopped responding.
    pub(super) unresponsive_score: Option<Score>,
    /// If `Some`, ask the master to report changes of the key (`CLIENT TRACKING`), because the
    /// holder's release will wake nobody. For a semaphore, the value is the number of the permit
    /// whose key is tracked. For a lock, the value is ignored.
    pub(super) tracked_permit: Option<u16>,
    /// Ask for tracking again. Redis reports only the first change after each read of a key, and
    /// that report may have been sent already.
    pub(super) renews_tracking: bool,
    /// The join follows a backoff, so the rate limit for wake-ups does not apply.
    pub(super) is_poll: bool,
    /// Join the other masters' queues too (`passed_over.rs`).
    pub(super) joins_all: bool,
    /// The masters that `joins_all` leaves out: those that did not refuse, if the holder wakes nobody
    /// or many turns have been futile. On a master that lacks the key, waiters would keep waking each
    /// other.
    pub(super) left_out: MasterSet,
    /// Also join the queue of those who have left a slow master. Turns in the slow queue come too
    /// rarely to show that the waiter is passed over.
    pub(super) joins_second: bool,
    /// How many offered permits the request has lost to other clients (`follow.rs`). It is 0 unless
    /// one was lost since the last join.
    pub(super) lost_offers: u8,
    /// If the master is far, join again before its reply. A process gets one offer of a permit for each
    /// join, so a distant one would otherwise get only one for each round trip.
    pub(super) joins_twice_if_far: bool,
    pub(super) has_missed_turn: bool,
}

impl JoinPlan {
    /// Whether the waiter will take a turn in another master's queue.
    pub(super) fn joins_several(&self) -> bool {
        self.joins_all || self.joins_second
    }
}

/// The outcome of a `Step`, from which the next step is chosen.
#[derive(Clone, Copy, Debug)]
pub(super) enum StepResult {
    /// The request starts to wait, or has just been refused or found the lock busy.
    Begin,
    /// The wait behind the other tasks of this process has ended, for this reason.
    Turn(Turn),
    /// The number of the permit that was taken from the offers, if there was one.
    OfferTaken(Option<u16>),
    /// A master's reply to the join, and whether that master supports `CLIENT TRACKING`.
    Advised(Advice, bool),
    /// The join timed out. Masters are slow, and an attempt would only add to their load.
    JoinTimedOut,
    /// No master has put this process in its queue. For example, scripts are forbidden, or no
    /// master has answered within a whole poll interval.
    NoQueue,
    Woken,
    /// A sleep of this length ended without a wake-up.
    Slept(Duration),
    /// The step ended with no new information about the lock.
    Done,
    BackedOff,
    /// Whether the key is free on any of the other masters that were read.
    FreeElsewhere(bool),
    /// One of the other masters has not answered the read.
    ReadUnanswered,
}

/// The inputs of a step function besides the result of the previous step.
#[derive(Clone, Copy, Default)]
pub(super) struct StepContext {
    /// The time since the request began to wait. All times in [`WaiterState`](super::state::WaiterState) are measured from
    /// that start.
    pub(super) waited: Duration,
    /// How long a live process takes at most to react to a wake-up.
    pub(super) reaction_time: Duration,
    /// The request makes an attempt each time that it sleeps without being woken. That is so if the
    /// user has limited the number of attempts, but has set no backoff to space them.
    pub(super) tries_at_polls: bool,
    /// The request has made at least one attempt.
    pub(super) has_tried: bool,
    /// The request is served in order of arrival (`fair.rs`).
    pub(super) is_fair: bool,
    /// The last reply to a join said that another process is first.
    pub(super) is_behind: bool,
    /// A quorum has reported a holder that wakes nobody, within [`OTHER_MASTERS_READ_INTERVAL`].
    pub(super) is_key_confirmed: bool,
    /// Another task has reacted to a lost offer since this request took its last one.
    pub(super) is_offer_outdated: bool,
    pub(super) queue_pace: Pace,
}

impl StepContext {
    /// See [`JoinPlan::joins_second`].
    pub(super) fn needs_second_queue(&self) -> bool {
        let is_too_slow = match self.queue_pace {
            Pace::Usual => false,
            Pace::Slow => !self.is_fair,
            Pace::TooSlowForOrder => true,
        };
        is_too_slow && self.waited >= PASSED_OVER_FOR
    }
}
