//! Every way to get a lock: the one list that all suites use.

use std::time::Duration;

use redquorum::{Redlock, Wait};

use super::call::Call;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Plain,
    Fenced,
    Shared,
    /// One of [`Call::size`] permits.
    OneOf,
    /// A majority of [`Call::size`] permits, so two such requests exclude each other.
    SomeOf,
    /// The resource, and [`Call::size`] others.
    LockAll,
    MinHold,
    Run,
    RunSpawned,
    HoldSpawned,
    Once,
    OnceSpawned,
    OnceUntilSuccess,
    OnceEvery,
    /// From a ticket.
    Resume,
    /// It has no wait limit.
    Election,
    /// It runs in real time, and can't be cancelled.
    Blocking,
}

impl Kind {
    pub const ALL: [Self; 17] = [
        Self::Plain,
        Self::Fenced,
        Self::Shared,
        Self::OneOf,
        Self::SomeOf,
        Self::LockAll,
        Self::MinHold,
        Self::Run,
        Self::RunSpawned,
        Self::HoldSpawned,
        Self::Once,
        Self::OnceSpawned,
        Self::OnceUntilSuccess,
        Self::OnceEvery,
        Self::Resume,
        Self::Election,
        Self::Blocking,
    ];

    /// Tests name what they leave out, so that a new kind joins them all.
    pub fn all_but(others: &[Self]) -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(|kind| !others.contains(kind))
    }

    /// Whether it leaves the marker of a run.
    pub fn is_once(self) -> bool {
        use Kind::*;
        matches!(self, Once | OnceSpawned | OnceUntilSuccess | OnceEvery)
    }

    pub fn is_permit(self) -> bool {
        matches!(self, Self::OneOf | Self::SomeOf)
    }

    /// Whether it returns a guard. The others run a section.
    pub fn has_guard(self) -> bool {
        use Kind::*;
        !matches!(
            self,
            Run | RunSpawned
                | HoldSpawned
                | Once
                | OnceSpawned
                | OnceUntilSuccess
                | OnceEvery
                | Blocking
        )
    }

    /// A kind whose holder makes this one wait. Of a semaphore it takes one permit.
    pub fn rival(self) -> Self {
        if self.is_permit() {
            Self::OneOf
        } else {
            Self::Plain
        }
    }

    /// The key of the lock, or of the first permit, without a prefix.
    pub fn key(self, name: &str) -> String {
        if self.is_permit() {
            format!("{{{name}}}:permit:0")
        } else {
            name.to_owned()
        }
    }

    /// The resource in whose queue it waits.
    pub fn queue(self, name: &str) -> String {
        if self.is_permit() {
            format!("{{{name}}}:permit:any")
        } else {
            name.to_owned()
        }
    }

    /// A request for this resource. `Resume` will take the lock and detach it first.
    pub fn call(self, redlock: &Redlock, name: &str) -> Call {
        Call::new(self, redlock, name)
    }

    /// Like [`call`](Self::call), but `Resume` gets its ticket now, and will only resume it.
    pub async fn prepare(self, redlock: &Redlock, name: &str) -> Call {
        let mut call = self.call(redlock, name);
        if self == Self::Resume {
            let guard = redlock.lock(name).wait(Wait::Forever).await;
            let detached = guard.expect("a lock").detach(DAY).await;
            call.ticket = Some(detached.expect("a ticket"));
        }
        call
    }
}

/// How long markers, tickets and minimum holds last.
pub const DAY: Duration = Duration::from_secs(86_400);

/// The period of `OnceEvery`: long, but not taken for a year.
pub const PERIOD: Duration = Duration::from_secs(350 * 86_400);
