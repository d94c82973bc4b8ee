//! The methods of `Redlock` that list locks.

use tokio::runtime::Handle;

use super::grace::Grace;
use super::overview::{Markers, Overview, Progress};
use super::reader::LockLister;
use super::scan::Search;
use super::{AdminError, HolderInfo, LastRuns, LockInfo};
use crate::api::execute::LONGEST_KEY;
use crate::api::redlock::Redlock;
use crate::error::InvalidRequest;
use crate::error::report::RoundReport;
use crate::format::value::Value;
use crate::format::{key, marker, permits};

impl Redlock {
    /// Lists the locks whose names start with `prefix`, sorted by name; `""` lists all. A permit is
    /// listed if its semaphore's name starts with `prefix`. A [marker](Self::markers), which
    /// records one run of a job, is listed if the job's name does.
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock) -> Result<(), redquorum::AdminError> {
    /// for lock in redlock.list("export:").await? {
    ///     let name = lock.resource.escape_ascii();
    ///     println!("{name}: {} holding, {} waiting", lock.holders.len(), lock.waiters);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The call runs `SCAN` under the [key prefix](crate::Builder::key_prefix) on each master, so
    /// it needs the permission `+scan`, and takes longer on a larger database. Only keys that
    /// expire and hold a token of this library are shown. For a lock of another library, use
    /// [`inspect`](Self::inspect).
    ///
    /// The result is meant for people to read, and is not a snapshot: a lock that changes hands
    /// during the call may be missing.
    ///
    /// # Time
    ///
    /// These times are from the repository's benchmark `listing`, on the [manual's
    /// machine](crate::guide::benchmarks):
    ///
    /// | 100 locks without a key prefix, beside | `list` | longest command in `SLOWLOG` |
    /// |---|---|---|
    /// | 100 000 keys | 1.7 s | 3.4 ms |
    /// | a million keys | 19 s | 3.7 ms |
    /// | 500 values of 1 MB | 16 ms | 1.5 ms |
    /// | a set and a sorted set of 300 000 members | 5 ms | 1.9 ms |
    ///
    /// Keys outside the key prefix are not read, and take only 0.07 times as long.
    ///
    /// Once a quorum has finished, the other masters get one more second, and half of the time that
    /// the quorum took. A master that needs longer is left out, as if it were down. That hides no
    /// held lock, but it can hide a marker that no other master has.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if no quorum answers. A master has two seconds for each command. The call
    /// fails at once if its argument has more than 8 KiB with the key prefix, because no lock does.
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime, or if the runtime's timer or I/O is not enabled.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing.
    pub async fn list(&self, prefix: impl AsRef<[u8]>) -> Result<Vec<LockInfo>, AdminError> {
        let overview = self.overview(prefix.as_ref(), Markers::Listed, |_| {});
        Ok(overview.await?.locks)
    }

    /// For the `redquorum` command: like `list`, but reports its progress to `on_progress`, which
    /// must not block. It can also count markers instead of listing them.
    #[doc(hidden)]
    pub async fn overview(
        &self,
        prefix: impl AsRef<[u8]>,
        markers: Markers,
        on_progress: impl Fn(Progress) + Sync,
    ) -> Result<Overview, AdminError> {
        let prefix = prefix.as_ref();
        self.check_name(prefix)?;
        let has_prefix = |name: &[u8]| match key::semaphore_of(name) {
            Some((semaphore, _)) => semaphore.starts_with(prefix),
            None => {
                name.starts_with(prefix)
                    || marker::job_of(name).is_some_and(|job| job.starts_with(prefix))
            }
        };
        let masters = self.coordinator.masters(&Handle::current());
        let search = Search {
            name_prefix: &[],
            filter: &has_prefix,
            markers,
            reads_failures: false,
        };
        let mut lister = LockLister::new(&masters, Grace::short()).with_progress(&on_progress);
        lister.list(search).await
    }

    /// Lists the *markers* of this job: the keys with which [`once`](crate::Request::once) and
    /// `once_every` record a run. There is one marker for each run that the masters still remember.
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock) -> Result<(), redquorum::AdminError> {
    /// for marker in redlock.markers("invoices").await? {
    ///     println!("{}", marker.resource.escape_ascii());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// As for [`list`](Self::list), which also describes permissions, panics and cancel safety.
    pub async fn markers(&self, job: impl AsRef<[u8]>) -> Result<Vec<LockInfo>, AdminError> {
        let (markers, _) = self.markers_with_progress(job.as_ref(), |_| {}).await?;
        Ok(markers.locks)
    }

    /// Returns the last success and the last failure of this job, among the runs that the masters
    /// [still remember](crate::guide::jobs#how-long-the-masters-remember).
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock) -> Result<(), redquorum::AdminError> {
    /// if let Some(run) = redlock.last_runs("invoices").await?.failure {
    ///     println!("{} failures, the last on {}", run.count, run.origin.host);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// A failed run of an [`until_success`](crate::Once::until_success) job has no marker, but a
    /// small record that lasts as long. It also counts a section that has panicked, was dropped or
    /// has lost its lock. The record is only a report: a full cache can evict it, and a process
    /// that is killed or can't reach the masters leaves none.
    ///
    /// # Errors
    ///
    /// As for [`list`](Self::list), which also describes permissions, panics and cancel safety.
    pub async fn last_runs(&self, job: impl AsRef<[u8]>) -> Result<LastRuns, AdminError> {
        let (_, last_runs) = self.markers_with_progress(job.as_ref(), |_| {}).await?;
        Ok(last_runs)
    }

    /// For the `redquorum` command: `markers` and `last_runs` from one scan, with its progress and
    /// the missing masters. `on_progress` must not block.
    #[doc(hidden)]
    pub async fn markers_with_progress(
        &self,
        job: &[u8],
        on_progress: impl Fn(Progress) + Sync,
    ) -> Result<(Overview, LastRuns), AdminError> {
        self.check_name(job)?;
        let name_prefix = marker::common_prefix(job);
        // The prefix alone is not enough, because another job's markers may start with
        // `name_prefix` too. So also check which job each marker belongs to.
        let is_marker_of_job = |name: &[u8]| {
            marker::job_of(name).is_some_and(|job| marker::common_prefix(job) == name_prefix)
        };
        let masters = self.coordinator.masters(&Handle::current());
        let search = Search {
            name_prefix: &name_prefix,
            filter: &is_marker_of_job,
            markers: Markers::Listed,
            reads_failures: true,
        };
        let mut lister = LockLister::new(&masters, Grace::short()).with_progress(&on_progress);
        let markers = lister.list(search).await?;
        let last_runs = LastRuns::new(&markers.locks, lister.failures);
        Ok((markers, last_runs))
    }

    /// Like [`list`](Self::list) for one exact name, and without `SCAN`. The result is empty if the
    /// name is free. The result has two entries if a lock and a semaphore have the same name.
    /// Unlike `list`, the call waits for every master that answers.
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock) -> Result<(), redquorum::AdminError> {
    /// for lock in redlock.find("export:7").await? {
    ///     println!("{}, {} waiting", lock.kind, lock.waiters);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// As for [`list`](Self::list), which also describes panics and cancel safety.
    pub async fn find(&self, resource: impl AsRef<[u8]>) -> Result<Vec<LockInfo>, AdminError> {
        let resource = resource.as_ref();
        self.check_name(resource)?;
        let semaphore = permits::semaphore(resource);
        // The size of a semaphore is stored nowhere, so read every permit that could exist.
        let names =
            (0..permits::MAX_PERMITS).map(|number| permits::permit(&semaphore, number as u16));
        let keys: Vec<_> = names
            .chain([resource.into()])
            .map(|name| self.coordinator.key(&name))
            .collect();
        let masters = self.coordinator.masters(&Handle::current());
        let mut lister = LockLister::new(&masters, Grace::unlimited());
        lister.fetch_locks(&keys).await
    }

    /// Like `find`, but reads only the lock's key, and skips the 1 024 keys that a semaphore may
    /// have. The `redquorum` command uses this to poll a lock.
    #[doc(hidden)]
    pub async fn find_without_permits(&self, resource: &[u8]) -> Result<Vec<LockInfo>, AdminError> {
        self.check_name(resource)?;
        let masters = self.coordinator.masters(&Handle::current());
        let key = self.coordinator.key(&resource.into());
        let mut lister = LockLister::new(&masters, Grace::unlimited());
        lister.fetch_locks(&[key]).await
    }

    /// Refuses a name that is too long for a lock. `find` would send it to each master over a
    /// thousand times. The `redquorum` command calls this before it prints anything.
    #[doc(hidden)]
    pub fn check_name(&self, name: &[u8]) -> Result<(), AdminError> {
        let settings = &self.coordinator.settings;
        let length = settings.key_prefix.len() + name.len();
        if length <= LONGEST_KEY {
            return Ok(());
        }
        let longest = LONGEST_KEY;
        Err(AdminError {
            needed: settings.quorum.needed(),
            report: RoundReport::new(Vec::new()),
            invalid: Some(Box::new(InvalidRequest::KeyTooLong { length, longest })),
        })
    }

    /// For the `redquorum` command: whether the holder is this `Redlock` itself. Each runtime's
    /// connections have a name, which is part of their tokens. Only a token with the name that the
    /// current runtime uses is recognised.
    #[doc(hidden)]
    pub fn is_own(&self, holder: &HolderInfo) -> bool {
        let own_name = self.coordinator.masters(&Handle::current()).name;
        let writer = Value::parse(&holder.token).and_then(|value| value.client_name);
        writer == Some(&own_name.to_string())
    }
}
