//! The keys of a semaphore. Permit 3 of `gpu` is the lock `{gpu}:permit:3`, and waiters queue under
//! `{gpu}:permit:any`.

use std::sync::Arc;

use crate::core::helper_key;

/// The most permits of a semaphore. A client that finds one taken reads all of them.
pub(crate) const MAX_PERMITS: usize = 1_024;

const SEMAPHORE_SUFFIX: &[u8] = b"any";

/// The name under which requests wait for any permit of a resource.
pub(crate) fn semaphore(resource: &[u8]) -> Arc<[u8]> {
    helper_key(resource, "permit:any").into()
}

/// The lock that a request for several permits of a resource holds while it collects them.
pub(crate) fn turnstile(resource: &[u8]) -> Arc<[u8]> {
    helper_key(resource, "permit:turnstile").into()
}

/// The name of one permit of a [`semaphore`]. A key prefix carries over.
pub(crate) fn permit(semaphore: &[u8], number: u16) -> Arc<[u8]> {
    let stem = semaphore
        .strip_suffix(SEMAPHORE_SUFFIX)
        .unwrap_or(semaphore);
    [stem, number.to_string().as_bytes()].concat().into()
}

/// The semaphore and the number, if this is the key of a permit.
pub(crate) fn parse_key(key: &[u8]) -> Option<(Vec<u8>, u16)> {
    let (stem, digits) = key.split_at(key.iter().rposition(|byte| !byte.is_ascii_digit())? + 1);
    if !stem.ends_with(b":permit:") || !stem.contains(&b'}') {
        return None;
    }
    let number = std::str::from_utf8(digits).ok()?.parse().ok()?;
    Some(([stem, SEMAPHORE_SUFFIX].concat(), number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_permit_has_the_key_of_earlier_versions_and_leads_back_to_its_semaphore() {
        for (resource, key) in [("gpu", "{gpu}:permit:30"), ("{a}:7", "{a}:7:permit:30")] {
            let semaphore = semaphore(resource.as_bytes());
            assert_eq!(&*permit(&semaphore, 30), key.as_bytes());
            assert_eq!(parse_key(key.as_bytes()), Some((semaphore.to_vec(), 30)));
        }
        for other in ["", "7", "a:permit:7", "{a}:permit:", "{a}:permit:70000"] {
            assert_eq!(parse_key(other.as_bytes()), None, "{other}");
        }
    }
}
