//! The key that records a run, and how it is read (S25).
//!
//! While its value is a token, it is *pending*: an attempt that may still fail. With the suffix of
//! a minimum hold it is *committed*. That value is written only for a run that counts, so one copy
//! proves the run, and anybody may copy it.
//!
//! Before a read gives up on a silent master, a new connection gets a third of [`limit_for_all`],
//! unless that limit is below 1 s. After slow replies, that dial can start up to 5 s late.

use std::slice;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::coordinator::Masters;
use crate::core::{AcquireRound, MasterSet, Refusal, Terms, Ttl};
use crate::error::LockError;
use crate::format::token::Token;
use crate::master::read::{Content, Query, Share};
use crate::master::{Action, Command};
use crate::round::read::Reading;
use crate::round::replies::Replies;
use crate::round::{self, AcceptSplitVote};
use crate::settings::timing::{DEFAULT_TTL, SINGLE_TRY_TIMEOUT};

/// The marker of one run.
pub(crate) struct Marker {
    pub(crate) name: Arc<[u8]>,
    pub(crate) key: Arc<[u8]>,
    /// The terms of the job's lock.
    pub(crate) terms: Terms,
    /// The nominal start of the run's period, if it has one.
    pub(crate) period_start: Option<SystemTime>,
    pub(crate) life: Life,
    /// The masters that have refused the run, for example because their ledgers are full. If the
    /// others make a quorum, the job runs, and these get no marker.
    pub(crate) refused_by: MasterSet,
}

/// How long the masters keep a marker.
#[derive(Clone, Copy)]
pub(crate) enum Life {
    /// From when it is committed.
    For(Duration),
    /// On the wall clock, since the Unix epoch.
    Until(Duration),
}

impl Marker {
    /// How long it must live if it is written now.
    pub(crate) fn life(&self, masters: &Masters) -> Duration {
        match self.life {
            Life::For(life) => life,
            Life::Until(end) => end.saturating_sub(masters.clock.wall_time()),
        }
    }

    /// Returns whether any master has a committed copy, and if so restores it on the masters that
    /// lack it. `false` means that a quorum has no marker at all. A quorum must reply within
    /// `limit`, the other masters within `limit_for_all`. Sets [`Self::refused_by`].
    pub(crate) async fn is_committed(
        &mut self,
        masters: &Arc<Masters>,
        limit: Duration,
        limit_for_all: Duration,
    ) -> Result<bool, LockError> {
        let quorum = masters.settings.quorum;
        let command = self.read();
        let mut reads = Replies::send(masters, &command);
        let mut round = AcquireRound::new(quorum, self.terms, reads.started());
        let verdict = round::run(
            &mut round,
            &mut reads,
            limit,
            &mut AcceptSplitVote::default(),
        )
        .await;
        reads.log_verdict("check that no marker exists", &self.key, verdict);
        let has_copy = |reads: &Replies| !reads.committed().is_empty();
        // Masters that have no room for a new run don't keep the others from showing an earlier one.
        if !quorum.is_blocked_by(reads.unanswered().without(reads.unsafe_masters()).len()) {
            let all = reads.await_reachable(limit_for_all, Some(&command), has_copy);
            all.await;
        }
        self.refused_by = reads.unsafe_masters();
        if has_copy(&reads) {
            restore_missing(reads, command);
            return Ok(true);
        } else if quorum.is_met_by(reads.agreed().len()) {
            return Ok(false);
        }
        let refusal = verdict.outcome().err().unwrap_or(Refusal::NoQuorum);
        Err(reads.error(refusal, reads.report(), &self.name, self.terms))
    }

    /// A yes to this command means that the master has no marker. One in quarantine answers too.
    pub(crate) fn read(&self) -> Arc<Command> {
        Command::new(Action::ReadMarker, self.key.clone(), Token::none(false))
    }
}

/// The timeout for a master that may have the only copy. A marker is not a lease, so this is
/// independent of the TTL and the wait.
pub(crate) fn limit_for_all(masters: &Masters) -> Duration {
    masters.long_timeout(DEFAULT_TTL)
}

/// A committed copy of one of the keys that were read.
pub(crate) fn committed_copy<'a>(reading: &'a Reading<'_>, key: usize) -> Option<&'a Share> {
    let mut copies = reading.contents(key).flat_map(Content::shares);
    copies.find(|copy| copy.is_committed())
}

/// Copies the marker, in the background, to the masters that replied that they lack it. The source
/// is read *after* those replies: if an `unlock` removed the marker there, no master has it by
/// then.
fn restore_missing(mut reads: Replies, read: Arc<Command>) {
    let masters = reads.masters().clone();
    if reads.committed() == masters.every() {
        return;
    }
    masters.clone().spawn_unsettled(async move {
        let limit = limit_for_all(&masters);
        reads.await_reachable(limit, Some(&read), |_| false).await;
        if reads.agreed().is_empty() {
            return;
        }
        let query = Query::new(slice::from_ref(&read.key), limit);
        let began = reads.now();
        let mut reading = Reading::new(&masters, reads.committed(), query);
        let has_copy = |reading: &Reading<'_>| committed_copy(reading, 0).is_some();
        reading.until(has_copy).await;
        if let Some(copy) = committed_copy(&reading, 0) {
            // The new copy must expire first, or the masters would pass the marker back and forth
            // for ever. A very long master timeout would leave nothing of its life.
            let write = masters.short_timeout().min(SINGLE_TRY_TIMEOUT);
            let delays = 2 * reads.now().since(began) + write;
            let life = copy.remaining.saturating_sub(delays);
            restore(&masters, reads.agreed(), &read.key, &copy.token, life);
        }
    });
}

/// Sets a committed marker on each of `some` where the key is free. A stopped server executes this
/// when it resumes. The `refusers` of the run are left out.
pub(crate) fn set(
    masters: &Arc<Masters>,
    some: MasterSet,
    refusers: MasterSet,
    key: &Arc<[u8]>,
    value: &str,
    life: Ttl,
) -> Replies {
    let value = Token::stored(value, false);
    let command = Command::new(Action::Restore(life), key.clone(), value);
    let mut sets = Replies::send_to(some.without(refusers), masters, &command);
    sets.ask_skipped(sets.silent());
    sets.leave_out(refusers);
    sets
}

/// Like [`set`], but awaits the replies in the background.
pub(crate) fn restore(
    masters: &Arc<Masters>,
    some: MasterSet,
    key: &Arc<[u8]>,
    value: &str,
    life: Duration,
) {
    if let Some(life) = Ttl::new(life).ok().filter(|_| !some.is_empty()) {
        set(masters, some, MasterSet::EMPTY, key, value, life).settle_in_background();
    }
}
