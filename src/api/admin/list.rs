//! Lists locks in two passes. The first scans each master for names. The second reads those names on all masters
//! at the same time, so that the masters agree about a lock that changes hands often.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::join_all;
use tokio::runtime::Handle;

use super::{AdminError, HolderInfo, HolderState, LockInfo, LockKind};
use crate::api::redlock::Redlock;
use crate::coordinator::Masters;
use crate::core::{MasterSet, Vote, is_helper_key};
use crate::format::token::ProcessName;
use crate::format::value::{State, Value};
use crate::format::{key, permits};
use crate::master::read::{Content, Query};
use crate::master::{Fault, Master};
use crate::report::{MasterReport, RoundReport};
use crate::round::read::{Copies, Reading, Verdict, View};
use crate::timing::PAGE_TIMEOUT;

/// Keys that are read at a time in the second pass.
const BATCH: usize = 512;

impl Redlock {
    /// Lists the locks whose names start with `prefix`, sorted by name; `""` lists all. Permits and the
    /// [markers](Self::markers) of jobs match by the name of their semaphore or job.
    ///
    /// It runs `SCAN` under the [key prefix](crate::Builder::key_prefix) on each master, so it needs the
    /// permission `+scan`, and its time grows with the size of the database. Only keys that expire and hold a
    /// token of this library are shown. For a lock of another library, use [`inspect`](Self::inspect).
    ///
    /// The result is for people, and is no snapshot: a lock that changes hands during the call may be missing.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if no quorum answers. A master has two seconds for each command.
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime, or in one without its timer and I/O.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing.
    pub async fn list(&self, prefix: impl AsRef<[u8]>) -> Result<Vec<LockInfo>, AdminError> {
        let prefix = prefix.as_ref();
        let matches = |name: &[u8]| match key::semaphore_of(name) {
            Some((semaphore, _)) => semaphore.starts_with(prefix),
            None => {
                name.starts_with(prefix)
                    || key::job_of(name).is_some_and(|job| job.starts_with(prefix))
            }
        };
        let masters = self.coordinator.masters(&Handle::current());
        Reader::new(&masters).list(&[], &matches).await
    }

    /// The markers that [`once`](crate::Request::once) and `once_every` have left for this job: one for each run that is remembered.
    ///
    /// # Errors
    ///
    /// As for [`list`](Self::list), which also describes permissions, panics and cancel safety.
    pub async fn markers(&self, job: impl AsRef<[u8]>) -> Result<Vec<LockInfo>, AdminError> {
        let stem = key::marker_stem(job.as_ref());
        // Another job's name may start with the stem too.
        let is_own =
            |name: &[u8]| key::job_of(name).is_some_and(|job| key::marker_stem(job) == stem);
        let masters = self.coordinator.masters(&Handle::current());
        Reader::new(&masters).list(&stem, &is_own).await
    }

    /// Like [`list`](Self::list) for one exact name, and without `SCAN`. The result is empty if the name is free.
    /// It has two entries if a lock and a semaphore have the same name.
    ///
    /// # Errors
    ///
    /// As for [`list`](Self::list), which also describes panics and cancel safety.
    pub async fn find(&self, resource: impl AsRef<[u8]>) -> Result<Vec<LockInfo>, AdminError> {
        let resource = resource.as_ref();
        let semaphore = permits::semaphore(resource);
        let names = (0..permits::MOST).map(|number| permits::permit(&semaphore, number as u16));
        let keys: Vec<_> = names
            .chain([resource.into()])
            .map(|name| self.coordinator.key(&name))
            .collect();
        let masters = self.coordinator.masters(&Handle::current());
        Reader::new(&masters).locks(&keys).await
    }

    /// For the polls of the `redquorum` command: like `find`, but reads one key, and none of the 1 024 that a semaphore may have.
    #[doc(hidden)]
    pub async fn find_without_permits(&self, resource: &[u8]) -> Result<Vec<LockInfo>, AdminError> {
        let masters = self.coordinator.masters(&Handle::current());
        let key = self.coordinator.key(&resource.into());
        Reader::new(&masters).locks(&[key]).await
    }
}

type Filter<'a> = &'a (dyn Fn(&[u8]) -> bool + Sync);

/// The processes in each queue, on any master.
type Queues = BTreeMap<Arc<[u8]>, BTreeSet<String>>;

/// Reads from the masters. A master that fails is not asked again.
struct Reader<'a> {
    masters: &'a Masters,
    faults: BTreeMap<usize, Fault>,
}

impl<'a> Reader<'a> {
    fn new(masters: &'a Masters) -> Self {
        Self {
            masters,
            faults: BTreeMap::new(),
        }
    }

