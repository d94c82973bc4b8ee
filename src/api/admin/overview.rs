//! A listing that counts the markers of jobs instead of listing each marker. A *marker* is the key
//! that records one run of a job. This module serves the `redquorum` command, and is not part of
//! the stable API.

use super::LockInfo;
use crate::format::marker;

/// Whether this is the name of a run's marker.
pub fn is_marker(resource: &[u8]) -> bool {
    marker::job_of(resource).is_some()
}

/// What a listing does with the markers of runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Markers {
    /// Lists each marker as a lock.
    Listed,
    /// Reads each key that is named like a marker, and counts it if any master has it as a
    /// *committed* marker, the final record of a run. Other keys with such a name are listed as
    /// locks: a marker that is not committed yet, or an ordinary lock. Counting a marker takes one
    /// read on each master, as for any other key that the scan finds.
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
}

/// How many markers a job has.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobMarkers {
    /// The name of the job's lock. The name comes from the masters, so escape it before printing.
    pub job: Vec<u8>,
    /// The number of markers. A marker counts once, however many masters have a copy.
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
        /// The number of keys that the first pass found.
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
