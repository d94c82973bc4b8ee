//! Formats times, and shortens texts, for the cells of a table.

use std::time::Duration;

use redquorum::text::Rounded;
use textwrap::{Options, WordSplitter};
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

const ELLIPSIS: &str = "..";

/// Formats a duration without its milliseconds, which a sample can't resolve.
pub fn time(duration: Duration) -> String {
    Rounded(Duration::from_secs(duration.as_secs())).to_string()
}

/// Cuts the middle out of a text that is too wide, because names often differ only at the end.
pub fn shorten(text: &str, width: usize) -> String {
    if text.width() <= width {
        return text.to_owned();
    }
    let Some(room) = width.checked_sub(ELLIPSIS.len()) else {
        return ".".repeat(width);
    };
    let head = &text[..bytes_within(text.chars(), room.div_ceil(2))];
    let tail = &text[text.len() - bytes_within(text.chars().rev(), room / 2)..];
    format!("{head}{ELLIPSIS}{tail}")
}

/// Breaks a text into at most `most_lines` lines, and indents all but the first. The last line takes
/// the rest of the text, even if that exceeds `width`.
pub fn wrap(text: &str, width: usize, most_lines: usize) -> Vec<String> {
    let options = Options::new(width)
        .subsequent_indent("  ")
        .break_words(false)
        .word_splitter(WordSplitter::NoHyphenation);
    let mut lines = textwrap::wrap(text, options).into_iter().map(String::from);
    let mut shown = Vec::from_iter(lines.by_ref().take(most_lines.max(1)));
    if let Some(last) = shown.last_mut() {
        last.extend(lines.map(|line| format!(" {}", line.trim_start())));
    }
    shown
}

/// The length in bytes of the leading characters that fit in `width` columns. A zero-width
/// character counts as one column, because it can widen its neighbour to an emoji.
fn bytes_within(characters: impl Iterator<Item = char>, width: usize) -> usize {
    let mut used = 0;
    let fitting = characters.take_while(|character| {
        used += character.width().unwrap_or(1).max(1);
        used <= width
    });
    fitting.map(char::len_utf8).sum()
}