    fn name<'k>(&self, key: &'k [u8]) -> &'k [u8] {
        let prefix = &self.masters.settings.key_prefix[..];
        key.strip_prefix(prefix).unwrap_or(key)
    }

    /// The locks whose names start with `stem` and pass the filter.
    async fn list(&mut self, stem: &[u8], filter: Filter<'_>) -> Result<Vec<LockInfo>, AdminError> {
        let scans = self
            .masters
            .all
            .iter()
            .map(|master| self.scan(&**master, stem, filter));
        let scans = join_all(scans).await;
        let mut keys = BTreeSet::new();
        for (master, scan) in scans.into_iter().enumerate() {
            match scan {
                Ok(found) => keys.extend(found),
                Err(fault) => drop(self.faults.insert(master, fault)),
            }
        }
        self.require_quorum()?;
        self.locks(&Vec::from_iter(keys)).await
    }

    /// The keys that hold a token on this master. Names are filtered before any value is read.
    async fn scan(
        &self,
        master: &dyn Master,
        stem: &[u8],
        filter: Filter<'_>,
    ) -> Result<Vec<Arc<[u8]>>, Fault> {
        let prefix = [&self.masters.settings.key_prefix, stem].concat();
        let (mut keys, mut cursor) = (Vec::new(), 0);
        loop {
            let mut page = master.scan(&prefix, cursor).await?;
            page.keys
                .retain(|key| !is_helper_key(key) && filter(self.name(key)));
            let contents = master.read(query(&page.keys, false)).await?;
            let found = page.keys.into_iter().zip(contents);
            keys.extend(found.filter_map(|(key, content)| match content {
                Content::Exclusive(share) => Value::parse(&share.token).map(|_| key),
                Content::Shared(_) => Some(key),
                Content::Free | Content::Data | Content::Queue(_) => None,
            }));
            cursor = page.cursor;
            if cursor == 0 {
                return Ok(keys);
            }
        }
    }

    async fn locks(&mut self, keys: &[Arc<[u8]>]) -> Result<Vec<LockInfo>, AdminError> {
        let mut holders: BTreeMap<_, Vec<HolderInfo>> = BTreeMap::new();
        for batch in keys.chunks(BATCH) {
            let reading = self.read(batch).await?;
            for (key, view) in batch.iter().zip(reading.views()) {
                let name = self.name(key);
                for copies in &view.tokens {
                    let (name, kind, permit) = match (copies.is_shared, key::semaphore_of(name)) {
                        (true, _) => (name, LockKind::Shared, None),
                        (false, Some((name, number))) => (name, LockKind::Permits, Some(number)),
                        (false, None) => (name, LockKind::Exclusive, None),
                    };
                    if let Some(holder) = self.holder(key, permit, &view, copies) {
                        holders
                            .entry((name.to_vec(), kind))
                            .or_default()
                            .push(holder);
                    }
                }
            }
        }
        let queues: BTreeSet<_> = holders.values().flatten().map(queue_key).collect();
        let queues = self.queues(&Vec::from_iter(queues)).await?;
        let locks = holders.into_iter().map(|((resource, kind), mut holders)| {
            holders.sort_by_key(|holder| holder.permit);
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

    /// The holder with this token, if the token may be on a quorum or keeps others from getting one.
    fn holder(
        &self,
        key: &Arc<[u8]>,
        permit: Option<usize>,
        view: &View<'_>,
        copies: &Copies<'_>,
    ) -> Option<HolderInfo> {
        // A bare UUID on one server may be application data, such as a session id. The same UUID on independent masters is a lock.
        let value = Value::parse(copies.token)
            .filter(|value| !value.is_ambiguous() || copies.count() > 1)?;
        // Masters that did not answer may have the token too. One copy of a committed marker counts (S25).
        let counts = copies.has_quorum(self.faults.len())
            || value.state == State::MinHold && key::job_of(self.name(key)).is_some();
        let state = match (counts, value.state) {
            (true, State::Held) => HolderState::Held,
            (true, State::MinHold) => HolderState::MinHold,
            (true, State::Detached) => HolderState::Detached,
            (false, _) if view.verdict() == Verdict::Unclear => HolderState::Leftover,
            (false, _) => return None,
        };
        Some(HolderInfo {
            owner: value.owner.map(str::to_owned),
            token: copies.token.to_owned(),
            remaining: copies.remaining(),
            key: key.clone(),
            permit,
            state,
        })
    }

    async fn queues(&mut self, keys: &[Arc<[u8]>]) -> Result<Queues, AdminError> {
        let mut queues = Queues::new();
        for batch in keys.chunks(BATCH) {
            // Permanent faults are ignored: if an ACL forbids the queues, they are empty.
            let mut reading = Reading::new(self.masters, self.working(), query(batch, true));
            reading.until(|_| false).await;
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

    async fn read<'k>(&mut self, keys: &'k [Arc<[u8]>]) -> Result<Reading<'k>, AdminError>
    where
        'a: 'k,
    {
        let mut reading = Reading::new(self.masters, self.working(), query(keys, true));
        reading.until(|_| false).await;
        self.faults.extend(reading.faults.drain(..));
        self.require_quorum().map(|()| reading)
    }

    fn working(&self) -> MasterSet {
        self.masters
            .select(|master| !self.faults.contains_key(&master))
    }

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
        let (needed, report) = (quorum.needed(), RoundReport::new(reports.collect()));
        Err(AdminError { needed, report })
    }
}

/// A query that masters in quarantine answer too.
fn query(keys: &[Arc<[u8]>], all_members: bool) -> Query<'_> {
    Query {
        keys,
        all_members,
        voting_on: None,
        timeout: PAGE_TIMEOUT,
    }
}

fn queue_key(holder: &HolderInfo) -> Arc<[u8]> {
    match permits::of(&holder.key) {
        Some((semaphore, _)) => key::queue(&semaphore).into(),
        None => key::queue(&holder.key).into(),
    }
}

/// Counts the processes in the queues. A process stays in a lock's queue until it releases, so holders are subtracted, except
/// those of permits.
fn count_waiters(holders: &[HolderInfo], queues: &Queues) -> usize {
    let keys: BTreeSet<_> = holders.iter().map(queue_key).collect();
    let channels = keys.iter().filter_map(|key| queues.get(key)).flatten();
    let mut processes: BTreeSet<&str> = channels
        .filter_map(|channel| ProcessName::of_channel(channel))
        .collect();
    let values = holders
        .iter()
        .filter(|holder| holder.permit.is_none())
        .filter_map(|holder| Value::parse(&holder.token));
    for process in values.filter_map(|value| value.process) {
        processes.remove(process);
    }
    processes.len()
}
