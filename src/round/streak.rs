//! Carries a held lock from one task of a process to the next, without any command (S30).
//!
//! The holder moves its [`Claim`] to the next task's [`Heir`]. A claim that is dropped releases its
//! lock, so an heir that is cancelled, or is not polled in time, leaves the lock free.

use std::mem;
use std::sync::{Arc, Mutex};
use std::task::Wake;
use std::time::Duration;

use super::claim::Claim;
use crate::core::{Lease, Moment, Terms};
use crate::runtime::mutex::lock;
use crate::runtime::scheduler::{Timer, new_timer_id};
use crate::settings::timing::TAKEOVER_TIMEOUT;

/// What two requests must have in common for one to take over the other's lease.
#[derive(Clone, PartialEq)]
pub(crate) struct StreakTerms {
    pub(crate) terms: Terms,
    pub(crate) has_margin: bool,
    pub(crate) owner: Option<Arc<str>>,
}

/// The part of a claim whose lease may be taken over.
#[derive(Clone)]
pub(crate) struct Streak {
    pub(crate) terms: StreakTerms,
    pub(crate) length: Duration,
    /// When the present holder got the lease, unless it is the first.
    pub(crate) taken_over_at: Option<Moment>,
}

/// A waiting request that would take over a lease.
pub(crate) struct Heir {
    pub(super) terms: StreakTerms,
    state: Mutex<State>,
}

enum State {
    Waiting,
    /// The timer releases the lock, unless the request takes it first.
    Offered(Box<Claim>, Lease, Timer),
    /// The request has ended.
    Gone,
}

impl Heir {
    pub(super) fn new(terms: StreakTerms) -> Arc<Self> {
        let state = Mutex::new(State::Waiting);
        Arc::new(Self { terms, state })
    }

    /// Leaves the lock for the request, or releases it if the request has ended.
    pub(super) fn offer(self: &Arc<Self>, claim: Box<Claim>, lease: Lease) {
        let mut state = lock(&self.state);
        if matches!(*state, State::Waiting) {
            let now = claim.masters().clock.now();
            let timer = (now.after(TAKEOVER_TIMEOUT), new_timer_id());
            claim.set_timer(timer, self.clone().into());
            *state = State::Offered(claim, lease, timer);
        }
    }

    pub(super) fn take(&self) -> Option<(Box<Claim>, Lease)> {
        self.replace(State::Waiting)
    }

    /// Releases a lock that was offered, and any that will be.
    pub(super) fn close(&self) {
        drop(self.replace(State::Gone));
    }

    fn replace(&self, next: State) -> Option<(Box<Claim>, Lease)> {
        let mut state = lock(&self.state);
        if matches!(*state, State::Gone) {
            return None;
        }
        let State::Offered(claim, lease, timer) = mem::replace(&mut *state, next) else {
            return None;
        };
        drop(state);
        claim.masters().scheduler.cancel(timer);
        Some((claim, lease))
    }
}

impl Wake for Heir {
    fn wake(self: Arc<Self>) {
        drop(self.take());
    }
}

impl Claim {
    /// The task whose turn it is to take over this lock, if there is one.
    pub(crate) fn heir(&self) -> Option<Arc<Heir>> {
        let streak = self.streak.as_ref()?;
        let heir = self.sent().place.as_ref()?.heir(streak.length)?;
        (heir.terms == streak.terms && !self.masters.have_ended()).then_some(heir)
    }

    /// Moves the lock to the heir. This claim then counts as released, and sends nothing more.
    pub(crate) fn pass_to(&self, heir: &Arc<Heir>, lease: Lease) {
        let (claim, place) = self.split_off();
        heir.offer(claim, lease);
        if let Some(place) = place {
            place.finish_takeover();
        }
    }
}
