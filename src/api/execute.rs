//! Carries out a request: validates it, waits for the lock, and applies the options to the lock.

use std::future::Future;
use std::slice;
use std::sync::Arc;

use futures::future::try_join_all;
use tokio::runtime::Handle;

use crate::api::guard::Guard;
use crate::api::kind::Kind;
use crate::api::request::{Options, Request};
use crate::core::{Terms, Ttl, is_helper_key};
use crate::error::{InvalidRequest, LockError, as_text};
use crate::lease::target::Target;
use crate::lease::{lengthen_to_min_hold, monitor, telemetry};
use crate::runtime::activity::Activity;
use crate::runtime::log::{self, in_span, text};
use crate::settings::InvalidTime;
use crate::settings::timing::SHORTEST_HEARTBEAT;
use crate::waiting::progress::{Failure, WaitProgress};
use crate::waiting::{self, Contender, WaitLimits, explain_refusal, hang};

const LONGEST_KEY: usize = 8 * 1024;

impl<K: Kind> Request<K> {
    /// Carries out the request: acquires the lock within the request's limits, and returns the
    /// guard.
    pub(super) async fn execute(&self) -> Result<K::Guard, LockError> {
        self.run_tracked(|activity| async {
            let progress = self.begin_wait()?;
            hang::delay_during_hang(&self.coordinator, activity, &progress).await;
            // Boxed, so that the future stays small while `delay_during_hang` holds a crowd of requests back
            // from hung masters.
            Box::pin(K::acquire(self, &progress)).await
        })
        .await
    }

    /// Runs `acquire` inside a tracing span, cancels `acquire` at a shutdown, and records the
    /// outcome in the log and the metrics.
    pub(crate) async fn run_tracked<'a, T, F>(
        &'a self,
        acquire: impl FnOnce(&'a Activity) -> F,
    ) -> Result<T, LockError>
    where
        F: Future<Output = Result<T, LockError>>,
    {
        #[cfg(feature = "metrics")]
        let began = std::time::Instant::now();
        // `_shutdown_blocker` is dropped after the acquisition's future, so that a shutdown also
        // waits for the releases of a cancelled attempt.
        let activity = self.coordinator.activity();
        let _shutdown_blocker = activity.users.token();
        // `closing` fires when a drain or shutdown begins, and `stopping` only when sections must
        // stop too. A kind that handles drains watches `closing` itself.
        let cancellation = if K::HANDLES_DRAIN {
            &activity.stopping
        } else {
            &activity.closing
        };
        let result = tokio::select! {
            biased;
            () = cancellation.cancelled() => Err(LockError::Shutdown),
            result = in_span!(
                "lock",
                resource = as_text(&self.resource),
                kind = text(format_args!("{:?}", self.kind));
                acquire(activity)
            ) => result,
        };
        self.coordinator
            .log_outcome(&activity.incidents, result.as_ref().err());
        #[cfg(feature = "metrics")]
        crate::metrics::record(crate::metrics::Measurement::Request {
            outcome: LockError::label(&result),
            waited: began.elapsed(),
        });
        // If the log could not start its thread, queued lines are written here, in the program's
        // own call.
        log::write_if_without_thread();
        result
    }
}

impl<K> Request<K> {
    /// Validates the request for this resource. Returns the lock's key and terms, with the
    /// connections of the caller's runtime.
    pub(crate) fn target(&self, resource: &Arc<[u8]>) -> Result<Target<'_>, LockError> {
        let (key, terms) = self.validate(resource)?;
        let runtime = Handle::try_current().map_err(|_| LockError::outside_runtime())?;
        Ok(Target {
            coordinator: &self.coordinator,
            masters: self.coordinator.masters(&runtime),
            resource: resource.clone(),
            key,
            terms,
            has_margin: self.has_margin(),
            is_leader: self.options.is_leader,
        })
    }

    /// Waits for one lock, applies the request's options, and returns the lock's guard.
    pub(crate) async fn acquire(
        &self,
        contender: &impl Contender,
        progress: &WaitProgress,
    ) -> Result<Guard, LockError> {
        let run = || async move {
            let guard = match waiting::acquire(contender, progress).await {
                Ok(lease) => Guard::new(lease),
                Err(error) => {
                    let explained = Box::pin(explain_refusal(contender, progress, error));
                    return Err(explained.await.into());
                }
            };
            self.apply_hold_options(slice::from_ref(&guard), progress)
                .await?;
            Ok(guard)
        };
        progress.run_with_restarts(run).await
    }

    /// Whether the lock's keys get extra time to live on masters that can fail over, so that the
    /// lock survives a failover (S22).
    pub(crate) fn has_margin(&self) -> bool {
        self.options.auto_extend && self.options.survive_failover.is_on()
    }

    /// Starts the clock of this request's wait.
    pub(crate) fn begin_wait(&self) -> Result<WaitProgress, InvalidRequest> {
        let Options {
            wait,
            retry,
            max_outage,
            ..
        } = self.options;
        let limits = WaitLimits::new(wait, retry, max_outage)?;
        Ok(WaitProgress::begin(limits, &self.coordinator))
    }

    /// Applies the minimum hold to newly acquired locks, and starts automatic extension or
    /// monitoring. After an error the caller drops the guards, which deletes the keys.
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
            if self.options.auto_extend {
                lease.extend_automatically(self.options.max_hold, self.options.heartbeat);
            } else {
                monitor::start_if_long(lease, ttl.max(min_hold));
            }
            // A lease that was granted just before its deadline ends as soon as monitoring starts.
            // The caller must not get an expired lock, so the request tries again (S2).
            if lease.validity().is_zero() {
                return Err(Failure::Retry(lease.refuse_as_too_late()));
            }
        }
        // The minimum hold takes effect only after all steps that can fail. Until then a release
        // deletes the key, so a failed request leaves no long-lived key behind.
        for guard in guards {
            guard.lease_state().claim().keep_taken_for(min_hold);
            if !self.options.is_leader {
                telemetry::start_hold(guard.lease_state());
            }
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
        Ok((key, self.terms()?))
    }

    fn terms(&self) -> Result<Terms, InvalidRequest> {
        Ok(self.coordinator.settings.terms(self.options.ttl)?)
    }
}
