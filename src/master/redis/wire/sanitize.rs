//! Sanitises text from servers for errors, tables and logs.

use std::fmt::{self, Display, Write};

use crate::text::is_unprintable;

/// The most characters that are kept. Some errors of Redis and of TLS libraries name their cause
/// last, and the longest of those have about 170.
const MAX_CHARS: usize = 200;

/// Truncates the text to one short line without control characters. All text from a server passes
/// through here before it is shown.
pub(crate) fn sanitize(text: impl Display) -> String {
    let mut line = OneLine::default();
    // An error only means that the text was truncated.
    let _ = write!(line, "{text}");
    line.text
}

#[derive(Default)]
struct OneLine {
    text: String,
    length: usize,
}

impl Write for OneLine {
    fn write_str(&mut self, more: &str) -> fmt::Result {
        for character in more.chars() {
            if self.length == MAX_CHARS {
                self.text.push('…');
                return Err(fmt::Error);
            }
            self.text.push(if is_unprintable(character) {
                ' '
            } else {
                character
            });
            self.length += 1;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_said_becomes_one_line_of_bounded_length() {
        assert_eq!(sanitize("ERR it's \"é\" \\ 日本"), "ERR it's \"é\" \\ 日本");
        assert_eq!(
            sanitize("a\r\nb\tc\u{1b}[31m\u{202e}d\u{2028}"),
            "a  b c [31m d "
        );
        assert_eq!(sanitize("x".repeat(MAX_CHARS)), "x".repeat(MAX_CHARS));
        let cut = sanitize("x".repeat(MAX_CHARS + 1));
        assert_eq!(cut, format!("{}…", "x".repeat(MAX_CHARS)));
        assert_eq!(
            sanitize(format_args!("{:?}", vec![7; 1 << 20]))
                .chars()
                .count(),
            MAX_CHARS + 1
        );
    }
}
