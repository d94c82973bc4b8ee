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

/// The kind of lock that a request asks for: [`Plain`], [`Fenced`], [`Shared`],
/// [`OneOf`](crate::OneOf), [`SomeOf`](crate::SomeOf), [`Resume`](crate::Resume) or
/// [`AllOf`](crate::AllOf). Other crates can't implement this trait.
pub trait Kind: sealed::Sealed + Clone + fmt::Debug + Send + Sync + Sized + 'static {
    /// The guard that the request returns.
    type Guard: sealed::GuardSet;

    /// Whether this kind's `acquire` decides for itself when to give up during a
    /// [drain](crate::Redlock::drain).
    ///
    /// If false, the request is cancelled as soon as a drain begins, unless a section awaits it. If
    /// true, `acquire` must watch for the drain, and is cancelled only near the drain's time limit,
    /// or by a shutdown.
    ///
    /// [`Resume`](crate::Resume) needs this, because a cancellation could use its ticket up without
    /// giving anybody the lock.
    #[doc(hidden)]
    const HANDLES_DRAIN: bool = false;

    /// Whether this kind supports [`Request::fair`].
    #[doc(hidden)]
    const CAN_BE_FAIR: bool = false;

    /// Waits for the lock within the limits in `progress`, and returns the guard.
    #[doc(hidden)]
    fn acquire(
        request: &Request<Self>,
        progress: &WaitProgress,
    ) -> impl Future<Output = Result<Self::Guard, LockError>> + Send;
}

/// The kinds that can be [fenced](Request::fenced): [`Plain`] and [`AllOf`](crate::AllOf).
pub trait Fenceable: Kind {
    /// The same kind with fencing tokens.
    type Fenced: Kind;

    /// Returns the kind that requests the same locks with fencing tokens.
    #[doc(hidden)]
    fn fenced(&self) -> Self::Fenced;
}

pub(crate) mod sealed {
    pub trait Sealed {}

    /// A guard type, which holds one lock or several.
    pub trait GuardSet: Send {
        /// Splits this value into one plain guard for each lock.
        fn into_guards(self) -> Vec<super::Guard>;
        /// The guard of the first lock, or of the only one.
        fn first(&self) -> &super::Guard;
    }
}

/// Records that the program gets these guards, and no section does.
pub(super) fn hand_out(guards: &impl sealed::GuardSet) {
    guards.first().hand_out();
}

impl sealed::GuardSet for Guard {
    fn into_guards(self) -> Vec<Guard> {
        vec![self]
    }

    fn first(&self) -> &Guard {
        self
    }
}

impl<T: Deref<Target = Guard> + Into<Guard> + Send> sealed::GuardSet for T {
    fn into_guards(self) -> Vec<Guard> {
        vec![self.into()]
    }

    fn first(&self) -> &Guard {
        self
    }
}

/// The kind of an ordinary exclusive lock, which has one holder at a time.
#[derive(Clone, Copy, Debug)]
pub struct Plain;

/// The kind of an exclusive lock with a fencing token; see [`Request::fenced`].
#[derive(Clone, Copy, Debug)]
pub struct Fenced;

/// The kind of a read lock; see [`Request::shared`].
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

    const CAN_BE_FAIR: bool = true;

    async fn acquire(request: &Request<Self>, progress: &WaitProgress) -> Result<Guard, LockError> {
        let mut target = request.target(&request.resource)?;
        if request.options.allows_streak() {
            target.allow_streak();
        }
        let lock = Exclusive::new(target);
        request.acquire(&lock, progress).await
    }
}

impl Kind for Fenced {
    type Guard = FencedGuard;

    const CAN_BE_FAIR: bool = true;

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
        // Refuse a minimum hold. Its purpose is to keep all other clients out for a while, and a
        // read lock does not keep out other readers.
        if !request.options.min_hold.is_zero() {
            return Err(InvalidRequest::SharedMinHold.into());
        }
        let lock = Reader(request.target(&request.resource)?);
        request.acquire(&lock, progress).await
    }
}

/// The guard of a [fenced](Request::fenced) lock: a [`Guard`] that also has a [fencing
/// token](Self::fencing_token).
#[must_use = "a guard that is dropped releases its lock"]
pub struct FencedGuard {
    guard: Guard,
    /// The fencing token.
    fence: u64,
}

impl FencedGuard {
    /// The fencing token, which is greater than the token of every earlier fenced acquisition of
    /// this resource by any client. Don't read the token as a time or a count. Tokens stay below
    /// 2^53, so they are exact in JSON and Lua.
    ///
    /// Send the token with each write, and with each read that a write depends on. The store that
    /// the lock protects must refuse a write whose token is lower than the highest token seen so
    /// far. Then a holder that was paused beyond its lease can't overwrite what a later holder
    /// wrote.
    pub fn fencing_token(&self) -> u64 {
        self.fence
    }

    /// Releases the lock on all masters: see [`Guard::release`], also for errors,
    /// panics and cancel safety.
    pub async fn release(self) -> Result<Released, ReleaseError> {
        self.guard.release().await
    }
}

/// Converts to a plain guard, which has no method `fencing_token`. The lock stays held.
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
