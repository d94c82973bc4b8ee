//! Reads the config file. An error names the line and the setting, but never quotes a value,
//! because the value may be a password.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use super::Config;

const MAX_BYTES: u64 = 1 << 20;

pub(in crate::api) fn read(path: &Path) -> Result<Config, String> {
    parse(&decode(load(path)?)?)
}

fn load(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut bytes));
    match read.map_err(|error| error.to_string())? as u64 {
        0..=MAX_BYTES => Ok(bytes),
        _ => Err("the config file is larger than 1 MiB".to_owned()),
    }
}

fn decode(bytes: Vec<u8>) -> Result<String, String> {
    if matches!(
        bytes[..],
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, 1..=127, ..] | [1..=127, 0, ..]
    ) {
        return Err("the file is UTF-16; save it as UTF-8".to_owned());
    }
    String::from_utf8(bytes).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = valid.split(|byte| *byte == b'\n').count();
        format!("line {line}: invalid UTF-8; save the file as UTF-8")
    })
}

fn parse(text: &str) -> Result<Config, String> {
    let text = text.trim_start_matches('\u{feff}');
    toml::from_str(text).map_err(|error| {
        let before = error
            .span()
            .and_then(|span| text.get(..span.start))
            .unwrap_or_default();
        let number =
            line_of_duplicate_key(text, error.message()).unwrap_or(before.split('\n').count());
        let line = text.split('\n').nth(number - 1).unwrap_or_default();
        let cause =
            diagnose_paste_error(line).unwrap_or_else(|| redact_unknown_key(error.message()));
        match key_of(line) {
            Some(key) => format!("line {number}, `{key}`: {cause}"),
            None => format!("line {number}: {cause}"),
        }
    })
}

/// Finds the line that repeats a setting in its other spelling, such as `max_ttl` after `max-ttl`.
/// serde's error points to the first line of the table instead.
fn line_of_duplicate_key(text: &str, message: &str) -> Option<usize> {
    let field = message
        .strip_prefix("duplicate field `")?
        .split('`')
        .next()?;
    let sets_field = |line| key_of(line).is_some_and(|key| key.replace('_', "-") == field);
    let mut numbers = text
        .split('\n')
        .zip(1..)
        .filter(|(line, _)| sets_field(line));
    Some(numbers.nth(1)?.1)
}

/// Returns a remedy if the line has characters that come from pasting formatted text, such as curly
/// quotes or no-break spaces.
fn diagnose_paste_error(line: &str) -> Option<String> {
    let code = line.split('#').next().unwrap_or_default();
    if code.trim_start().starts_with("```") {
        return Some("remove the Markdown code fence".to_owned());
    }
    let mut outside_strings = code.split(['"', '\'']).step_by(2).flat_map(str::chars);
    outside_strings.find_map(|character| {
        let remedy = match character {
            '\u{a0}' | '\u{202f}' => "use a plain space for the no-break space",
            '\u{2000}'..='\u{200f}' | '\u{2060}' | '\u{3000}' | '\u{feff}' => {
                "remove the invisible character"
            }
            '\u{2010}'..='\u{2015}' => "use a hyphen for the dash",
            '\u{2018}'..='\u{201f}' => "use a straight quote for the curly quote",
            _ => return None,
        };
        Some(format!("{remedy} (U+{:04X})", character as u32))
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
            let config = decode(text.into()).and_then(|text| parse(&text)).unwrap();
            prop_assert_eq!(config.max_ttl.map(|ttl| ttl.as_millis()), Some(millis.into()));
            prop_assert_eq!(config.quorum, Some(2));
        }
    }
}
