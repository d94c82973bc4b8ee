//! The kinds of locks that a request can ask for, and the guard of a fenced lock.

use std::fmt;
use std::future::Future;
use std::ops::Deref;

use crate::api::guard::{Guard, Released};
use crate::api::request::Request;
use crate::error::{InvalidRequest, LockError, ReleaseError};
use crate::kinds::exclusive::Exclusive;
use crate::kinds::shared::Reader;
use crate::waiting::progress::WaitProgress;

/// What a request asks for: [`Plain`], [`Fenced`], [`Shared`], [`OneOf`](crate::OneOf),
/// [`SomeOf`](crate::SomeOf), [`Resume`](crate::Resume) or [`AllOf`](crate::AllOf), and nothing
/// else.
pub trait Kind: sealed::Sealed + Clone + fmt::Debug + Send + Sync + Sized + 'static {
    /// The guard that the request returns.
    type Guard: sealed::Held;

    /// Whether `acquire` decides by itself when a drain ends it.
    #[doc(hidden)]
    const HANDLES_DRAIN: bool = false;

    #[doc(hidden)]
    fn acquire(
        request: &Request<Self>,
        progress: &WaitProgress,
    ) -> impl Future<Output = Result<Self::Guard, LockError>> + Send;

    #[doc(hidden)]
    fn into_guards(held: Self::Guard) -> Vec<Guard> {
        sealed::Held::into_guards(held)
    }
}

/// The kinds that can be [fenced](Request::fenced): [`Plain`] and [`AllOf`](crate::AllOf).
pub trait Fenceable: Kind {
    /// The same kind with fencing tokens.
    type Fenced: Kind;

    #[doc(hidden)]
    fn fenced(&self) -> Self::Fenced;
}

pub(crate) mod sealed {
    pub trait Sealed {}

    /// One lock or several.
    pub trait Held: Send {
        fn into_guards(self) -> Vec<super::Guard>;
        fn first(&self) -> &super::Guard;
    }
}

impl sealed::Held for Guard {
    fn into_guards(self) -> Vec<Guard> {
        vec![self]
    }

    fn first(&self) -> &Guard {
        self
    }
}

impl<T: Deref<Target = Guard> + Into<Guard> + Send> sealed::Held for T {
    fn into_guards(self) -> Vec<Guard> {
        vec![self.into()]
    }

    fn first(&self) -> &Guard {
        self
    }
}

/// A lock for one owner at a time: the usual one.
#[derive(Clone, Copy, Debug)]
pub struct Plain;

/// A plain lock with a fencing token; see [`Request::fenced`].
#[derive(Clone, Copy, Debug)]
pub struct Fenced;

/// A share of a lock; see [`Request::shared`].
#[derive(Clone, Copy, Debug)]
pub struct Shared;

impl sealed::Sealed for Plain {}
impl sealed::Sealed for Fenced {}
impl sealed::Sealed for Shared {}

impl Fenceable for Plain {
    type Fenced = Fenced;

    fn fenced(&self) -> Fenced {
        Fenced
    }
}

impl Kind for Plain {
    type Guard = Guard;

    async fn acquire(request: &Request<Self>, progress: &WaitProgress) -> Result<Guard, LockError> {
        let lock = Exclusive::new(request.target(&request.resource)?);
        request.acquire(&lock, progress).await
    }
}

impl Kind for Fenced {
    type Guard = FencedGuard;

    async fn acquire(
        request: &Request<Self>,
        progress: &WaitProgress,
    ) -> Result<FencedGuard, LockError> {
        let lock = Exclusive::fenced(request.target(&request.resource)?)?;
        let guard = request.acquire(&lock, progress).await?;
        let fence = guard.fence();
        Ok(FencedGuard {
            guard,
            fence: fence.expect("a fenced lock is not held before a quorum knows its token"),
        })
    }
}

impl Kind for Shared {
    type Guard = Guard;

    async fn acquire(request: &Request<Self>, progress: &WaitProgress) -> Result<Guard, LockError> {
        if !request.options.min_hold.is_zero() {
            return Err(InvalidRequest::SharedMinHold.into());
        }
        let lock = Reader(request.target(&request.resource)?);
        request.acquire(&lock, progress).await
    }
}

/// A lock that is held, with a token that orders its owners: a [`Guard`] that has one
/// more method.
#[must_use = "a guard that is dropped releases its lock"]
pub struct FencedGuard {
    guard: Guard,
    fence: u64,
}

impl FencedGuard {
    /// The fencing token: greater than that of each earlier fenced acquisition
    /// of this resource, by whatever client. It is no time and no count of
    /// anything, and stays below 2^53, so that it is exact in JSON and Lua.
    ///
    /// Send it with each write, and with each read that a write depends on. Have the protected
    /// resource refuse a write whose token is lower than the highest that it has seen: then an
    /// owner that slept through its lease can't overwrite what a later owner wrote.
    pub fn fencing_token(&self) -> u64 {
        self.fence
    }

    /// Releases the lock on all masters: see [`Guard::release`], also for errors,
    /// panics and cancel safety.
    pub async fn release(self) -> Result<Released, ReleaseError> {
        self.guard.release().await
    }
}

/// The lock without its token.
impl From<FencedGuard> for Guard {
    fn from(fenced: FencedGuard) -> Self {
        fenced.guard
    }
}

impl Deref for FencedGuard {
    type Target = Guard;

    fn deref(&self) -> &Guard {
        &self.guard
    }
}

impl fmt::Debug for FencedGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FencedGuard")
            .field("fencing_token", &self.fence)
            .field("guard", &self.guard)
            .finish()
    }
}
