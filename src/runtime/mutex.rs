//! Mutex locking that ignores poisoning.

use std::sync::{Mutex, MutexGuard};

/// Locks the mutex, even if another holder has panicked. That is safe because no holder leaves the
/// data half changed.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex
        .lock()
        .unwrap_or_else(|poisoned| poisoned.into_inner())
}
