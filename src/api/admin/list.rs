//! Lists locks in two passes. The first scans each master for names. The second reads those names on all masters
//! at the same time, so that the masters agree about a lock that changes hands often.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::runtime::Handle;

use super::value::Value;
use super::{AdminError, HolderInfo, LockInfo, LockKind};
use crate::api::permit::MOST as MOST_PERMITS;
use crate::api::redlock::Redlock;
use crate::coordinator::Masters;
use crate::core::{Vote, helper_key};
use crate::master::survey::{Entry, Survey};
use crate::master::{Fault, Master, permits};
use crate::report::{MasterReport, RoundReport};

/// Keys per command in the second pass.
const BATCH: usize = 512;

impl Redlock {
    /// Lists the locks whose names start with `prefix`, sorted by name; `""` lists all.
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
        let mut reader = Reader::new(self);
        let mut keys = reader.scan().await?;
        keys.retain(|key| {
            let (name, prefix) = (reader.name(key), prefix.as_ref());
            as_permit(name)
                .map_or(name, |(name, _)| name)
                .starts_with(prefix)
        });
        reader.locks(&Vec::from_iter(keys)).await
    }

    /// Like [`list`](Self::list) for one exact name, and without `SCAN`. The result is empty if the name is free.
    /// It has two entries if a lock and a semaphore have the same name.
    ///
    /// # Errors
    ///
    /// As for [`list`](Self::list), and so are panics and cancel safety.
    pub async fn find(&self, resource: impl AsRef<[u8]>) -> Result<Vec<LockInfo>, AdminError> {
        let resource = resource.as_ref();
        let permits = (0..MOST_PERMITS).map(|number| permit_name(resource, number));
        let prefix = &self.coordinator.settings.key_prefix[..];
        let names = permits.chain([resource.to_vec()]);
        let keys: Vec<_> = names.map(|name| [prefix, &name].concat()).collect();
        Reader::new(self).locks(&keys).await
    }
}

/// Reads from the masters. One that fails is not asked again.
struct Reader {
    masters: Arc<Masters>,
    faults: Vec<Option<Fault>>,
}

/// For each key and each of its tokens, the time left on every master that has it. The flag marks a sorted set.
type Copies = BTreeMap<Vec<u8>, BTreeMap<(String, bool), Vec<Duration>>>;

impl Reader {
    fn new(redlock: &Redlock) -> Self {
        let masters = redlock.coordinator.masters(&Handle::current());
        let faults = vec![None; masters.all.len()];
        Self { masters, faults }
    }

