//! Parses durations, in the config file, the variables and the command's flags.

use std::time::Duration;

pub(super) const EXPECTED: &str =
    r#"expected a duration with a unit, such as "500ms", "30s", "5m", "1h 30m" or "2d""#;

/// Parses a duration such as "1m 30s", and ignores the letter case.
///
/// The exception is the unit `M`, which is refused as ambiguous. To the humantime crate, `M` means
/// months and `m` means minutes. So lowercasing the text would silently turn months into minutes.
pub(in crate::api) fn parse(text: &str) -> Result<Duration, &'static str> {
    if text
        .split(|c: char| !c.is_alphabetic())
        .any(|unit| unit == "M")
    {
        return Err("the unit M is ambiguous: write m for minutes, or months");
    }
    // Limit the digits, because humantime panics if the parts of a duration add up to exactly 2^64
    // seconds.
    if text.matches(char::is_numeric).count() > 20 {
        return Err("the duration has too many digits");
    }
    // Refuse two numbers that have no unit between them, because humantime would read "1 30s" as
    // 130 seconds.
    let words: Vec<_> = text.split_whitespace().collect();
    let lacks_unit = |pair: &[&str]| {
        pair[0].ends_with(char::is_numeric) && pair[1].starts_with(char::is_numeric)
    };
    if words.windows(2).any(lacks_unit) {
        return Err(EXPECTED);
    }
    humantime::parse_duration(&text.trim().to_ascii_lowercase()).map_err(|_| EXPECTED)
}

/// Parses a duration, or the word "forever" as `Duration::MAX`.
pub(in crate::api) fn parse_or_forever(text: &str) -> Result<Duration, &'static str> {
    if text.trim().eq_ignore_ascii_case("forever") {
        return Ok(Duration::MAX);
    }
    parse(text)
}
