//! Decides whether a job runs, and writes the *marker*, the key that prevents a second run. Only
//! the holder of the job's lock decides and writes (S25).
//!
//! By default, the marker is first acquired on a quorum like a lock, and is then *pending*. Just
//! before the run, the marker is *committed*. With `until_success`, a committed marker is written
//! after the run instead. The marker also gets the run's result, for operators. No decision depends
//! on the result. In this file, `job` is the lease of the job's lock.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{mem, slice};

use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use crate::coordinator::{Coordinator, Masters};
use crate::core::{AcquireRound, MasterSet, Moment, Refusal, Ttl, Vote};
use crate::error::LockError;
use crate::error::report::RoundReport;
use crate::format::origin::{RunResult, with_result};
use crate::format::swap::{Swap, TicketId};
use crate::format::token::Token;
use crate::format::value::Value;
use crate::lease::target::Target;
use crate::lease::telemetry::warn;
use crate::lease::{LeaseState, restore_min_validity};
use crate::master::{Action, Command, Demands, Fault};
use crate::round::claim::Claim;
use crate::round::cleanup::Cleanup;
use crate::round::explain::explain;
use crate::round::marker::{Marker, limit_for_all, restore, set};
use crate::round::replies::Replies;
use crate::runtime::incident::IncidentKind;
use crate::settings::timing::{LOSS_MARGIN, SINGLE_TRY_TIMEOUT, URGENT_RECONNECT_DELAY};
use crate::waiting::progress::WaitProgress;
use crate::{attempt, round};

/// Whether the job runs.
pub(crate) enum Decision {
    /// The job has already run: a master has the committed marker.
    Skip,
    /// The job runs. There is no pending marker with `until_success`, because the marker is then
    /// written after the run.
    Run(Option<PendingMarker>),
}

/// Reads the marker. If the job has not run, also writes a pending marker, unless `until_success`
/// is set.
///
/// The read can't be pipelined with the `SET` of the job's lock. On a master that had not granted
/// the previous holder's lock, the read could arrive before the previous holder's commit. The other
/// masters that reply might have no copy of the marker, and the job would run twice.
pub(crate) async fn decide(
    marker: &mut Marker,
    job: &LeaseState,
    until_success: bool,
    progress: &WaitProgress,
) -> Result<Decision, LockError> {
    let masters = job.masters();
    let is_broken =
        |error: &LockError| error.is_due_to(|fault| matches!(fault, Fault::Broken { .. }));
    let decided = match decide_once(marker, job, until_success, progress).await {
        // Retry after a broken connection here, because a request that does not wait makes only one
        // attempt.
        Err(error) if is_broken(&error) => {
            Box::pin(decide_once(marker, job, until_success, progress)).await
        }
        decided => decided,
    };
    match decided {
        Err(error) => {
            let limit = progress.round_timeout(masters, marker.terms.ttl().as_duration());
            Err(Box::pin(explain_refusal(marker, masters, limit, error)).await)
        }
        decided => decided,
    }
}

async fn decide_once(
    marker: &mut Marker,
    job: &LeaseState,
    until_success: bool,
    progress: &WaitProgress,
) -> Result<Decision, LockError> {
    let masters = job.masters();
    let limit = progress.round_timeout(masters, marker.terms.ttl().as_duration());
    if marker
        .is_committed(masters, limit, limit_for_all(masters))
        .await?
    {
        Ok(Decision::Skip)
    } else if until_success {
        Ok(Decision::Run(None))
    } else {
        let pending = PendingMarker::acquire(marker, job, progress).await?;
        Ok(Decision::Run(Some(pending)))
    }
}

