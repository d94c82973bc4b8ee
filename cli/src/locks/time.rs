//! Formats durations and points in time.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use redquorum::Origin;
use redquorum::text::Rounded;

/// The end of the year 9999, after which RFC 3339 has no dates.
const LAST_DATE: Duration = Duration::from_secs(253_402_300_799);

pub fn time(duration: Duration) -> String {
    Rounded(duration).to_string()
}

/// Formats a time since the Unix epoch in UTC, with milliseconds if it has any. `None` after the
/// year 9999.
pub fn date(since_epoch: Duration) -> Option<String> {
    let time = (since_epoch <= LAST_DATE).then(|| UNIX_EPOCH + since_epoch)?;
    Some(match since_epoch.subsec_millis() {
        0 => humantime::format_rfc3339_seconds(time).to_string(),
        _ => humantime::format_rfc3339_millis(time).to_string(),
    })
}

/// When a holder acquired its lock, in UTC and whole seconds.
pub fn since(origin: &Origin) -> String {
    humantime::format_rfc3339_seconds(origin.since).to_string()
}

/// For how long a holder has had its lock. It is zero while the holder's clock is ahead by more.
pub fn age(origin: &Origin) -> Duration {
    let elapsed = SystemTime::now().duration_since(origin.since);
    elapsed.unwrap_or_default()
}
