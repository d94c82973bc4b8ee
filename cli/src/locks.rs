//! `who`, `list` and `unlock`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use clap::Args;
use redquorum::{
    Fault, Holder, HolderInfo, HolderState, Inspection, LockInfo, MasterState, MasterStates,
    Redlock,
};
use serde_json::{Value, json};

use crate::exit::Exit;
use crate::once::label::untagged;
use crate::once::marker;
use crate::output::{Output, escape};
use crate::quote::quote;
use crate::settings::Settings;

/// Stands in for a value that this library did not write, which may be private.
pub const FOREIGN: &str = "another library's lock or an application's value";

/// A job can have thousands of markers. JSON has all of them.
const MARKERS_SHOWN: usize = 10;

pub async fn who(redlock: &Redlock, name: &str, output: Output) -> Result<u8, Exit> {
    let mut json = json!({ "lock": name, "state": "held", "holders": [] });
    let found = redlock.find(name).await;
    let has_looked = found.is_ok();
    let locks = found.unwrap_or_else(|error| {
        tracing::debug!(%error, "falling back to a plain inspection");
        Vec::new()
    });
    let mut lines = describe(&locks);
    json["holders"] = holders(&locks).map(holder_json).collect();
    if locks.is_empty() {
        // This also sees the locks of other libraries.
        match redlock.inspect(name).await {
            Inspection::Free => {
                json["state"] = "free".into();
                lines.push(format!("nobody has {name:?}"));
            }
            Inspection::Held(holders) => {
                json["holders"] = holders.iter().map(foreign_json).collect();
                lines.extend(
                    holders
                        .iter()
                        .map(|holder| describe_inspected(name, holder)),
                );
            }
            Inspection::NotALock => {
                let fault = format!("the key {name:?} holds data that is not a lock");
                lines.push(fault.clone());
                (json["state"], json["fault"]) = ("unclear".into(), fault.into());
            }
            _ => {
                let states = redlock.masters().await;
                let fault = match states.voting() == states.masters().len() {
                    true => "the masters disagree, so it may be changing hands".to_owned(),
                    false => master_faults(&states),
                };
                let is_young =
                    |master: &MasterState| matches!(master.fault, Some(Fault::Quarantined { .. }));
                lines.push(match has_looked && !states.has_quorum() && states.masters().iter().any(is_young) {
                    true => format!("found no holder of {name:?}, but one from before a restart or failover may still have it: {fault}"),
                    false => format!("can't tell who has {name:?}: {fault}"),
                });
                (json["state"], json["fault"]) = ("unclear".into(), fault.into());
            }
        }
    } else if holders(&locks).all(|holder| holder.state == HolderState::Leftover) {
        let fault = "no holder has a quorum; leftovers block the lock until they expire or `unlock` removes them";
        lines.push(fault.to_owned());
        (json["state"], json["fault"]) = ("unclear".into(), fault.into());
    }
    let mut markers = find_markers(redlock, name, &mut json, output).await;
    markers.sort_by_key(|marker| Reverse(time_left(marker)));
    let older = markers.split_off(markers.len().min(MARKERS_SHOWN)).len();
    lines.extend(describe(&markers));
    if older > 0 {
        let name = quote(name.as_bytes());
        lines.push(format!(
            "and {older} more that expire sooner; `redquorum list {name}` shows all"
        ));
    }
    output.result(json, lines).map(|()| 0)
}

/// Finds a job's markers and adds them to `json`. A failure is only a notice, because `+scan` is optional.
async fn find_markers(
    redlock: &Redlock,
    name: &str,
    json: &mut Value,
    output: Output,
) -> Vec<LockInfo> {
    match redlock.markers(name).await {
        Ok(markers) => {
            json["markers"] = markers.iter().map(lock_json).collect();
            markers
        }
        Err(error) => {
            output.notice(format!("can't look for the markers of runs, which needs a quorum and the permission +scan: {error}"));
            (json["markers"], json["markers_fault"]) = (Value::Null, error.to_string().into());
            Vec::new()
        }
    }
}

pub async fn list(redlock: &Redlock, prefix: &str, output: Output) -> Result<u8, Exit> {
    let mut locks = redlock.list(prefix).await?;
    let mut json = json!({});
    json["locks"] = locks.iter().map(lock_json).collect();
    // A year of markers would bury the locks.
    let all = locks.len();
    locks.retain(|lock| !prefix.is_empty() || !is_named_run(lock));
    let hidden = all - locks.len();
    let mut lines = table(&locks);
    if hidden > 0 {
        lines.push(format!(
            "markers of --once runs: {hidden}; `redquorum list JOB` shows those of a job"
        ));
    }
    output.result(json, lines).map(|()| 0)
}

