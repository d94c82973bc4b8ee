//! Waiting for a condition instead of for a while.

use std::time::{Duration, Instant};

/// The one limit against hangs, on a real clock. Only a failing test waits this long.
///
/// It is longer than the default TTL. To show that a key was released and did not just expire,
/// give the lock [`LONG_TTL`].
pub const LIMIT: Duration = Duration::from_secs(60);

/// A TTL that outlasts the test.
pub const LONG_TTL: Duration = Duration::from_secs(3600);

/// How long a condition rests between two looks at it.
const PAUSE: Duration = Duration::from_millis(5);

/// Looks until `look` gives something; `None` when it has not within `limit`.
pub async fn until_some<T>(limit: Duration, mut look: impl AsyncFnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        // Asked before the look, so that a look always follows the limit.
        let over = start.elapsed() >= limit;
        if let Some(found) = look().await {
            return Some(found);
        }
        if over {
            return None;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Waits until `condition` holds; says whether it did within `limit`.
#[must_use = "a condition that was waited for may not have come"]
pub async fn until(limit: Duration, mut condition: impl AsyncFnMut() -> bool) -> bool {
    until_some(limit, async || condition().await.then_some(()))
        .await
        .is_some()
}

/// Waits until `condition` holds, and panics if it never does.
#[track_caller]
pub fn eventually(what: &str, condition: impl AsyncFnMut() -> bool) -> impl Future<Output = ()> {
    let caller = std::panic::Location::caller();
    async move {
        assert!(
            until(LIMIT, condition).await,
            "{caller}: not within {LIMIT:?}: {what}"
        );
    }
}

/// Awaits `future`, and panics if it hangs.
#[track_caller]
pub fn finished<F: IntoFuture>(future: F) -> impl Future<Output = F::Output> {
    let caller = std::panic::Location::caller();
    let future = future.into_future();
    async move {
        let output = tokio::time::timeout(LIMIT, future).await;
        output.unwrap_or_else(|_| panic!("{caller}: not finished within {LIMIT:?}"))
    }
}
