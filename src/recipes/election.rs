//! Leader election: a fenced lock that is awaited and extended without a time limit.

use std::future::Future;
use std::ops::Deref;
use std::time::Duration;

use tokio::time::sleep;

use crate::settings::timing::LEADER_POLL;
use crate::{
    Fenced, FencedGuard, Guard, HoldError, Holder, Inspection, LeaseHandle, LockError, Redlock,
    ReleaseError, Released, Request, Wait,
};

impl Redlock {
    /// The election with this name. The leader is the holder of the [lock](Self::lock) of that
    /// name, and observers know it by its [label](crate::Builder::owner). Nothing is sent yet.
    #[doc(alias = "leader")]
    pub fn election(&self, name: impl AsRef<[u8]>) -> Election {
        let mut retry = self.coordinator.settings.retry;
        retry.attempts = None;
        let mut request = self.lock(name).fenced().wait(Wait::Forever).retry(retry);
        request.options.is_leader = true;
        Election {
            redlock: self.clone(),
            request: request.auto_extend().max_hold(Duration::MAX),
            heartbeat: Duration::MAX,
        }
    }
}

/// Elects one leader among any number of candidates; see [`Redlock::election`]. A worker usually
/// needs only [`repeat`](Self::repeat).
///
/// The builder's limits on waiting, attempts and `max_hold` don't apply. All futures must be polled
/// in a tokio runtime.
#[derive(Clone, Debug)]
#[must_use = "an election does nothing until you campaign or watch"]
pub struct Election {
    redlock: Redlock,
    request: Request<Fenced>,
    /// The leader's heartbeat timeout, or [`Duration::MAX`] if it needs no heartbeat.
    heartbeat: Duration,
}

impl Election {
    /// How long a dead leader blocks its successor. The default is the builder's, plus the margin
    /// of [`survive_failover`](crate::Builder::survive_failover); see [`Request::ttl`].
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.request = self.request.ttl(ttl);
        self
    }

    /// Keeps the leadership only while the leader calls [`beat`](Guard::beat) at least once per
    /// `timeout`; see [`Request::heartbeat`]. Without it, a leader that hangs leads for as long as
    /// its process lives.
    pub fn heartbeat(mut self, timeout: Duration) -> Self {
        self.request = self.request.heartbeat(timeout);
        self.heartbeat = timeout;
        self
    }

    /// Runs `step` again and again whenever this candidate leads, until a [drain](Redlock::drain)
    /// or [shutdown](Redlock::shutdown).
    ///
    /// The first step of a term starts at once, and each further one `pause` after the last has
    /// ended. A step may take longer than the TTL. The term is the handle's
    /// [`fencing_token`](LeaseHandle::fencing_token). Let an async closure borrow what it needs,
    /// without `move`, and keep what it changes in a mutex or an atomic.
    ///
    /// | event | result |
    /// |---|---|
    /// | the leadership is lost | the step is dropped at its next `.await`, and the candidate campaigns again |
    /// | the masters are down | it campaigns until they are back |
    /// | a drain begins | no step starts. A running one may finish within the drain's limit. Then it resigns, and returns `Ok` |
    /// | a shutdown begins, or the drain nears its limit | the step is dropped, and it returns `Ok`. The drain reports that as its error |
    ///
    /// A step handles its own errors, so that none ends the worker. Code between two awaits can't
    /// be stopped, so call [`reserve`](LeaseHandle::reserve) before a write. With a
    /// [`heartbeat`](Self::heartbeat), this beats at the start of each step and during the pause; a
    /// step that can take longer than the timeout must [`beat`](LeaseHandle::beat) itself.
    ///
    /// # Errors
    ///
    /// As for [`campaign`](Self::campaign), but never [`LockError::Shutdown`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future stops the step halfway, and resigns. To let the step finish, keep
    /// polling the future during a drain. A whole term is one section, so dropping it between two
    /// steps is reported too.
    // With `AsyncFnMut`, the compiler can't prove the future `Send` if the step borrows anything.
    pub async fn repeat<F, S>(&self, pause: Duration, mut step: F) -> Result<(), LockError>
    where
        F: FnMut(LeaseHandle) -> S,
        S: Future<Output = ()>,
    {
        let closing = &self.redlock.coordinator.activity().closing;
        while !closing.is_cancelled() {
            let step = &mut step;
            let leading = self.lead(|lease| async move {
                // A step that blocks its thread can return after the loss, before `lead` has had a
                // chance to notice.
                while lease.loss().is_none() && !closing.is_cancelled() {
                    lease.beat();
                    step(lease.clone()).await;
                    closing
                        .run_until_cancelled(self.pause_with_beats(&lease, pause))
                        .await;
                }
            });
            match leading.await {
                Err(HoldError::Lock(LockError::Shutdown)) => break,
                Err(HoldError::Lock(error)) => return Err(error),
                // No error is returned: the lease has logged any loss, and a drain reports any step
                // that it dropped.
                _ => {}
            }
        }
        Ok(())
    }

    /// Waits between two steps, and keeps up the heartbeat.
    async fn pause_with_beats(&self, lease: &LeaseHandle, pause: Duration) {
        let beating = async {
            loop {
                lease.beat();
                sleep(self.heartbeat / 3).await;
            }
        };
        tokio::select! {
            biased;
            () = sleep(pause) => {}
            () = beating => {}
        }
    }

    /// Waits until this candidate leads, however long others lead or the masters are down. A
    /// [`Leadership`] does not stop your code when it is lost, as [`repeat`](Self::repeat) and
    /// [`lead`](Self::lead) do.
    ///
    /// # Errors
    ///
    /// Only those that [waiting can't cure](LockError::is_permanent), such as a missing permission.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future withdraws the candidate.
    pub async fn campaign(&self) -> Result<Leadership, LockError> {
        self.request.clone().await.map(Leadership)
    }

    /// Campaigns, runs `work` as the leader, then resigns. If the leadership is lost, `work` is
    /// dropped. The term is the handle's [`fencing_token`](LeaseHandle::fencing_token).
    ///
    /// A [drain](Redlock::drain) lets `work` go on, so that it can finish its current step. It
    /// should then return: watch [`shutting_down`](Redlock::shutting_down). Otherwise it leads
    /// until the drain drops it near its limit.
    ///
    /// # Errors
    ///
    /// As for [`Request::hold`], which also describes cancel safety.
    pub async fn lead<F, S>(&self, work: F) -> Result<S::Output, HoldError<S::Output>>
    where
        F: FnOnce(LeaseHandle) -> S,
        S: Future,
    {
        self.request.clone().hold(work).await
    }

    /// The current leader; `None` if no quorum of voting masters names one. Use it for routing and
    /// display. Only a valid [`Leadership`] entitles a process to act as the leader.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing.
    pub async fn leader(&self) -> Option<Holder> {
        leader_of(self.inspect().await)
    }

    async fn inspect(&self) -> Inspection {
        self.redlock.inspect(&self.request.resource).await
    }

    /// Follows who leads, without being a candidate.
    pub fn watch(&self) -> LeaderWatch {
        LeaderWatch {
            election: self.clone(),
            reported: None,
        }
    }
}

