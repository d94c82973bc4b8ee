//! The limits on the size and number of settings.

use redquorum::core::InvalidQuorum;
use redquorum::{ConfigError, Redlock};

use super::{refused, three};

fn urls(count: usize) -> Vec<String> {
    Vec::from_iter((0..count).map(|host| format!("redis://host-{host}")))
}

#[tokio::test(start_paused = true)]
async fn a_prefix_must_leave_room_for_a_name() {
    let longest = three().key_prefix("x".repeat(8191)).build().unwrap();
    drop(longest.lock("a").await.unwrap());
    for length in [8192, 10_000_000] {
        let error = refused(three().key_prefix("x".repeat(length))).to_string();
        assert_contains!(error, &format!("{length} bytes, and may have 8191"));
        assert!(error.len() < 200, "{error}");
    }
}

#[test]
fn a_url_has_at_most_64_kibibytes_and_no_error_quotes_much_of_it() {
    let with_length = |length: usize| format!("redis://:{}@h", "S".repeat(length - 11));
    let builder = |url: &str| Redlock::builder().masters([url]);
    builder(&with_length(65_536)).build().unwrap();
    for (url, cause) in [
        (with_length(65_537), "65537 bytes, and may have 65536"),
        ("h".repeat(10_000_000), "may have 65536"),
        ("h".repeat(60_000), "did not parse"),
    ] {
        let error = refused(builder(&url)).to_string();
        assert!(error.len() < 500, "{} bytes", error.len());
        assert_contains!(error, cause);
        assert!(!error.contains("SS"), "{error}");
    }
}

/// The other checks take long for many masters. One of them would find the duplicate.
#[test]
fn too_many_masters_are_refused_before_they_are_compared() {
    let twice = [urls(5_000), urls(5_000)].concat();
    let one_by_one = twice
        .iter()
        .fold(Redlock::builder(), |builder, url| builder.masters([url]));
    for builder in [Redlock::builder().masters(&twice), one_by_one] {
        let too_many = InvalidQuorum::TooManyMasters { masters: 10_000 };
        assert_eq!(refused(builder), ConfigError::Quorum(too_many));
    }
}
