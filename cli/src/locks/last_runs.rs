//! The last success and the last failure of a job in `who`, and the check of `--succeeded-within`.

use std::time::Duration;

use redquorum::{LastRuns, RunInfo, marker};
use serde_json::{Value, json};

use super::markers::period;
use super::text::{describe_period, process};
use super::time::{age, since, time};
use crate::exit::Exit;
use crate::name::Name;
use crate::once::label::untagged;

/// No lines if the masters remember neither a success nor a failure.
pub fn describe(runs: &LastRuns) -> Vec<String> {
    let success = match &runs.success {
        Some(run) => describe_run(run),
        None if runs.failure.is_some() => "none that the masters remember".to_owned(),
        None => return Vec::new(),
    };
    let mut lines = vec![format!("last success: {success}")];
    lines.extend(runs.failure.as_ref().map(|run| {
        let times = match run.count {
            1 => "once".to_owned(),
            count => format!("{count} times"),
        };
        let run = describe_run(run);
        format!("last failure: {run}; that run has failed {times}")
    }));
    lines
}

fn describe_run(run: &RunInfo) -> String {
    let name = marker::run_name(&run.marker).map(|name| format!("{name:?}"));
    let scope = name.or_else(|| describe_period(&run.marker));
    format!(
        "{}, {}, started the run for {} at {}, {} ago",
        untagged(&run.owner),
        process(&run.origin),
        scope.unwrap_or_else(|| format!("{:?}", Name::new(&run.marker))),
        since(&run.origin),
        time(age(&run.origin)),
    )
}

pub fn run_json(run: &RunInfo) -> Value {
    let (period, period_start) = period(&run.marker).unzip();
    json!({
        "owner": untagged(&run.owner),
        "host": run.origin.host,
        "pid": run.origin.pid,
        "since": since(&run.origin),
        "count": run.count,
        "run": marker::run_name(&run.marker),
        "period_start": period_start,
        "period_seconds": period.map(|length| length.as_secs_f64()),
    })
}

/// Fails unless a run that began within this time has succeeded. A time that is too long is refused
/// even after a recent success, so that the mistake shows when the check is set up.
pub fn check_success(job: &Name, runs: &LastRuns, within: Duration) -> Result<(), Exit> {
    let ended = runs.success.iter().chain(&runs.failure);
    let latest = ended.max_by_key(|run| run.origin.since);
    if let Some(kept) = latest.and_then(|run| shorter_memory(run, within)) {
        return Err(Exit::Usage(format!(
            "the runs of {job:?} are remembered for only {}, so a success within {} could be \
             missed; check a shorter time, or run the job with --once and a longer --remember",
            time(kept),
            time(within),
        )));
    }
    let cause = match runs.success.as_ref().map(|run| age(&run.origin)) {
        Some(ago) if ago <= within => return Ok(()),
        Some(ago) => format!("its last success began {} ago", time(ago)),
        None => "the masters remember no success of a job with that name".to_owned(),
    };
    let within = time(within);
    Err(Exit::NoSuccess(format!(
        "{job:?} has not succeeded within {within}: {cause}"
    )))
}

/// For how long the masters remember a run like this one, if that is less than `needed`.
fn shorter_memory(run: &RunInfo, needed: Duration) -> Option<Duration> {
    let (kept, tolerance) = match marker::period_of(&run.marker) {
        // A marker stays until two more periods have ended.
        Some((period, _)) => (period.saturating_mul(2), Duration::ZERO),
        // This sum is measured with the clocks of two hosts and a master.
        None => (age(&run.origin).saturating_add(run.remaining), needed / 100),
    };
    (kept < needed - tolerance).then_some(kept)
}