fn leader_of(inspection: Inspection) -> Option<Holder> {
    match inspection {
        Inspection::Held(mut holders) => holders.pop(),
        Inspection::Free | Inspection::NotALock | Inspection::Unclear => None,
    }
}

/// The leader's [`Guard`]. Stop leading when it is [`expiring`](Guard::expiring), or at the latest
/// when it is [`lost`](Guard::lost).
#[derive(Debug)]
#[must_use = "dropping the leadership resigns"]
pub struct Leadership(FencedGuard);

impl Leadership {
    /// A number that is greater for each later leader: the [fencing
    /// token](FencedGuard::fencing_token).
    pub fn term(&self) -> u64 {
        self.0.fencing_token()
    }

    /// Steps down, and wakes the next candidate. A process that campaigns again at once may be
    /// re-elected.
    ///
    /// # Errors
    ///
    /// As for [`Guard::release`], which also describes panics and cancel safety.
    pub async fn resign(self) -> Result<(), ReleaseError> {
        self.release().await.map(drop)
    }

    /// The same as [`resign`](Self::resign), under the name that every guard has.
    pub async fn release(self) -> Result<Released, ReleaseError> {
        self.0.release().await
    }
}

/// The lock, without its term.
impl From<Leadership> for Guard {
    fn from(leadership: Leadership) -> Self {
        leadership.0.into()
    }
}

impl Deref for Leadership {
    type Target = Guard;

    fn deref(&self) -> &Guard {
        &self.0
    }
}

/// An observer of an election; see [`Election::watch`].
#[derive(Debug)]
pub struct LeaderWatch {
    election: Election,
    /// The leader's token in the last result. The outer `None` means that there has been no result
    /// yet.
    reported: Option<Option<String>>,
}

impl LeaderWatch {
    /// Returns the [leader](Election::leader): at once on the first call, and then whenever it
    /// differs from the last result. It polls every 250 ms, so it can miss a shorter term. While no
    /// quorum can say who leads, as during a restart and its quarantine, the last result stands.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing.
    pub async fn changed(&mut self) -> Option<Holder> {
        loop {
            let inspection = self.election.inspect().await;
            let is_reportable = inspection != Inspection::Unclear || self.reported.is_none();
            let leader = leader_of(inspection);
            let token = Some(leader.as_ref().map(|leader| leader.token.clone()));
            if is_reportable && self.reported != token {
                self.reported = token;
                return leader;
            }
            sleep(LEADER_POLL).await;
        }
    }
}
