//! A *sample* is one listing of the locks. These types hold a sample as plain data.

use std::time::Duration;

use redquorum::{HolderInfo, HolderState, LockInfo, LockKind, Origin};
use tokio::time::Instant;

use crate::locks::{age, short_id};
use crate::once::label::untagged;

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
    /// Identifies one acquisition. The token is never shown, as it may be an application's value.
    pub token: String,
    pub name: String,
    pub origin: Option<Origin>,
    /// For how long the holder says that it has had the lock. Zero if it does not say.
    pub stated_age: Duration,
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
            None => short_id(holder).unwrap_or_else(|| "unknown".to_owned()),
        };
        Self {
            // A minimum hold appends this suffix to the token, but the holder stays the same.
            token: holder.token.trim_end_matches("-kept").to_owned(),
            name,
            origin: holder.origin.clone(),
            stated_age: holder.origin.as_ref().map(age).unwrap_or_default(),
            state: holder.state,
            remaining: holder.remaining,
        }
    }
}
