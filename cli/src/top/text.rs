//! Formats times, and shortens texts, for the cells of a table.

use std::time::Duration;

use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

const ELLIPSIS: &str = "..";

/// Formats a duration with its two largest units, rounded down, as in `1h05m`.
pub fn time(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let minutes = seconds / 60;
    let hours = minutes / 60;
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3_600 => format!("{minutes}m{:02}s", seconds % 60),
        3_600..86_400 => format!("{hours}h{:02}m", minutes % 60),
        _ => format!("{}d{:02}h", hours / 24, hours % 24),
    }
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

/// Breaks a text at spaces into at most `most_lines` lines, and indents all but the first. The last
/// line takes the rest of the text, even if that exceeds `width`.
pub fn wrap(text: &str, width: usize, most_lines: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        let is_last = lines.len() >= most_lines;
        match lines.last_mut() {
            Some(line) if is_last || line.width() + 1 + word.width() <= width => {
                line.extend([" ", word])
            }
            Some(_) => lines.push(format!("  {word}")),
            None => lines.push(word.to_owned()),
        }
    }
    lines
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
