//! The last act: all masters restart empty under a held lock, and the holder keeps it.

use std::time::Duration;

use redquorum::{LockError, Redlock};
use tokio::time::{sleep, timeout};

use crate::AnyError;
use crate::support::fleet::Fleet;
use crate::worker::TTL;

const RESOURCE: &str = "demo:job";

/// The pause between the contender's attempts.
const POLL: Duration = Duration::from_millis(20);

/// Fails if the holder loses the lock, or if a contender gets it before the release.
pub async fn under_a_held_lock(masters: &mut Fleet) -> Result<(), AnyError> {
    let client = || {
        Redlock::builder()
            .key_prefix("lock:")
            .masters(masters.urls())
            .ttl(TTL)
            .build()
    };
    let holder = client()?;
    let contender = client()?;
    let guard = holder.lock(RESOURCE).wait(5 * TTL).await?;

    println!(
        "\nA job holds a lock with a TTL of {TTL:?}. All {} masters are killed, and restart empty.",
        masters.len()
    );
    masters.iter_mut().for_each(|master| master.kill());
    for master in masters.iter_mut() {
        master.restart().await;
    }
    let refusals = tokio::select! {
        reason = guard.lost() => return Err(format!("the lock was lost: {reason}").into()),
        refusals = timeout(10 * TTL, contend(&contender)) => refusals??,
    };
    guard.release().await?;
    contender.lock(RESOURCE).await?.release().await?;
    println!(
        "The job kept its lock. A contender was refused {refusals} times, and got it after the release."
    );
    Ok(())
}

/// Tries until the quarantine is over and the masters say that the lock is taken. Returns the
/// number of attempts.
async fn contend(contender: &Redlock) -> Result<u32, AnyError> {
    let mut attempts = 0;
    loop {
        attempts += 1;
        match contender.lock(RESOURCE).try_once().await {
            Ok(_) => return Err("the contender got a lock that was held".into()),
            Err(LockError::Taken { .. }) => return Ok(attempts),
            Err(_) => sleep(POLL).await,
        }
    }
}
