//! What `run` learns from the library's events. That costs no round trip, unlike a health check.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use redquorum::events::{Event, Topic};
use redquorum::{LockError, RoundReport};

use crate::exit::describe;

static RISKS: Mutex<Vec<Risk>> = Mutex::new(Vec::new());
static NO_QUORUM: Mutex<Option<String>> = Mutex::new(None);
static MET_FOREIGN_VALUE: AtomicBool = AtomicBool::new(false);

/// A warning about a master that can give a lock two holders.
pub struct Risk {
    pub text: String,
    pub is_eviction: bool,
}

pub fn record(event: Event<'_>) {
    match event {
        Event::Refused(error) => {
            let is_foreign = error.report().is_some_and(RoundReport::met_foreign_value);
            MET_FOREIGN_VALUE.fetch_or(is_foreign, Ordering::Relaxed);
            *lock(&NO_QUORUM) =
                matches!(error, LockError::NoQuorum { .. }).then(|| describe(error));
        }
        Event::Warning {
            master,
            topic: topic @ (Topic::Atomicity | Topic::Eviction | Topic::Identity),
            text,
        } => lock(&RISKS).push(Risk {
            text: format!("{master}: {text}"),
            is_eviction: topic == Topic::Eviction,
        }),
        Event::Warning { .. } => {}
    }
}

/// The risks that were found since the last call.
pub fn take_risks() -> Vec<Risk> {
    std::mem::take(&mut lock(&RISKS))
}

/// The error of the waiting request's last attempt, if that lacked a quorum.
pub fn no_quorum() -> Option<String> {
    lock(&NO_QUORUM).clone()
}

/// Whether a value that is not this library's has refused an attempt since the last call.
pub fn take_foreign_value() -> bool {
    MET_FOREIGN_VALUE.swap(false, Ordering::Relaxed)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
