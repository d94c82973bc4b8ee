//! Builds the error for a refusal, and reads the key to find the cause: `SET NX` shows only that
//! the key exists.

use std::num::NonZeroU16;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::read::{Copies, Reading, Verdict, View};
use super::replies::Replies;
use crate::coordinator::Masters;
use crate::core::{Refusal, Terms, Ttl, Vote, fnv1a};
use crate::error::report::{QuarantineNote, RoundReport};
use crate::error::{LockError, as_text};
use crate::format::value::Value;
use crate::master::Fault;
use crate::master::read::{Content, Query};
use crate::settings::timing::{POLL_INTERVAL, SINGLE_TRY_TIMEOUT};

/// So many permits of a semaphore are read first for a holder's label. Hundreds of waits may end
/// together, and would overload the masters if each read all permits.
const SAMPLED_PERMITS: usize = 8;

impl Replies {
    pub(crate) fn error(
        &self,
        mut refusal: Refusal,
        mut report: RoundReport,
        resource: &[u8],
        terms: Terms,
    ) -> LockError {
        let resource = as_text(resource);
        let needed = self.masters().settings.quorum.needed();
        let elapsed = self.elapsed();
        if refusal == Refusal::TooLate && self.blame_unreached(&mut report) {
            refusal = Refusal::NoQuorum;
        }
        match refusal {
            Refusal::Taken => LockError::Taken {
                resource,
                holder: None,
                needed,
                elapsed,
                report,
            },
            Refusal::NoQuorum => LockError::NoQuorum {
                resource,
                needed,
                elapsed,
                report: self.explain_quarantine(report, terms.ttl()),
            },
            Refusal::TooLate => LockError::ValidityUsedUp {
                resource,
                needed,
                ttl: terms.ttl().as_duration(),
                elapsed,
                report,
            },
        }
    }

    /// Returns whether masters that have never been reached rule out a quorum, and if so reports
    /// their faults. A round can wait for its next dial until the validity is used up, but a wrong
    /// set-up must not be blamed on slow masters.
    fn blame_unreached(&self, report: &mut RoundReport) -> bool {
        let masters = self.masters();
        let all = masters.all.iter().enumerate();
        let unreached = all.filter(|(_, master)| master.first_connected().is_none());
        let faults = Vec::from_iter(unreached.filter_map(|(index, master)| {
            let has_voted = matches!(report.masters()[index].vote, Some(Vote::Yes | Vote::No));
            let is_cause = |fault: &Fault| !has_voted && !fault.may_only_need_time();
            Some((index, master.outage().filter(is_cause)?))
        }));
        let is_blocked = masters.settings.quorum.is_blocked_by(faults.len());
        for (master, fault) in faults.into_iter().filter(|_| is_blocked) {
            report.set_fault(master, fault);
        }
        is_blocked
    }

    /// Adds what a message must say about masters that are in quarantine for a lock with this TTL.
    pub(crate) fn explain_quarantine(&self, mut report: RoundReport, ttl: Ttl) -> RoundReport {
        if !report.has_fault(|fault| matches!(fault, Fault::Quarantined { .. })) {
            return report;
        }
        let masters = self.masters();
        let refusals: Vec<_> = masters
            .all
            .iter()
            .filter_map(|master| Some((master.address().clone(), master.write_refusal()?)))
            .collect();
        let note = if masters.settings.quorum.is_blocked_by(refusals.len()) {
            let first = refusals.into_iter().next();
            first.map(|(master, refusal)| QuarantineNote::WriteRefusal(master, refusal))
        } else {
            masters.cause_of_quarantine(ttl.as_duration())
        };
        report.quarantine_note = note.map(Box::new);
        report
    }
}

impl Masters {
    /// What has caused or lengthened the quarantine for a lock with this TTL, apart from a start or
    /// a failover.
    pub(crate) fn cause_of_quarantine(&self, ttl: Duration) -> Option<QuarantineNote> {
        let unidentified = self.all.iter().filter(|master| master.is_unidentified());
        if self.settings.quorum.is_blocked_by(unidentified.count()) {
            return Some(QuarantineNote::Unidentified);
        }
        let long_ttl = self.settings.long_ttl(ttl);
        let ttl = Ttl::new(ttl).unwrap_or(Ttl::MIN);
        let mut all = self.all.iter();
        match all.find_map(|master| Some((master.address().clone(), master.data_loss(ttl)?))) {
            Some((master, cause)) => Some(QuarantineNote::DataLoss(master, cause, long_ttl)),
            None => long_ttl.map(QuarantineNote::LongTtl),
        }
    }
}

