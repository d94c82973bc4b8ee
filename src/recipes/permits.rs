//! Several permits of a semaphore in one request: all or none.
//!
//! Requests that each hold only some of the permits that they need could deadlock. So a request
//! holds the semaphore's *turnstile*, an ordinary lock, while it collects permits. Only the holder
//! of the turnstile has a partial set of permits; every other request has all of its permits or
//! none. The turnstile only prevents deadlocks. Safety does not depend on it, because each permit
//! is still a separate lock (S18).
//!
//! The turnstile and the permits collected so far are extended by the request's own future, not in
//! the background. So if that future is no longer polled, they expire, and block other requests for
//! one TTL at most.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fmt;
use std::mem;
use std::ops::Deref;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{sleep, timeout};

use crate::api::guard::Guard;
use crate::api::kind::{Kind, sealed};
use crate::api::permit::{check_permit_count, permit_number, semaphore};
use crate::api::request::Request;
use crate::api::several::Guards;
use crate::core::Vote;
use crate::error::{InvalidRequest, LockError, ReleaseError};
use crate::format::permits;
use crate::kinds::exclusive::Exclusive;
use crate::kinds::permit::Semaphore;
use crate::lease::target::{MAX_CONCURRENT_ROUNDS, Target};
use crate::lease::{LeaseState, monitor};
use crate::runtime::mutex::lock;
use crate::waiting::progress::WaitProgress;
use crate::waiting::{self, Contender, Failure, Trigger, explain_refusal};

/// The kind of request that asks for several permits of a semaphore; see [`Request::some_of`].
#[derive(Clone, Copy, Debug)]
pub struct SomeOf {
    /// How many permits the request asks for.
    wanted: usize,
    /// How many permits the semaphore has in total.
    permits: usize,
}

impl Request {
    /// Asks for `wanted` permits of a semaphore that has `permits` permits. The request gets all
    /// the wanted permits or none. [`one_of`](Self::one_of) draws from the same permits. All
    /// clients must use the same `permits`, which may be 1 to 1 024; `wanted` may be 1 to
    /// `permits`.
    ///
    /// Requests for several permits take turns, so they can't deadlock: only one of them collects
    /// permits at a time. That request queues for each permit alongside the requests for a single
    /// permit. The request keeps the permits collected so far until it has all of them, or the
    /// [wait](Self::wait) is over. Meanwhile the request extends these permits, and replaces any
    /// permit that is lost. If the process dies, its turn and its permits expire.
    /// [`try_once`](Self::try_once) succeeds if enough permits are free and no other request is
    /// collecting permits.
    ///
    /// The wait and the number of [attempts](Self::retry) apply to the whole request. The TTL,
    /// [`min_hold`](Self::min_hold) and [`max_hold`](Self::max_hold) count from when the request
    /// has all its permits. Don't make this request while you hold permits of the same semaphore.
    /// Your request may have to wait for its turn behind a request that waits for your permits.
    ///
    /// ```no_run
    /// # async fn train(_gpus: &[usize]) {}
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// let gpus = redlock.lock("gpu").some_of(2, 4).await?;
    /// tokio::select! {
    ///     biased; // after a pause of the process, notice the loss before doing more work
    ///     reason = gpus.lost() => anyhow::bail!("the training was stopped: {reason}"),
    ///     () = train(gpus.numbers()) => {}
    /// }
    /// if let Err(error) = gpus.release().await {
    ///     eprintln!("the work is done, but: {error}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Errors and cancel safety are the same as for any [request](Request). Numbers that are out of
    /// range give [`InvalidRequest::Permits`] or [`InvalidRequest::WantedPermits`].
    #[doc(alias("semaphore", "acquire_many"))]
    pub fn some_of(self, wanted: usize, permits: usize) -> Request<SomeOf> {
        self.with_kind(SomeOf { wanted, permits })
    }
}

impl sealed::Sealed for SomeOf {}

impl Kind for SomeOf {
    type Guard = Permits;

