//! Permits: at most so many clients have one at the same time.
//!
//! Each permit is a lock of its own (S18). To count the permits that each master has given, and to take
//! a majority of them, would be wrong: of two permits, three clients could each have one on two of three masters.

use std::fmt;
use std::ops::Deref;

use tokio::time::timeout;

use crate::api::guard::{Guard, Released};
use crate::api::inspection::Inspection;
use crate::api::kind::{Kind, plainly, sealed};
use crate::api::request::Request;
use crate::core::helper_key;
use crate::error::{InvalidRequest, LockError, ReleaseError};
use crate::master::LOOK;
use crate::runtime::random;
use crate::settings::Wait;

/// So many permits there may be: a client that finds one taken looks at all of them, which takes a server a
/// millisecond then.
pub(crate) const MOST: usize = 1_024;

/// One of some permits; see [`Request::one_of`].
#[derive(Clone, Copy, Debug)]
pub struct OneOf {
    pub(crate) permits: usize,
}

impl sealed::Sealed for OneOf {}

impl Kind for OneOf {
    type Guard = Permit;

    /// Asks for any permit. If that is taken, it asks for one that is free. If none is, it waits for any of them, and
    /// looks again once a second.
    async fn acquire(request: &Request<Self>) -> Result<Permit, LockError> {
        let permits = request.kind.permits;
        if !(1..=MOST).contains(&permits) {
            return Err(InvalidRequest::Permits {
                permits,
                most: MOST,
            }
            .into());
        }
        let mut limits = request.limits()?;
        let names: Vec<Vec<u8>> = (0..permits)
            .map(|number| helper_key(&request.resource, &format!("permit:{number}")))
            .collect();
        let mut number = any(permits);
        let mut wait = Wait::No;
        let mut tries = 0;
        loop {
            let permit = request.plain(&names[number]).wait(wait);
            let refused = match permit.contend(plainly).await {
                Ok(guard) => {
                    guard.state().set_permit(number);
                    request.keep(std::slice::from_ref(&guard)).await?;
                    return Ok(Permit { guard, number });
                }
                Err(error) => error.into_cause(),
            };
            if !matches!(refused, LockError::Taken { .. }) {
                limits.count(refused)?;
                limits.pause().await;
                continue;
            }
            let free = free(request, &names).await;
            tries += 1;
            // Others may be faster each time. So many tries are an attempt.
            let is_attempt = tries % permits == 0;
            if free.is_empty() || is_attempt {
                limits.count(refused)?;
            }
            if is_attempt {
                limits.pause().await;
            }
            (number, wait) = match free.is_empty() {
                true => (any(permits), Wait::For(limits.left().min(LOOK))),
                false => (free[any(free.len())], Wait::No),
            };
        }
    }
}

/// The permits that nobody has; any of them if the masters don't say who has one.
async fn free(request: &Request<OneOf>, names: &[Vec<u8>]) -> Vec<usize> {
    // No longer than for an attempt: a connection may be under way.
    let limit = request.coordinator.settings.master_timeout;
    let asked = timeout(limit, request.coordinator.inspect(names)).await;
    let found = asked.unwrap_or_default();
    let is_told = found.iter().any(|found| *found != Inspection::Unclear);
    let found = found.iter().enumerate();
    let free = found.filter(|(_, found)| !is_told || **found == Inspection::Free);
    free.map(|(number, _)| number).collect()
}

fn any(of: usize) -> usize {
    random::number() as usize % of
}

/// A permit that is held: a [`Guard`] with a number.
#[must_use = "a permit that is dropped is given up"]
pub struct Permit {
    guard: Guard,
    number: usize,
}

impl Permit {
    /// The number of the permit, from 0. Nobody else has a permit with this number as long as this one is valid.
    pub fn number(&self) -> usize {
        self.number
    }

    /// Gives up the permit on all masters: see [`Guard::release`], also for errors,
    /// panics and cancel safety.
    pub async fn release(self) -> Result<Released, ReleaseError> {
        self.guard.release().await
    }
}

/// The lock of the permit, without its number.
impl From<Permit> for Guard {
    fn from(permit: Permit) -> Self {
        permit.guard
    }
}

impl Deref for Permit {
    type Target = Guard;

    fn deref(&self) -> &Guard {
        &self.guard
    }
}

impl fmt::Debug for Permit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Permit")
            .field("number", &self.number)
            .field("guard", &self.guard)
            .finish()
    }
}
