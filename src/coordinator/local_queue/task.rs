//! A request in a local queue, and the kind of lock that it wants.

use std::any::Any;
use std::sync::Arc;

use tokio::sync::Notify;

use crate::format::permits;
use crate::format::token::ClientName;

/// One request in a local queue.
#[derive(Clone)]
pub(crate) struct Task {
    /// The task's arrival number. Lower numbers are served first.
    pub(crate) arrival: u64,
    pub(crate) wake_up: Arc<Notify>,
    /// Identifies the connections that the task uses. Each runtime has its own.
    pub(crate) client: ClientName,
    pub(crate) access: Access,
    /// Set if the task waits, and would take over the holder's lease.
    pub(crate) heir: Option<AnyHeir>,
}

/// A `round::streak::Heir`, which belongs to a higher layer.
pub(crate) type AnyHeir = Arc<dyn Any + Send + Sync>;

/// How many requests can hold a lock at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Exclusive,
    Shared,
    /// One permit of a semaphore that has this many.
    OneOf(u16),
}

impl Access {
    /// The keys that waiters in the queue for `key` can acquire: the key itself, or each permit of
    /// the semaphore.
    pub(crate) fn keys(self, key: &Arc<[u8]>) -> Vec<Arc<[u8]>> {
        match self {
            Self::OneOf(count) => (0..count)
                .map(|number| permits::permit(key, number))
                .collect(),
            Self::Exclusive | Self::Shared => vec![key.clone()],
        }
    }
}
