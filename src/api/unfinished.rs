//! Critical sections that are dropped halfway, or that fail after their caller has gone.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::{mem, thread};

use crate::api::guard::Guard;
use crate::error::as_text;
use crate::lease::LeaseState;
use crate::lease::telemetry::warn;
use crate::runtime::ending;
use crate::runtime::incident::IncidentKind;
use crate::runtime::log::log;

/// A drop guard that lives while a *section*, the user's closure, runs under a lock. If this value
/// is simply dropped, it logs that the section was dropped halfway.
///
/// This value borrows the locks' guards, so it is always dropped before them. `Redlock::drain`
/// waits for all guards, so the section is reported before the drain returns.
pub(super) struct UnfinishedSection<'a>(&'a [Guard]);

impl<'a> UnfinishedSection<'a> {
    /// `guards` must not be empty.
    pub(super) fn new(guards: &'a [Guard]) -> Self {
        // Set up the thread-local that later tells `drop` whether the thread is ending.
        ending::detect_thread_end();
        Self(guards)
    }

    /// Call this if the section has returned. None of its writes is under way then, so its locks need
    /// not stay for the time that it has reserved.
    pub(super) fn finish(self) {
        for guard in self.0 {
            guard.lease_state().end_reservation();
        }
        self.disarm();
    }

    /// Call this if the section is dropped for a reason that is logged elsewhere, as the loss of a
    /// lock is.
    pub(super) fn disarm(self) {
        mem::forget(self);
    }

    /// Counts and logs a section that a shutdown or a drain has stopped.
    pub(super) fn report_shutdown(&self) {
        let activity = self.0[0].lease_state().claim().coordinator.activity();
        activity.stopped.fetch_add(1, Ordering::SeqCst);
        log!(
            WARN,
            resource = as_text(self.0[0].resource()),
            "a shutdown stopped a section halfway; to let it finish, drain for long enough"
        );
    }
}

impl Drop for UnfinishedSection<'_> {
    fn drop(&mut self) {
        let lease = self.0[0].lease_state();
        // Log nothing in a forked child process. The child has only dropped the future that it
        // inherited, and the section keeps running in the parent process.
        if lease.masters().is_forked() {
            return;
        }
        if ending::is_thread_ending() || ending::is_runtime_ending() {
            // Count the section, so that `Redlock::drain` reports it as an error.
            let abandoned = &lease.claim().coordinator.activity().abandoned;
            abandoned.fetch_add(1, Ordering::SeqCst);
            log!(
                ERROR,
                resource = as_text(lease.resource()),
                "a runtime ended, and dropped a section halfway; call drain before the runtime \
                 ends (under actix-web, before the server stops)"
            );
        } else if thread::panicking() {
            let kind = IncidentKind::Loss("sections were stopped by a panic");
            warn(lease, kind, "a panic stopped a section halfway", None);
        } else {
            warn(
                lease,
                IncidentKind::Loss("sections were dropped by their callers"),
                "a caller dropped its section halfway; to let it finish, use run_spawned",
                None,
            );
        }
    }
}

/// The result of a spawned section. If the result is an error and the caller never reads it, `drop`
/// logs a warning.
pub(super) struct UnreadResult<T, E> {
    /// The lock that the section ran under. The warning names this lock.
    lease: Arc<LeaseState>,
    /// `None` once the caller has taken the result with `into_result`.
    result: Option<Result<T, E>>,
}

impl<T, E> UnreadResult<T, E> {
    pub(super) fn new(lease: Arc<LeaseState>, result: Result<T, E>) -> Self {
        Self {
            lease,
            result: Some(result),
        }
    }

    pub(super) fn into_result(mut self) -> Result<T, E> {
        self.result.take().expect("only this method takes it")
    }
}

impl<T, E> Drop for UnreadResult<T, E> {
    fn drop(&mut self) {
        // The log omits the error itself, because `E` may not implement `Display`.
        if matches!(self.result, Some(Err(_))) {
            warn(
                &self.lease,
                IncidentKind::Other("sections failed after their callers had gone"),
                "a section failed after its caller had gone; to see why, log errors inside it",
                None,
            );
        }
    }
}
