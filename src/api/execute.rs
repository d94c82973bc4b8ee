//! Carries out a request: validates it, waits for the lock, and applies the options to the lock.

use std::future::Future;
use std::pin::pin;
use std::slice;
use std::sync::Arc;

use futures::future::{FutureExt, TryFutureExt, try_join_all};
use tokio::runtime::Handle;

use crate::api::finish::finish;
use crate::api::guard::Guard;
use crate::api::kind::Kind;
use crate::api::request::{Options, Request};
use crate::core::{Terms, Ttl, is_helper_key};
use crate::error::{InvalidRequest, LockError, as_text};
use crate::format::origin::MAX_LABEL_LEN;
use crate::lease::target::Target;
use crate::lease::{lengthen_to_min_hold, monitor, telemetry};
use crate::master::Demands;
use crate::runtime::activity::Activity;
use crate::runtime::log::{self, in_span, text};
use crate::runtime::sections;
use crate::settings::InvalidTime;
use crate::settings::timing::SHORTEST_HEARTBEAT;
use crate::waiting::progress::WaitProgress;
use crate::waiting::{self, Contender, Failure, WaitLimits, admission, explain_refusal};

/// The maximum length of a lock's key in bytes, including the key prefix.
pub(super) const LONGEST_KEY: usize = 8 * 1024;

impl<K: Kind> Request<K> {
    /// Carries out the request: acquires the lock within the request's limits, and returns the
    /// guard.
    pub(super) async fn execute(&self) -> Result<K::Guard, LockError> {
        let request = pin!(self.run_tracked(|activity| async {
            if self.options.is_fair && !K::CAN_BE_FAIR {
                return Err(InvalidRequest::Fair.into());
            }
            let progress = self.begin_wait()?;
            admission::enter_early(&self.coordinator, activity, &progress).await?;
            // Box the future of `acquire`, so that its memory is allocated only now. While the
            // masters hang, thousands of requests may wait in `enter_early` above, and they
            // should stay small.
            Box::pin(K::acquire(self, &progress)).await
        }));
        finish(&self.coordinator.clock, request, Result::is_ok).await
    }

    /// Runs `acquire` inside a tracing span, cancels `acquire` at a shutdown, and records the
    /// outcome in the log and the metrics. A drain or shutdown waits until this call has ended.
    pub(crate) async fn run_tracked<'a, T, F>(
        &'a self,
        acquire: impl FnOnce(&'a Activity) -> F,
    ) -> Result<T, LockError>
    where
        F: Future<Output = Result<T, LockError>>,
    {
        #[cfg(feature = "metrics")]
        let began = std::time::Instant::now();
        // A shutdown waits for this request until `_shutdown_blocker` is dropped. By then the
        // future from `acquire` has been dropped and has started to release its keys, so the
        // shutdown waits for those releases too.
        let activity = self.coordinator.activity();
        let _shutdown_blocker = activity.users.token();
        let cancellation = async {
            if K::HANDLES_DRAIN {
                activity.stopping.cancelled().await;
            } else {
                activity.until_refused().await;
            }
        };
        let result = tokio::select! {
            biased;
            () = cancellation => Err(LockError::Shutdown),
            result = in_span!(
                "lock",
                resource = as_text(&self.resource),
                kind = text(format_args!("{:?}", self.kind));
                acquire(activity)
            ) => result,
        };
        if matches!(result, Err(LockError::Shutdown)) {
            sections::record_refusal(activity);
            activity.refusals.record();
        }
        self.coordinator
            .log_outcome(&activity.incidents, result.as_ref().err());
        #[cfg(feature = "metrics")]
        crate::metrics::record(crate::metrics::Measurement::Request {
            outcome: LockError::label(&result),
            waited: began.elapsed(),
        });
        // Log lines are normally written by a thread of their own. If that thread could not be
        // started, write the queued lines now, on the caller's thread.
        log::write_if_without_thread();
        result
    }
}

