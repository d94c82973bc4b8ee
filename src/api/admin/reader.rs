//! Lists locks in two passes. The first pass scans each master for keys. The second pass reads the
//! keys on all masters at the same time, so that the masters agree about a lock that changes hands
//! often.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::time::Instant;

use super::grace::Grace;
use super::overview::{JobMarkers, MissingMaster, Overview, Progress};
use super::scan::{FoundKeys, Scan, Search};
use super::{AdminError, HolderInfo, HolderState, LockInfo, LockKind, Origin, RunInfo};
use crate::coordinator::Masters;
use crate::core::{MasterSet, Vote};
use crate::error::report::{MasterReport, RoundReport};
use crate::format::origin::with_result;
use crate::format::token::ClientName;
use crate::format::value::{Value, ValueState};
use crate::format::{failure, key, marker, permits};
use crate::master::Fault;
use crate::master::read::{Content, Query};
use crate::round::read::{Copies, Reading, Verdict, View};
use crate::settings::timing::SINGLE_TRY_TIMEOUT;

/// The number of keys that one command of the second pass reads.
const KEYS_PER_READ: usize = 512;

/// The callback that is told how far a listing has come. It must not block.
pub(super) type OnProgress<'a> = &'a (dyn Fn(Progress) + Sync);

/// Maps the key of each lock's queue of waiters to the processes in that queue, merged from all
/// masters. A queue identifies each process by the pub/sub channel on which the process is woken.
type ChannelsByQueue = BTreeMap<Arc<[u8]>, BTreeSet<String>>;

/// Reads the locks for one listing. A master that has failed or is too slow is not asked again.
pub(super) struct LockLister<'a> {
    masters: &'a Masters,
    /// The fault of each master that has failed or is too slow, by the master's index.
    faults: BTreeMap<usize, Fault>,
    /// The masters that were still working when the grace ended.
    too_slow: MasterSet,
    grace: Grace,
    on_progress: OnProgress<'a>,
    /// The records of failures among the keys that were read.
    pub(super) failures: Vec<RunInfo>,
}

impl<'a> LockLister<'a> {
    pub(super) fn new(masters: &'a Masters, grace: Grace) -> Self {
        Self {
            masters,
            faults: BTreeMap::new(),
            too_slow: MasterSet::EMPTY,
            grace,
            on_progress: &|_| {},
            failures: Vec::new(),
        }
    }

    pub(super) fn with_progress(self, on_progress: OnProgress<'a>) -> Self {
        Self {
            on_progress,
            ..self
        }
    }