/// Replaces a `Taken` error with an error that says what is stored at the marker's key. No job runs
/// under the marker's key, so a caller must not mistake the refusal for a busy lock and skip the
/// job.
pub(crate) async fn explain_refusal(
    marker: &Marker,
    masters: &Masters,
    limit: Duration,
    error: LockError,
) -> LockError {
    let key = slice::from_ref(&marker.key);
    let error = explain(masters, key, true, limit, error).await;
    let LockError::Taken {
        resource,
        holder,
        needed,
        elapsed,
        report,
    } = error
    else {
        return error;
    };
    let quorum = masters.settings.quorum;
    if !report.met_foreign_value {
        LockError::HalfWritten {
            marker: marker.name.to_vec(),
            writer: holder,
            report,
        }
    } else if quorum.is_blocked_by(report.count(Vote::No)) {
        // No other library keeps a lock at a marker's key, so a value of another format must be an
        // application's data.
        LockError::NotALock { resource, report }
    } else {
        LockError::NoQuorum {
            resource,
            needed,
            elapsed,
            report,
        }
    }
}

/// A marker that is pending on a quorum. The pending marker already has the full lifetime, so no
/// other run can start even if the commit is lost. Dropping this value removes the marker.
pub(crate) struct PendingMarker {
    claim: Box<Claim>,
    /// How long the run waits for the masters to confirm the commit.
    commit_timeout: Duration,
}

impl PendingMarker {
    /// Sets the pending marker on a quorum, for the marker's lifetime but at least for the lock's
    /// TTL. The vote of a master in quarantine counts, because a marker grants no lease.
    async fn acquire(
        marker: &Marker,
        job: &LeaseState,
        progress: &WaitProgress,
    ) -> Result<Self, LockError> {
        let job = job.claim();
        let ttl = marker.terms.ttl();
        let masters = job.masters();
        let life = Ttl::new(marker.life(masters)).map_or(ttl, |life| life.max(ttl));
        let target = Target {
            coordinator: &job.coordinator,
            masters: masters.clone(),
            resource: marker.name.clone(),
            key: marker.key.clone(),
            terms: marker.terms,
            has_margin: false,
            is_leader: false,
            owner: Value::parse(job.token().as_str()).and_then(|value| value.owner.map(Arc::from)),
            demands: Demands::default(),
            streak: None,
        };
        let mut claim = attempt::send_to_all_but(marker.refused_by, &target, Action::Restore(life));
        let wait = progress.attempt_timeout();
        if let Err(refusal) = attempt::count_votes(
            &mut claim,
            &marker.terms,
            wait,
            &mut attempt::TieBreak::default(),
        )
        .await
        {
            return Err(claim.refused(refusal, claim.report(), &marker.name, marker.terms));
        }
        let limit = progress.round_timeout(masters, ttl.as_duration());
        Ok(Self {
            claim,
            commit_timeout: limit,
        })
    }

    /// Commits the marker. The caller must then start the run without another `.await`, even if no
    /// quorum has confirmed the commit: other clients skip the job as soon as one master has the
    /// committed marker.
    ///
    /// The marker is removed if the future is dropped, the job's lock is lost or has no more than
    /// `min_validity` left, or the masters reject the commit with a permanent fault.
    pub(crate) async fn commit(
        self,
        marker: &Marker,
        job: &Arc<LeaseState>,
    ) -> Result<Arc<CommittedMarker>, LockError> {
        let Self {
            claim,
            commit_timeout,
        } = self;
        let masters = claim.masters();
        let key = marker.key.clone();
        let value = claim.token().min_hold_value();
        let life = marker.life(masters);
        let expires_at = masters.clock.now().after(life);
        // The commit is a release with a minimum hold. Such a release keeps the key for `life`, and
        // changes the key's value to `value`, which marks the marker as committed.
        claim.restart_min_hold();
        claim.keep_taken_for(life);
        let undo = UndoCommit::new(&claim, &key, Token::stored(&value, false));
        let mut commit = claim.commit();
        // On masters that have not confirmed the commit by the timeout, the commit goes on in the
        // background. The wait leaves the run its `min_validity`, because a refusal after the commit
        // could make another request skip a job that never ran. But prompt masters always get the
        // time to confirm (S25).
        let spare = job.spare_validity();
        let for_late_timer = LOSS_MARGIN + masters.settings.min_validity.min(spare / 2);
        let limit = spare.saturating_sub(for_late_timer);
        let limit = limit.max(masters.short_timeout()).min(commit_timeout);
        let _ = timeout(limit, job.unless_ended(commit.confirm())).await;
        restore_min_validity(job).await?;
        if commit.replies().agreed().is_empty() {
            let refused = commit.replies().error(
                Refusal::NoQuorum,
                commit.replies().report(),
                job.resource(),
                marker.terms,
            );
            // Fail after a permanent fault. Otherwise the marker would stay pending, and each
            // duplicate request would wait until the marker expires.
            if refused.is_permanent() {
                return Err(refused);
            }
        }
        undo.cancel();
        commit.make_final();
        let committed = Arc::new(CommittedMarker {
            key: key.clone(),
            value: Token::stored(&value, false),
            expires_at,
            has_failed: AtomicBool::new(false),
        });

        let copy_to = move |masters: &Arc<Masters>, recipients| {
            let life = expires_at.since(masters.clock.now());
            restore(masters, recipients, &key, &value, life);
        };
        // A commit changes only masters that have the pending marker. So send a committed copy to
        // each master that has not confirmed the commit.
        let recipients = masters.every().without(marker.refused_by);
        copy_to(masters, recipients.without(commit.replies().agreed()));
        // From now on, whenever the job's lock is put back on a master, for example after a
        // restart, the marker is put back too.
        let hook = move |masters: &_, master| copy_to(masters, MasterSet::only(master));
        job.set_repair_hook(hook);
        Ok(committed)
    }
}

