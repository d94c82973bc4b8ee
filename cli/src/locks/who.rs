//! `who` prints the holders of one lock, and the markers of the job with that name.

use std::cmp::Reverse;
use std::time::Duration;

use clap::Args;
use redquorum::{AdminError, Fault, Holder, HolderState, Inspection, LockInfo, MasterStates};
use serde_json::Value;

use super::json::{holder_json, inspected_json, name_json};
use super::last_runs::{self, check_success, run_json};
use super::markers::{find_markers, ran_by};
use super::text::{FOREIGN, describe, master_faults, name_and_key};
use super::time::time;
use super::{Context, holders, refuse_cluster_nodes, time_left};
use crate::exit::Exit;
use crate::name::Name;
use crate::once::label::untagged;
use crate::output::{json_line, print, print_lines};
use crate::quote::quote_name;
use crate::settings::duration;

/// Limits the text output, because a job can have thousands of markers. JSON lists all markers.
const MARKERS_SHOWN: usize = 10;

#[derive(Args)]
pub struct Who {
    /// Name of the lock, as `list` shows it.
    name: Name,
    /// Exit with 1 unless a run of this job has succeeded, and began within this time, such as 26h.
    ///
    /// A time that is longer than the masters remember the job's runs is refused with 65. They
    /// remember a run of --once-per for two periods, and one of --once for its --remember.
    #[arg(long, value_name = "DURATION", value_parser = positive_duration)]
    succeeded_within: Option<Duration>,
}

#[derive(Default)]
struct WhoReport {
    lines: Vec<String>,
    holders: Vec<Value>,
    /// Why the lock can't be reported as free or as held.
    fault: Option<String>,
}

impl Who {
    pub async fn run(&self, context: Context<'_>) -> Result<u8, Exit> {
        let name = &self.name;
        context.redlock.check_name(name.as_bytes())?;
        let mut json = name_json(name, context.settings);
        // The search for markers can take long. Run the search before reading the holders or after
        // printing them, so that the printed holders are current.
        let found = if context.output.json {
            let found = find_markers(name, &mut json, context).await;
            let runs = found.as_ref().ok().map(|(_, runs)| runs);
            json["last_success"] = runs
                .and_then(|runs| runs.success.as_ref())
                .map(run_json)
                .into();
            json["last_failure"] = runs
                .and_then(|runs| runs.failure.as_ref())
                .map(run_json)
                .into();
            let answer = self.read(context).await;
            json["state"] = answer.state().into();
            json["holders"] = answer.holders.into();
            if let Some(fault) = answer.fault {
                json["fault"] = fault.into();
            }
            print(json_line(&json).as_bytes())?;
            found
        } else {
            print_lines(self.read(context).await.lines)?;
            let mut found = find_markers(name, &mut json, context).await;
            if let Ok((markers, runs)) = &mut found {
                print_lines(self.describe_markers(markers))?;
                print_lines(last_runs::describe(runs))?;
            }
            found
        };
        if let Some(within) = self.succeeded_within {
            let (_, runs) = found?;
            check_success(name, &runs, within)?;
        }
        Ok(0)
    }

    async fn read(&self, context: Context<'_>) -> WhoReport {
        let find_error = match context.redlock.find(self.name.as_bytes()).await {
            Ok(locks) if !locks.is_empty() => return WhoReport::found(&locks),
            found => found.err(),
        };
        let masters = context.redlock.masters().await;
        if refuse_cluster_nodes(&masters).is_err() {
            let sought = name_and_key(&self.name, context.settings);
            return WhoReport::cannot_tell(&sought, master_faults(&masters));
        }
        self.inspect(find_error, context).await
    }

