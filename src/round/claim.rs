//! The key and token that one attempt has set, or may have set, on the masters.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;

use tokio::runtime::Handle;

use crate::coordinator::{Coordinator, Masters};
use crate::core::record::{LockRecord, Via};
use crate::core::{Lease, MasterSet, Moment, Refusal, Terms, Ttl, fnv1a};
use crate::error::LockError;
use crate::error::report::RoundReport;
use crate::format::token::Token;
use crate::master::{Action, Command};
use crate::round::place::Place;
use crate::round::replies::Replies;
use crate::round::streak::Streak;
use crate::runtime::mutex::lock;
use crate::runtime::scheduler::Timer;

/// One attempt to acquire a lock, and the lock if the attempt wins. Unless it was released,
/// dropping it [releases](super::release) it on all masters in the background (S6, S17).
pub(crate) struct Claim {
    pub(crate) coordinator: Arc<Coordinator>,
    /// The connections over which it was requested.
    pub(super) masters: Arc<Masters>,
    pub(crate) key: Arc<[u8]>,
    token: Token,
    take: Action,
    /// Its keys outlive their lease on masters that can fail over (S22).
    pub(crate) has_margin: bool,
    /// The fencing token (S16), once a quorum knows it.
    pub(crate) fence: Option<u64>,
    /// Set if the next task of this process may take over the lease (S30).
    pub(crate) streak: Option<Streak>,
    sent: Mutex<Sent>,
}

/// What was sent for the token. Commands that write the key are sent only while this is locked, so
/// none follows the release (S12).
pub(super) struct Sent {
    /// The replies to the request.
    pub(super) takes: Replies,
    record: LockRecord,
    /// The holder's place at the head of the local queue, for an exclusive lock.
    pub(super) place: Option<Place>,
}

impl Sent {
    /// The record, with all replies to the request that have arrived.
    pub(super) fn record(&mut self) -> &mut LockRecord {
        self.takes.read();
        for (master, take) in self.takes.as_takes().enumerate() {
            self.record.record_take(master, take);
        }
        &mut self.record
    }

    /// Cancels the acquire commands that are still queued, and returns the record. Those already
    /// sent come before the release.
    pub(super) fn cancel_takes(&mut self) -> &mut LockRecord {
        self.takes.cancel();
        self.record()
    }

    pub(super) fn is_released(&self) -> bool {
        self.record.is_released()
    }
}

/// The life that the request gives its key, without a margin.
fn key_life(take: Action) -> Ttl {
    match take {
        Action::Swap(ttl, swap) => swap.life(ttl),
        _ => take.ttl().expect("a request has a TTL"),
    }
}

impl Claim {
    /// Takes over the duty to release the key that `command` sets. `takes` collects its replies.
    pub(crate) fn new(
        coordinator: &Arc<Coordinator>,
        command: &Command,
        takes: Replies,
        has_margin: bool,
    ) -> Box<Self> {
        let take = command.action;
        let masters = takes.masters();
        let count = masters.all.len();
        let ttl = take.ttl().expect("a request has a TTL");
        let record = LockRecord::new(count, takes.started(), ttl, key_life(take), has_margin);
        Box::new(Self {
            coordinator: coordinator.clone(),
            masters: masters.clone(),
            key: command.key.clone(),
            token: command.token.clone(),
            take,
            has_margin,
            fence: None,
            streak: None,
            sent: Mutex::new(Sent {
                takes,
                record,
                place: None,
            }),
        })
    }

    /// Moves the duty to release the key to a new claim. Also returns the holder's place.
    pub(super) fn split_off(&self) -> (Box<Self>, Option<Place>) {
        let now = self.masters.clock.now();
        let mut sent = self.sent();
        let record = sent.record().clone();
        sent.record.release(Via::Own, now);
        let claim = Self {
            coordinator: self.coordinator.clone(),
            masters: self.masters.clone(),
            key: self.key.clone(),
            token: self.token.clone(),
            streak: self.streak.clone().map(|streak| Streak {
                taken_over_at: Some(now),
                ..streak
            }),
            sent: Mutex::new(Sent {
                takes: sent.takes.take(),
                record,
                place: None,
            }),
            ..*self
        };
        (claim.into(), sent.place.take())
    }

