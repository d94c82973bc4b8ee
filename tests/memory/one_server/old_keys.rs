//! The old lock's keys after a port, as `docs/migrating.md` describes them, and what replaces them.

use redquorum::{HoldError, LockError};
use tokio::time::{Instant, sleep};

use super::stoppable::{OLD_TTL, TTL, attempt, time_to_run};
use crate::helpers::*;

#[tokio::test(start_paused = true)]
async fn an_old_key_is_busy_until_it_expires_and_lengthens_no_quarantine() {
    let (masters, redlock) = masters_and_client::<1>();
    masters[0].set(KEY, "1", Some(OLD_TTL));
    assert!(!attempt(&redlock).await.unwrap());
    assert_eq!(time_to_run(&redlock).await, OLD_TTL);

    restart(&masters[0]);
    let restarted = Instant::now();
    assert!(attempt(&redlock).await.unwrap());
    assert_eq!(restarted.elapsed().as_secs(), TTL.as_secs());
}

#[tokio::test(start_paused = true)]
async fn an_old_key_that_has_no_expiry_yet_is_an_error() {
    let (masters, redlock) = masters_and_client::<1>();
    masters[0].set(KEY, "1", None);
    let error = attempt(&redlock).await.unwrap_err();
    assert_matches!(
        error.downcast(),
        Ok(HoldError::<anyhow::Result<()>>::Lock(
            LockError::NotALock { .. }
        ))
    );
    masters[0].set(KEY, "1", Some(OLD_TTL));
    assert!(!attempt(&redlock).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_minimum_hold_replaces_a_key_that_was_never_deleted() {
    let redlock = redlock(&masters::<1>());
    let request = redlock.lock(KEY).fail_if_busy().max_hold(OLD_TTL);
    let work = ms(60_500);
    request
        .min_hold(OLD_TTL)
        .hold(|_| sleep(work))
        .await
        .unwrap();
    assert_eq!(work + time_to_run(&redlock).await, OLD_TTL + ms(500));
}
