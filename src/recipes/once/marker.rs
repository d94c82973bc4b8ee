//! The key that records a run (S25).
//!
//! While its value is a token, it is *pending*: an attempt that may still fail. With the suffix of a minimum hold it is
//! *committed*. That value is written only for a run that counts, so one copy proves the run, and anybody may copy it.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};

use super::schedule::Schedule;
use crate::coordinator::{Coordinator, Masters};
use crate::core::{AcquireRound, MasterSet, Terms, Ttl, Vote};
use crate::error::as_text;
use crate::format::token::Token;
use crate::format::value::{State, Value};
use crate::master::read::{Content, Query, Share};
use crate::master::{Action, Command};
use crate::round::read::Reading;
use crate::round::replies::Replies;
use crate::timing::{NEEDED_RECONNECT, SHORT_TIMEOUT};
use crate::{Guard, HoldError, LockError, Request, round};

/// The marker of one run.
pub(super) struct Marker {
    coordinator: Arc<Coordinator>,
    name: Arc<[u8]>,
    key: Arc<[u8]>,
    schedule: Schedule,
    period_start: Option<Duration>,
    /// The TTL of the job's lock.
    ttl: Duration,
}

/// What the masters that answered have at a marker's key.
struct Found {
    committed: Vec<Share>,
    is_missing_somewhere: bool,
}

impl Marker {
    pub(super) fn new<K>(job: &Request<K>, schedule: &Schedule, requested: Duration) -> Self {
        let period_start = schedule.due(requested, job.coordinator.wall_time());
        let name = schedule.marker(&job.resource, period_start).into();
        Self {
            coordinator: job.coordinator.clone(),
            key: job.coordinator.key(&name),
            name,
            schedule: schedule.clone(),
            period_start,
            ttl: job.options.ttl,
        }
    }

    pub(super) fn name(&self) -> &[u8] {
        &self.name
    }

    pub(super) fn period_start(&self) -> Option<SystemTime> {
        self.period_start.map(|start| UNIX_EPOCH + start)
    }

    /// How long it must live if it is written now.
    pub(super) fn life(&self) -> Duration {
        self.schedule
            .marker_life(self.period_start, self.coordinator.wall_time())
    }

    pub(super) fn terms(&self) -> Terms {
        let terms = self.coordinator.settings.terms(self.ttl);
        terms.expect("the job's request was checked")
    }

    /// Whether any master has it committed. If so, it is restored on those that lack it.
    pub(super) async fn is_committed(&self) -> bool {
        let Ok(runtime) = Handle::try_current() else {
            return false;
        };
        let (masters, began) = (self.coordinator.masters(&runtime), Instant::now());
        let found = self.read(&masters).await;
        let Some(copy) = found.committed.first() else {
            return false;
        };
        // The new copy must expire first, or the masters would pass the marker back and forth for ever.
        let delays = 2 * began.elapsed() + masters.time_limit();
        if found.is_missing_somewhere {
            let (value, life) = (&copy.token, copy.remaining.saturating_sub(delays));
            restore(&masters, masters.every(), &self.key, value, life);
        }
        true
    }

    /// A master in quarantine answers too. Once a quorum has, the others get the short timeout, since one may have the last copy.
    async fn read(&self, masters: &Masters) -> Found {
        let quorum = masters.settings.quorum;
        let query = Query {
            keys: std::slice::from_ref(&self.key),
            all_members: false,
            voting_on: None,
            timeout: masters.verdict_limit(self.ttl),
        };
        let reachable = masters.select(|master| masters.all[master].outage().is_none());
        let among = match quorum.is_met_by(reachable.len()) {
            true => reachable,
            false => masters.every(),
        };
        let mut reading = Reading::new(masters, among, query);
        reading.limit_short_timeout(SHORT_TIMEOUT.max(self.ttl / 10));
        let _ = timeout(query.timeout, reading.decide(|_| false)).await;
        let is_committed = |share: &&Share| {
            Value::parse(&share.token).is_some_and(|value| value.state == State::MinHold)
        };
        let shares = reading.contents(0).flat_map(Content::shares);
        Found {
            committed: shares.filter(is_committed).cloned().collect(),
            is_missing_somewhere: reading.views().any(|view| view.free > 0),
        }
    }

