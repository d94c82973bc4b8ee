//! The last success and the last failure of a job.

use std::time::Duration;

use super::{LockInfo, Origin};
use crate::format::failure;
use crate::format::origin::RunResult;
use crate::round::read::View;

/// How a job's runs have ended, as far as the masters remember; see
/// [`Redlock::last_runs`](crate::Redlock::last_runs).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LastRuns {
    /// Of the runs that have succeeded, the one that began last.
    pub success: Option<RunInfo>,
    /// Of the runs that have failed, the one that began last. It may have succeeded since.
    pub failure: Option<RunInfo>,
}

/// A run of a job that has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RunInfo {
    /// The name of the run's [marker](crate::Redlock::markers), which contains the run's name or
    /// period. Escape it before printing.
    pub marker: Vec<u8>,
    /// The [label](crate::Builder::owner) of the process that ran it. Escape it before printing.
    pub owner: String,
    /// Which process ran it, and when it began.
    pub origin: Origin,
    /// How often a run with this name or period has ended so. Only the failures of an
    /// [`until_success`](crate::Once::until_success) job can number more than one.
    pub count: u64,
    /// For how much longer the masters remember it.
    pub remaining: Duration,
}

impl LastRuns {
    /// `failures` are the runs that have a record of their failures.
    pub(super) fn new(markers: &[LockInfo], failures: Vec<RunInfo>) -> Self {
        let ended = |result| {
            let runs = markers.iter();
            runs.filter_map(move |marker| RunInfo::of_marker(marker, result))
        };
        let began = |run: &RunInfo| run.origin.since;
        Self {
            success: ended(RunResult::Succeeded).max_by_key(began),
            failure: ended(RunResult::Failed).chain(failures).max_by_key(began),
        }
    }
}

impl RunInfo {
    fn of_marker(marker: &LockInfo, result: RunResult) -> Option<Self> {
        let holders = marker.holders.iter();
        let holder = holders
            .filter(|holder| holder.run_result == Some(result))
            .max_by_key(|holder| holder.origin.as_ref().map(|origin| origin.since))?;
        Some(Self {
            marker: marker.resource.clone(),
            owner: holder.owner.clone()?,
            origin: holder.origin.clone()?,
            count: 1,
            remaining: holder.remaining,
        })
    }

    /// Reads the record of a run's failures. A master may have missed some failures, so this takes
    /// the latest failure and the highest count that any master has.
    pub(super) fn of_failures(marker: &[u8], record: &View<'_>) -> Option<Self> {
        let on_masters = record.tokens.iter().filter_map(|copies| {
            let (value, count) = failure::parse(copies.token)?;
            Some(Self {
                marker: marker.to_vec(),
                owner: value.owner?.to_owned(),
                origin: Origin::new(value.origin?),
                count,
                remaining: copies.longest(),
            })
        });
        let count = on_masters.clone().map(|run| run.count).max()?;
        let latest = on_masters.max_by_key(|run| run.origin.since)?;
        Some(Self { count, ..latest })
    }
}
