//! Releases the lock under which a job has run, and cleans up if the job never started.

use redquorum::{AdminError, Guard, LeaseHandle, Redlock, ReleaseError};

use crate::job::ProgramEnd;
use crate::once::StartedRun;
use crate::output::Output;
use crate::settings::Settings;

pub enum Held<'a> {
    Lock(Guard),
    Once(StartedRun<'a>),
}

impl Held<'_> {
    pub fn lease(&self) -> LeaseHandle {
        match self {
            Held::Lock(guard) => guard.lease(),
            Held::Once(started) => LeaseHandle::clone(&started.run),
        }
    }

    /// Releases the lock. `min_hold` is the lock's name if it has a minimum hold. If the program
    /// never started, the minimum hold or marker is removed too. Returns advice for the user if an
    /// unwanted key stays.
    pub async fn release(
        self,
        ending: ProgramEnd,
        min_hold: Option<&str>,
        redlock: &Redlock,
        settings: &Settings,
        output: Output,
    ) -> Option<String> {
        let guard = match self {
            Held::Once(started) => return started.finish(ending, redlock, output).await,
            Held::Lock(guard) => guard,
        };
        let lease = guard.lease();
        // A failed release does not change the program's exit status. At worst the key stays until
        // it expires.
        match guard.release().await {
            Err(error @ ReleaseError::NotHeld { .. }) if ending.has_exited() => {
                output.notice(error)
            }
            Err(error) => tracing::debug!(%error, "release"),
            Ok(_) => {}
        }
        let name = min_hold.filter(|_| ending == ProgramEnd::NotStarted)?;
        let error = remove_min_hold(redlock, name, lease.token()).await.err()?;
        let command = settings.unlock_command(name.as_bytes());
        Some(format!(
            "the minimum hold may stay: {error}; to remove it: {command}"
        ))
    }
}

async fn remove_min_hold(redlock: &Redlock, name: &str, token: &str) -> Result<(), AdminError> {
    for mut lock in redlock.find(name).await? {
        // The value of a minimum hold is the holder's token plus a suffix.
        lock.holders
            .retain(|holder| holder.token.starts_with(token));
        redlock.unlock(&lock).await?;
    }
    Ok(())
}
