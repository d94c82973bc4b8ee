//! Reads the config file. An error names the line and the setting, but never quotes a value,
//! because the value may be a password.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use super::Config;
use crate::text::{decode, is_unprintable};

const MAX_BYTES: u64 = 1 << 20;

pub(in crate::api) fn read(path: &Path) -> Result<Config, String> {
    parse(&decode(&load(path)?)?)
}

fn load(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut bytes));
    match read.map_err(|error| error.to_string())? as u64 {
        0..=MAX_BYTES => Ok(bytes),
        _ => Err("the config file is larger than 1 MiB".to_owned()),
    }
}

fn parse(text: &str) -> Result<Config, String> {
    toml::from_str(text).map_err(|error| {
        let before = error.span().and_then(|span| text.get(..span.start));
        let before = before.unwrap_or_default();
        let start = before.rfind('\n').map_or(0, |end| end + 1);
        let place = format!(
            "line {}, column {}",
            before.split('\n').count(),
            before[start..].chars().count() + 1
        );
        let line = text[start..].lines().next().unwrap_or_default();
        let mut cause = redact_unknown_key(error.message());
        if line.contains(|c: char| !c.is_ascii() && is_unprintable(c)) {
            cause += "; the line has an invisible character, such as a no-break space";
        }
        match key_of(line) {
            Some(key) => format!("{place}, `{key}`: {cause}"),
            None => format!("{place}: {cause}"),
        }
    })
}

/// Removes an unknown key from serde's message, if the key may be a misplaced URL with a password.
fn redact_unknown_key(message: &str) -> String {
    let unknown = message.strip_prefix("unknown field `");
    match unknown.and_then(|rest| rest.rsplit_once("`, expected")) {
        Some((key, known)) if !is_key(key) => format!("unknown field, expected{known}"),
        _ => message.trim().replace('\n', "; "),
    }
}

/// The key of `key = value`, `[key]` or `[[key]]`.
fn key_of(line: &str) -> Option<&str> {
    let key = match line.split_once('=') {
        // A line that only ends in `=` may be a Base64 secret, and must not be quoted as a key.
        Some((key, value)) if !value.trim().trim_matches('=').is_empty() || key.ends_with(' ') => {
            key
        }
        _ => line.trim().strip_prefix('[')?.trim_matches(['[', ']']),
    };
    Some(key.trim_matches(|c: char| !c.is_ascii_graphic())).filter(|key| is_key(key))
}

fn is_key(text: &str) -> bool {
    (1..=32).contains(&text.len())
        && text
            .chars()
            .all(|c| c.is_ascii_alphabetic() || "-_.".contains(c))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn an_error_names_a_line_of_the_file_and_quotes_no_password(
            key in "(masters|ttl|max.ttl|owner|key-prefix|cluster|sentinel|quorum|other)?",
            before in r#"( = |[\[\]{}"'=,.#\n\u{a0}“]){0,4}"#,
            after in r#"( = 1|[\[\]{}"'=,.#\n”]){0,4}"#,
        ) {
            let text = format!("wait = '1s'\n{key}{before}redis://:S3CRET@host{after}");
            if let Err(error) = parse(&text) {
                let number = error.split([' ', ',', ':']).nth(1).unwrap().parse()?;
                prop_assert!((2..=text.split('\n').count()).contains(&number), "{}", error);
                prop_assert!(!error.contains("S3CRET") && !error.contains('\n'), "{}", error);
            }
        }

        #[test]
        fn the_layout_of_a_file_changes_no_setting(
            start in "\u{feff}?",
            equals in "[ \t]{0,2}=[ \t]{0,2}",
            end in "( # \\PC{0,8})?(\r?\n){1,2}",
            hyphen in "[-_]",
            millis: u32,
        ) {
            let text = format!("{start}max{hyphen}ttl{equals}'{millis}ms'{end}quorum{equals}2{end}");
            let config = parse(&decode(text.as_bytes()).unwrap()).unwrap();
            prop_assert_eq!(config.max_ttl.map(|ttl| ttl.as_millis()), Some(millis.into()));
            prop_assert_eq!(config.quorum, Some(2));
        }
    }
}
