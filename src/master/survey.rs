//! Read-only queries for operators: which locks a master has, and who holds or waits for them.

use std::time::Duration;

use futures::future::BoxFuture;

use super::{Fault, Share};

/// The timeout for one page. It is far above the master timeout, because a page is far more work than a lock.
pub(crate) const PAGE_TIMEOUT: Duration = Duration::from_secs(2);

/// Which keys to read. A master in quarantine answers too.
#[derive(Clone, Copy)]
pub(crate) enum Survey<'a> {
    /// One page of the keys under a prefix. The first page has cursor 0.
    Scan { prefix: &'a [u8], cursor: u64 },
    /// These keys.
    Keys(&'a [Vec<u8>]),
}

/// The answer to a [`Survey`].
pub(crate) struct Page {
    pub(crate) entries: Vec<Entry>,
    /// The cursor of the next page; 0 after the last.
    pub(crate) cursor: u64,
}

/// A key that may be a lock or a queue.
pub(crate) struct Entry {
    pub(crate) key: Vec<u8>,
    /// It is a sorted set: a shared lock, or a queue.
    pub(crate) is_set: bool,
    /// The holders of a lock, or the processes in a queue.
    pub(crate) shares: Vec<Share>,
}

pub(crate) type Surveying<'a> = BoxFuture<'a, Result<Page, Fault>>;
