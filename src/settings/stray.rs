//! Recognises characters that an env file has left in a value. Unlike a shell, many readers of such
//! files keep quotes, comments, spaces and the carriage returns of Windows.
//!
//! The `redquorum` command shares these functions. They are not part of the stable API.

use crate::text::is_unprintable;

const QUOTES: [char; 6] = ['"', '\'', '‘', '’', '“', '”'];

/// Names what is probably not meant to be a part of the value. Never quotes the value.
pub fn find(value: &str) -> Option<&'static str> {
    Some(if has_comment(value) {
        "a comment"
    } else if value.trim().starts_with(QUOTES) || value.trim().ends_with(QUOTES) {
        "quotes"
    } else if value.contains('\r') {
        "a carriage return"
    } else if value.contains('\n') {
        "a line end"
    } else if value.trim_matches([' ', '\t']) != value {
        "white space at its start or end"
    } else if value.contains(is_unprintable) {
        "an invisible character"
    } else {
        return None;
    })
}

/// Like [`find`], but also names what is unusual only in a key prefix.
pub fn find_in_prefix(prefix: &str) -> Option<&'static str> {
    let starts_name = |next: char| next.is_ascii_alphabetic() || matches!(next, '_' | '{');
    let mut after_dollars = prefix.split('$').skip(1);
    find(prefix).or(if after_dollars.any(|rest| rest.starts_with(starts_name)) {
        Some("an unexpanded variable")
    } else if prefix.contains("$(") {
        Some("an unexpanded command")
    } else if prefix.contains('`') {
        Some("backticks")
    } else if prefix.contains(r"\r") || prefix.contains(r"\n") {
        Some("a backslash escape")
    } else {
        prefix.contains(' ').then_some("a space")
    })
}

/// Whether white space and a `#` follow the value.
pub fn has_comment(value: &str) -> bool {
    value.contains(" #") || value.contains("\t#")
}
