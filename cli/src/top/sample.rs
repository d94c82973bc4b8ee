//! One listing of the locks, as plain data.

use std::time::Duration;

use redquorum::{HolderInfo, HolderState, LockInfo, LockKind};
use tokio::time::Instant;

use crate::once::label::untagged;

/// The length of the client name with which an unlabelled token starts.
const CLIENT_NAME_DIGITS: usize = 12;

/// When a listing ran. Each lock was read at an unknown moment in between.
#[derive(Clone, Copy)]
pub struct SampleSpan {
    pub start: Instant,
    pub end: Instant,
}

#[derive(Clone)]
pub struct Lock {
    pub name: Vec<u8>,
    pub kind: LockKind,
    pub holders: Vec<Holder>,
    pub waiters: usize,
    pub has_leader: bool,
}

#[derive(Clone)]
pub struct Holder {
    /// Differs for each acquisition. It may be an application's value, so it is never shown.
    pub token: String,
    pub name: String,
    pub state: HolderState,
    pub remaining: Duration,
}

impl From<LockInfo> for Lock {
    fn from(lock: LockInfo) -> Self {
        Self {
            name: lock.resource,
            kind: lock.kind,
            holders: lock.holders.iter().map(Holder::from).collect(),
            waiters: lock.waiters,
            has_leader: lock.holders.iter().any(HolderInfo::is_leader),
        }
    }
}

impl From<&HolderInfo> for Holder {
    fn from(holder: &HolderInfo) -> Self {
        let name = match &holder.owner {
            Some(owner) => untagged(owner).to_owned(),
            None if holder.is_foreign() => "unknown".to_owned(),
            None => format!("#{:.CLIENT_NAME_DIGITS$}", holder.token),
        };
        Self {
            // The start of a minimum hold adds this suffix, and is no change of holder.
            token: holder.token.trim_end_matches("-kept").to_owned(),
            name,
            state: holder.state,
            remaining: holder.remaining,
        }
    }
}