    async fn acquire(
        request: &Request<Self>,
        progress: &WaitProgress,
    ) -> Result<Permits, LockError> {
        let collector = PermitCollector::new(request)?;
        let acquired = match request.kind.wanted {
            // A request for one permit never holds a permit while it waits for another. It can't
            // deadlock, so it need not take turns with other requests.
            1 => request
                .acquire(&collector.semaphore, progress)
                .await
                .map(|one| vec![one]),
            _ => {
                progress
                    .run_with_restarts(|| collector.collect_under_turnstile(progress))
                    .await
            }
        };
        acquired
            .map(Permits::new)
            .map_err(|error| error.for_resource(&request.resource))
    }
}

/// Several permits that are held. Dropping this value releases all the permits in the background.
///
/// `Permits` dereferences to [`Guards`], which has the methods to check, extend and watch the
/// leases. The [`Guard`]s of the permits are in the order of the [numbers](Self::numbers).
#[must_use = "permits that are dropped are given up"]
pub struct Permits {
    guards: Guards,
    numbers: Vec<usize>,
}

impl Permits {
    fn new(mut guards: Vec<Guard>) -> Self {
        guards.sort_unstable_by_key(permit_number);
        Self {
            numbers: guards.iter().map(permit_number).collect(),
            guards: Guards::new(guards),
        }
    }

    /// The numbers of the permits, counted from 0, in ascending order. No other holder has any of
    /// these numbers as long as the permits are valid.
    pub fn numbers(&self) -> &[usize] {
        &self.numbers
    }

    /// Gives up all permits: see [`Guards::release`], also for errors, panics and cancel safety.
    pub async fn release(self) -> Result<(), ReleaseError> {
        self.guards.release().await
    }
}

/// Keeps the locks of the permits, and discards their numbers.
impl From<Permits> for Guards {
    fn from(permits: Permits) -> Self {
        permits.guards
    }
}

impl sealed::GuardSet for Permits {
    fn into_guards(self) -> Vec<Guard> {
        self.guards.into_guards()
    }

    fn first(&self) -> &Guard {
        &self.guards[0]
    }
}

impl Deref for Permits {
    type Target = Guards;

    fn deref(&self) -> &Guards {
        &self.guards
    }
}

impl fmt::Debug for Permits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Permits")
            .field("numbers", &self.numbers)
            .field("guards", &self.guards)
            .finish()
    }
}

/// Acquires the permits of one validated `some_of` request.
struct PermitCollector<'a> {
    request: &'a Request<SomeOf>,
    semaphore: Semaphore<'a>,
    /// The lock that lets only one request at a time collect permits, which prevents deadlocks.
    turnstile: Exclusive<'a>,
}

/// The permits acquired so far. The list has a mutex because two concurrent futures share it:
/// `collect` adds permits, and `keep_all_extended` extends them.
type CollectedPermits = Mutex<Vec<Guard>>;

impl<'a> PermitCollector<'a> {
    fn new(request: &'a Request<SomeOf>) -> Result<Self, LockError> {
        let SomeOf { wanted, permits } = request.kind;
        let count = check_permit_count(permits)?;
        if !(1..=permits).contains(&wanted) {
            return Err(InvalidRequest::WantedPermits { wanted, permits }.into());
        }
        if request.resource.is_empty() {
            return Err(InvalidRequest::EmptyResource.into());
        }
        let mut target = request.target(&permits::turnstile(&request.resource))?;
        // The turnstile's key should expire soon if its holder dies. Losing the turnstile early
        // endangers no work, because it only makes requests take turns at collecting permits. So it
        // gets no margin (S22), and at most the builder's TTL beyond `min_validity`, which a round
        // can't use.
        let settings = &request.coordinator.settings;
        let longest = settings.ttl + settings.min_validity;
        let terms = settings.terms(request.options.ttl.min(longest));
        target.terms = terms.map_err(InvalidRequest::from)?;
        target.has_margin = false;
        Ok(Self {
            request,
            semaphore: semaphore(request, count)?,
            turnstile: Exclusive::new(target),
        })
    }

