//! Each master's reply in a round, for errors and diagnostics.

use std::fmt;
use std::num::NonZeroU16;
use std::sync::Arc;
use std::time::Duration;

use crate::core::Vote;
use crate::master::Fault;
use crate::settings::LongTtl;

/// One master's reply in a [round](RoundReport), and the time that the reply took.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MasterReport {
    /// The master's address, without credentials.
    pub address: Arc<str>,
    /// The master's vote. `None` if the round was decided before the master answered.
    pub vote: Option<Vote>,
    /// The time from the start of the round to the master's answer, or to the timeout.
    pub latency: Option<Duration>,
    /// Why the master could not vote.
    pub fault: Option<Fault>,
}

impl fmt::Display for MasterReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.address)?;
        match (&self.fault, self.vote) {
            (Some(fault), _) => write!(f, "{fault}")?,
            (None, Some(Vote::Yes)) => f.write_str("yes")?,
            (None, Some(Vote::No)) => f.write_str("no")?,
            (None, Some(Vote::Absent)) => f.write_str("no vote")?,
            (None, None) => f.write_str("not answered yet")?,
        }
        match self.latency {
            Some(latency) => write!(f, " ({:.1} ms)", latency.as_secs_f64() * 1e3),
            None => Ok(()),
        }
    }
}

/// The replies of all masters in one *round*, in the configured order. A round sends one command to
/// all masters.
///
/// A yes means that the master did what it was asked. A no means that the key there did not have
/// the value that the operation needs; see [`Vote`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoundReport {
    masters: Box<[MasterReport]>,
    /// The masters refused because of a value that this library did not write.
    pub(crate) met_foreign_value: bool,
    /// The key that made a request fail with `NotALock` is a string without an expiry.
    pub(crate) met_key_without_expiry: bool,
    /// The holder's key is missing on a master, whose ledger has a copy of it.
    pub(crate) met_copy: bool,
    /// In how many seconds the holder's key expires, if the key was read.
    pub(crate) key_expires_in: Option<NonZeroU16>,
    /// The report may be stale: the masters did not answer the last attempt before the wait ended.
    pub(crate) is_outdated: bool,
    /// The votes were split, and the round did not wait for the slowest masters.
    pub(crate) is_cut_short: bool,
    /// A hash of the token of a refused attempt. It is short, so that `LockError` stays below the size
    /// at which clippy warns every caller.
    pub(crate) token_hash: u32,
    /// Why a lock was not held at its release. It is here because `ReleaseError::NotHeld` can't get
    /// another field.
    pub(crate) lease_end: Option<LeaseEnd>,
    /// The latest replies to the extensions of a lease that ran out.
    pub(crate) extensions: Option<Box<RoundReport>>,
    pub(crate) quarantine_note: Option<Box<QuarantineNote>>,
    /// The caller's tokio clock is paused, so its timeouts fired before real masters could answer.
    pub(crate) is_clock_paused: bool,
    /// `connect` has found so many masters misconfigured that the others make no quorum.
    pub(crate) is_misconfigured: bool,
}

/// Extra context for the message of an error that a quarantine has caused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum QuarantineNote {
    /// This master refuses all writes, so there will be no quorum after the quarantine either.
    WriteRefusal(Arc<str>, Fault),
    LongTtl(LongTtl),
    /// This master has kept running, but may have lost its data for this reason. A setting may have
    /// lengthened the quarantine too.
    DataLoss(Arc<str>, Arc<str>, Option<LongTtl>),
    /// `max_pause` is set, but the masters refuse the keys that it needs.
    PauseNotLimited,
    /// The masters hide their ids, so a new process would meet the same pause.
    Unidentified,
}

/// What ended a lease before its release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaseEnd {
    Expired,
    Gone,
    MaxHold,
    MissedHeartbeat,
}

impl RoundReport {
    pub(crate) fn new(masters: Vec<MasterReport>) -> Self {
        Self {
            masters: masters.into(),
            ..Self::default()
        }
    }

    pub(crate) fn with_lease_end(mut self, end: LeaseEnd) -> Self {
        self.lease_end = Some(end);
        self
    }

    /// The masters' reports.
    pub fn masters(&self) -> &[MasterReport] {
        &self.masters
    }

    /// Whether the masters refused because of a value that this library did not write: another
    /// library's lock, or an application's data. A [key prefix](crate::Builder::key_prefix) avoids
    /// collisions with data, but your locks and the other library's locks then no longer exclude
    /// each other.
    pub fn met_foreign_value(&self) -> bool {
        self.met_foreign_value
    }

    /// How many masters have this vote.
    pub fn count(&self, vote: Vote) -> usize {
        self.masters
            .iter()
            .filter(|master| master.vote == Some(vote))
            .count()
    }

    /// Whether a fair request made no attempt on a free lock, because earlier requests wait for it.
    /// Only then does a master have neither a vote nor a fault.
    pub(crate) fn is_free_for_others(&self) -> bool {
        let masters = self.masters.iter();
        let free =
            masters.filter(|master| master.vote == Some(Vote::Absent) && master.fault.is_none());
        2 * free.count() > self.masters.len()
    }

    /// How many masters have said yes or no.
    pub(crate) fn voters(&self) -> usize {
        self.count(Vote::Yes) + self.count(Vote::No)
    }

    /// Replaces the entries of masters that had a fault in an earlier round.
    pub(crate) fn with_faults_of(mut self, earlier: &Self) -> Self {
        for (master, earlier) in self.masters.iter_mut().zip(&earlier.masters) {
            if earlier.fault.is_some() {
                master.clone_from(earlier);
            }
        }
        self
    }