    /// Gives up the duty to release the key, which stays on the masters. Nothing is sent.
    pub(crate) fn abandon(&self) {
        let mut sent = self.sent();
        sent.record.release(Via::Own, self.masters.clock.now());
        let place = sent.place.take();
        drop(sent);
        drop(place);
    }

    pub(crate) fn masters(&self) -> &Arc<Masters> {
        &self.masters
    }

    /// Reads or changes the lock's record. Don't call this while a lease's state is locked.
    pub(crate) fn with_record<T>(&self, apply: impl FnOnce(&mut LockRecord) -> T) -> T {
        apply(self.sent().record())
    }

    pub(super) fn via(&self, masters: &Arc<Masters>) -> Via {
        if Arc::ptr_eq(masters, &self.masters) {
            Via::Own
        } else {
            Via::Background
        }
    }

    /// The runtime for work that must outlive the caller's.
    pub(crate) fn background_runtime(&self) -> Handle {
        self.coordinator.background_runtime(&self.masters)
    }

    /// Sets a timer on the lease clock. The scheduler keeps `waker` until the timer fires or is
    /// cancelled.
    pub(crate) fn set_timer(&self, timer: Timer, waker: Waker) {
        if let Some(driver) = self.masters.scheduler.set(timer, waker) {
            self.coordinator.spawn_scheduler(&self.masters, driver);
        }
    }

    /// The masters over connections that outlive the caller's runtime.
    pub(crate) fn background_masters(&self) -> Arc<Masters> {
        self.coordinator.background_masters(&self.masters)
    }

    /// When the request was sent, or the lease was taken over.
    pub(crate) fn asked_at(&self) -> Moment {
        let taken_over_at = self.streak.as_ref().and_then(|streak| streak.taken_over_at);
        taken_over_at.unwrap_or_else(|| self.sent().takes.started())
    }

    pub(super) fn command(&self, action: Action) -> Arc<Command> {
        Command::new(action, self.key.clone(), self.token.clone())
    }

    /// A command that sets or extends the key for a lease with this TTL.
    pub(super) fn write(&self, action: Action, lease: Ttl) -> Arc<Command> {
        Command::with_failover_margin(
            self.has_margin.then_some(lease),
            action,
            self.key.clone(),
            self.token.clone(),
        )
    }

    /// Sets the minimum hold: the key stays for `least` from the request, even if the lock is
    /// released earlier.
    pub(crate) fn keep_taken_for(&self, least: Duration) {
        self.sent().record.set_min_hold(least);
    }

    /// Counts the minimum hold from now, for a lock that had to wait for the others of its request.
    pub(crate) fn restart_min_hold(&self) {
        self.sent()
            .record
            .restart_min_hold(self.masters.clock.now());
    }

    /// Does nothing for a lease that was taken over, which may have been extended since the request.
    pub(crate) fn record_win(&mut self, lease: Lease) {
        let streak = self.streak.as_ref();
        if streak.is_none_or(|streak| streak.taken_over_at.is_none()) {
            self.sent_mut().record.record_win(lease);
        }
    }

    pub(crate) fn token(&self) -> &Token {
        &self.token
    }

    /// The replies to the request.
    pub(crate) fn takes(&mut self) -> &mut Replies {
        &mut self.sent_mut().takes
    }

    /// Sends the request again to some of the masters, with the same token.
    pub(crate) fn ask_again(&mut self, some: MasterSet) {
        let command = self.write(self.take, self.ttl());
        self.takes().ask_again(some, &command);
    }

    /// Asks all masters to raise the fencing counter to `count`. Only those that have the token do.
    pub(crate) fn raise(&self, count: u64, life: Ttl) -> Replies {
        let command = self.command(Action::Raise { count, life });
        Replies::send(&self.masters, &command)
    }