    /// Uses `Redlock::inspect`, which unlike `find` sees other libraries' locks, but no permits.
    async fn inspect(&self, find_error: Option<AdminError>, context: Context<'_>) -> WhoReport {
        let key = self.name.key(context.settings);
        let sought = name_and_key(&self.name, context.settings);
        let mut answer = WhoReport::default();
        match context.redlock.inspect(self.name.as_bytes()).await {
            Inspection::Free => answer.lines.push(format!("nobody has {sought}")),
            Inspection::Held(holders) => {
                for holder in &holders {
                    answer
                        .lines
                        .push(describe_inspected(&self.name, &key, holder));
                    answer.holders.push(inspected_json(holder));
                }
            }
            Inspection::NotALock => {
                answer.add_fault(&format!("the key {key:?} holds data that is not a lock"))
            }
            _ => {
                return match find_error {
                    Some(error) => WhoReport::cannot_tell(&sought, error.to_string()),
                    None => WhoReport::undecided(&sought, &context.redlock.masters().await),
                };
            }
        }
        if let Some(error) = find_error {
            let notice = format!("permits are not shown: {error}");
            context.output.notice(notice);
        }
        answer
    }

    /// Half-written markers come first, because they block their runs.
    fn describe_markers(&self, markers: &mut [LockInfo]) -> Vec<String> {
        markers.sort_by_cached_key(|marker| (ran_by(marker).is_some(), Reverse(time_left(marker))));
        let (shown, others) = markers.split_at(markers.len().min(MARKERS_SHOWN));
        let mut lines = describe(shown);
        if !others.is_empty() {
            lines.push(format!(
                "and {} more; `redquorum list --markers {}` with the same settings shows all",
                others.len(),
                quote_name(self.name.as_bytes())
            ));
        }
        lines
    }
}

impl WhoReport {
    fn found(locks: &[LockInfo]) -> Self {
        let mut answer = Self {
            lines: describe(locks),
            holders: holders(locks).map(holder_json).collect(),
            fault: None,
        };
        if holders(locks).all(|holder| holder.state == HolderState::Leftover) {
            answer.add_fault(
                "no holder has a quorum; leftovers block the lock until they expire or `unlock` \
                 removes them",
            );
        }
        answer
    }

    /// The report if no holder was found, but too few voting masters say that the lock is free.
    fn undecided(sought: &str, states: &MasterStates) -> Self {
        if states.voting() == states.masters().len() {
            let fault = "no quorum reported it as free or as held, so it may be changing hands";
            return Self::cannot_tell(sought, fault.to_owned());
        }
        let fault = master_faults(states);
        let mut faults = states.masters().iter().flat_map(|master| &master.fault);
        if states.has_quorum() || !faults.any(|fault| matches!(fault, Fault::Quarantined { .. })) {
            return Self::cannot_tell(sought, fault);
        }
        let summary = format!(
            "found no holder of {sought}, but one from before a restart or failover may still \
             have it"
        );
        Self::unclear(&summary, fault)
    }

    fn cannot_tell(sought: &str, fault: String) -> Self {
        Self::unclear(&format!("can't tell who has {sought}"), fault)
    }

    fn unclear(summary: &str, fault: String) -> Self {
        Self {
            lines: vec![format!("{summary}: {fault}")],
            holders: Vec::new(),
            fault: Some(fault),
        }
    }

    fn add_fault(&mut self, fault: &str) {
        self.lines.push(fault.to_owned());
        self.fault = Some(fault.to_owned());
    }

    fn state(&self) -> &'static str {
        match self.fault {
            Some(_) => "unclear",
            None if self.holders.is_empty() => "free",
            None => "held",
        }
    }
}

fn describe_inspected(name: &Name, key: &Name, holder: &Holder) -> String {
    let left = time(holder.remaining);
    if holder.is_foreign() {
        return format!("the key {key:?} holds {FOREIGN} for another {left} at least");
    }
    let owner = holder.owner.as_deref().map_or(&*holder.token, untagged);
    format!("{owner} has {name:?} for another {left} at least")
}

fn positive_duration(text: &str) -> Result<Duration, String> {
    match duration(text)? {
        Duration::ZERO => Err("it must be above zero, such as 26h".to_owned()),
        time => Ok(time),
    }
}
