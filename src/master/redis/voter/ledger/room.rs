//! Bounds the ledger at a quarter of the server's memory for data. It can't be evicted, so without a bound it
//! would push out the application's cache, and then all writes would fail.
//!
//! A script measures the ledger that it uses (`scripts/ledger/size.lua`). Where each slot has a
//! ledger, the client estimates the size of all of them from a sample.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use ::redis::{RedisResult, Value};
use futures::future::try_join_all;
use tokio::sync::Notify;

use super::{Connection, Info, read_ranks};
use crate::format::{ledger, slot};
use crate::runtime::random;

/// How many slots a sample has. After as many new runs, the next sample is due.
const SAMPLED_SLOTS: u64 = 128;

/// About how many bytes a server needs for the library's scripts, and for the statistics of their
/// commands. This matters only on a server of a few MB.
const FOR_SCRIPTS: u64 = 1_200_000;

/// How much room a server's ledgers have left.
#[derive(Default)]
pub(crate) struct Room {
    /// In bytes, or 0 while the size of the server's memory is unknown.
    limit: AtomicU64,
    /// The estimated size of the ledgers of all slots, in bytes. It is 0 unless the server is sharded.
    sampled: AtomicU64,
    runs_since_sample: AtomicU64,
    pub(crate) sample_is_due: Notify,
}

impl Room {
    pub(super) fn record_memory(&self, info: &Info) {
        let memory = info.memory.unwrap_or(0);
        let own = info
            .memory_at_start
            .map_or(0, |own| own.saturating_add(FOR_SCRIPTS));
        let for_data = memory - own.min(memory / 2);
        self.limit.store(for_data / 4, Relaxed);
    }

    /// The size in bytes from which new runs are refused.
    pub(crate) fn limit(&self) -> Option<u64> {
        Some(self.limit.load(Relaxed)).filter(|limit| *limit > 0)
    }

    /// The part of the limit that is left for one ledger.
    pub(crate) fn for_one_ledger(&self) -> Option<u64> {
        Some(self.limit()?.saturating_sub(self.sampled.load(Relaxed)))
    }

    /// The size of all ledgers, if one of them has this size.
    pub(crate) fn total(&self, size: u64) -> u64 {
        size.saturating_add(self.sampled.load(Relaxed))
    }

    /// Counts a request for a run on a sharded server.
    pub(crate) fn record_run(&self) {
        if self.runs_since_sample.fetch_add(1, Relaxed) >= SAMPLED_SLOTS {
            self.sample_is_due.notify_one();
        }
    }

    /// Asks for a sample, unless this client starts no runs and is far from refusing one.
    pub(super) fn renew_sample(&self) {
        let is_large = 2 * self.sampled.load(Relaxed) > self.limit.load(Relaxed);
        if is_large || self.runs_since_sample.load(Relaxed) > 0 {
            self.sample_is_due.notify_one();
        }
    }

    /// Estimates the size of all slots' ledgers. Each sampled ledger is asked for one member, and the
    /// ranks are spread evenly up to about four times a slot's share of the limit. So the number of
    /// members that exist shows the mean size, and one large ledger can't distort it.
    pub(crate) async fn sample(&self, connection: &Connection, prefix: &[u8]) -> RedisResult<()> {
        let Some(limit) = self.limit() else {
            return Ok(());
        };
        self.runs_since_sample.store(0, Relaxed);
        let slots = slot::SLOTS as u64;
        let ranks = (4 * limit / slots / ledger::cost_of_member(100)).max(1);
        let first_slot = random::number() % slots;
        let reads = (0..SAMPLED_SLOTS).map(|index| {
            let key = ledger::key_of_slot(prefix, ((first_slot + index) % slots) as usize);
            let rank = index * ranks / SAMPLED_SLOTS;
            connection.ask_optional(read_ranks(&key, rank, rank))
        });
        let replies = try_join_all(reads).await?;
        let members = replies.iter().flatten().flat_map(Value::as_sequence);
        let costs = members.flatten().map(|member| match member {
            Value::BulkString(member) => ledger::cost_of_member(member.len()),
            _ => 0,
        });
        let size = costs.sum::<u64>() * ranks * (slots / SAMPLED_SLOTS);
        self.sampled.store(size, Relaxed);
        Ok(())
    }
}
