/// The name of a lock's helper key, such as its fencing counter. Both keys have the same hash tag,
/// so a cluster keeps them on one node and a script may use both.
///
/// <https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/#hash-tags>
///
/// A key with a `}` and no hash tag of its own can't be used as a hash tag. The helper keys of such
/// a key are in another slot, and a cluster refuses the script.
///
/// ```
/// use redquorum::core::helper_key;
///
/// assert_eq!(helper_key(b"orders:42", "fence"), b"{orders:42}:fence");
/// assert_eq!(helper_key(b"{orders}:42", "fence"), b"{orders}:42:fence");
/// ```
///
/// The name must be reserved, so that no lock has that key: see [`is_helper_key`].
pub fn helper_key(lock: &[u8], name: &str) -> Vec<u8> {
    let (open, close): (&[u8], &[u8]) = if hash_tag(lock).is_some() {
        (b"", b":")
    } else {
        (b"{", b"}:")
    };
    [open, lock, close, name.as_bytes()].concat()
}

/// The reserved suffixes: for a lock's fencing counter, its queue, and keys that hold timestamps
/// (server stamps, and the calls of a queue).
const RESERVED_SUFFIXES: [&str; 3] = ["fence", "queue", "since"];

/// Whether a key can be the [`helper_key`] of a lock. Such a key has a hash tag and ends with
/// `:fence`, `:queue` or `:since`, and can't be used for a lock.
///
/// ```
/// use redquorum::core::is_helper_key;
///
/// assert!(is_helper_key(b"{orders:42}:fence"));
/// assert!(!is_helper_key(b"orders:42:fence"));
/// assert!(!is_helper_key(b"{orders:42}:gate"));
/// ```
pub fn is_helper_key(key: &[u8]) -> bool {
    RESERVED_SUFFIXES.iter().any(|name| {
        let lock = key.strip_suffix(name.as_bytes());
        let Some(lock) = lock.and_then(|lock| lock.strip_suffix(b":")) else {
            return false;
        };
        let without_braces = lock
            .strip_prefix(b"{")
            .and_then(|lock| lock.strip_suffix(b"}"));
        let mut locks = [Some(lock), without_braces].into_iter().flatten();
        locks.any(|lock| helper_key(lock, name) == key)
    })
}

/// The text between the first `{` and the next `}`, unless it is empty.
pub(crate) fn hash_tag(key: &[u8]) -> Option<&[u8]> {
    let rest = &key[key.iter().position(|byte| *byte == b'{')? + 1..];
    let length = rest.iter().position(|byte| *byte == b'}')?;
    (length > 0).then(|| &rest[..length])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_server_takes_for_a_tag_is_one() {
        for tagged in ["{a}", "x{a}y", "{a}{b}", "{{a}", "a{b}}"] {
            let helper = [tagged.as_bytes(), b":h"].concat();
            assert_eq!(helper_key(tagged.as_bytes(), "h"), helper);
        }
        for plain in ["a", "{a", "a}", "{}", "{}{a}", "}{"] {
            let helper = [b"{", plain.as_bytes(), b"}:h"].concat();
            assert_eq!(helper_key(plain.as_bytes(), "h"), helper);
        }
    }
}
