//! Asks the masters who holds a lock.

use std::fmt;
use std::time::Duration;

use tokio::runtime::Handle;

use crate::coordinator::Coordinator;
use crate::core::Ttl;
use crate::format::value::Value;
use crate::master::read::Query;
use crate::round::read::{Copies, Reading, Verdict};

/// The state of a lock, according to a quorum of masters; see
/// [`Redlock::inspect`](crate::Redlock::inspect).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Inspection {
    /// Nobody holds the lock.
    Free,
    /// The lock is held. The list has the one holder of an exclusive lock, or the holders of a read
    /// lock.
    Held(Vec<Holder>),
    /// No quorum of masters agrees: the lock is being acquired or released just now, or too few
    /// masters can vote (see [`Redlock::masters`](crate::Redlock::masters)).
    Unclear,
    /// The key holds an application's data; see
    /// [`LockError::NotALock`](crate::LockError::NotALock).
    NotALock,
}

/// One holder of a lock.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holder {
    /// The holder's [label](crate::Builder::owner), by default its program's name. `None` for
    /// another library's lock, a detached lock, or any other token without a label.
    pub owner: Option<String>,
    /// The value of the lock's key on the masters, which is the [token of the holder's
    /// guard](crate::Guard::token). Don't display a [foreign](Self::is_foreign) value, which may be
    /// an application's data. `Debug` hides such a value.
    pub token: String,
    /// How long a quorum of masters will still keep the lock, unless the holder extends or releases
    /// it.
    pub remaining: Duration,
}

impl Coordinator {
    /// Reads the locks of these resources from all masters. Returns the state of each lock, in the
    /// order of `resources`.
    pub(crate) async fn inspect(&self, resources: &[impl AsRef<[u8]>]) -> Vec<Inspection> {
        let masters = self.masters(&Handle::current());
        let ttl = Ttl::new(self.settings.ttl).expect("it was checked when this was built");
        let keys = resources.iter().map(|name| self.key(&name.as_ref().into()));
        let keys: Vec<_> = keys.collect();
        let query = Query {
            keys: &keys,
            all_members: true,
            // Count only the masters that could vote on a lock with the default TTL.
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
    /// Describes the holder of one token. `copies` has the token, and its remaining TTL on each
    /// master that stores it.
    fn new(copies: &Copies<'_>) -> Self {
        Self {
            owner: Value::parse(copies.token)
                .and_then(|value| value.owner)
                .map(str::to_owned),
            token: copies.token.to_owned(),
            remaining: copies.remaining(),
        }
    }

    /// Whether [`token`](Self::token) is *foreign*, which means that another library or an
    /// application may have written it. Three kinds of value can't be told apart, and all count as
    /// foreign: another library's lock, a token that is only a UUID, and an application's short
    /// string with an expiry.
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