/// The marker of a run that has started.
pub(crate) struct CommittedMarker {
    key: Arc<[u8]>,
    value: Token,
    expires_at: Moment,
    has_failed: AtomicBool,
}

impl CommittedMarker {
    pub(crate) fn mark_as_failed(&self) {
        self.has_failed.store(true, Ordering::Relaxed);
    }

    /// Adds the run's result to the marker, in the background: a success, unless the run is marked as
    /// failed. Only an existing copy is replaced, so a marker that an operator has removed stays
    /// removed. A master that misses the command keeps the marker without the result.
    pub(crate) fn record_result(&self, job: &LeaseState) {
        // A forked child must not change its parent's marker (S17).
        if job.masters().is_forked() {
            return;
        }
        let masters = job.claim().live_masters();
        let Ok(life) = Ttl::new(self.expires_at.since(masters.clock.now())) else {
            return;
        };
        let result = if self.has_failed.load(Ordering::Relaxed) {
            RunResult::Failed
        } else {
            RunResult::Succeeded
        };
        let swap = Action::Swap(life, Swap::Finish(result));
        let command = Command::new(swap, self.key.clone(), self.value.clone());
        Replies::send(&masters, &command).settle_in_background();
    }
}

/// Takes back a commit when dropped, unless `cancel` was called. A request that finds a committed
/// marker copies the marker to any master that lacks it. So, as in `unlock`, all copies are first
/// replaced with a placeholder, and only then deleted.
struct UndoCommit {
    coordinator: Arc<Coordinator>,
    masters: Arc<Masters>,
    /// The commands that put the placeholder in place of the pending value, and then of the
    /// committed value. The pending value is replaced too, so that a commit finds nothing to change
    /// if it is still on its way over another connection.
    swaps: [Arc<Command>; 2],
    /// The deletions of the pending value, the committed value and the placeholder. `None` after
    /// `cancel`.
    removals: Option<[Cleanup; 3]>,
}

impl UndoCommit {
    fn new(claim: &Claim, key: &Arc<[u8]>, committed: Token) -> Self {
        let placeholder = TicketId::random();
        let ttl = Ttl::new(2 * SINGLE_TRY_TIMEOUT).expect("a valid TTL");
        let swap = Action::Swap(ttl, Swap::Detach(placeholder));
        let values = [
            claim.token().clone(),
            committed.clone(),
            placeholder.token(),
        ];
        Self {
            coordinator: claim.coordinator.clone(),
            masters: claim.live_masters(),
            swaps: [claim.token().clone(), committed]
                .map(|value| Command::new(swap, key.clone(), value)),
            removals: Some(values.map(|value| Cleanup::new(claim, key, value, claim.ttl()))),
        }
    }

