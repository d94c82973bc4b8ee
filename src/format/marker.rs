//! The names of markers: the keys that say that a job has run.
//!
//! Points in time are durations since the Unix epoch. The public functions serve the `redquorum`
//! command, and are not part of the stable API.

use std::time::Duration;

use super::key::lock_of_helper_key;
use crate::core::helper_key;
use crate::settings::timing::PERIOD_SKEW;

/// What the names of all markers of a job start with.
pub(crate) fn common_prefix(job: &[u8]) -> Vec<u8> {
    helper_key(job, "once:")
}

/// The marker of a named run: `{job}:once:<run>:run`. Colons in the run's name are escaped, so that
/// no other job can have the same marker. The suffix distinguishes it from periodic markers and
/// helper keys.
pub fn named(job: &[u8], run: &[u8]) -> Vec<u8> {
    let mut marker = common_prefix(job);
    for byte in run {
        match byte {
            b':' => marker.extend(b"%3A"),
            b'%' => marker.extend(b"%25"),
            _ => marker.push(*byte),
        }
    }
    marker.extend(b":run");
    marker
}

/// The marker of the period that begins at `start`: `{job}:once:<period>:<start>`, in milliseconds.
pub fn periodic(job: &[u8], period: Duration, start: Duration) -> Vec<u8> {
    let numbers = format!("{}:{}", period.as_millis(), start.as_millis());
    [common_prefix(job), numbers.into()].concat()
}

/// By how much each period begins early, unless the request sets a skew.
pub fn default_skew(period: Duration) -> Duration {
    PERIOD_SKEW.min(period / 2)
}

/// The nominal start of the period that a request competes for.
///
/// A request competes for the period in which it was made, until the following period has ended.
/// After that the old marker may have expired, so the request competes for the current period.
pub fn period_start(
    period: Duration,
    skew: Duration,
    requested: Duration,
    now: Duration,
) -> Duration {
    // The command calls this before the period and skew are validated, so no value may panic.
    let period = period.as_millis().max(1);
    let start_at = |time: Duration| time.saturating_add(skew).as_millis() / period * period;
    let own = start_at(requested);
    let current = start_at(now);
    let start = if current > own + period { current } else { own };
    Duration::from_millis(start.try_into().unwrap_or(u64::MAX))
}

/// The job's name, if this resource is a [`named`] or [`periodic`] marker.
pub(crate) fn job_of(resource: &[u8]) -> Option<&[u8]> {
    let mut parts = resource.rsplitn(3, |byte| *byte == b':');
    let is_number = |part: &[u8]| !part.is_empty() && part.iter().all(u8::is_ascii_digit);
    let last = parts.next()?;
    let middle = parts.next()?;
    let is_marker = last == b"run" || is_number(last) && is_number(middle);
    lock_of_helper_key(parts.next().filter(|_| is_marker)?, "once")
}

/// The length and the nominal start of the period, if this resource is a [`periodic`] marker.
pub fn period_of(resource: &[u8]) -> Option<(Duration, Duration)> {
    let prefix = common_prefix(job_of(resource)?);
    let numbers = str::from_utf8(resource.strip_prefix(&*prefix)?).ok()?;
    let (period, start) = numbers.split_once(':')?;
    let time = |millis: &str| millis.parse().ok().map(Duration::from_millis);
    Some((time(period)?, time(start)?))
}

/// The run's name as text, if this resource is a [`named`] marker.
pub fn run_name(resource: &[u8]) -> Option<String> {
    let prefix = common_prefix(job_of(resource)?);
    let escaped = resource.strip_prefix(&*prefix)?.strip_suffix(b":run")?;
    let escaped = String::from_utf8_lossy(escaped);
    Some(escaped.replace("%3A", ":").replace("%25", "%"))
}
