//! The names of helper keys, such as a lock's counter and queue. See also [`permits`] and
//! [`marker`](super::marker).

use super::permits;
use super::swap::TicketId;
use crate::core::helper_key;
use crate::runtime::random;

/// The fencing counter of a lock.
pub(crate) fn counter(lock: &[u8]) -> Vec<u8> {
    helper_key(lock, "fence")
}

/// The queue of a lock or a semaphore.
pub(crate) fn queue(lock: &[u8]) -> Vec<u8> {
    helper_key(lock, "queue")
}

/// The processes in that queue that have been called, and have not reacted yet.
pub(crate) fn calls(lock: &[u8]) -> Vec<u8> {
    helper_key(&queue(lock), "since")
}

/// Whether a sharded server keeps the lock with its helper keys. A key with a stray `}` can't be
/// their hash tag.
pub(crate) fn shares_slot_with_helpers(lock: &[u8]) -> bool {
    !lock.contains(&b'}') || queue(lock).starts_with(lock)
}

/// The key of a server stamp, which stores since when a server has had its data. The key is under
/// the prefix, so ACLs allow it, and its name is reserved, so no lock can use it.
pub(crate) fn server_stamp(prefix: &[u8], name: &str) -> Vec<u8> {
    helper_key(&[prefix, b"{", name.as_bytes(), b"}"].concat(), "since")
}

/// A random key that does not exist (S21). Unless the prefix has a hash tag, `number` decides its
/// slot.
pub(crate) fn probe(prefix: &[u8], number: usize) -> Vec<u8> {
    let name = format!("{{none{number}}}{{{:016x}}}:since", random::number());
    [prefix, name.as_bytes()].concat()
}

/// The name of the lock that serialises attempts to resume one ticket.
pub(crate) fn resume_lock(ticket: TicketId) -> Vec<u8> {
    format!("redquorum:resume:{}", ticket.0.simple()).into()
}

/// The semaphore's resource and the number, if this resource is a permit.
pub(crate) fn semaphore_of(resource: &[u8]) -> Option<(&[u8], usize)> {
    let number = usize::from(permits::parse_key(resource)?.1);
    let semaphore = lock_of_helper_key(resource, &format!("permit:{number}"))?;
    (number < permits::MAX_PERMITS).then_some((semaphore, number))
}

/// The inverse of [`helper_key`]. `j` and `{j}` have the same helper keys; this returns `j`.
pub(super) fn lock_of_helper_key<'a>(key: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let tagged = key.strip_suffix(name.as_bytes())?.strip_suffix(b":")?;
    let bare = tagged
        .strip_prefix(b"{")
        .and_then(|rest| rest.strip_suffix(b"}"));
    bare.into_iter()
        .chain([tagged])
        .find(|parent| helper_key(parent, name) == key)
}

/// The glob pattern for keys that start with these bytes.
pub(crate) fn glob(prefix: &[u8]) -> Vec<u8> {
    let mut pattern = Vec::new();
    for byte in prefix {
        if br"*?[]\".contains(byte) {
            pattern.push(b'\\');
        }
        pattern.push(*byte);
    }
    pattern.push(b'*');
    pattern
}
