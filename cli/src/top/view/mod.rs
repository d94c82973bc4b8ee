//! Renders the masters' health and the locks as lines of text.

mod columns;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use redquorum::text::Rounded;
use redquorum::{AdminError, MasterStates};
use tokio::time::Instant;

use super::history::{LockStatus, Row};
use super::sampler::Table;
use super::text::{shorten, time, wrap};
use crate::locks::{describe_missing_masters, master_faults};
use crate::name::Name;
use crate::output::escape;

/// A screen with fewer rows than this has no room for blank lines and hints.
const MIN_HEIGHT_FOR_HINTS: usize = 12;

#[derive(Clone, Copy)]
pub struct Size {
    pub width: usize,
    pub height: usize,
}

/// A line's colour or weight. It only adds emphasis, so no information is lost without colours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    Plain,
    Titles,
    Critical,
    Warning,
    Busy,
    Faint,
}

/// One line of the screen. Its text has no control characters.
pub struct StyledLine {
    pub text: String,
    pub style: Style,
}

impl StyledLine {
    fn new(text: &str, style: Style) -> Self {
        let text = escape(text);
        Self { text, style }
    }
}

pub struct Health {
    masters: usize,
    voting: usize,
    needed: usize,
    slowest: Option<Duration>,
    faults: String,
}

impl From<&MasterStates> for Health {
    fn from(states: &MasterStates) -> Self {
        let masters = states.masters();
        Self {
            masters: masters.len(),
            voting: states.voting(),
            needed: states.needed(),
            slowest: masters.iter().filter_map(|master| master.latency).max(),
            faults: master_faults(states),
        }
    }
}

impl Health {
    fn line(&self) -> StyledLine {
        let votes = format!(
            "{} of {} vote, {} needed",
            self.voting, self.masters, self.needed
        );
        let faults = &self.faults;
        if self.voting < self.needed {
            StyledLine::new(
                &format!("masters: NO QUORUM, {votes}; {faults}"),
                Style::Critical,
            )
        } else if self.voting < self.masters {
            StyledLine::new(&format!("masters: {votes}; {faults}"), Style::Warning)
        } else {
            let millis = self.slowest.unwrap_or_default().as_secs_f64() * 1e3;
            let text = format!("masters: {votes}; the slowest answers in {millis:.1}ms");
            StyledLine::new(&text, Style::Plain)
        }
    }
}

pub struct Dashboard {
    /// Describes which locks are listed, as in "without a key prefix".
    scope: String,
    /// The values of `--leader`.
    leaders: Vec<Name>,
    pub health: Option<Health>,
    /// The table from the last successful sample.
    pub table: Option<Table>,
    /// Why the last sample failed.
    pub fault: Option<String>,
}

impl Dashboard {
    pub fn new(key_prefix: &str, prefix: &Name, leaders: &[Name]) -> Self {
        let mut scope = match key_prefix {
            "" => "without a key prefix".to_owned(),
            _ => format!("under the key prefix {key_prefix:?}"),
        };
        if !prefix.as_bytes().is_empty() {
            scope = format!("starting with {prefix:?} {scope}");
        }
        Self {
            scope,
            leaders: leaders.to_vec(),
            health: None,
            table: None,
            fault: None,
        }
    }

    /// Stores the outcome of a sample. Returns the error if it is permanent, which ends `top`.
    pub fn update(&mut self, outcome: Result<Table, AdminError>) -> Result<(), AdminError> {
        match outcome {
            Ok(table) => {
                self.table = Some(table);
                self.fault = None;
            }
            Err(error) if error.is_permanent() => return Err(error),
            Err(error) => self.fault = Some(error.to_string()),
        }
        Ok(())
    }

    /// Renders all rows in full. After a failed sample, omits the rows, which were printed before.
    pub fn plain(&self, now: Instant) -> String {
        let mut lines = Vec::from(self.header(now).map(|line| line.text));
        if self.fault.is_none() {
            lines.extend(columns::lay_out(&Vec::from_iter(self.rows()), None));
        }
        lines.join("\n") + "\n"
    }

    /// Renders as much as fits on a screen of this size.
    pub fn screen(&self, now: Instant, size: Size) -> Vec<StyledLine> {
        let mut lines = Vec::new();
        for StyledLine { text, style } in self.header(now) {
            let wrapped = wrap(&text, size.width, size.height / 6).into_iter();
            lines.extend(wrapped.map(|text| StyledLine { text, style }));
        }
        let mut footer = Vec::new();
        if size.height >= MIN_HEIGHT_FOR_HINTS {
            lines.push(StyledLine::new("", Style::Plain));
            footer = self.footer(size.width);
        }
        let room = size.height.saturating_sub(lines.len() + footer.len());
        lines.extend(self.body(size.width, room));
        lines.extend(footer);
        lines.truncate(size.height);
        for line in &mut lines {
            line.text = shorten(&line.text, size.width);
        }
        lines
    }

    fn rows(&self) -> &[Row] {
        self.table.as_ref().map_or(&[], |table| &table.rows)
    }

