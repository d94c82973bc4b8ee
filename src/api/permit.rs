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

/// The kind of a request for one permit of a semaphore; see [`Request::one_of`].
#[derive(Clone, Copy, Debug)]
pub struct OneOf {
    /// How many permits the semaphore has in all.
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
        let number = permit_number(&guard);
        Ok(Permit { guard, number })
    }
}

/// The number of a permit that a semaphore has granted.
pub(crate) fn permit_number(permit: &Guard) -> usize {
    let number = permit.lease_state().permit();
    number.expect("a semaphore grants permits").into()
}

/// Validates the request, and returns the semaphore to wait for. `permits` must be at least 1.
pub(crate) fn semaphore<K>(request: &Request<K>, permits: u16) -> Result<Semaphore<'_>, LockError> {
    let name = permits::semaphore(&request.resource);
    // Validate the key of the last permit, because no other permit has a longer key.
    let target = request
        .target(&permits::permit(&name, permits - 1))?
        .with_resource(name);
    Ok(Semaphore { target, permits })
}

/// Returns the number of permits as a `u16`, or an error if the number is out of range.
pub(crate) fn check_permit_count(permits: usize) -> Result<u16, InvalidRequest> {
    match permits {
        1..=MAX_PERMITS => Ok(permits as u16),
        _ => Err(InvalidRequest::Permits {
            permits,
            most: MAX_PERMITS,
        }),
    }
}

/// A held permit of a semaphore: a [`Guard`] that also has the permit's number.
#[must_use = "a permit that is dropped is given up"]
pub struct Permit {
    guard: Guard,
    number: usize,
}

impl Permit {
    /// The number of the permit, from 0. Nobody else has a permit with this number as long as this
    /// permit is valid.
    pub fn number(&self) -> usize {
        self.number
    }

    /// Releases the permit on all masters: see [`Guard::release`], also for errors, panics and
    /// cancel safety.
    pub async fn release(self) -> Result<Released, ReleaseError> {
        self.guard.release().await
    }
}

/// Converts the permit to a plain guard, which has no method `number`. The permit stays held.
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
