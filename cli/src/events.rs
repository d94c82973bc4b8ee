//! Stores the library's warnings and refusals, so that a subcommand needs no health check for them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use redquorum::events::{Event, Topic};
use redquorum::{LockError, Risk, RoundReport};

use crate::exit::describe;
use crate::output::Output;
use crate::risk::AcceptedRisks;

static WARNINGS: Mutex<Vec<Warning>> = Mutex::new(Vec::new());
static NO_QUORUM: Mutex<Option<String>> = Mutex::new(None);
static WAS_REFUSED: AtomicBool = AtomicBool::new(false);
static MET_FOREIGN_VALUE: AtomicBool = AtomicBool::new(false);

/// A warning about a master that can give a lock two holders.
pub struct Warning {
    pub risk: Risk,
    pub text: String,
}

pub fn record(event: Event<'_>) {
    match event {
        Event::Refused(error) => {
            WAS_REFUSED.store(true, Ordering::Relaxed);
            let is_foreign = error.report().is_some_and(RoundReport::met_foreign_value);
            MET_FOREIGN_VALUE.fetch_or(is_foreign, Ordering::Relaxed);
            *lock(&NO_QUORUM) =
                matches!(error, LockError::NoQuorum { .. }).then(|| describe(error));
        }
        Event::Warning {
            master,
            topic,
            text,
        } => {
            let risk = match topic {
                Topic::Atomicity => Risk::Atomicity,
                Topic::Eviction => Risk::Eviction,
                Topic::Identity => Risk::Identity,
                Topic::KeyPrefix => Risk::KeyPrefix,
                _ => return,
            };
            let text = format!("{master}: {text}");
            lock(&WARNINGS).push(Warning { risk, text });
        }
    }
}

pub fn take_warnings() -> Vec<Warning> {
    std::mem::take(&mut lock(&WARNINGS))
}

/// Prints the new warnings that other clients may use other keys, whose locks a subcommand would
/// miss. With `--verbose`, the library's log has already shown them.
pub fn warn_of_other_keys(accepted: &AcceptedRisks, output: Output) {
    for Warning { risk, text } in take_warnings() {
        if risk == Risk::KeyPrefix && !output.verbose {
            accepted.warn(risk, text, output);
        }
    }
}

/// The error of the request's last attempt, if that attempt found no quorum.
pub fn quorum_error() -> Option<String> {
    lock(&NO_QUORUM).clone()
}

pub fn was_refused() -> bool {
    WAS_REFUSED.load(Ordering::Relaxed)
}

/// Whether an attempt has found another program's value in the key since the last call.
pub fn take_foreign_value() -> bool {
    MET_FOREIGN_VALUE.swap(false, Ordering::Relaxed)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
