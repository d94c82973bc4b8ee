//! Splits `Once::run` into a start and a finish, so that a program can be supervised in between.
//! The closure of `Once::run`, its *section*, only waits on a channel for the program's result.

use std::pin::Pin;

use redquorum::{AdminError, HoldError, Kind, LockInfo, Once, Outcome, Redlock, RunHandle};
use tokio::sync::oneshot;

use super::OnceJob;
use crate::exit::Exit;
use crate::job::ProgramEnd;
use crate::output::Output;

impl<'a> OnceJob<'a> {
    /// Acquires the lock, unless the job has already run. Dropping the future does not use up the
    /// run.
    pub async fn start<K: Kind>(&'a self, once: Once<K>) -> Result<StartedRun<'a>, Exit> {
        let (start, started) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let mut section = Box::pin(once.run(async move |run| {
            start.send(run).expect("the receiver outlives the section");
            match ended.await {
                Ok(true) => Ok(()),
                Ok(false) | Err(_) => Err(SectionError::NotCounted),
            }
        }));
        // Poll the section first. The poll that commits the marker then also returns the run, so a
        // cancellation can't leave a committed marker without a run.
        tokio::select! {
            biased;
            result = &mut section => Err(match result {
                Ok(Outcome::AlreadyRan) => self.already_ran(),
                Err(SectionError::Hold(HoldError::Lock(error))) => error.into(),
                _ => unreachable!("the section has not ended, and there is no shutdown"),
            }),
            Ok(run) = started => Ok(StartedRun { job: self, run, end, section }),
        }
    }
}

enum SectionError {
    /// The program has failed, and with `--until-success` a failed run is not recorded.
    NotCounted,
    Hold(HoldError),
}

impl From<HoldError> for SectionError {
    fn from(error: HoldError) -> Self {
        Self::Hold(error)
    }
}

/// A call of [`redquorum::Once::run`] whose section has begun, and waits for the program's result.
pub struct StartedRun<'a> {
    job: &'a OnceJob<'a>,
    pub run: RunHandle,
    /// Ends the section. `true` means that the run is recorded.
    end: oneshot::Sender<bool>,
    section: Pin<Box<dyn Future<Output = Result<Outcome<()>, SectionError>>>>,
}

impl StartedRun<'_> {
    /// Releases the lock, and with `--until-success` first writes the marker of a successful run.
    /// If a failed run leaves its marker, returns advice on how to remove it.
    pub async fn finish(
        self,
        ending: ProgramEnd,
        redlock: &Redlock,
        output: Output,
    ) -> Option<String> {
        let job = self.job;
        let run = self.run.clone();
        let has_marker = !job.flags.until_success;
        let has_succeeded = ending == ProgramEnd::Exited(0);
        if !has_succeeded {
            run.mark_as_failed();
        }
        if let ProgramEnd::Cancelled(signal) = ending {
            output.with_all_notices().notice(format!(
                "the job got {signal}, so its run is no success, although the program exited with 0"
            ));
        }
        let unused = if has_marker && ending == ProgramEnd::NotStarted {
            self.remove_marker(redlock).await
        } else {
            None
        };
        self.release(has_marker || has_succeeded, ending, output)
            .await;
        // Remove the marker again: until the release, a repair of the lock may have restored it.
        let is_removed = match unused {
            Some(marker) => ok_or_log(redlock.unlock(&marker).await).is_some(),
            None => false,
        };
        (has_marker && !has_succeeded && !is_removed).then(|| {
            let command = job.settings.unlock_command(run.marker());
            format!(
                "the run failed; to allow another {}: {command}",
                job.describe_run()
            )
        })
    }

    /// Removes and returns the marker, before the release wakes a waiter. Does nothing once the
    /// lease is over, because the marker may then belong to another run.
    async fn remove_marker(&self, redlock: &Redlock) -> Option<LockInfo> {
        let marker = ok_or_log(redlock.find(self.run.marker()).await)?.pop()?;
        if !self.run.is_valid() {
            return None;
        }
        ok_or_log(redlock.unlock(&marker).await);
        Some(marker)
    }

    async fn release(self, counts: bool, ending: ProgramEnd, output: Output) {
        self.end.send(counts).expect("the section is waiting");
        match self.section.await {
            // The exit status does not show this failure, so use `message`, which --json keeps.
            Err(SectionError::Hold(error @ HoldError::Unrecorded { .. })) => {
                output.message("notice", error)
            }
            Err(SectionError::Hold(HoldError::Lost { reason, .. })) if ending.has_exited() => {
                output.notice(format!(
                    "the lock was lost before its release, so the job may have overlapped with another: {reason}"
                ))
            }
            Err(SectionError::Hold(error)) => tracing::debug!(%error, "release"),
            Ok(_) | Err(SectionError::NotCounted) => {}
        }
    }
}

/// Only logs the error, because the user gets separate advice on how to remove the marker.
fn ok_or_log<T>(result: Result<T, AdminError>) -> Option<T> {
    result
        .inspect_err(|error| tracing::debug!(%error, "can't remove the marker"))
        .ok()
}