    /// Acquires the turnstile, collects the permits, and releases the turnstile. On failure the
    /// permits are released before the turnstile, so that the next request finds the permits free.
    async fn collect_under_turnstile(
        &self,
        progress: &WaitProgress,
    ) -> Result<Vec<Guard>, Failure> {
        let turnstile = match waiting::acquire(&self.turnstile, progress).await {
            Ok(lease) => Guard::new(lease),
            // The request has waited for the turnstile in vain. Make the error name a holder of a
            // permit, because the turnstile's holder is itself only waiting for permits.
            Err(error) if !progress.limits.is_immediate() => {
                return Err(explain_refusal(&self.semaphore, progress, error)
                    .await
                    .into());
            }
            Err(error) => {
                return Err(explain_refusal(&self.turnstile, progress, error)
                    .await
                    .into());
            }
        };
        // Declared after `turnstile`, so that an early return drops the permits first.
        let held = CollectedPermits::default();
        tokio::select! {
            biased;
            collected = self.collect(&held, progress) => collected?,
            // Another request may now be collecting too, and the two could deadlock. So return,
            // which releases the permits in `held`. `Failure::Retry` makes the caller start again,
            // unless the request's wait or attempts are used up.
            _ = turnstile.lost() => {
                let error = turnstile.lease_state().refuse_as_too_late();
                return Err(Failure::Retry(error));
            }
            never = self.keep_all_extended(&turnstile, &held) => match never {},
        }
        // Release the turnstile, so that the next request can collect permits. Await the release
        // instead of leaving it to the background, so that a `try_once` right after this request
        // finds the turnstile free. That wait must not use up the permits' validity.
        let limit = leases_of(&held)
            .iter()
            .map(|lease| lease.spare_validity() / 2)
            .fold(self.round_timeout(progress), Duration::min);
        let _ = timeout(limit, turnstile.release_on_quorum()).await;
        let guards = mem::take(&mut *lock(&held));
        if let Some(error) = guards
            .iter()
            .find_map(|permit| permit.lease_state().refuse_if_used_up())
        {
            return Err(Failure::Retry(error));
        }
        self.request.apply_hold_options(&guards, progress).await?;
        Ok(guards)
    }

    /// Acquires permits until `held` has the wanted number of valid permits.
    async fn collect(
        &self,
        held: &CollectedPermits,
        progress: &WaitProgress,
    ) -> Result<(), LockError> {
        let missing = || self.request.kind.wanted - lock(held).len();
        let mut has_waited = false;
        while missing() > 0 {
            // If other requests wait for a permit, queue behind them instead of trying the free
            // permits. A permit may look free only because it was just released, and the waiter
            // that the release woke has not taken it yet.
            let defers_to_waiters =
                progress.may_queue_untried() && self.semaphore.has_waiters(has_waited).await;
            if !defers_to_waiters && missing() > 1 {
                self.try_free_permits(held, missing(), progress).await?;
            }
            if missing() > 0 {
                let won = if defers_to_waiters {
                    waiting::retry_until_acquired(&self.semaphore, &mut None, &mut None, progress)
                        .await
                } else {
                    waiting::acquire(&self.semaphore, progress).await
                };
                match won {
                    Ok(lease) => self.add_permit(held, lease),
                    Err(error) => {
                        return Err(explain_refusal(&self.semaphore, progress, error).await);
                    }
                }
                has_waited = true;
            }
            if missing() == 0 && has_waited {
                let _ = timeout(
                    self.round_timeout(progress),
                    self.restart_earlier_leases(held),
                )
                .await;
            }
            // Remove the permits that were lost meanwhile, so that the loop replaces them. A loss
            // counts as a refusal, which ends the request if its wait or attempts are used up.
            let lost: Vec<_> = lock(held)
                .extract_if(.., |guard| !guard.is_valid())
                .collect();
            if let Some(guard) = lost.first() {
                progress.record_refusal(guard.lease_state().refuse_as_too_late())?;
            }
        }
        Ok(())
    }

    /// Tries to acquire up to `most` free permits in parallel. A refusal here does not use up one
    /// of the request's attempts. If permits are still missing, `collect` makes an ordinary attempt
    /// next, and counts the refusal of that attempt instead.
    ///
    /// Fails only for a request that does not wait, if too few permits are free.
    async fn try_free_permits(
        &self,
        held: &CollectedPermits,
        most: usize,
        progress: &WaitProgress,
    ) -> Result<(), LockError> {
        let limit = self.semaphore.search_timeout(progress);
        let mut free = self.semaphore.free_permits(most, limit).await.numbers;
        let own = BTreeSet::from_iter(lock(held).iter().map(permit_number));
        let is_missing = |number: &u16| !own.contains(&usize::from(*number));
        free.retain(is_missing);
        if free.len() < most && progress.limits.never_queues() {
            let mut missing = (0..self.semaphore.permits).filter(is_missing);
            if let Some(taken) = missing.find(|number| free.binary_search(number).is_err()) {
                self.fail_if_held(taken, held, progress).await?;
            }
        }
        free.truncate(most);
        for batch in free.chunks(MAX_CONCURRENT_ROUNDS) {
            let attempts = batch.iter().map(|number| async {
                let won = self
                    .semaphore
                    .try_permit(*number, Trigger::First, None, progress)
                    .await;
                won.map(|lease| self.add_permit(held, lease)).is_ok()
            });
            if !join_all(attempts).await.contains(&true) {
                break;
            }
        }
        Ok(())
    }

