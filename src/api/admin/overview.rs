//! A listing that stays short beside many markers. It serves the `redquorum` command, and is not
//! part of the stable API.

use super::LockInfo;
use crate::format::marker;

/// Whether this is the name of a run's marker.
pub fn is_marker(resource: &[u8]) -> bool {
    marker::job_of(resource).is_some()
}

/// What a listing does with the markers of runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Markers {
    /// Lists each as a lock.
    Listed,
    /// Counts those that any master has committed. A half-written marker is listed, and so is a
    /// lock that only has a marker's name. A marker costs one read, like any key under the prefix.
    Counted,
    /// Counts every key that has a marker's name, whatever it holds, and reads none of them.
    CountedByName,
}

/// The locks, and the markers that were counted instead of listed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Overview {
    /// Sorted by name.
    pub locks: Vec<LockInfo>,
    /// Sorted by name.
    pub jobs: Vec<JobMarkers>,
}

/// How many markers a job has.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobMarkers {
    /// The name of the job's lock. It comes from the masters: escape it before you print it.
    pub job: Vec<u8>,
    /// A marker counts once, however many masters have it.
    pub count: usize,
}

/// How far a listing has come. It is reported every few hundred keys, and never for a listing that
/// has fewer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The first pass.
    Scanning {
        /// About how many keys the masters have looked at, all together.
        keys: usize,
    },
    /// The second pass.
    Reading {
        /// The keys that were read.
        done: usize,
        /// The keys that the first pass found.
        total: usize,
    },
}

impl JobMarkers {
    /// Counts how often each job occurs.
    pub(super) fn count(mut jobs: Vec<&[u8]>) -> Vec<Self> {
        jobs.sort_unstable();
        let counts = jobs.chunk_by(PartialEq::eq).map(|same| Self {
            job: same[0].into(),
            count: same.len(),
        });
        counts.collect()
    }
}