    fn header(&self, now: Instant) -> [StyledLine; 2] {
        let masters = match &self.health {
            Some(health) => health.line(),
            None => StyledLine::new("masters: connecting", Style::Plain),
        };
        let age = |table: &Table| time(now - table.sampled_at);
        let locks = match (&self.table, &self.fault) {
            (None, None) => "reading".to_owned(),
            (None, Some(fault)) => format!("unknown; {fault}"),
            (Some(table), Some(fault)) => format!("STALE, sampled {} ago; {fault}", age(table)),
            (Some(table), None) => {
                let period = Rounded(table.period);
                format!(
                    "{}; sampled {} ago, every {period}{}{}",
                    self.counts(),
                    age(table),
                    slow_masters(table),
                    self.unmatched_leaders()
                )
            }
        };
        let style = self
            .fault
            .as_ref()
            .map_or(Style::Plain, |_| Style::Critical);
        [masters, StyledLine::new(&format!("locks: {locks}"), style)]
    }

    fn counts(&self) -> String {
        match self.rows() {
            [] => format!("none {}", self.scope),
            rows => count_states(&Vec::from_iter(rows)),
        }
    }

    /// A note on each `--leader` that has no effect, as when the key prefix was forgotten.
    fn unmatched_leaders(&self) -> String {
        let names = || self.rows().iter().map(|row| &row.name);
        self.leaders
            .iter()
            .filter(|prefix| !names().any(|name| name.starts_with(prefix.as_bytes())))
            .map(|prefix| format!("; --leader {prefix:?} matches no lock {}", self.scope))
            .collect()
    }

    /// The titles, the rows that fit, and a count of the others.
    fn body(&self, width: usize, height: usize) -> Vec<StyledLine> {
        let rows = self.rows();
        let other_lines = if rows.len() < height { 1 } else { 2 };
        let (shown, hidden) = select_rows(rows, height.saturating_sub(other_lines).max(1));
        let styles = shown.iter().map(|row| match row.state {
            _ if self.fault.is_some() => Style::Faint,
            LockStatus::Stuck => Style::Critical,
            LockStatus::Long => Style::Warning,
            LockStatus::Hot => Style::Busy,
            LockStatus::Held | LockStatus::Leader => Style::Plain,
        });
        let mut lines: Vec<_> = columns::lay_out(&shown, Some(width))
            .into_iter()
            .zip([Style::Titles].into_iter().chain(styles))
            .map(|(text, style)| StyledLine { text, style })
            .collect();
        if !hidden.is_empty() {
            let text = format!("not shown: {}", count_states(&hidden));
            lines.push(StyledLine::new(&text, Style::Faint));
        }
        lines
    }

    fn footer(&self, width: usize) -> Vec<StyledLine> {
        let mut hints = vec![
            "",
            "q quits. Changes, and ages without a process, are lower bounds.",
        ];
        let has_stuck = self.rows().iter().any(|row| row.state == LockStatus::Stuck);
        if has_stuck && self.leaders.is_empty() {
            hints.push("If a holder stays for ever on purpose, name its lock with --leader.");
        }
        hints.retain(|hint| hint.len() <= width);
        hints
            .iter()
            .map(|hint| StyledLine::new(hint, Style::Faint))
            .collect()
    }
}

/// A note on the masters that were too slow for the sample. The masters' line names those that fail.
fn slow_masters(table: &Table) -> String {
    let slow = table.missing.iter().filter(|master| master.fault.is_none());
    match describe_missing_masters(slow) {
        none if none.is_empty() => none,
        masters => format!("; masters are missing: {masters}"),
    }
}

/// Counts the rows by state, as in "1 stuck, 20 held". The rows must be sorted by state.
fn count_states(rows: &[&Row]) -> String {
    let states = rows.chunk_by(|one, next| one.state == next.state);
    let counts = states.map(|rows| format!("{} {}", rows.len(), rows[0].state.name()));
    counts.collect::<Vec<_>>().join(", ")
}

/// Splits the rows into shown and hidden rows, keeping their order. Rows are picked in turn from
/// each state, and within a state from each holder, so that similar rows can't hide a rare one.
fn select_rows(rows: &[Row], room: usize) -> (Vec<&Row>, Vec<&Row>) {
    let indices = Vec::from_iter(0..rows.len());
    let indices = interleave(indices, |index| rows[index].group());
    let mut shown = interleave(indices, |index| rows[index].state);
    let hidden = shown.split_off(room.min(rows.len()));
    let in_order = |mut indices: Vec<usize>| {
        indices.sort_unstable();
        indices.into_iter().map(|index| &rows[index]).collect()
    };
    (in_order(shown), in_order(hidden))
}

/// Reorders `indices`: the first of each group, then the second of each group, and so on.
fn interleave<G: Hash + Eq>(indices: Vec<usize>, group: impl Fn(usize) -> G) -> Vec<usize> {
    let mut counts: HashMap<G, usize> = HashMap::new();
    let mut turns = Vec::with_capacity(indices.len());
    for index in indices {
        let count = counts.entry(group(index)).or_default();
        turns.push((*count, index));
        *count += 1;
    }
    turns.sort_unstable();
    turns.into_iter().map(|(_, index)| index).collect()
}
