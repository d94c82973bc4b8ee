//! `unlock NAME`: removes the holders of one lock, or a marker.

use redquorum::overview::is_marker;
use redquorum::{Holder, Inspection, LockInfo, Redlock, marker};

use super::Unlock;
use crate::exit::Exit;
use crate::locks::json::{holder_json, name_json};
use crate::locks::markers::{find_markers, ran_by};
use crate::locks::text::{master_faults, name_and_key};
use crate::locks::{Context, holders, refuse_cluster_nodes};
use crate::name::Name;
use crate::output::print_lines;

impl Unlock {
    /// `job` is the name that the user has given, also if --once selects one of its markers.
    pub(super) async fn unlock_one(&self, job: &Name, context: Context<'_>) -> Result<u8, Exit> {
        let name = &self.target(job)?;
        let mut locks = context.redlock.find(name.as_bytes()).await?;
        if !locks.is_empty() {
            self.filter.apply(&mut locks)?;
            if locks.is_empty() {
                return Err(self.filter.refuse_as_no_holder_of(name));
            }
            self.confirm(&locks, "Unlock?", context.output)?;
        }
        let mut removed = 0;
        for lock in &locks {
            removed += context.redlock.unlock(lock).await?;
        }
        if !locks.is_empty() && is_marker(name.as_bytes()) {
            warn_of_silent_masters(context).await;
        }
        let line = match removed {
            0 if locks.is_empty() => describe_missing(name, context).await?,
            0 => format!("removed nothing: {name:?} was released or changed hands meanwhile"),
            1 => format!("removed 1 holder of {name:?}"),
            _ => format!("removed {removed} holders of {name:?}"),
        };
        // Print the result now, because it would be out of date after a long search for markers.
        if !context.output.json {
            print_lines([line])?;
        }
        let mut json = name_json(name, context.settings);
        json["holders"] = holders(&locks).map(holder_json).collect();
        json["removed"] = removed.into();
        let found = find_markers(job, &mut json, context).await;
        let markers = found.map(|(markers, _)| markers).unwrap_or_default();
        let (named, others): (Vec<_>, Vec<_>) = markers.into_iter().partition(is_named_run);
        let mut lines = Vec::from_iter(others.iter().map(|marker| {
            let command = context.settings.unlock_command(&marker.resource);
            format!("the marker of a run stays; to allow another in its place: {command}")
        }));
        if !named.is_empty() {
            let command = context.settings.unlock_command(job.as_bytes());
            lines.push(format!(
                "markers of --once runs stay: {}; to allow one of them again: {command} --once RUN",
                named.len()
            ));
        }
        context.output.result(json, lines).map(|()| 0)
    }

    /// The name of the lock or marker to remove.
    fn target(&self, job: &Name) -> Result<Name, Exit> {
        match self.once.as_ref().map(Name::as_bytes) {
            None => Ok(job.clone()),
            Some([]) => Err(Exit::Usage(
                "the name of the run is empty; nothing was removed".to_owned(),
            )),
            Some(run) => Ok(Name::new(&marker::named(job.as_bytes(), run))),
        }
    }
}

/// Says why `unlock` has found nothing to remove. Fails if the key holds another program's value.
async fn describe_missing(name: &Name, context: Context<'_>) -> Result<String, Exit> {
    let masters = context.redlock.masters().await;
    refuse_cluster_nodes(&masters)?;
    let key = name.key(context.settings);
    let foreign = Exit::Usage(format!(
        "the key {key:?} exists but is not a redquorum lock; nothing was removed"
    ));
    let sought = name_and_key(name, context.settings);
    match context.redlock.inspect(name.as_bytes()).await {
        Inspection::Free => Ok(format!("nobody has {sought}")),
        Inspection::Held(holders) if !holders.iter().any(Holder::is_foreign) => Ok(format!(
            "removed nothing: {name:?} was free, and has been taken meanwhile"
        )),
        Inspection::Held(_) | Inspection::NotALock => Err(foreign),
        _ if masters.has_quorum() && has_foreign_values(context.redlock, name).await? => {
            Err(foreign)
        }
        _ => Ok(format!(
            "removed nothing: no redquorum lock {sought} was found, but no quorum says that it is free"
        )),
    }
}

/// Whether foreign values are the reason why the voting masters disagree about the key. If tokens of
/// ours were the reason, `find` would show them as leftovers. The key is read anew, because the
/// masters also disagree for a moment while a lock changes hands.
async fn has_foreign_values(redlock: &Redlock, name: &Name) -> Result<bool, Exit> {
    let (locks, inspection) = tokio::join!(
        redlock.find_without_permits(name.as_bytes()),
        redlock.inspect(name.as_bytes())
    );
    Ok(locks?.is_empty() && inspection == Inspection::Unclear)
}

/// Whether `lock` is the committed marker of a `--once` run, as opposed to a `--once-per` run.
fn is_named_run(lock: &LockInfo) -> bool {
    marker::run_name(&lock.resource).is_some() && ran_by(lock).is_some()
}

/// Warns if any master does not answer. A single remaining copy of a marker still prevents the run,
/// so removing it from a quorum is not enough.
async fn warn_of_silent_masters(context: Context<'_>) {
    let states = context.redlock.masters().await;
    let mut masters = states.masters().iter();
    if masters.any(|master| master.latency.is_none()) {
        context.output.notice(format!(
            "warning: a master that did not answer may bring the marker back; unlock it again \
             when all do: {}",
            master_faults(&states)
        ));
    }
}
