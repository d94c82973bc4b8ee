//! Leader election. The leader is the holder of a fenced lock. Candidates wait for the lock without
//! a time limit, and the leader extends it for as long as it leads.

use std::future::Future;
use std::ops::Deref;
use std::time::Duration;

use tokio::time::sleep;

use crate::error::as_text;
use crate::runtime::log::{SpanSlot, log};
use crate::settings::timing::LEADER_POLL;
use crate::{
    Fenced, FencedGuard, Guard, HoldError, Holder, Inspection, LeaseHandle, LockError, Redlock,
    ReleaseError, Released, Request, Wait,
};

impl Redlock {
    /// Returns the election with this name, without sending anything yet. The leader is the holder
    /// of the [lock](Self::lock) of the same name. Observers identify the leader by its [owner
    /// label](crate::Builder::owner), and a new leader logs its term at the level `INFO`.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn clean_up(_: &redquorum::LeaseHandle) {}
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// // Every process runs this code, and only the leader cleans up.
    /// let election = redlock.election("janitor");
    /// election.repeat(Duration::from_secs(60), async |lease| clean_up(&lease).await).await?;
    /// # Ok(())
    /// # }
    /// ```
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
/// The builder's limits on waiting, attempts and `max_hold` don't apply to an election. The futures
/// of all methods must be polled in a tokio runtime.
#[derive(Clone, Debug)]
#[must_use = "an election does nothing until you campaign or watch"]
pub struct Election {
    redlock: Redlock,
    /// The request for the leader's lock. Each campaign uses a clone.
    request: Request<Fenced>,
    /// The leader's heartbeat timeout, or [`Duration::MAX`] if it needs no heartbeat.
    heartbeat: Duration,
}

impl Election {
    /// Sets the TTL of the leader's lock, which is how long a dead leader blocks its successor. The
    /// default is the builder's TTL; see [`Request::ttl`].
    ///
    /// On masters that can fail over, [`survive_failover`](crate::Builder::survive_failover) makes
    /// the lock's keys outlive the TTL, so that a dead leader blocks for longer. That option is on
    /// by default, but setting a TTL here turns the default off. To have both, set the TTL or
    /// call `survive_failover(true)` on the builder.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.request = self.request.ttl(ttl);
        self
    }

    /// Keeps the leadership only while the leader calls [`beat`](Guard::beat) at least once per
    /// `timeout`; see [`Request::heartbeat`]. Without a heartbeat, a hung leader keeps the
    /// leadership for as long as its process lives.
    pub fn heartbeat(mut self, timeout: Duration) -> Self {
        self.request = self.request.heartbeat(timeout);
        self.heartbeat = timeout;
        self
    }