/// Whether it is the committed marker of a `--once` run.
fn is_named_run(lock: &LockInfo) -> bool {
    let is_committed = |holder: &HolderInfo| holder.state == HolderState::MinHold;
    marker::run_name(&lock.resource).is_some() && lock.holders.iter().any(is_committed)
}

/// Whether it is a committed marker. The library shows that as a minimum hold.
fn is_run(lock: &LockInfo, holder: &HolderInfo) -> bool {
    holder.state == HolderState::MinHold
        && marker::is_marker(&String::from_utf8_lossy(&lock.resource))
}

fn time_left(lock: &LockInfo) -> Duration {
    let remaining = lock.holders.iter().map(|holder| holder.remaining);
    remaining.max().unwrap_or_default()
}

#[derive(Args)]
pub struct Unlock {
    /// Name of the lock, as `list` shows it.
    name: String,
    /// Remove the marker of this --once run instead of the lock, so that the job can run again for that name.
    #[arg(long, value_name = "RUN")]
    once: Option<String>,
    /// Remove only the holder with this label or token.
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
        // One copy of a marker counts, so a quorum is not enough to remove it.
        if !locks.is_empty() && marker::is_marker(name) {
            let states = redlock.masters().await;
            if states
                .masters()
                .iter()
                .any(|master| master.latency.is_none())
            {
                output.notice(format!(
                    "warning: a master that did not answer may bring the marker back; unlock it again when all do: {}",
                    master_faults(&states)
                ));
            }
        }
        let line = match removed {
            0 if locks.is_empty() => describe_missing(redlock, name).await?,
            0 => format!("removed nothing: {name:?} was released or changed hands meanwhile"),
            1 => format!("removed 1 holder of {name:?}"),
            _ => format!("removed {removed} holders of {name:?}"),
        };
        let shown: Value = holders(&locks).map(holder_json).collect();
        let mut json = json!({ "lock": name, "holders": shown, "removed": removed });
        let markers = find_markers(redlock, &self.name, &mut json, output).await;
        let (named, others): (Vec<_>, Vec<_>) = markers.into_iter().partition(is_named_run);
        let mut lines = vec![line];
        lines.extend(others.iter().map(|marker| {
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
    fn target(&self) -> Result<String, Exit> {
        match self.once.as_deref() {
            None => Ok(self.name.clone()),
            Some("") => Err(Exit::Usage(
                "the name of the run is empty; nothing was removed".to_owned(),
            )),
            Some(run) => Ok(String::from_utf8_lossy(&marker::named(&self.name, run)).into_owned()),
        }
    }

    async fn find(&self, redlock: &Redlock, name: &str) -> Result<Vec<LockInfo>, Exit> {
        let mut locks = redlock.find(name).await?;
        if let Some(wanted) = self.holder.as_ref().filter(|_| !locks.is_empty()) {
            for lock in &mut locks {
                lock.holders
                    .retain(|holder| label(holder) == wanted || holder.token == *wanted);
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
            let prompt = io::stderr().write_all(b"Unlock? [y/N] ");
            prompt
                .and_then(|()| io::stdin().read_line(&mut answer))
                .map_err(|_| Exit::Unconfirmed)?;
        }
        match self.yes || ["y", "yes"].contains(&&*answer.trim().to_ascii_lowercase()) {
            true => Ok(()),
            false => Err(Exit::Unconfirmed),
        }
    }
}

/// Says why `unlock` has found nothing to remove. A key that is not this library's is an error.
async fn describe_missing(redlock: &Redlock, name: &str) -> Result<String, Exit> {
    match redlock.inspect(name).await {
        Inspection::Free => Ok(format!("nobody has {name:?}")),
        Inspection::Held(holders) if !holders.iter().any(Holder::is_foreign) => Ok(format!(
            "removed nothing: {name:?} was free, and has been taken meanwhile"
        )),
        Inspection::Held(_) | Inspection::NotALock => Err(Exit::Usage(format!(
            "the key {name:?} exists but is not a redquorum lock; nothing was removed"
        ))),
        _ => Ok(format!(
            "removed nothing: no redquorum lock {name:?} was found, but no quorum says that it is free"
        )),
    }
}

/// Why masters have no vote, on one line: each fault once, followed by its masters.
pub fn master_faults(states: &MasterStates) -> String {
    let mut faults: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for master in states.masters() {
        if let Some(fault) = &master.fault {
            faults
                .entry(fault.to_string())
                .or_default()
                .push(&master.address);
        }
    }
    let faults = faults
        .iter()
        .map(|(fault, masters)| format!("{fault} [{}]", masters.join(", ")));
    faults.collect::<Vec<_>>().join("; ")
}

/// The first few holders, on one line.
pub fn holder_names(holders: &[HolderInfo]) -> String {
    const SHOWN: usize = 5;
    let names = holders
        .iter()
        .take(SHOWN)
        .map(|holder| format!("{}{}", label(holder), state_suffix(holder)));
    let more = (holders.len() > SHOWN).then(|| format!("and {} more", holders.len() - SHOWN));
    names.chain(more).collect::<Vec<_>>().join(", ")
}

fn holders(locks: &[LockInfo]) -> impl Iterator<Item = &HolderInfo> {
    locks.iter().flat_map(|lock| &lock.holders)
}

fn label(holder: &HolderInfo) -> &str {
    match holder.is_foreign() {
        true => "unknown",
        false => holder.owner.as_deref().map_or(&holder.token, untagged),
    }
}

fn state_suffix(holder: &HolderInfo) -> String {
    match holder.state {
        HolderState::Held => String::new(),
        state => format!(" ({state})"),
    }
}

/// One line for each holder.
fn describe(locks: &[LockInfo]) -> Vec<String> {
    let line = |lock: &LockInfo, holder: &HolderInfo| {
        let (start, state) = match is_run(lock, holder) {
            true => ("marker of a run: ", String::new()),
            false => ("", state_suffix(holder)),
        };
        format!(
            "{start}{} has {}{:?} for another {} at least{state}",
            label(holder),
            holder
                .permit
                .map(|number| format!("permit {number} of "))
                .unwrap_or_default(),
            String::from_utf8_lossy(&lock.resource),
            time(holder.remaining),
        )
    };
    locks
        .iter()
        .flat_map(|lock| lock.holders.iter().map(|holder| line(lock, holder)))
        .collect()
}

fn describe_inspected(name: &str, holder: &Holder) -> String {
    let left = time(holder.remaining);
    if holder.is_foreign() {
        return format!("the key {name:?} holds {FOREIGN} for another {left} at least");
    }
    let owner = holder.owner.as_deref().map_or(&*holder.token, untagged);
    format!("{owner} has {name:?} for another {left} at least")
}

/// Rounded down to two units.
fn time(duration: Duration) -> String {
    if duration < Duration::from_secs(60) {
        return format!("{duration:.1?}");
    }
    let text = humantime::format_duration(Duration::from_secs(duration.as_secs())).to_string();
    text.split(' ').take(2).collect::<Vec<_>>().join(" ")
}

fn table(locks: &[LockInfo]) -> Vec<String> {
    /// One long name must not widen every row.
    const WIDEST: usize = 60;
    let mut rows =
        vec![["lock", "kind", "in use", "waiters", "time left", "holders"].map(str::to_owned)];
    rows.extend(locks.iter().map(|lock| {
        let (kind, names) = match lock.holders.iter().find(|holder| is_run(lock, holder)) {
            Some(holder) => ("marker".to_owned(), label(holder).to_owned()),
            None => (lock.kind.to_string(), holder_names(&lock.holders)),
        };
        [
            escape(&String::from_utf8_lossy(&lock.resource)),
            kind,
            lock.holders.len().to_string(),
            lock.waiters.to_string(),
            time(time_left(lock)),
            names,
        ]
    }));
    let widths: [usize; 6] = std::array::from_fn(|column| {
        rows.iter()
            .map(|row| row[column].chars().count())
            .fold(0, usize::max)
            .min(WIDEST)
    });
    let line = |row: &[String; 6]| {
        let cells = row
            .iter()
            .zip(widths)
            .map(|(cell, width)| format!("{cell:width$}  "));
        cells.collect::<String>().trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

fn lock_json(lock: &LockInfo) -> Value {
    json!({
        "lock": String::from_utf8_lossy(&lock.resource),
        "kind": lock.kind.to_string(),
        "holders": lock.holders.iter().map(holder_json).collect::<Value>(),
        "waiters": lock.waiters,
        "run": marker::run_name(&lock.resource),
    })
}

fn holder_json(holder: &HolderInfo) -> Value {
    json!({
        "owner": holder.owner.as_deref().map(untagged),
        "token": holder.token,
        "remaining_seconds": holder.remaining.as_secs_f64(),
        "permit": holder.permit,
        "state": holder.state.to_string(),
    })
}

fn foreign_json(holder: &Holder) -> Value {
    json!({
        "owner": holder.owner.as_deref().map(untagged),
        "token": holder.token,
        "remaining_seconds": holder.remaining.as_secs_f64(),
        "permit": null,
        "state": "held",
    })
}
