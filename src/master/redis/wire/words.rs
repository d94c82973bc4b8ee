//! What servers say, made fit for an error, a table and a line of the log.

use std::fmt::{self, Display, Write};

/// How many characters of it are kept. The longest errors of Redis and of TLS libraries
/// with a cause at their end have some 170.
const LONGEST: usize = 200;

/// The beginning of what a server says, in one line and without control characters.
/// All that a server says goes through here on its way to whoever reads it.
pub(crate) fn in_short(said: impl Display) -> String {
    let mut words = Words::default();
    // The error says that the rest was left out.
    let _ = write!(words, "{said}");
    words.text
}

#[derive(Default)]
struct Words {
    text: String,
    length: usize,
}

impl Write for Words {
    fn write_str(&mut self, more: &str) -> fmt::Result {
        for character in more.chars() {
            if self.length == LONGEST {
                self.text.push('…');
                return Err(fmt::Error);
            }
            self.text.push(match is_plain(character) {
                true => character,
                false => ' ',
            });
            self.length += 1;
        }
        Ok(())
    }
}

/// Whether it is seen as itself: no line break, escape, or mark that turns the text around.
fn is_plain(character: char) -> bool {
    matches!(character, '"' | '\'' | '\\') || character.escape_debug().len() == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_said_becomes_one_line_of_bounded_length() {
        assert_eq!(in_short("ERR it's \"é\" \\ 日本"), "ERR it's \"é\" \\ 日本");
        assert_eq!(
            in_short("a\r\nb\tc\u{1b}[31m\u{202e}d\u{2028}"),
            "a  b c [31m d "
        );
        assert_eq!(in_short("x".repeat(LONGEST)), "x".repeat(LONGEST));
        let cut = in_short("x".repeat(LONGEST + 1));
        assert_eq!(cut, format!("{}…", "x".repeat(LONGEST)));
        assert_eq!(
            in_short(format_args!("{:?}", vec![7; 1 << 20]))
                .chars()
                .count(),
            LONGEST + 1
        );
    }
}
