//! With `--until-success` a run has no marker until it has succeeded. So that other hosts can tell it from an earlier run that
//! hangs, its owner's label ends in a tag: a hash of the marker and the Unix time of the request, as in `web1#5f0c81d2-1798235000`.
//! A label is written with the lock, so it needs no key or round trip of its own.

use std::time::Duration;

/// The library's limit for a label, in bytes.
const LONGEST: usize = 64;

/// Requests this close belong to one start of the job, allowing for clocks and a scheduler's random delay.
const SAME_START: Duration = Duration::from_secs(10 * 60);

/// Shortens the owner to make room for the tag. One that is too long by itself is left for the library to reject.
pub fn tagged(owner: Option<String>, marker: &[u8], requested: Duration) -> String {
    let tag = format!("#{:08x}-{}", hash(marker), requested.as_secs());
    let mut owner = owner.unwrap_or_else(|| "unknown".to_owned());
    if owner.len() > LONGEST {
        return owner;
    }
    while owner.len() + tag.len() > LONGEST {
        owner.pop();
    }
    owner + &tag
}

pub fn untagged(label: &str) -> &str {
    parse(label).map_or(label, |(owner, ..)| owner)
}

/// Whether the label's holder asked for this marker, and not long before this request.
pub fn is_same_start(label: &str, marker: &[u8], requested: Duration) -> bool {
    parse(label).is_some_and(|(_, run, began)| {
        run == hash(marker) && requested.saturating_sub(began) <= SAME_START
    })
}

fn parse(label: &str) -> Option<(&str, u32, Duration)> {
    let (owner, tag) = label.rsplit_once('#')?;
    let (run, seconds) = tag
        .split_once('-')
        .filter(|(run, seconds)| run.len() == 8 && seconds.len() == 10)?;
    let began = Duration::from_secs(seconds.parse().ok()?);
    Some((owner, u32::from_str_radix(run, 16).ok()?, began))
}

/// FNV-1a, which unlike the standard library's hash is the same in every build.
fn hash(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |hash, byte| {
        (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193)
    })
}
