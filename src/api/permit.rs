//! The semaphore's public types: a limited number of clients hold a permit at the same time.

use std::fmt;
use std::ops::Deref;

use crate::api::guard::{Guard, Released};
use crate::api::kind::{Kind, sealed};
use crate::api::request::Request;
use crate::error::{InvalidRequest, LockError, ReleaseError};
use crate::format::permits::{self, MAX_PERMITS};
use crate::kinds::permit::Semaphore;
use crate::waiting::progress::WaitProgress;

/// One of some permits; see [`Request::one_of`].
#[derive(Clone, Copy, Debug)]
pub struct OneOf {
    pub(crate) permits: usize,
}

impl sealed::Sealed for OneOf {}

impl Kind for OneOf {
    type Guard = Permit;

    async fn acquire(
        request: &Request<Self>,
        progress: &WaitProgress,
    ) -> Result<Permit, LockError> {
        let permits = check_permit_count(request.kind.permits)?;
        let guard = request
            .acquire(&semaphore(request, permits)?, progress)
            .await?;
        let number = guard.state().permit().expect("a semaphore grants permits");
        Ok(Permit { guard, number })
    }
}

/// Checks the request for a semaphore with at least one permit.
pub(crate) fn semaphore<K>(request: &Request<K>, permits: u16) -> Result<Semaphore<'_>, LockError> {
    let name = permits::semaphore(&request.resource);
    // The last permit has the longest key.
    let target = request
        .target(&permits::permit(&name, permits - 1))?
        .with_resource(name);
    Ok(Semaphore { target, permits })
}

pub(crate) fn check_permit_count(permits: usize) -> Result<u16, InvalidRequest> {
    match permits {
        1..=MAX_PERMITS => Ok(permits as u16),
        _ => Err(InvalidRequest::Permits {
            permits,
            most: MAX_PERMITS,
        }),
    }
}

/// A permit that is held: a [`Guard`] with a number.
#[must_use = "a permit that is dropped is given up"]
pub struct Permit {
    guard: Guard,
    number: usize,
}

impl Permit {
    /// The number of the permit, from 0. Nobody else has a permit with this number as long as this
    /// one is valid.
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