    fn without_key_prefix<'k>(&self, key: &'k [u8]) -> &'k [u8] {
        let prefix = &self.masters.settings.key_prefix[..];
        key.strip_prefix(prefix).unwrap_or(key)
    }

    /// Scans the masters for the keys that `search` selects, and then reads those keys.
    pub(super) async fn list(&mut self, search: Search<'_>) -> Result<Overview, AdminError> {
        let found = self.scan(search).await?;
        let locks = self.fetch_locks(&found.to_read).await?;
        let markers = found
            .to_count
            .iter()
            .map(|key| self.without_key_prefix(key));
        let jobs = JobMarkers::count(markers.filter_map(marker::job_of).collect());
        let missing = self.faults.iter().map(|(master, fault)| MissingMaster {
            address: self.masters.all[*master].address().clone(),
            fault: (!self.too_slow.contains(*master)).then(|| fault.clone()),
        });
        Ok(Overview {
            locks,
            jobs,
            missing: missing.collect(),
            waited_for_minority: self.grace.used(),
        })
    }

    /// The first pass: scans all masters, and merges the keys that were found. The scans of a quorum
    /// find every held lock, because its key is on a quorum too.
    async fn scan(&mut self, search: Search<'_>) -> Result<FoundKeys, AdminError> {
        let scan = Scan {
            search,
            key_prefix: &self.masters.settings.key_prefix,
            on_progress: self.on_progress,
            pages_scanned: AtomicUsize::new(0),
        };
        let began = Instant::now();
        let all = self.masters.all.iter().enumerate();
        let mut scans: FuturesUnordered<_> = all
            .map(|(index, master)| scan.run(&**master).map(move |result| (index, result)))
            .collect();
        let quorum = self.masters.settings.quorum;
        let mut results = BTreeMap::new();
        let mut successes = 0;
        while !quorum.is_met_by(successes)
            && let Some((master, result)) = scans.next().await
        {
            successes += usize::from(result.is_ok());
            results.insert(master, result);
        }
        let rest = async {
            while let Some((master, result)) = scans.next().await {
                results.insert(master, result);
            }
        };
        self.grace.wait(began, rest).await;
        let unfinished = self.masters.select(|master| !results.contains_key(&master));
        self.leave_out(unfinished, began);

        let mut found_by_master = Vec::new();
        for (master, result) in results {
            match result {
                Ok(found) => found_by_master.push(found),
                Err(fault) => drop(self.faults.insert(master, fault)),
            }
        }
        self.require_quorum()?;
        Ok(FoundKeys::merge(found_by_master))
    }

    /// The second pass: reads the keys on all masters, and groups the holders by lock.
    pub(super) async fn fetch_locks(
        &mut self,
        keys: &[Arc<[u8]>],
    ) -> Result<Vec<LockInfo>, AdminError> {
        let mut holders: BTreeMap<_, Vec<HolderInfo>> = BTreeMap::new();
        for (number, batch) in keys.chunks(KEYS_PER_READ).enumerate() {
            if number > 0 {
                (self.on_progress)(Progress::Reading {
                    done: number * KEYS_PER_READ,
                    total: keys.len(),
                });
            }
            let reading = self.fetch_keys(batch).await?;
            for (key, view) in batch.iter().zip(reading.views()) {
                let name = self.without_key_prefix(key);
                if let Some(marker) = failure::marker_of(name) {
                    self.failures.extend(RunInfo::of_failures(marker, &view));
                }
                // `view` is what the masters have at this key. Each `copies` is one token, with its
                // remaining TTL on each master that stores it.
                for copies in &view.tokens {
                    let (name, kind, permit) = match (copies.is_shared, key::semaphore_of(name)) {
                        (true, _) => (name, LockKind::Shared, None),
                        (false, Some((name, number))) => (name, LockKind::Permits, Some(number)),
                        (false, None) => (name, LockKind::Exclusive, None),
                    };
                    if let Some(holder) = self.holder_info(key, permit, &view, copies) {
                        holders
                            .entry((name.to_vec(), kind))
                            .or_default()
                            .push(holder);
                    }
                }
            }
        }
        let queues: BTreeSet<_> = holders.values().flatten().map(queue_key).collect();
        let queues = self.fetch_waiters(&Vec::from_iter(queues)).await?;
        let locks = holders.into_iter().map(|((resource, kind), mut holders)| {
            holders.sort_by_key(|holder| holder.permit);
            remove_outdated_markers(&mut holders);
            let waiters = count_waiters(&holders, &queues);
            LockInfo {
                resource,
                kind,
                holders,
                waiters,
            }
        });
        Ok(locks.collect())
    }

    /// Describes the holder of one token at `key`. `copies` has the token and its TTL on each
    /// master that stores it, and `view` has everything that the masters returned for the key.
    ///
    /// Returns `None` if the token is not worth listing: it looks like application data, or it
    /// neither holds the lock nor keeps other clients from getting it.
    fn holder_info(
        &self,
        key: &Arc<[u8]>,
        permit: Option<usize>,
        view: &View<'_>,
        copies: &Copies<'_>,
    ) -> Option<HolderInfo> {
        // Skip a value that is only a UUID, unless several masters have it. That is a valid token,
        // but on a single server it may be application data, such as a session id.
        let value = Value::parse(copies.token)
            .filter(|value| !value.is_bare_uuid() || copies.count() > 1)?;
        // The token is in force if a quorum has it. Masters that did not answer are assumed to have
        // it too.
        //
        // A committed marker, which has the state `MinHold`, is in force even on a single master,
        // because that alone proves that the job has run (S25).
        let is_in_force = copies.has_quorum(self.faults.len())
            || value.state == ValueState::MinHold
                && marker::job_of(self.without_key_prefix(key)).is_some();
        let state = match (is_in_force, value.state) {
            (true, ValueState::Held) => HolderState::Held,
            (true, ValueState::MinHold) => HolderState::MinHold,
            (true, ValueState::Detached) => HolderState::Detached,
            (false, _) if view.verdict() == Verdict::Unclear => HolderState::Leftover,
            (false, _) => return None,
        };
        Some(HolderInfo {
            owner: value.owner.map(str::to_owned),
            origin: value.origin.map(Origin::new),
            run_result: value.origin.and_then(|origin| origin.result),
            token: copies.token.to_owned(),
            remaining: copies.remaining(),
            key: key.clone(),
            permit,
            state,
        })
    }

    /// Reads the queues of waiters at these keys, from all masters that have not failed. Returns
    /// the processes that wait in each queue.
    async fn fetch_waiters(&mut self, keys: &[Arc<[u8]>]) -> Result<ChannelsByQueue, AdminError> {
        let mut queues = ChannelsByQueue::new();
        for batch in keys.chunks(KEYS_PER_READ) {
            let mut reading = self.read(batch).await;
            // Don't count a master as failed if its fault is permanent. If an ACL forbids the keys
            // of queues, nobody can queue there, so the queues count as empty.
            let faults = reading.faults.drain(..);
            self.faults
                .extend(faults.filter(|(_, fault)| !fault.is_permanent()));
            self.require_quorum()?;
            for (index, key) in batch.iter().enumerate() {
                for content in reading.contents(index) {
                    if let Content::Queue(channels) = content {
                        queues
                            .entry(key.clone())
                            .or_default()
                            .extend(channels.iter().cloned());
                    }
                }
            }
        }
        Ok(queues)
    }

    /// Reads these keys of locks. Fails unless a quorum answers.
    async fn fetch_keys<'k>(&mut self, keys: &'k [Arc<[u8]>]) -> Result<Reading<'k>, AdminError>
    where
        'a: 'k,
    {
        let mut reading = self.read(keys).await;
        self.faults.extend(reading.faults.drain(..));
        self.require_quorum().map(|()| reading)
    }

    /// Reads these keys from all masters that have not failed. Waits for a quorum, and then for the
    /// others while the grace lasts.
    async fn read<'k>(&mut self, keys: &'k [Arc<[u8]>]) -> Reading<'k>
    where
        'a: 'k,
    {
        let began = Instant::now();
        let asked = self.working_masters();
        let mut reading = Reading::new(self.masters, asked, admin_query(keys, true));
        reading.until(Reading::has_quorum).await;
        self.grace.wait(began, reading.until(|_| false)).await;
        self.leave_out(asked.without(reading.finished()), began);
        reading
    }

    /// Gives up on the masters that have not finished the step that `began` earlier.
    fn leave_out(&mut self, unfinished: MasterSet, began: Instant) {
        self.too_slow = self.too_slow.union(unfinished);
        for master in unfinished.iter() {
            let after = began.elapsed();
            self.faults.insert(master, Fault::TimedOut { after });
        }
    }

    /// The masters that have not failed during this listing.
    fn working_masters(&self) -> MasterSet {
        self.masters
            .select(|master| !self.faults.contains_key(&master))
    }

    /// Fails if so many masters have failed that no quorum is left.
    fn require_quorum(&self) -> Result<(), AdminError> {
        let quorum = self.masters.settings.quorum;
        if !quorum.is_blocked_by(self.faults.len()) {
            return Ok(());
        }
        let reports = self.masters.all.iter().enumerate().map(|(index, master)| {
            let fault = self.faults.get(&index);
            MasterReport {
                address: master.address().clone(),
                vote: Some(fault.map_or(Vote::Yes, |_| Vote::Absent)),
                latency: None,
                fault: fault.cloned(),
            }
        });
        let needed = quorum.needed();
        let report = RoundReport::new(reports.collect());
        Err(AdminError::no_quorum(needed, report))
    }
}

