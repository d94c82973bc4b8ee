//! Parses the values of settings. An error says what was expected and never quotes the value, which
//! may be a secret.

use std::str::FromStr;
use std::time::Duration;

use serde::de::Error;
use serde::{Deserialize, Deserializer};

use super::duration as durations;
use crate::master::Route;

/// A setting that is given either as a typed value or as text, as in an environment variable.
#[derive(Deserialize)]
#[serde(untagged)]
enum TypedOrText<T> {
    Text(String),
    Typed(T),
}

/// Reads a setting that is given either as a `T` or as a string. A string is trimmed and passed to
/// `parse`, and a blank string counts as unset. `expected` is the error message for an invalid
/// value.
fn typed_or_parsed<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    input: D,
    expected: &str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<Option<T>, D::Error> {
    let error = || D::Error::custom(expected);
    match Option::deserialize(input).map_err(|_| error())? {
        None => Ok(None),
        Some(TypedOrText::Typed(value)) => Ok(Some(value)),
        Some(TypedOrText::Text(text)) if text.trim().is_empty() => Ok(None),
        Some(TypedOrText::Text(text)) => parse(text.trim()).map(Some).ok_or_else(error),
    }
}

/// Reads a list of URLs, or one string in which commas, semicolons or white space separate the
/// URLs.
pub(super) fn urls<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
    let expected = r#"expected a list of URLs, such as ["redis://a", "redis://b"]"#;
    Ok(typed_or_parsed(input, expected, |list| Some(Route::split([list])))?.unwrap_or_default())
}

/// Reads a list of names, or one string in which commas or white space separate the names.
pub(super) fn names<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
    let split = |list: &str| {
        let names = list.split(',').flat_map(str::split_whitespace);
        Some(names.map(str::to_owned).collect())
    };
    Ok(typed_or_parsed(input, "expected a list of names", split)?.unwrap_or_default())
}

/// Reads a whole number, which may be given as a string.
pub(super) fn count<'de, D: Deserializer<'de>, T: Deserialize<'de> + FromStr>(
    input: D,
) -> Result<Option<T>, D::Error> {
    typed_or_parsed(input, "expected a positive whole number", |text| {
        text.parse().ok()
    })
}

/// Reads a whole number like `count`, but refuses an unset value.
pub(super) fn required_count<'de, D: Deserializer<'de>>(input: D) -> Result<usize, D::Error> {
    count(input)?.ok_or_else(|| D::Error::custom("expected a number"))
}

/// Reads a decimal number, which may be given as a string. The range is not checked here.
pub(super) fn fraction<'de, D: Deserializer<'de>>(input: D) -> Result<Option<f64>, D::Error> {
    typed_or_parsed(input, "expected a number such as 0.01", |text| {
        text.parse().ok()
    })
}

/// Reads a boolean, an integer (true unless 0), or one of the strings `true`, `yes`, `on`, `1`,
/// `false`, `no`, `off` and `0` in any letter case.
pub(super) fn boolean<'de, D: Deserializer<'de>>(input: D) -> Result<Option<bool>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum BooleanOrNumber {
        Boolean(bool),
        Number(i64),
    }
    let value = typed_or_parsed(input, "expected true or false", |text| {
        match &*text.to_ascii_lowercase() {
            "true" | "yes" | "on" | "1" => Some(BooleanOrNumber::Boolean(true)),
            "false" | "no" | "off" | "0" => Some(BooleanOrNumber::Boolean(false)),
            _ => None,
        }
    })?;
    Ok(value.map(|value| match value {
        BooleanOrNumber::Boolean(on) => on,
        BooleanOrNumber::Number(number) => number != 0,
    }))
}

/// Reads a string, and converts it to the field's type `T`: a `String` for `owner`, or a `PathBuf`
/// for a setting that names a file. No file is opened. An empty string counts as unset.
pub(super) fn string_or_path<'de, D: Deserializer<'de>, T: From<String>>(
    input: D,
) -> Result<Option<T>, D::Error> {
    Ok(non_empty_string(input, "expected a string")?.map(T::from))
}

/// Reads a duration from a string with units, such as "1m 30s". An empty string counts as unset.
pub(super) fn duration<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Duration>, D::Error> {
    non_empty_string(input, durations::EXPECTED)?
        .map(|text| durations::parse(&text).map_err(D::Error::custom))
        .transpose()
}

/// Reads a duration, or the word "forever" as `Duration::MAX`.
pub(super) fn duration_or_forever<'de, D: Deserializer<'de>>(
    input: D,
) -> Result<Option<Duration>, D::Error> {
    non_empty_string(input, durations::EXPECTED)?
        .map(|text| durations::parse_or_forever(&text).map_err(D::Error::custom))
        .transpose()
}

/// Reads a string, and returns `None` if it is unset or empty. `expected` is the error message for
/// a value of another type.
fn non_empty_string<'de, D: Deserializer<'de>>(
    input: D,
    expected: &str,
) -> Result<Option<String>, D::Error> {
    let text = Option::<String>::deserialize(input).map_err(|_| D::Error::custom(expected))?;
    Ok(text.filter(|text| !text.is_empty()))
}

/// Deserializes the setting `sentinel` or `cluster`, but replaces `serde`'s error message. The
/// original message would quote the invalid input, which may be a URL with a password.
pub(super) fn with_redacted_error<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    input: D,
) -> Result<T, D::Error> {
    T::deserialize(input).map_err(|_| {
        D::Error::custom(
            "expected cluster = { nodes = [URLs], masters = 3 }, \
             or sentinel = [{ master = \"redis://NAME-OF-THE-GROUP\", sentinels = [URLs] }]",
        )
    })
}
