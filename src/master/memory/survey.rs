//! Answers a [`Survey`], in a single page.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::MemoryMaster;
use crate::master::Fault;
use crate::master::survey::{Entry, PAGE_TIMEOUT, Page, Survey};

pub(super) async fn run(master: &MemoryMaster, survey: Survey<'_>) -> Result<Page, Fault> {
    if let Some(fault) = master.fault() {
        return Err(fault);
    }
    let after = PAGE_TIMEOUT;
    let round_trip = timeout(after, master.shares(&[])).await;
    round_trip.map_err(|_| Fault::TimedOut { after })?;
    let mut keys = master.keys();
    keys.retain(|key| match survey {
        Survey::Scan { prefix, .. } => key.starts_with(prefix),
        Survey::Keys(wanted) => wanted.contains(key),
    });
    let entry = |key: Vec<u8>| {
        let mut shares = master.memory().shares(&key, Instant::now());
        shares.retain(|share| share.remaining != Duration::MAX);
        let is_set = master.get(&key).is_none();
        Entry {
            key,
            is_set,
            shares,
        }
    };
    let entries = keys.into_iter().map(entry).collect();
    Ok(Page { entries, cursor: 0 })
}
