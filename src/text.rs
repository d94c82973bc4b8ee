//! Text that people write and read: files, characters that can't be shown, durations and sizes.
//!
//! The `redquorum` command shares this module. It is not part of the stable API.

use std::fmt;
use std::time::Duration;

/// The text of a file, which is UTF-8 unless a byte order mark says that it is UTF-16.
pub(crate) fn decode(bytes: &[u8]) -> Result<String, &'static str> {
    match encoding_rs::UTF_8.decode(bytes) {
        (text, _, false) => Ok(text.into_owned()),
        (_, _, true) => Err("the file is not UTF-8; save it as UTF-8"),
    }
}

/// Whether a terminal would hide this character, show it as a plain space, or obey it. The list is
/// Unicode's property `Default_Ignorable_Code_Point`, and the annotation characters.
pub fn is_unprintable(character: char) -> bool {
    character.is_control()
        || (character.is_whitespace() && character != ' ')
        || matches!(
            character,
            '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}'..='\u{1160}' | '\u{17b4}'..='\u{17b5}'
                | '\u{180b}'..='\u{180f}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}'
                | '\u{2060}'..='\u{206f}' | '\u{3164}' | '\u{fe00}'..='\u{fe0f}' | '\u{feff}'
                | '\u{ffa0}' | '\u{fff0}'..='\u{fffb}' | '\u{1bca0}'..='\u{1bca3}'
                | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}'
        )
}

/// Displays a duration to about two digits, as in `250 ms`, `1.5 s`, `15 s` and `2.5 h`. Only zero
/// is shown as `0 s`.
pub struct Rounded(pub Duration);

impl fmt::Display for Rounded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0.as_secs_f64();
        let (number, unit) = match seconds {
            0.0 => (0.0, "s"),
            ..0.9995 => ((seconds * 1e3).round().max(1.0), "ms"),
            ..120.0 => (seconds, "s"),
            ..7_200.0 => (seconds / 60.0, "min"),
            ..259_200.0 => (seconds / 3_600.0, "h"),
            _ => (seconds / 86_400.0, "d"),
        };
        let scale = if number < 10.0 { 10.0 } else { 1.0 };
        write!(f, "{} {unit}", (number * scale).round() / scale)
    }
}

/// Displays a number of bytes to about two digits, as in `640 kB` and `1.5 MB`.
pub(crate) struct Size(pub(crate) u64);

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 as f64 {
            bytes @ ..1e6 => write!(f, "{:.0} kB", bytes / 1e3),
            bytes @ ..1e7 => write!(f, "{:.1} MB", bytes / 1e6),
            bytes => write!(f, "{:.0} MB", bytes / 1e6),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_about_two_digits() {
        for (micros, shown) in [
            (0, "0 s"),
            (1, "1 ms"),
            (102_062, "102 ms"),
            (999_900, "1 s"),
            (1_002_647, "1 s"),
            (1_460_000, "1.5 s"),
            (9_990_000, "10 s"),
            (15_400_000, "15 s"),
            (150_000_000, "2.5 min"),
            (3_600_000_000, "60 min"),
            (9_000_000_000, "2.5 h"),
            (86_400_000_000, "24 h"),
            (2_592_000_000_000, "30 d"),
        ] {
            assert_eq!(Rounded(Duration::from_micros(micros)).to_string(), shown);
        }
    }
}