/// The query with which a listing reads `keys`.
pub(super) fn admin_query(keys: &[Arc<[u8]>], all_members: bool) -> Query<'_> {
    Query {
        all_members,
        ..Query::new(keys, SINGLE_TRY_TIMEOUT)
    }
}

/// A master that has missed the result of a run still has the marker without it. Both values are one
/// run, so only the one with the result is listed.
fn remove_outdated_markers(holders: &mut Vec<HolderInfo>) {
    let finished = holders.iter().filter(|holder| holder.run_result.is_some());
    let outdated = Vec::from_iter(finished.map(|holder| with_result(&holder.token, None)));
    holders.retain(|holder| !outdated.contains(&holder.token));
}

/// The key of the queue for this holder's lock. All permits of a semaphore share one queue.
fn queue_key(holder: &HolderInfo) -> Arc<[u8]> {
    match permits::parse_key(&holder.key) {
        Some((semaphore, _)) => key::queue(&semaphore).into(),
        None => key::queue(&holder.key).into(),
    }
}

/// Counts the processes that wait for a lock or semaphore.
///
/// A lock's queue may also contain the holder's process, which leaves only when it releases the
/// lock. So holders are not counted. A semaphore's queue is different: a process leaves as soon as
/// none of its tasks waits. So a process in that queue counts as a waiter even if it holds a
/// permit.
fn count_waiters(holders: &[HolderInfo], queues: &ChannelsByQueue) -> usize {
    let keys: BTreeSet<_> = holders.iter().map(queue_key).collect();
    let channels = keys.iter().filter_map(|key| queues.get(key)).flatten();
    let mut processes: BTreeSet<&str> = channels
        .filter_map(|channel| ClientName::of_channel(channel))
        .collect();
    let values = holders
        .iter()
        .filter(|holder| holder.permit.is_none())
        .filter_map(|holder| Value::parse(&holder.token));
    for client_name in values.filter_map(|value| value.client_name) {
        processes.remove(client_name);
    }
    processes.len()
}