    /// How long the counter of a fenced lock is to live.
    pub(crate) fn counter_life(&self) -> Option<Ttl> {
        match self.take {
            Action::TakeFenced(ask) => Some(ask.life),
            _ => None,
        }
    }

    /// The TTL of the request.
    pub(crate) fn ttl(&self) -> Ttl {
        self.take.ttl().expect("a request has a TTL")
    }

    /// Asks some of the masters whether they still have the token, over any connections. They then
    /// report changes of the key.
    pub(crate) fn check(&self, masters: &Arc<Masters>, some: MasterSet) -> Replies {
        let command = self.command(Action::Check);
        Replies::send_to(some, masters, &command)
    }

    /// The masters that refused the request.
    pub(crate) fn refused_by(&self) -> MasterSet {
        self.sent().takes.refused()
    }

    /// The connections of the request, or the background connections if their runtime has ended.
    pub(crate) fn live_masters(&self) -> Arc<Masters> {
        if self.masters.have_ended() {
            self.background_masters()
        } else {
            self.masters.clone()
        }
    }

    /// Keeps the holder's place until the release.
    pub(crate) fn keep_place(&self, place: Place, lease: Lease) {
        place.become_holder(lease);
        self.sent().place = Some(place);
    }

    /// The masters that granted the request, late ones included (S8).
    pub(crate) fn granted_by(&self) -> MasterSet {
        let takes = &mut self.sent().takes;
        takes.read();
        takes.agreed()
    }

    /// What the masters replied to the request.
    pub(crate) fn report(&self) -> RoundReport {
        self.sent().takes.report()
    }

    /// Records that the request has failed, and returns the error.
    pub(crate) fn refused(
        &self,
        refusal: Refusal,
        mut report: RoundReport,
        resource: &[u8],
        terms: Terms,
    ) -> LockError {
        let mut sent = self.sent();
        sent.record.record_refusal(refusal);
        report.token_hash = fnv1a(self.token.as_str().as_bytes()) as u32;
        sent.takes.error(refusal, report, resource, terms)
    }

    pub(super) fn sent(&self) -> MutexGuard<'_, Sent> {
        lock(&self.sent)
    }

    pub(super) fn sent_mut(&mut self) -> &mut Sent {
        self.sent.get_mut().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(all(test, feature = "testing"))]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{MemoryMaster, Redlock};

    /// A guard or a monitor may be about to send a command for the token when another thread
    /// releases it.
    #[tokio::test(start_paused = true)]
    async fn s09_s12_nothing_but_a_release_is_sent_after_a_release() {
        let masters = [1, 2, 3].map(|n| MemoryMaster::new(format!("m{n}")));
        let redlock = Redlock::builder().memory_masters(&masters).build().unwrap();
        let ttl = Ttl::new(Duration::from_secs(10)).unwrap();
        let key = b"a".as_slice().into();
        let live_masters = redlock.coordinator.masters(&Handle::current());
        let token = Token::fresh(live_masters.name, live_masters.label(None), false);
        let command = Command::new(Action::Take(ttl), key, token);
        let replies = Replies::send(&live_masters, &command);
        let claim = Claim::new(&redlock.coordinator, &command, replies, false);
        let terms = live_masters.settings.terms(ttl.as_duration()).unwrap();
        let old = terms.lease(live_masters.clock.now());
        assert!(claim.extend(&live_masters, terms, old).is_some());
        claim.release_lost();
        assert!(claim.extend(&live_masters, terms, old).is_none());
        drop(claim.release());
        assert!(claim.extend(&live_masters, terms, old).is_none());
        drop(claim);
        redlock.settled().await;
        for master in &masters {
            assert!(master.keys().is_empty());
            assert_eq!(
                master.executed(),
                5,
                "a take, a repair, an extension, two releases"
            );
        }
    }
}