    /// Tries a permit that looks taken, before the request takes free ones that it would only have
    /// to release. Fails if the masters confirm that the permit is busy. After any other result the
    /// request goes on, because the read may have been incomplete or may be out of date.
    async fn fail_if_held(
        &self,
        number: u16,
        held: &CollectedPermits,
        progress: &WaitProgress,
    ) -> Result<(), LockError> {
        let semaphore = &self.semaphore;
        let attempt = semaphore.try_permit(number, Trigger::Repeat, None, progress);
        match attempt.await {
            Ok(lease) => self.add_permit(held, lease),
            Err(error) if shows_holder(&error) => {
                return Err(explain_refusal(semaphore, progress, error).await);
            }
            Err(_) => {}
        }
        Ok(())
    }

    /// Adds a newly acquired permit to `held`.
    fn add_permit(&self, held: &CollectedPermits, lease: Arc<LeaseState>) {
        monitor::start_if_long(&lease, self.request.options.ttl);
        let guard = Guard::new(lease);
        let mut held = lock(held);
        // `held` may already have a permit with this number. The masters grant a number again only
        // if the earlier permit is lost, so drop the earlier permit even if it still looks valid.
        held.retain(|earlier| permit_number(earlier) != permit_number(&guard));
        held.push(guard);
    }

    /// Extends all permits but the last one acquired, and restarts their `min_hold`. Both the TTL
    /// and `min_hold` then count from when the request has all its permits. The extension also
    /// detects permits that were lost.
    async fn restart_earlier_leases(&self, held: &CollectedPermits) {
        let mut earlier = leases_of(held);
        earlier.pop();
        for lease in &earlier {
            lease.claim().restart_min_hold();
        }
        self.semaphore.target.extend_all(&earlier).await;
    }

    /// How long this request may wait for the masters' replies to one more command.
    fn round_timeout(&self, progress: &WaitProgress) -> Duration {
        progress.round_timeout(&self.semaphore.target.masters, self.request.options.ttl)
    }

    /// Extends the permits in `held` and the `turnstile`, until the future is dropped.
    async fn keep_all_extended(&self, turnstile: &Guard, held: &CollectedPermits) -> Infallible {
        let turnstile_lease = || vec![turnstile.lease_state().clone()];
        tokio::select! {
            biased;
            never = keep_extending(self.turnstile.target(), turnstile_lease) => never,
            never = keep_extending(&self.semaphore.target, || leases_of(held)) => never,
        }
    }
}

/// Keeps leases from expiring, until the future is dropped. A lease is extended once it has used a
/// quarter of its spare validity. `leases` returns the current list, and is called again for each
/// check.
async fn keep_extending(
    target: &Target<'_>,
    leases: impl Fn() -> Vec<Arc<LeaseState>>,
) -> Infallible {
    // The spare validity of a new lease: the TTL minus the clock drift and the minimum validity.
    let window = target.terms.window();
    loop {
        sleep((window / 8).max(Duration::from_millis(1))).await;
        let mut due = leases();
        due.retain(|lease| lease.spare_validity() <= window / 4 * 3);
        target.extend_all(&due).await;
    }
}

/// Whether a quorum has refused the attempt, and no master has granted it. After a split vote, the
/// lock might still be free.
fn shows_holder(error: &LockError) -> bool {
    let LockError::Taken { report, needed, .. } = error else {
        return false;
    };
    report.count(Vote::No) >= *needed && report.count(Vote::Yes) == 0
}

fn leases_of(held: &CollectedPermits) -> Vec<Arc<LeaseState>> {
    lock(held).iter().map(Guard::lease_state).cloned().collect()
}
