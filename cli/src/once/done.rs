//! Checks that a run has really succeeded before the command exits with `--done-exit-code`.

use redquorum::Redlock;

use super::{OnceJob, label};
use crate::exit::Exit;

impl OnceJob<'_> {
    /// Fails if the run's marker does not prove a success. A host without `--until-success` writes
    /// the marker before the job starts, and its [`label`] has no tag.
    pub async fn confirm_done(&self, redlock: &Redlock) -> Result<(), Exit> {
        if self.flags.done_exit_code.is_none() {
            return Ok(());
        }
        let markers = redlock.find_without_permits(&self.marker()).await?;
        let mut writers = markers
            .iter()
            .flat_map(|marker| &marker.holders)
            .map(|holder| holder.owner.as_deref().unwrap_or("another client"));
        let Some(writer) = writers.find(|writer| !label::is_tagged(writer)) else {
            return Ok(());
        };
        Err(Exit::Blocked(format!(
            "{:?} may still be running {}, or have failed, because {writer} started it without \
             --until-success; use that flag on every host",
            self.name(),
            self.describe_run(),
        )))
    }
}
