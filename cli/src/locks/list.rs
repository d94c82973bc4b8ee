//! `list` prints a table of the locks, and a table of the jobs that have markers.

use std::cmp::Reverse;

use clap::Args;
use redquorum::overview::{JobMarkers, Markers, Overview, is_marker};
use redquorum::{AdminError, LockInfo, LockKind};
use serde_json::json;

use super::json::lock_json;
use super::markers::ran_by;
use super::missing::{missing_json, report_missing};
use super::progress::ProgressLine;
use super::text::{describe_run, holder_names, label, process};
use super::time::{age, time};
use super::{Context, refuse_cluster_nodes, time_left};
use crate::exit::Exit;
use crate::name::Name;
use crate::settings::Settings;
use crate::table::{self, Column, WIDEST_PADDING};

/// Limits the table of jobs, because a service may have a job for each order.
const JOBS_SHOWN: usize = 10;

#[derive(Args)]
pub struct List {
    /// Only list locks and jobs whose name starts with this.
    prefix: Option<Name>,
    /// Show each marker of a run, instead of counting them by job. --json always does.
    #[arg(long)]
    markers: bool,
}

impl List {
    pub async fn run(&self, context: Context<'_>) -> Result<u8, Exit> {
        context.redlock.check_name(self.prefix())?;
        let (overview, masters) = tokio::join!(self.read(context), context.redlock.masters());
        refuse_cluster_nodes(&masters)?;
        let Overview {
            locks,
            jobs,
            missing,
            ..
        } = overview?;
        let is_empty = locks.is_empty() && jobs.is_empty();
        let mut json = json!({ "key_prefix": context.settings.prefix_in_effect() });
        let mut lines = Vec::new();
        // The output can be large, so build only the JSON or only the text.
        if context.output.json {
            json["locks"] = locks.iter().map(lock_json).collect();
            json["missing_masters"] = missing_json(&missing);
        } else {
            let heading = [
                "lock",
                "kind",
                "in use",
                "waiters",
                "time left",
                "age",
                "process",
                "holders",
            ];
            lines.extend(table(heading, locks.iter().map(lock_row)));
            lines.extend(job_table(jobs));
        }
        context.output.result(json, lines)?;
        report_missing(&missing, context.output);
        if is_empty {
            let notice = self.describe_search(context.settings);
            context.output.notice(notice);
        }
        Ok(0)
    }

    async fn read(&self, context: Context<'_>) -> Result<Overview, AdminError> {
        let markers = if self.markers || context.output.json {
            Markers::Listed
        } else {
            Markers::Counted
        };
        let line = ProgressLine::new(context.output);
        let show = |progress| line.show(progress);
        context.redlock.overview(self.prefix(), markers, show).await
    }

    fn describe_search(&self, settings: &Settings) -> String {
        let locks = match self.prefix() {
            [] => "locks".to_owned(),
            prefix => format!("locks whose name starts with {:?}", Name::new(prefix)),
        };
        match settings.prefix_in_effect() {
            "" => format!("found no {locks} (no --key-prefix is set)"),
            prefix => format!("found no {locks} (key prefix {prefix:?})"),
        }
    }

    fn prefix(&self) -> &[u8] {
        self.prefix.as_ref().map_or(&[], Name::as_bytes)
    }
}

/// The age and the process are those of the oldest holder that states them, or of a marker's run.
fn lock_row(lock: &LockInfo) -> [String; 8] {
    let mut kind = lock.kind.to_string();
    let mut holders = holder_names(&lock.holders);
    let origins = lock.holders.iter().flat_map(|holder| &holder.origin);
    let mut origin = origins.min_by_key(|origin| origin.since);
    if let Some(holder) = ran_by(lock) {
        kind = "marker".to_owned();
        origin = holder.origin.as_ref();
        holders = format!("{} ({})", label(holder), describe_run(lock, holder));
    } else if is_marker(&lock.resource) && lock.kind != LockKind::Permits {
        // This is a half-written marker or a lock with a marker's name. Both block the run.
        holders += " (blocks this run)";
    }
    [
        Name::new(&lock.resource).to_string(),
        kind,
        lock.holders.len().to_string(),
        lock.waiters.to_string(),
        time(time_left(lock)),
        origin.map_or("-".to_owned(), |origin| time(age(origin))),
        origin.map_or("-".to_owned(), process),
        holders,
    ]
}

/// A table of the jobs with the most markers. One last row sums up the other jobs.
fn job_table(mut jobs: Vec<JobMarkers>) -> Vec<String> {
    if jobs.is_empty() {
        return Vec::new();
    }
    jobs.sort_by_key(|job| Reverse(job.count));
    let (shown, others) = jobs.split_at(jobs.len().min(JOBS_SHOWN));
    let rows = shown
        .iter()
        .map(|job| [Name::new(&job.job).to_string(), job.count.to_string()]);
    let rest = (!others.is_empty()).then(|| {
        let markers: usize = others.iter().map(|job| job.count).sum();
        [format!("({} more)", others.len()), markers.to_string()]
    });
    let mut lines = vec![String::new()];
    lines.extend(table(["job", "markers of runs"], rows.chain(rest)));
    lines.push("add --markers to show each marker".to_owned());
    lines
}

fn table<const N: usize>(
    heading: [&str; N],
    body: impl Iterator<Item = [String; N]>,
) -> Vec<String> {
    let mut columns = heading.map(|title| Column {
        cells: vec![title.to_owned()],
        is_right_aligned: false,
    });
    for row in body {
        for (column, cell) in columns.iter_mut().zip(row) {
            column.cells.push(cell);
        }
    }
    table::lines(&columns, WIDEST_PADDING)
}