/// Turns `Taken` into `NotALock` if all `keys` hold an application's data: a lock has one key, a
/// semaphore one for each permit. Otherwise it records a foreign value, the key's expiry, and with
/// `wants_label` the holder's label. If the masters can't be read within `limit`, the error is
/// returned unchanged.
pub(crate) async fn explain(
    masters: &Masters,
    keys: &[Arc<[u8]>],
    wants_label: bool,
    limit: Duration,
    mut error: LockError,
) -> LockError {
    let hash = fnv1a(&keys[0]);
    // The masters may be too slow for one more read, or the lock may just be changing hands.
    let seen_while_waiting = match error {
        LockError::WaitedTooLong { waited, .. } if wants_label => masters
            .known_locks
            .get(hash, waited + POLL_INTERVAL)
            .flatten(),
        _ => None,
    };
    let LockError::Taken {
        resource,
        holder,
        report,
        ..
    } = error.cause_mut()
    else {
        return error;
    };
    *holder = seen_while_waiting.as_deref().map(str::to_owned);
    // Keys that are known to be locks are cached. A read after every refusal would cost two thirds
    // of the throughput of `try_once`.
    if report.is_outdated || !wants_label && masters.known_locks.get(hash, POLL_INTERVAL).is_some()
    {
        return error;
    }
    let query = Query {
        keys,
        all_members: wants_label,
        voting_on: None,
        timeout: limit,
    };
    let deadline = Instant::now() + query.timeout.min(SINGLE_TRY_TIMEOUT);
    if !wants_label {
        // The key is nearly always a lock, so first read one key, and only on the masters that
        // refused.
        let refusers = masters.select(|master| report.masters()[master].vote == Some(Vote::No));
        let mut sample = Reading::new(
            masters,
            refusers,
            Query {
                keys: &keys[..1],
                ..query
            },
        );
        let _ = timeout_at(deadline, sample.until(|_| false)).await;
        if sample.views().all(|view| foreign(&view) == 0) {
            if sample.views().all(|view| view.answers > 0) {
                masters.known_locks.insert(hash, label(&sample, masters));
            }
            report.met_copy = has_copy(&sample);
            report.key_expires_in = seconds_to_expiry(&sample).filter(|_| keys.len() == 1);
            return error;
        }
    }
    // Prefer the permits of other processes. A request for several still holds those that it has got.
    let mut sample = keys.to_vec();
    sample.sort_by_cached_key(|key| masters.local_queues.has_queue(key));
    sample.truncate(SAMPLED_PERMITS);
    let sampling = Query {
        keys: &sample,
        ..query
    };
    let mut reading = read_until(masters, sampling, deadline).await;
    let has_holder = |view: View<'_>| view.verdict() == Verdict::Held && foreign(&view) == 0;
    if keys.len() > sample.len() && !reading.views().any(has_holder) {
        if Instant::now() >= deadline {
            return error;
        }
        reading = read_until(masters, query, deadline).await;
    }
    if reading.views().all(|view| view.verdict() == Verdict::Data) {
        let resource = resource.clone();
        let mut report = report.clone();
        report.met_key_without_expiry = reading
            .contents(0)
            .any(|content| matches!(content, Content::NoExpiry));
        return LockError::NotALock { resource, report };
    }
    report.met_foreign_value = reading.views().all(|view| {
        foreign(&view) > 0
            && masters
                .settings
                .quorum
                .is_blocked_by(foreign(&view) + reading.faults.len())
    });
    report.met_copy = has_copy(&reading);
    report.key_expires_in = seconds_to_expiry(&reading).filter(|_| keys.len() == 1);
    if wants_label && reading.views().any(|view| view.verdict() == Verdict::Held) {
        let label = label(&reading, masters);
        *holder = label.as_deref().map(str::to_owned);
        if label.is_some() {
            masters.known_locks.insert(hash, label);
        }
    }
    error
}

async fn read_until<'a>(masters: &'a Masters, query: Query<'a>, deadline: Instant) -> Reading<'a> {
    let mut reading = Reading::new(masters, masters.every(), query);
    // A master that is still connecting must not hold up the error.
    let _ = timeout_at(deadline, reading.decide(Reading::is_decided)).await;
    reading
}

/// Whether some master knows the holder of the first key only from its ledger.
fn has_copy(reading: &Reading<'_>) -> bool {
    let mut shares = reading.contents(0).flat_map(Content::shares);
    shares.any(|share| share.is_copy)
}

/// When the last copy of a holder's key expires, in whole seconds, rounded up. `None` if no token
/// is on a quorum of the masters that were read, or if it lasts for over 18 hours.
fn seconds_to_expiry(reading: &Reading<'_>) -> Option<NonZeroU16> {
    let view = reading.views().next()?;
    let remaining = view.holders().map(Copies::longest).max()?;
    NonZeroU16::new(remaining.as_millis().div_ceil(1000).try_into().ok()?)
}

/// The label of a holder. Among several, another process is more worth naming than this one.
fn label(reading: &Reading<'_>, masters: &Masters) -> Option<Arc<str>> {
    let own_name = masters.name.to_string();
    let views: Vec<_> = reading.views().collect();
    let holders = views.iter().flat_map(View::holders);
    holders
        .filter_map(|copies| {
            let value = Value::parse(copies.token)?;
            Some((value.client_name == Some(&own_name), value.owner?))
        })
        .min_by_key(|(is_own, label)| (*is_own, *label == masters.owner()))
        .map(|(_, label)| label.into())
}

/// On how many masters the key has something that this library did not write.
fn foreign(view: &View<'_>) -> usize {
    let values = view
        .tokens
        .iter()
        .filter(|copies| Value::is_foreign(copies.token));
    view.data + values.map(|copies| copies.count()).sum::<usize>()
}
