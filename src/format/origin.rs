//! The *origin* of a token: which process drew it, and when. It precedes the owner's label, as in
//! `[1799107202000,4711@web-1]worker:<digits>`. A marker's origin also gets the result of its run:
//! `[1799107202000,4711@web-1,succeeded]worker:<digits>-kept`.
//!
//! Clients that don't know origins take one for the start of the label, so they recognise the value.

use std::fmt;
use std::time::Duration;

use crate::runtime::clock::Clock;
use crate::runtime::host;

/// The longest host name in an origin, in bytes. With the longest label, a value then still fits
/// into [`MAX_VALUE_LEN`](super::value::MAX_VALUE_LEN).
const MAX_HOST_LEN: usize = 64;

/// The longest label of an owner, in bytes.
pub(crate) const MAX_LABEL_LEN: usize = 64;

/// Unix milliseconds have 13 digits until the year 2286.
const TIME_DIGITS: usize = 13;

/// How a run of a job has ended; see [`HolderInfo::run_result`](crate::HolderInfo::run_result).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RunResult {
    /// The section returned `Ok`, or the command's program exited with 0.
    Succeeded,
    /// The section returned an error or was stopped, or the command's program failed.
    Failed,
}

impl RunResult {
    const ALL: [Self; 2] = [Self::Succeeded, Self::Failed];

    fn word(self) -> &'static str {
        match self {
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
        }
    }
}

impl fmt::Display for RunResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.word())
    }
}

/// A process, as its tokens name it.
pub(crate) struct Process {
    pub(crate) pid: u32,
    /// The label of a client that has set none.
    pub(crate) program: String,
    /// What follows the time in each of its origins.
    pub(super) end_of_origin: String,
}

impl Process {
    /// A simulation's tokens have the same length in each run, so that a seed can be replayed.
    pub(crate) fn current(clock: Clock) -> Self {
        let pid = std::process::id();
        let (stated_pid, host, program) = if clock.is_simulated() {
            (1, "host".to_owned(), "program".to_owned())
        } else {
            (pid, host::name(), host::program())
        };
        Self {
            pid,
            program: storable_label(program),
            end_of_origin: format!(",{stated_pid}@{}]", storable_host(&host)),
        }
    }
}

/// An origin, as it is written in a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoredOrigin<'a> {
    /// The writer's wall-clock time since the Unix epoch. It is stored in whole milliseconds.
    pub(crate) since: Duration,
    pub(crate) pid: u32,
    pub(crate) host: &'a str,
    pub(crate) result: Option<RunResult>,
}

impl<'a> StoredOrigin<'a> {
    /// Splits a text into the origin that it begins with, and the rest.
    pub(crate) fn split(text: &'a str) -> Option<(Self, &'a str)> {
        let (fields, rest) = text.strip_prefix('[')?.split_once(']')?;
        let (millis, process) = fields.split_once(',')?;
        let (process, result) = match process.split_once(',') {
            Some((process, word)) => {
                let mut results = RunResult::ALL.into_iter();
                (process, Some(results.find(|result| result.word() == word)?))
            }
            None => (process, None),
        };
        let (pid, host) = process.split_once('@')?;
        let origin = Self {
            since: Duration::from_millis(millis.parse().ok()?),
            pid: pid.parse().ok()?,
            host,
            result,
        };
        let is_valid = millis.len() == TIME_DIGITS && host.chars().all(fits_host);
        is_valid.then_some((origin, rest))
    }
}

impl fmt::Display for StoredOrigin<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = time_digits(self.since);
        write!(f, "[{},{}@{}", millis.escape_ascii(), self.pid, self.host)?;
        if let Some(result) = self.result {
            write!(f, ",{result}")?;
        }
        f.write_str("]")
    }
}

/// The time of an origin. Each attempt writes one, and `write!` would cost several times as much.
pub(super) fn time_digits(since: Duration) -> [u8; TIME_DIGITS] {
    let latest = 10_u128.pow(TIME_DIGITS as u32) - 1;
    let mut millis = since.as_millis().min(latest) as u64;
    let mut digits = [b'0'; TIME_DIGITS];
    for digit in digits.iter_mut().rev() {
        *digit += (millis % 10) as u8;
        millis /= 10;
    }
    digits
}

/// Shortens a program's name to fit into a label.
pub(super) fn storable_label(mut name: String) -> String {
    while name.len() > MAX_LABEL_LEN {
        name.pop();
    }
    name
}

/// Shortens a host's name to fit into an origin, and replaces the characters that it can't have.
pub(super) fn storable_host(name: &str) -> String {
    let characters = name.chars().take(MAX_HOST_LEN);
    characters
        .map(|character| if fits_host(character) { character } else { '_' })
        .collect()
}

fn fits_host(character: char) -> bool {
    character.is_ascii_graphic() && !matches!(character, ',' | ']')
}

/// The same value with another result. A value without an origin has no place for one, and stays as
/// it is.
pub(crate) fn with_result(value: &str, result: Option<RunResult>) -> String {
    match StoredOrigin::split(value) {
        Some((origin, rest)) => format!("{}{rest}", StoredOrigin { result, ..origin }),
        None => value.to_owned(),
    }
}

/// Every value that the masters may have for this committed marker: first the value that it has
/// while its job runs, and then one for each result.
pub(crate) fn values_of_marker(value: &str) -> Vec<String> {
    let results = [None].into_iter().chain(RunResult::ALL.map(Some));
    let mut values = Vec::from_iter(results.map(|result| with_result(value, result)));
    values.dedup();
    values
}