    /// Makes it pending on a quorum. Dropping the guard commits it for `life`, or deletes it if that is zero.
    pub(super) async fn acquire(&self, life: Duration) -> Result<Guard, LockError> {
        let request = Request::new(self.coordinator.clone(), &self.name);
        let quorum = self.coordinator.settings.quorum;
        match request.ttl(self.ttl).min_hold(life).try_once().await {
            // No other library has a lock at a marker's key.
            Err(LockError::Taken {
                resource, report, ..
            }) if report.met_foreign_value && quorum.is_blocked_by(report.count(Vote::No)) => {
                Err(LockError::NotALock { resource, report })
            }
            result => result,
        }
    }

    /// Commits it before the run. Wherever the job's lock is repaired from now on, the marker is restored with it.
    pub(super) fn commit(&self, pending: Guard, job: &Guard) {
        let claim = pending.state().claim();
        let (masters, value) = (claim.masters().clone(), claim.token().min_hold_value());
        let missed = masters.select(|master| claim.granted_at(master).is_none());
        let (key, clock) = (self.key.clone(), masters.clock);
        let until = clock.now().after(self.life());
        drop(pending);
        restore(&masters, missed, &key, &value, self.life());
        job.state().on_repair(move |masters, master| {
            let life = until.since(clock.now());
            restore(masters, MasterSet::only(master), &key, &value, life);
        });
    }

    /// Commits it after a run that has succeeded, and gives the job's lock back once a quorum has it. That goes on if the future
    /// is dropped.
    pub(super) async fn record(self, job: Vec<Guard>) -> Result<Vec<Guard>, HoldError> {
        let runtime = job[0].state().claim().lasting_runtime();
        let recording = runtime.spawn(async move { self.write(&job[0]).await.map(|()| job) });
        recording.await.expect("the runtime outlives the caller's")
    }

    /// Tries for one TTL, unless the lock is lost before. A master in quarantine counts, because a marker is no lease.
    async fn write(&self, job: &Guard) -> Result<(), HoldError> {
        let (claim, began) = (job.state().claim(), Instant::now());
        let value = claim.token().min_hold_value();
        // Nobody competes for a period whose marker has expired.
        while let Ok(life) = Ttl::new(self.life()) {
            let masters = claim.live_masters();
            let (quorum, limit) = (masters.settings.quorum, masters.verdict_limit(self.ttl));
            let mut sets = set(&masters, masters.every(), &self.key, &value, life);
            let mut round = AcquireRound::new(quorum, self.terms(), sets.started());
            round::run(&mut round, &mut sets, limit, &mut Replies::vote).await;
            let (is_confirmed, report) = (quorum.is_met_by(sets.agreed().len()), sets.report());
            settle_in_background(sets);
            // A master refuses if it has the marker from an earlier try, or from a client that restored it.
            if is_confirmed || quorum.is_met_by(self.read(&masters).await.committed.len()) {
                break;
            }
            if !job.is_valid() || began.elapsed() >= self.ttl {
                let resource = as_text(job.resource());
                tracing::warn!(resource, %report, "a run has succeeded, but was not recorded");
                return Err(HoldError::Unrecorded { report });
            }
            sleep(NEEDED_RECONNECT.min(self.ttl / 10)).await;
        }
        Ok(())
    }
}

/// Sets a committed marker on those of these masters where its key is free. A stopped server does that when it goes on.
fn set(
    masters: &Arc<Masters>,
    some: MasterSet,
    key: &Arc<[u8]>,
    value: &str,
    life: Ttl,
) -> Replies {
    let value = Token::stored(value, false);
    let command = Command::new(Action::Restore(life), key.clone(), value);
    let mut sets = Replies::send_to(some, masters, &command);
    sets.ask_skipped(sets.silent());
    sets
}

/// The same in the background.
fn restore(masters: &Arc<Masters>, some: MasterSet, key: &Arc<[u8]>, value: &str, life: Duration) {
    if let Some(life) = Ttl::new(life).ok().filter(|_| !some.is_empty()) {
        settle_in_background(set(masters, some, key, value, life));
    }
}

/// A command is only sent while somebody awaits its reply. A shutdown waits for it too.
fn settle_in_background(mut replies: Replies) {
    let masters = replies.masters().clone();
    let unsettled = masters.background.unsettled.subscribe();
    masters.runtime.spawn(async move {
        replies.settle().await;
        drop(unsettled);
    });
}