    /// Runs `step` again and again whenever this candidate leads, until a [drain](Redlock::drain)
    /// or [shutdown](Redlock::shutdown).
    ///
    /// A *term* is one unbroken period of leadership. Each step gets a [`LeaseHandle`], whose
    /// [`fencing_token`](LeaseHandle::fencing_token) is the number of the term. The first step of a
    /// term starts at once. Each further step starts `pause` after the previous step has ended. A
    /// step may take longer than the TTL.
    ///
    /// If `step` is an async closure, let the closure borrow what it needs, without `move`. Keep
    /// any state that the step changes in a mutex or an atomic.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use anyhow::Context;
    /// # use redquorum::{LeaseHandle, Redlock};
    /// # async fn write_batch(_term: u64) -> anyhow::Result<()> { Ok(()) }
    /// async fn work(redlock: &Redlock) -> anyhow::Result<()> {
    ///     // The heartbeat replaces a leader whose step hangs.
    ///     let election = redlock.election("worker").heartbeat(Duration::from_secs(30));
    ///     let working = election.repeat(Duration::from_secs(1), async |lease| {
    ///         if let Err(error) = process_batch(&lease).await {
    ///             eprintln!("the batch failed, and is tried again: {error}");
    ///         }
    ///     });
    ///     Ok(working.await?)
    /// }
    ///
    /// async fn process_batch(lease: &LeaseHandle) -> anyhow::Result<()> {
    ///     let term = lease.fencing_token().context("a leader has a term")?;
    ///     lease.reserve(Duration::from_secs(2)).await?; // the longest that the write takes
    ///     write_batch(term).await // the store refuses a term below the highest that it has seen
    /// }
    /// ```
    ///
    /// | event | result |
    /// |---|---|
    /// | the leadership is lost | the step is dropped at its next `.await`, and the candidate campaigns again |
    /// | the masters are down | the candidate campaigns until the masters are back |
    /// | a drain begins | no new step starts. A running step may finish within the drain's limit. Then the leader resigns, and `repeat` returns `Ok` |
    /// | a shutdown begins, or the drain nears its limit | the step is dropped, and `repeat` returns `Ok`. The drain reports the dropped step as an error |
    ///
    /// A step returns no result, so it must handle its own errors, and no error of a step ends
    /// `repeat`. When the leadership is lost, a step can be stopped only at an `.await`. So before
    /// a write, call [`reserve`](LeaseHandle::reserve) to make sure that the lease outlasts the
    /// write.
    ///
    /// With a [`heartbeat`](Self::heartbeat), `repeat` beats at the start of each step and during
    /// the pause. A step that can take longer than the heartbeat timeout must call
    /// [`beat`](LeaseHandle::beat) itself.
    ///
    /// # Errors
    ///
    /// As for [`campaign`](Self::campaign), but never [`LockError::Shutdown`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future stops the step halfway, and resigns. To let the step finish, keep
    /// polling the future during a drain. Dropping the future during a term is reported like any
    /// dropped [section](Request::run), even between two steps, because the whole term runs as one
    /// section.
    // `step` is not an `AsyncFnMut`. With that bound, the compiler can't prove that the future of
    // `repeat` is `Send` if the step borrows anything.
    pub async fn repeat<F, S>(&self, pause: Duration, mut step: F) -> Result<(), LockError>
    where
        F: FnMut(LeaseHandle) -> S,
        S: Future<Output = ()>,
    {
        // `closing` is cancelled when a drain or shutdown begins.
        let closing = &self.redlock.coordinator.activity().closing;
        while !closing.is_cancelled() {
            // The `async move` block below must take only a reference, because the next term needs
            // `step` again.
            let step = &mut step;
            let leading = self.lead(|lease| async move {
                // `lead` stops this loop when the lock is lost, but check for a loss here too. A
                // step that blocks its thread can return after the loss, before `lead` has had a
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
                // The term has ended, so campaign again unless a drain or shutdown has begun. Any
                // other error need not be returned: a lost lock has been logged already, and a
                // drain reports any step that it has dropped.
                _ => {}
            }
        }
        Ok(())
    }

    /// Sleeps for `pause` between two steps. Calls `beat` meanwhile, because the pause may be
    /// longer than the heartbeat timeout.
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

    /// Waits until this candidate leads. The wait has no time limit, whether another candidate
    /// leads or the masters are down.
    ///
    /// Unlike [`repeat`](Self::repeat) and [`lead`](Self::lead), the returned [`Leadership`] does
    /// not stop your code when the leadership is lost. Your code must watch for the loss.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn coordinate(_term: u64) {}
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// let leadership = redlock.election("coordinator").campaign().await?;
    /// tokio::select! {
    ///     biased; // after a pause of the process, notice the loss before doing more work
    ///     () = leadership.expiring(Duration::from_secs(2)) => eprintln!("the term is ending"),
    ///     () = redlock.shutting_down() => {}
    ///     () = coordinate(leadership.term()) => {}
    /// }
    /// if let Err(error) = leadership.resign().await {
    ///     eprintln!("this process has stopped leading, but: {error}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// - An error that [waiting can't cure](LockError::is_permanent), such as a missing permission.
    /// - [`LockError::Shutdown`] once a [drain](Redlock::drain) or [shutdown](Redlock::shutdown)
    ///   has begun.
    /// - [`LockError::Overloaded`] if too many requests of this process are already waiting to be
    ///   sent.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future withdraws the candidate.
    pub async fn campaign(&self) -> Result<Leadership, LockError> {
        let leadership = Leadership(self.request.clone().await?);
        self.log_term(Some(leadership.term()));
        Ok(leadership)
    }

    /// Campaigns, runs `work` as the leader for one term, and then resigns. If the leadership is
    /// lost, `work` is dropped. The number of the term is the handle's
    /// [`fencing_token`](LeaseHandle::fencing_token).
    ///
    /// A [drain](Redlock::drain) does not stop `work` at once, so `work` can finish its current
    /// step. `work` should watch [`shutting_down`](Redlock::shutting_down), and then return.
    /// Otherwise this candidate leads until the drain nears its time limit and drops `work`.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn assign_shards(_term: u64) {}
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// let election = redlock.election("coordinator");
    /// let leading = election.lead(async |lease| {
    ///     let term = lease.fencing_token().expect("a leader has a term");
    ///     loop {
    ///         assign_shards(term).await; // send the term with each write
    ///         tokio::select! {
    ///             biased;
    ///             () = redlock.shutting_down() => break,
    ///             () = tokio::time::sleep(Duration::from_secs(5)) => {}
    ///         }
    ///     }
    /// });
    /// leading.await?; // an error if the leadership was lost
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// As for [`Request::hold`], which also describes cancel safety.
    pub async fn lead<F, S>(&self, work: F) -> Result<S::Output, HoldError<S::Output>>
    where
        F: FnOnce(LeaseHandle) -> S,
        S: Future,
    {
        let leading = self.request.clone().hold(|lease: LeaseHandle| {
            self.log_term(lease.fencing_token());
            work(lease)
        });
        leading.await
    }

    /// The leader does not wait for this line, which would keep its spans open until it is written.
    fn log_term(&self, term: Option<u64>) {
        SpanSlot::outside_spans().around(|| {
            log!(
                INFO,
                resource = as_text(&self.request.resource),
                term = term.unwrap_or_default(),
                "this process is the new leader"
            )
        });
    }

    /// Returns the current leader, or `None` if no quorum of masters agrees on a leader. A master
    /// does not count while it may not vote, for example just after a restart. Use the result for
    /// routing and display. Only a valid [`Leadership`] entitles a process to act as the leader.
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock) {
    /// match redlock.election("worker").leader().await {
    ///     Some(leader) => println!("the leader is {:?}", leader.owner),
    ///     None => println!("no leader is known"),
    /// }
    /// # }
    /// ```
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing.
    pub async fn leader(&self) -> Option<Holder> {
        leader_of(self.inspect().await)
    }

    /// Reads the state of the leader's lock from the masters.
    async fn inspect(&self) -> Inspection {
        self.redlock.inspect(&self.request.resource).await
    }

    /// Returns an observer that reports each change of leader. The observer is not a candidate.
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock) {
    /// let mut watch = redlock.election("worker").watch();
    /// loop {
    ///     match watch.changed().await {
    ///         Some(leader) => println!("the leader is now {:?}", leader.owner),
    ///         None => println!("no leader is known"),
    ///     }
    /// }
    /// # }
    /// ```
    pub fn watch(&self) -> LeaderWatch {
        LeaderWatch {
            election: self.clone(),
            reported: None,
        }
    }
}

/// Returns the holder of the leader's lock, or `None` unless a quorum reports the lock as held.
fn leader_of(inspection: Inspection) -> Option<Holder> {
    match inspection {
        Inspection::Held(mut holders) => holders.pop(),
        Inspection::Free | Inspection::NotALock | Inspection::Unclear => None,
    }
}

/// The leader's [`Guard`]. Stop leading when the guard is [`expiring`](Guard::expiring), or at the
/// latest when the lock is [`lost`](Guard::lost).
#[derive(Debug)]
#[must_use = "dropping the leadership resigns"]
pub struct Leadership(FencedGuard);

impl Leadership {
    /// The number of this term, which is greater for each later leader. The number is the [fencing
    /// token](FencedGuard::fencing_token) of the lock.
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

/// Keeps the leader's lock, and discards the number of the term.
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
    /// The lock token (not the fencing token) of the leader that `changed` last returned.
    /// `Some(None)` means that `changed` reported no leader. `None` means that `changed` has not
    /// returned yet.
    reported: Option<Option<String>>,
}

impl LeaderWatch {
    /// Returns the [leader](Election::leader). The first call returns at once, and each later call
    /// waits until the leader differs from the previous result.
    ///
    /// The observer polls the masters every 250 ms, so it can miss a leader that leads for less
    /// than that. No change is reported while no quorum can say who leads. That happens, for
    /// example, while the masters restart, and during the
    /// [quarantine](crate::Builder::restart_quarantine) that follows.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing.
    pub async fn changed(&mut self) -> Option<Holder> {
        loop {
            let inspection = self.election.inspect().await;
            let is_reportable = inspection != Inspection::Unclear || self.reported.is_none();
            let leader = leader_of(inspection);
            // Identify the leader by its lock token. Comparing whole `Holder`s would report a
            // change at each poll, because a `Holder` includes the lock's remaining time.
            let token = Some(leader.as_ref().map(|leader| leader.token.clone()));
            if is_reportable && self.reported != token {
                self.reported = token;
                return leader;
            }
            sleep(LEADER_POLL).await;
        }
    }
}
