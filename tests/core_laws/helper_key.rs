//! The keys that a lock has beside its own, such as its fencing counter.

use std::collections::HashSet;

use crate::core::{helper_key, is_helper_key};

const NAMES: [&str; 3] = ["fence", "queue", "since"];

/// All texts of up to this many of these letters.
fn texts(longest: usize, letters: &[u8]) -> Vec<Vec<u8>> {
    let mut texts = vec![Vec::new()];
    let mut begin = 0;
    for _ in 0..longest {
        let end = texts.len();
        for text in begin..end {
            for letter in letters {
                let longer = [&texts[text][..], &[*letter]].concat();
                texts.push(longer);
            }
        }
        begin = end;
    }
    texts
}

/// Whatever braces are where: what belongs to a lock is refused as a lock, and nothing
/// else is.
#[test]
fn s16_no_lock_has_the_helper_key_of_another() {
    let texts = texts(6, b"{}a");
    for name in NAMES {
        let helpers: HashSet<_> = texts.iter().map(|lock| helper_key(lock, name)).collect();
        assert!(helpers.iter().all(|key| is_helper_key(key)));
        for text in &texts {
            let key = [&text[..], b":", name.as_bytes()].concat();
            assert_eq!(is_helper_key(&key), helpers.contains(&key), "{key:?}");
        }
    }
}

#[test]
fn most_keys_are_no_helper_keys() {
    for key in [
        "fence",
        ":fence",
        "a:fence",
        "{a}fence",
        "{a}:fences",
        "{a}:fence:b",
        "{a}",
        "",
    ] {
        assert!(!is_helper_key(key.as_bytes()), "{key}");
    }
}