    /// Replaces a master's vote with a fault.
    pub(crate) fn set_fault(&mut self, master: usize, fault: Fault) {
        let master = &mut self.masters[master];
        master.vote = Some(Vote::Absent);
        master.fault = Some(fault);
    }

    /// A lower bound on the time until `needed` masters can vote, from the remaining quarantines
    /// (S13). It assumes that masters with other faults may recover at once.
    pub(crate) fn min_time_until_quorum(&self, needed: usize) -> Duration {
        let quarantines = self.masters.iter().filter_map(|master| match master.fault {
            Some(Fault::Quarantined { remaining }) => Some(remaining),
            _ => None,
        });
        let mut quarantines: Vec<Duration> = quarantines.collect();
        quarantines.sort_unstable();
        let others = self.masters.len() - quarantines.len();
        // This many quarantines must end first.
        let missing = needed.saturating_sub(others);
        quarantines.truncate(missing);
        quarantines.pop().unwrap_or_default()
    }

    /// Whether `needed` masters could vote without the faults that match `is_ignored`.
    pub(crate) fn has_quorum_despite(
        &self,
        needed: usize,
        is_ignored: impl Fn(&Fault) -> bool,
    ) -> bool {
        let voting = self
            .masters
            .iter()
            .filter(|master| master.fault.as_ref().is_none_or(&is_ignored));
        voting.count() >= needed
    }

    pub(crate) fn has_fault(&self, is_wanted: impl Fn(&Fault) -> bool) -> bool {
        let mut faults = self.masters.iter().flat_map(|master| &master.fault);
        faults.any(is_wanted)
    }

    /// The setting that keeps masters of this round in quarantine for longer than usual.
    pub(crate) fn long_ttl(&self) -> Option<LongTtl> {
        match self.quarantine_note.as_deref()? {
            QuarantineNote::LongTtl(setting) => Some(*setting),
            QuarantineNote::DataLoss(.., setting) => *setting,
            QuarantineNote::WriteRefusal(..)
            | QuarantineNote::PauseNotLimited
            | QuarantineNote::Unidentified => None,
        }
    }

    /// Formats each distinct fault once, followed by the addresses of the masters that have it.
    pub(crate) fn faults(&self) -> String {
        self.group_by_description(|master| master.fault.as_ref().map(Fault::to_string))
    }

    /// Like [`faults`](Self::faults) for an extension, where a no is a fault too.
    pub(crate) fn extension_faults(&self) -> String {
        self.group_by_description(|master| match master.vote {
            Some(Vote::No) => Some("the key is gone, or has another holder".to_owned()),
            _ => master.fault.as_ref().map(Fault::to_string),
        })
    }

    fn group_by_description(&self, describe: impl Fn(&MasterReport) -> Option<String>) -> String {
        let mut faults: Vec<(String, Vec<&str>)> = Vec::new();
        for master in &self.masters {
            let Some(text) = describe(master) else {
                continue;
            };
            match faults.iter_mut().find(|(known, _)| *known == text) {
                Some((_, addresses)) => addresses.push(&master.address),
                None => faults.push((text, vec![&master.address])),
            }
        }
        let faults = faults
            .iter()
            .map(|(text, addresses)| format!("{text} [{}]", addresses.join(", ")));
        match faults.collect::<Vec<_>>().join("; ") {
            none if none.is_empty() => "too few masters agree".to_owned(),
            faults if self.is_clock_paused => format!(
                "tokio's clock is paused, so no real server can be waited for \
                 (remove `start_paused`, or use `MemoryMaster`): {faults}"
            ),
            faults => faults,
        }
    }

    /// The faults as a suffix for a message, or an empty string if there are none.
    pub(crate) fn faults_suffix(&self) -> String {
        self.first_fault()
            .map_or_else(String::new, |_| format!("; also, {}", self.faults()))
    }

    /// The fault of the first master, in the configured order, that could not vote.
    pub fn first_fault(&self) -> Option<&Fault> {
        self.masters.iter().find_map(|master| master.fault.as_ref())
    }
}

impl fmt::Display for RoundReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, master) in self.masters.iter().enumerate() {
            if index > 0 {
                f.write_str("; ")?;
            }
            write!(f, "{master}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VOTES: Option<Fault> = None;
    const DOWN: Option<Fault> = Some(Fault::Replica);

    fn young(left: u64) -> Option<Fault> {
        let remaining = Duration::from_secs(left);
        Some(Fault::Quarantined { remaining })
    }

    /// For how many seconds there is no majority of these masters.
    fn no_majority_for<const N: usize>(faults: [Option<Fault>; N]) -> u64 {
        let report = |fault| MasterReport {
            address: Arc::from("a"),
            vote: None,
            latency: None,
            fault,
        };
        let report = RoundReport::new(faults.map(report).into());
        report.min_time_until_quorum(N / 2 + 1).as_secs()
    }

    #[test]
    fn s13_as_many_quarantines_must_end_as_a_quorum_lacks() {
        let all_young = [young(5), young(1), young(4), young(2), young(3)];
        assert_eq!(no_majority_for(all_young), 3);
        let three_young = [VOTES, young(9), young(7), young(8), VOTES];
        assert_eq!(no_majority_for(three_young), 7);
        assert_eq!(no_majority_for([VOTES, VOTES, young(7)]), 0);
    }

    #[test]
    fn s13_masters_with_other_faults_may_be_back_before() {
        let one_down = [VOTES, young(6), young(7), young(9), DOWN];
        assert_eq!(no_majority_for(one_down), 6);
        assert_eq!(no_majority_for([VOTES, DOWN, DOWN, DOWN, young(1)]), 0);
        assert_eq!(no_majority_for([DOWN, young(4), young(5)]), 4);
        assert_eq!(no_majority_for([DOWN, DOWN, DOWN]), 0);
    }
}
