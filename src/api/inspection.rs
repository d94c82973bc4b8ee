//! Who has a lock.

use std::fmt;
use std::time::Duration;

use tokio::runtime::Handle;

use crate::coordinator::Coordinator;
use crate::core::Ttl;
use crate::format::value::Value;
use crate::master::read::Query;
use crate::round::read::{Copies, Reading, Verdict};

/// What the masters say of a lock; see [`Redlock::inspect`](crate::Redlock::inspect).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Inspection {
    /// Nobody has it.
    Free,
    /// This owner has it, or these owners share it.
    Held(Vec<Holder>),
    /// No quorum of masters agrees: it is being taken or released just now, or masters have no vote
    /// (see [`Redlock::masters`](crate::Redlock::masters)).
    Unclear,
    /// The key holds an application's data; see
    /// [`LockError::NotALock`](crate::LockError::NotALock).
    NotALock,
}

/// Somebody who has a lock.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holder {
    /// The owner's label, if the owner has one; see [`Builder::owner`](crate::Builder::owner).
    pub owner: Option<String>,
    /// The value that the lock has on its masters; that of its [guard](crate::Guard::token). Don't
    /// display a [foreign](Self::is_foreign) one; `Debug` hides it.
    pub token: String,
    /// For how long a quorum of masters will have the lock at least, unless it is released.
    pub remaining: Duration,
}

impl Coordinator {
    pub(crate) async fn inspect(&self, resources: &[impl AsRef<[u8]>]) -> Vec<Inspection> {
        let masters = self.masters(&Handle::current());
        let ttl = Ttl::new(self.settings.ttl).expect("it was checked when this was built");
        let keys = resources.iter().map(|name| self.key(&name.as_ref().into()));
        let keys: Vec<_> = keys.collect();
        let query = Query {
            keys: &keys,
            all_members: true,
            voting_on: Some(ttl),
            timeout: masters.long_timeout(self.settings.ttl),
        };
        let mut reading = Reading::new(&masters, masters.every(), query);
        reading.decide(Reading::is_decided).await;
        let inspections = reading.views().map(|view| match view.verdict() {
            Verdict::Free => Inspection::Free,
            Verdict::Held => Inspection::Held(view.holders().map(Holder::new).collect()),
            Verdict::Data => Inspection::NotALock,
            Verdict::Unclear => Inspection::Unclear,
        });
        inspections.collect()
    }
}

impl Holder {
    fn new(copies: &Copies<'_>) -> Self {
        Self {
            owner: Value::parse(copies.token)
                .and_then(|value| value.owner)
                .map(str::to_owned),
            token: copies.token.to_owned(),
            remaining: copies.remaining(),
        }
    }

    /// Whether the value may not be this library's. Another library's lock, a token of the first
    /// release, and an application's short string with an expiry all look alike.
    pub fn is_foreign(&self) -> bool {
        Value::is_foreign(&self.token)
    }
}

impl fmt::Debug for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let token = if self.is_foreign() {
            "<foreign>"
        } else {
            &self.token
        };
        f.debug_struct("Holder")
            .field("owner", &self.owner)
            .field("token", &token)
            .field("remaining", &self.remaining)
            .finish()
    }
}
