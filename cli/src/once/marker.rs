//! The names of markers, which the library reveals only to a run that has started. They are part of the stored format, and so
//! don't change. Here they serve messages and `unlock`, never the decision to run.

use std::time::Duration;

use redquorum::core::helper_key;

const DEFAULT_SKEW: Duration = Duration::from_secs(30);

pub fn named(job: &str, run: &str) -> Vec<u8> {
    let run = run.replace('%', "%25").replace(':', "%3A");
    helper_key(job.as_bytes(), &format!("once:{run}:run"))
}

/// The run's name, if the resource is a [`named`] marker.
pub fn run_name(resource: &[u8]) -> Option<String> {
    let resource = String::from_utf8_lossy(resource);
    let (stem, run) = resource.strip_suffix(":run")?.rsplit_once(':')?;
    let is_marker = stem.ends_with(":once") && stem.contains('}');
    is_marker.then(|| run.replace("%3A", ":").replace("%25", "%"))
}

/// A request competes for its own period until the following one has ended. Times count from the Unix epoch.
pub fn periodic(
    job: &str,
    period: Duration,
    skew: Option<Duration>,
    requested: Duration,
    now: Duration,
) -> Vec<u8> {
    let skew = skew.unwrap_or(DEFAULT_SKEW.min(period / 2)).as_millis();
    // The library rejects a period of zero.
    let period = period.as_millis().max(1);
    let [own, current] = [requested, now].map(|time| (time.as_millis() + skew) / period * period);
    let start = if current > own + period { current } else { own };
    helper_key(job.as_bytes(), &format!("once:{period}:{start}"))
}