impl<K> Request<K> {
    /// Validates the request for this resource. Returns what an attempt needs: the lock's key and
    /// TTL settings, and the connections to the masters that the caller's runtime uses.
    pub(crate) fn target(&self, resource: &Arc<[u8]>) -> Result<Target<'_>, LockError> {
        let (key, terms) = self.validate(resource)?;
        let runtime = Handle::try_current().map_err(|_| LockError::outside_runtime())?;
        Ok(Target {
            coordinator: &self.coordinator,
            masters: self.coordinator.masters(&runtime),
            resource: resource.clone(),
            key,
            terms,
            // Whether the keys outlive the lease, so that the lock survives a failover.
            has_margin: self.options.has_margin(),
            is_leader: self.options.is_leader,
            streak: None,
            owner: self.options.owner.clone(),
            demands: Demands {
                lasting_key: self.options.is_job || !self.options.min_hold.is_zero(),
                order: self.options.is_fair && self.wait_limits()?.is_fair,
            },
        })
    }

    /// Waits for one lock, applies the request's options, and returns the lock's guard. `contender`
    /// makes the attempts for this kind of lock. `progress` has the request's limits, and counts
    /// the time and the attempts that are used.
    pub(crate) async fn acquire(
        &self,
        contender: &impl Contender,
        progress: &WaitProgress,
    ) -> Result<Guard, LockError> {
        let run = || async move {
            // If the lock is taken, find out for the error who holds it, or whether the key holds
            // an application's data. A `match` would reserve room for the error during the wait.
            let lease = waiting::acquire(contender, progress)
                .or_else(|error| Box::pin(explain_refusal(contender, progress, error)).map(Err))
                .await?;
            let guard = Guard::new(lease);
            self.apply_hold_options(slice::from_ref(&guard), progress)
                .await?;
            Ok(guard)
        };
        progress.run_with_restarts(run).await
    }

    /// Starts the clock of this request's wait. Returns the value that counts the time and the
    /// attempts against the request's limits. Fails if the retry policy is invalid.
    pub(crate) fn begin_wait(&self) -> Result<WaitProgress, InvalidRequest> {
        let limits = self.wait_limits()?;
        // `target` reports an invalid TTL, before any attempt.
        let ttl = Ttl::new(self.options.ttl).unwrap_or(Ttl::MAX);
        Ok(WaitProgress::begin(limits, ttl, &self.coordinator))
    }

    fn wait_limits(&self) -> Result<WaitLimits, InvalidRequest> {
        let Options {
            wait,
            retry,
            max_outage,
            fail_if_busy,
            is_fair,
            ..
        } = self.options;
        WaitLimits::new(wait, retry, max_outage, fail_if_busy, is_fair)
    }

    /// Applies the request's options to newly acquired locks: sets the minimum hold, and starts
    /// automatic extension. A lock without automatic extension gets a monitor instead, if it [is
    /// long](monitor::start_if_long).
    ///
    /// After an error the caller drops the guards, which deletes the keys.
    pub(crate) async fn apply_hold_options(
        &self,
        guards: &[Guard],
        progress: &WaitProgress,
    ) -> Result<(), Failure> {
        let Options { ttl, min_hold, .. } = self.options;
        if min_hold > ttl {
            let wait = progress.attempt_timeout();
            let lengthened: Vec<_> = guards
                .iter()
                .map(|guard| lengthen_to_min_hold(guard.lease_state(), min_hold, wait))
                .collect();
            try_join_all(lengthened).await.map_err(Failure::Retry)?;
        }
        for lease in guards.iter().map(Guard::lease_state) {
            if self.options.is_auto_extended() {
                lease.extend_automatically(self.options.max_hold, self.options.heartbeat);
            } else {
                monitor::start_if_long(lease, ttl.max(min_hold));
            }
            // Check the validity last. The calls above start the lock's background task, and first
            // end the lease if its deadline is less than 5 ms away. The caller must get more than
            // `min_validity`, so the request tries again (S2).
            if let Some(error) = lease.refuse_if_used_up() {
                return Err(Failure::Retry(error));
            }
        }
        // After `keep_taken_for`, a release leaves the key on the masters until `min_hold` is over,
        // instead of deleting it. So this call comes after all steps that can fail. Otherwise a
        // failed request would leave a long-lived key behind.
        for guard in guards {
            guard.lease_state().claim().keep_taken_for(min_hold);
            telemetry::start_hold(guard.lease_state(), self.options.intent());
        }
        Ok(())
    }

    /// Validates the request. Returns the lock's key and terms (TTL, drift and minimum validity).
    pub(crate) fn validate(
        &self,
        resource: &Arc<[u8]>,
    ) -> Result<(Arc<[u8]>, Terms), InvalidRequest> {
        let key = self.coordinator.key(resource);
        if resource.is_empty() {
            return Err(InvalidRequest::EmptyResource);
        }
        if key.len() > LONGEST_KEY {
            return Err(InvalidRequest::KeyTooLong {
                length: key.len(),
                longest: LONGEST_KEY,
            });
        }
        if is_helper_key(&key) {
            return Err(InvalidRequest::ReservedKey { key: as_text(&key) });
        }
        if let Some(length) = self.options.owner.as_deref().map(str::len)
            && !(1..=MAX_LABEL_LEN).contains(&length)
        {
            return Err(InvalidRequest::Owner { length });
        }
        let Options { ttl, min_hold, .. } = self.options;
        if min_hold > ttl {
            // A minimum hold above the TTL becomes the key's TTL, so Redis must accept it.
            Ttl::new(min_hold).map_err(InvalidTime::from)?;
        }
        if self.options.heartbeat < SHORTEST_HEARTBEAT {
            return Err(InvalidRequest::Heartbeat {
                timeout: self.options.heartbeat,
                least: SHORTEST_HEARTBEAT,
            });
        }
        Ok((key, self.coordinator.settings.terms(ttl)?))
    }
}
