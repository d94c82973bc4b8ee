//! `unlock`: removes the holders of a lock, or a marker.

use std::io::{self, IsTerminal};

use clap::Args;
use redquorum::overview::is_marker;
use redquorum::{Holder, HolderInfo, HolderState, Inspection, LockInfo, Redlock, marker};

use super::json::{holder_json, name_json};
use super::markers::{find_markers, ran_by};
use super::text::{describe, label, master_faults, name_and_key, short_id};
use super::{holders, refuse_cluster_nodes};
use crate::exit::Exit;
use crate::name::Name;
use crate::output::{Output, escape, print_lines};
use crate::settings::Settings;
use crate::stderr;

#[derive(Args)]
pub struct Unlock {
    /// Name of the lock, as `list` shows it.
    name: Name,
    /// Remove the marker of this --once run instead of the lock, so that the job can run again for
    /// that name.
    #[arg(long, value_name = "RUN")]
    once: Option<Name>,
    /// Remove only the holder with this label or token, or the id that `top` shows.
    #[arg(long)]
    holder: Option<String>,
    /// Don't ask for confirmation.
    #[arg(long, short)]
    yes: bool,
}

impl Unlock {
    pub async fn run(
        &self,
        redlock: &Redlock,
        settings: &Settings,
        output: Output,
    ) -> Result<u8, Exit> {
        let name = &self.target()?;
        let locks = self.find(redlock, name).await?;
        if !locks.is_empty() {
            self.confirm(&locks, output)?;
        }
        let mut removed = 0;
        for lock in &locks {
            removed += redlock.unlock(lock).await?;
        }
        if !locks.is_empty() && is_marker(name.as_bytes()) {
            warn_of_silent_masters(redlock, output).await;
        }
        let line = match removed {
            0 if locks.is_empty() => describe_missing(redlock, name, settings).await?,
            0 => format!("removed nothing: {name:?} was released or changed hands meanwhile"),
            1 => format!("removed 1 holder of {name:?}"),
            _ => format!("removed {removed} holders of {name:?}"),
        };
        // Print the result now, because it would be out of date after a long search for markers.
        if !output.json {
            print_lines([line])?;
        }
        let mut json = name_json(name, settings);
        json["holders"] = holders(&locks).map(holder_json).collect();
        json["removed"] = removed.into();
        let found = find_markers(redlock, &self.name, &mut json, output).await;
        let markers = found.map(|(markers, _)| markers).unwrap_or_default();
        let (named, others): (Vec<_>, Vec<_>) = markers.into_iter().partition(is_named_run);
        let mut lines = Vec::from_iter(others.iter().map(|marker| {
            let command = settings.unlock_command(&marker.resource);
            format!("the marker of a run stays; to allow another in its place: {command}")
        }));
        if !named.is_empty() {
            let command = settings.unlock_command(self.name.as_bytes());
            lines.push(format!(
                "markers of --once runs stay: {}; to allow one of them again: {command} --once RUN",
                named.len()
            ));
        }
        output.result(json, lines).map(|()| 0)
    }

    /// The name of the lock or marker to remove.
    fn target(&self) -> Result<Name, Exit> {
        match self.once.as_ref().map(Name::as_bytes) {
            None => Ok(self.name.clone()),
            Some([]) => Err(Exit::Usage(
                "the name of the run is empty; nothing was removed".to_owned(),
            )),
            Some(run) => Ok(Name::new(&marker::named(self.name.as_bytes(), run))),
        }
    }

    async fn find(&self, redlock: &Redlock, name: &Name) -> Result<Vec<LockInfo>, Exit> {
        let mut locks = redlock.find(name.as_bytes()).await?;
        if let Some(wanted) = self.holder.as_ref().filter(|_| !locks.is_empty()) {
            for lock in &mut locks {
                lock.holders.retain(|holder| is_called(holder, wanted));
            }
            if holders(&locks).next().is_none() {
                return Err(Exit::Usage(format!(
                    "{wanted:?} is not a holder of {name:?}; nothing was removed"
                )));
            }
        }
        Ok(locks)
    }

    fn confirm(&self, locks: &[LockInfo], output: Output) -> Result<(), Exit> {
        let asks = !self.yes && io::stdin().is_terminal();
        let output = Output {
            json: output.json && !asks,
            ..output
        };
        describe(locks).iter().for_each(|line| output.notice(line));
        if holders(locks).any(|holder| holder.state != HolderState::MinHold) {
            output.notice(
                "warning: a holder may still be working, and would overlap with the next one",
            );
        }
        let mut answer = String::new();
        if asks {
            let prompt = stderr::write("Unlock? [y/N] ".to_owned());
            prompt
                .and_then(|()| io::stdin().read_line(&mut answer))
                .map_err(|_| Exit::Unconfirmed)?;
        }
        let is_confirmed = self.yes || ["y", "yes"].contains(&&*answer.trim().to_ascii_lowercase());
        is_confirmed.then_some(()).ok_or(Exit::Unconfirmed)
    }
}

/// Whether `text` is a holder's label or token, as it is stored or as the command prints it.
fn is_called(holder: &HolderInfo, text: &str) -> bool {
    let label = label(holder);
    [label, &escape(label), &holder.token].contains(&text)
        || short_id(holder).is_some_and(|id| id == text)
}

/// Says why `unlock` has found nothing to remove. Fails if the key holds another program's value.
async fn describe_missing(
    redlock: &Redlock,
    name: &Name,
    settings: &Settings,
) -> Result<String, Exit> {
    let masters = redlock.masters().await;
    refuse_cluster_nodes(&masters)?;
    let key = name.key(settings);
    let foreign = Exit::Usage(format!(
        "the key {key:?} exists but is not a redquorum lock; nothing was removed"
    ));
    let sought = name_and_key(name, settings);
    match redlock.inspect(name.as_bytes()).await {
        Inspection::Free => Ok(format!("nobody has {sought}")),
        Inspection::Held(holders) if !holders.iter().any(Holder::is_foreign) => Ok(format!(
            "removed nothing: {name:?} was free, and has been taken meanwhile"
        )),
        Inspection::Held(_) | Inspection::NotALock => Err(foreign),
        _ if masters.has_quorum() && has_foreign_values(redlock, name).await? => Err(foreign),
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
async fn warn_of_silent_masters(redlock: &Redlock, output: Output) {
    let states = redlock.masters().await;
    let mut masters = states.masters().iter();
    if masters.any(|master| master.latency.is_none()) {
        output.notice(format!(
            "warning: a master that did not answer may bring the marker back; unlock it again \
             when all do: {}",
            master_faults(&states)
        ));
    }
}