    fn cancel(mut self) {
        self.removals
            .take()
            .into_iter()
            .flatten()
            .for_each(Cleanup::cancel);
    }
}

impl Drop for UndoCommit {
    fn drop(&mut self) {
        // A forked child must not remove its parent's marker (S17).
        let Some(removals) = self.removals.take().filter(|_| !self.masters.is_forked()) else {
            return;
        };
        // The library's connections get the swaps at once too, in case the caller's connections
        // have died. The caller's runtime may be ending, so finish on the library's thread.
        let background = self.coordinator.background_masters(&self.masters);
        let mut sets = vec![&self.masters, &background];
        sets.dedup_by_key(|masters| Arc::as_ptr(masters));
        let replacing = join_all(sets.iter().map(|set| replace_copies(set, &self.swaps)));
        background.spawn_unsettled(async move {
            replacing.await;
            drop(removals);
        });
    }
}

/// Sends the swaps immediately, before the returned future is polled. The future waits for all
/// reachable masters.
fn replace_copies(
    masters: &Arc<Masters>,
    swaps: &[Arc<Command>; 2],
) -> impl Future<Output = ()> + use<> {
    let limit = limit_for_all(masters);
    let sent = swaps.clone().map(|swap| {
        let mut replies = Replies::send(masters, &swap);
        // A late commit has made its master silent. Both swaps must follow that commit, and come
        // before the release of the job's lock, which wakes the next request.
        replies.ask_skipped(replies.silent());
        (replies, swap)
    });
    async move {
        for (mut replies, swap) in sent {
            replies.await_reachable(limit, Some(&swap), |_| false).await;
        }
    }
}

/// Writes the committed marker of a successful run on a quorum. Retries for one TTL of the job's
/// lock, or until the lock is lost.
pub(crate) async fn record_success(marker: &Marker, job: &LeaseState) -> Result<(), RoundReport> {
    let claim = job.claim();
    let began = Instant::now();
    let value = with_result(&claim.token().min_hold_value(), Some(RunResult::Succeeded));
    let ttl = claim.ttl().as_duration();
    let mut refusers = marker.refused_by;
    // If the marker's lifetime is already over, no request competes for its period any more, and
    // nothing needs to be written.
    while let Ok(life) = Ttl::new(marker.life(claim.masters())) {
        let masters = claim.live_masters();
        let quorum = masters.settings.quorum;
        let limit = masters.long_timeout(ttl);
        // After a failure, the masters that have no room may be needed for a quorum.
        let refusers = mem::replace(&mut refusers, MasterSet::EMPTY);
        let mut writes = set(
            &masters,
            masters.every(),
            refusers,
            &marker.key,
            &value,
            life,
        );
        let mut round = AcquireRound::new(quorum, marker.terms, writes.started());
        let verdict = round::run(&mut round, &mut writes, limit, &mut Replies::vote).await;
        writes.log_verdict("record the run", &marker.key, verdict);
        let failure = (!quorum.is_met_by(writes.agreed().len())).then(|| writes.report());
        writes.settle_in_background();
        let Some(report) = failure else { break };
        // A master refuses the write if it already has the marker, from an earlier try or from a
        // client that restored the marker. So read whether a quorum has a committed copy anyway.
        let is_recorded = |reads: &Replies| quorum.is_met_by(reads.committed().len());
        let read = marker.read();
        let mut reads = Replies::send(&masters, &read);
        reads.await_reachable(limit, Some(&read), is_recorded).await;
        if is_recorded(&reads) {
            break;
        } else if job.remaining().is_zero() || began.elapsed() >= ttl {
            warn(
                job,
                IncidentKind::Other("runs succeeded, but were not recorded"),
                "a run has succeeded, but was not recorded",
                Some(report.faults()),
            );
            return Err(report);
        }
        sleep(URGENT_RECONNECT_DELAY.min(ttl / 10)).await;
    }
    Ok(())
}
