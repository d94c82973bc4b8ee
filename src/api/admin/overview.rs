//! A listing that counts the markers of jobs instead of listing each marker. A *marker* is the key
//! that records one run of a job. This module serves the `redquorum` command, and is not part of
//! the stable API.

use std::sync::Arc;
use std::time::Duration;

use super::LockInfo;
use crate::format::marker;
use crate::master::Fault;

/// Whether `resource` is named like a *marker*, the key that records one run of a job.
pub fn is_marker(resource: &[u8]) -> bool {
    marker::job_of(resource).is_some()
}

/// What a listing does with *markers*, the keys that each record one run of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Markers {
    /// Lists each marker as a lock.
    Listed,
    /// Counts the *committed* markers, which are the final records of runs. Each key that is named
    /// like a marker is read once on each master, like any other key that the scan finds. The key
    /// is counted if any master has it as a committed marker. Otherwise it is listed as a lock: it
    /// is a marker that is not committed yet, or an ordinary lock.
    Counted,
    /// Counts every key that has a marker's name, without reading the key's value.
    CountedByName,
}

/// The locks, and the markers that were counted instead of listed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Overview {
    /// The listed locks, sorted by name.
    pub locks: Vec<LockInfo>,
    /// The number of markers of each job, sorted by the job's name.
    pub jobs: Vec<JobMarkers>,
    /// The masters that did not answer the whole listing.
    pub missing: Vec<MissingMaster>,
    /// How much of the listing's time was spent after a quorum had answered.
    pub waited_for_minority: Duration,
}

/// A master that a listing has left out.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MissingMaster {
    /// The master's address, without credentials.
    pub address: Arc<str>,
    /// Why the master has failed. `None` if it was only too far behind the quorum.
    pub fault: Option<Fault>,
}

/// How many markers a job has.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobMarkers {
    /// The name of the job's lock. The name comes from the masters, so escape it before printing.
    pub job: Vec<u8>,
    /// The number of markers. A marker counts once, however many masters store it.
    pub count: usize,
}

/// The progress of a listing. Progress is reported every few hundred keys, so a smaller listing
/// reports none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The first pass, which scans each master for keys.
    Scanning {
        /// About how many keys the masters have looked at, all together.
        keys: usize,
    },
    /// The second pass, which reads the keys on all masters.
    Reading {
        /// The number of keys that were read so far.
        done: usize,
        /// The number of keys to read: those that the first pass found, without the markers that
        /// are only counted.
        total: usize,
    },
}

impl JobMarkers {
    /// Counts the markers of each job. `jobs` has one entry for each marker: the name of its job.
    pub(super) fn count(mut jobs: Vec<&[u8]>) -> Vec<Self> {
        jobs.sort_unstable();
        let counts = jobs.chunk_by(PartialEq::eq).map(|same| Self {
            job: same[0].into(),
            count: same.len(),
        });
        counts.collect()
    }
}