    fn name<'a>(&self, key: &'a [u8]) -> &'a [u8] {
        let prefix = &self.masters.settings.key_prefix[..];
        key.strip_prefix(prefix).unwrap_or(key)
    }

    /// The keys that hold a token on any master.
    async fn scan(&mut self) -> Result<BTreeSet<Vec<u8>>, AdminError> {
        let prefix = &self.masters.settings.key_prefix;
        let scans = self
            .masters
            .all
            .iter()
            .map(|master| scan(&**master, prefix));
        let scans = join_all(scans).await;
        Ok(self.require_quorum(scans)?.into_iter().flatten().collect())
    }

    async fn locks(&mut self, keys: &[Vec<u8>]) -> Result<Vec<LockInfo>, AdminError> {
        let mut holders: BTreeMap<_, Vec<HolderInfo>> = BTreeMap::new();
        for (key, tokens) in self.read(keys).await? {
            let name = self.name(&key);
            for ((token, is_set), times) in tokens {
                let (name, kind, permit) = match (is_set, as_permit(name)) {
                    (true, _) => (name, LockKind::Shared, None),
                    (false, Some((name, number))) => (name, LockKind::Permits, Some(number)),
                    (false, None) => (name, LockKind::Exclusive, None),
                };
                if let Some(holder) = self.holder(&key, permit, token, times) {
                    holders
                        .entry((name.to_vec(), kind))
                        .or_default()
                        .push(holder);
                }
            }
        }
        let queues: BTreeSet<_> = holders.values().flatten().map(queue_key).collect();
        let queues = self.read(&Vec::from_iter(queues)).await?;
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

    /// The holder with this token, if it can have a quorum. Masters that did not answer may have the token too.
    fn holder(
        &self,
        key: &[u8],
        permit: Option<usize>,
        token: String,
        mut times: Vec<Duration>,
    ) -> Option<HolderInfo> {
        let value = Value::parse(&token)?;
        let needed = self.masters.settings.quorum.needed();
        let unknown = self.faults.iter().flatten().count();
        // A session id, say, is on one server. The same UUID on independent masters is a lock.
        if times.len() + unknown < needed || value.is_ambiguous() && times.len() < 2 {
            return None;
        }
        times.sort_unstable();
        Some(HolderInfo {
            owner: value.owner.map(str::to_owned),
            state: value.state,
            remaining: times[times.len().saturating_sub(needed)],
            key: key.into(),
            permit,
            token,
        })
    }

    async fn read(&mut self, keys: &[Vec<u8>]) -> Result<Copies, AdminError> {
        let mut copies = Copies::new();
        for batch in keys.chunks(BATCH) {
            let masters = self.masters.all.iter().zip(&self.faults);
            let pages = masters.map(|(master, fault)| match fault {
                Some(fault) => Box::pin(std::future::ready(Err(fault.clone()))),
                None => master.survey(Survey::Keys(batch)),
            });
            let pages = join_all(pages).await;
            let pages = self.require_quorum(pages)?.into_iter();
            for entry in pages.flat_map(|page| page.entries) {
                let tokens = copies.entry(entry.key).or_default();
                for share in entry.shares {
                    let times = tokens.entry((share.token, entry.is_set)).or_default();
                    times.push(share.remaining);
                }
            }
        }
        Ok(copies)
    }

    /// Records the faults among the masters' results, and returns the answers.
    fn require_quorum<T>(&mut self, results: Vec<Result<T, Fault>>) -> Result<Vec<T>, AdminError> {
        self.faults = results
            .iter()
            .map(|result| result.as_ref().err().cloned())
            .collect();
        let answers: Vec<T> = results.into_iter().flatten().collect();
        let needed = self.masters.settings.quorum.needed();
        if answers.len() >= needed {
            return Ok(answers);
        }
        let masters = self.masters.all.iter().zip(&self.faults);
        let reports = masters.map(|(master, fault)| MasterReport {
            address: master.address().clone(),
            vote: Some(fault.as_ref().map_or(Vote::Yes, |_| Vote::Absent)),
            latency: None,
            fault: fault.clone(),
        });
        let report = RoundReport::new(reports.collect());
        Err(AdminError { needed, report })
    }
}

async fn scan(master: &dyn Master, prefix: &[u8]) -> Result<Vec<Vec<u8>>, Fault> {
    let has_token = |entry: &Entry| {
        entry
            .shares
            .iter()
            .any(|share| Value::parse(&share.token).is_some())
    };
    let (mut keys, mut cursor) = (Vec::new(), 0);
    loop {
        let page = master.survey(Survey::Scan { prefix, cursor }).await?;
        keys.extend(
            page.entries
                .into_iter()
                .filter(has_token)
                .map(|entry| entry.key),
        );
        cursor = page.cursor;
        if cursor == 0 {
            return Ok(keys);
        }
    }
}

fn queue_key(holder: &HolderInfo) -> Vec<u8> {
    match permits::of(&holder.key) {
        Some((semaphore, _)) => helper_key(&semaphore, "queue"),
        None => helper_key(&holder.key, "queue"),
    }
}

/// A process stays in the queue of a lock until it releases, so holders other than those of permits are subtracted.
fn count_waiters(holders: &[HolderInfo], queues: &Copies) -> usize {
    let keys: BTreeSet<_> = holders.iter().map(queue_key).collect();
    let members = keys.iter().filter_map(|key| queues.get(key)).flatten();
    let processes = members.filter_map(|((member, _), _)| member.strip_prefix("redquorum:"));
    let mut processes: BTreeSet<&str> = processes.collect();
    let values = holders
        .iter()
        .filter(|holder| holder.permit.is_none())
        .filter_map(|holder| Value::parse(&holder.token));
    for process in values.filter_map(|value| value.process) {
        processes.remove(process);
    }
    processes.len()
}

fn permit_name(semaphore: &[u8], number: usize) -> Vec<u8> {
    helper_key(semaphore, &format!("permit:{number}"))
}

/// The inverse of [`permit_name`].
fn as_permit(name: &[u8]) -> Option<(&[u8], usize)> {
    let (rest, digits) = name.split_at(name.iter().rposition(|byte| *byte == b':')? + 1);
    let number = str::from_utf8(digits).ok()?.parse().ok()?;
    let tagged = rest.strip_suffix(b":permit:")?;
    let bare = tagged
        .strip_prefix(b"{")
        .and_then(|rest| rest.strip_suffix(b"}"));
    let mut semaphores = bare.into_iter().chain([tagged]);
    let semaphore = semaphores.find(|semaphore| permit_name(semaphore, number) == name)?;
    (number < MOST_PERMITS).then_some((semaphore, number))
}
