//! The record of a failed run of an `until_success` job. Its key is the marker's with a reserved
//! suffix, and its value is no token. So no client takes it for a marker or a lock.

use super::marker;
use super::value::Value;

const KEY_SUFFIX: &[u8] = b":since";

/// What stands between the token of the run's last failure and the number of its failures.
/// `count_failure.lua` has the same text.
const SEPARATOR: &str = "-failed-";

/// The key of the record, from the key of the run's marker.
pub(crate) fn key(marker: &[u8]) -> Vec<u8> {
    [marker, KEY_SUFFIX].concat()
}

/// The name of the run's marker, if this is the name of a record.
pub(crate) fn marker_of(name: &[u8]) -> Option<&[u8]> {
    let marker = name.strip_suffix(KEY_SUFFIX)?;
    marker::job_of(marker).map(|_| marker)
}

/// The value that `count_failure.lua` writes.
#[cfg(feature = "testing")]
pub(crate) fn value(token: &str, count: u64) -> String {
    format!("{token}{SEPARATOR}{count}")
}

/// The token of the last failure, and the number of failures.
pub(crate) fn parse(text: &str) -> Option<(Value<'_>, u64)> {
    let (token, count) = text.rsplit_once(SEPARATOR)?;
    Some((Value::parse(token)?, count.parse().ok()?))
}
