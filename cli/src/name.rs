//! The names of locks, as `who`, `list`, `top` and `unlock` print and accept them.
//!
//! A name is any bytes. A byte that a terminal would not show faithfully is written as `\xNN`, and
//! the same text is read back as that byte. All other text stands for itself, so a name such as
//! `App\Jobs\Sync` or systemd's `dev-disk-by\x2duuid` needs no escape. A dash at the start is
//! escaped too, or the name would be taken for a flag.

use std::ffi::OsString;
use std::fmt::{self, Write};
use std::os::unix::ffi::OsStrExt;

use redquorum::text::is_unprintable;

use crate::settings::Settings;

/// The length of `\xNN`.
const ESCAPE_LEN: usize = 4;

/// `Display` writes the escaped name, and `Debug` puts that in double quotes.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Name(Vec<u8>);

impl Name {
    pub fn new(bytes: &[u8]) -> Self {
        Self(bytes.to_vec())
    }

    /// The key of this lock, without the hash tag that precedes the key on a cluster.
    pub fn key(&self, settings: &Settings) -> Self {
        Self([settings.prefix_in_effect().as_bytes(), &self.0].concat())
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The name without escapes, for JSON. Bytes that are not UTF-8 are lost.
    pub fn lossy(&self) -> String {
        String::from_utf8_lossy(&self.0).into_owned()
    }
}

/// Reads an argument of the command.
impl From<OsString> for Name {
    fn from(argument: OsString) -> Self {
        let mut bytes = Vec::new();
        let mut rest = argument.as_bytes();
        while let Some(&first) = rest.first() {
            let (byte, length) = leading_escape(rest, bytes.is_empty())
                .map_or((first, 1), |byte| (byte, ESCAPE_LEN));
            bytes.push(byte);
            rest = &rest[length..];
        }
        Self(bytes)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut position = 0;
        for chunk in self.0.utf8_chunks() {
            for character in chunk.valid().chars() {
                let end = position + character.len_utf8();
                let needs_escape = match character {
                    '\\' => leading_escape(&self.0[position..], position == 0).is_some(),
                    '-' => position == 0,
                    // In a table, a space at either end would look like padding.
                    ' ' => position == 0 || end == self.0.len(),
                    _ => is_unprintable(character),
                };
                if needs_escape {
                    write_escapes(f, &self.0[position..end])?;
                } else {
                    f.write_char(character)?;
                }
                position = end;
            }
            write_escapes(f, chunk.invalid())?;
            position += chunk.invalid().len();
        }
        Ok(())
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{self}\"")
    }
}

fn write_escapes(f: &mut fmt::Formatter<'_>, bytes: &[u8]) -> fmt::Result {
    bytes.iter().try_for_each(|byte| write!(f, "\\x{byte:02x}"))
}

/// The byte that the text's first four bytes stand for, if they are an escape. Only a byte that is
/// ever printed as an escape has one.
fn leading_escape(text: &[u8], starts_name: bool) -> Option<u8> {
    let [b'\\', b'x', high, low, ..] = *text else {
        return None;
    };
    let digit = |digit: u8| char::from(digit).to_digit(16);
    let byte = (16 * digit(high)? + digit(low)?) as u8;
    (byte == b'\\' || starts_name && byte == b'-' || !byte.is_ascii_graphic()).then_some(byte)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::output::escape;

    #[test]
    fn only_what_a_terminal_would_hide_or_confuse_is_escaped() {
        let cases: [(&[u8], &str); 12] = [
            (b"-a-b", r"\x2da-b"),
            (br"\x2da", r"\x5cx2da"),
            ("注文 \"7\"".as_bytes(), "注文 \"7\""),
            (br"App\Jobs\xml\n", r"App\Jobs\xml\n"),
            (br"by\x2duuid", r"by\x2duuid"),
            (b"\xff\0\n", r"\xff\x00\x0a"),
            (br"\xff", r"\x5cxff"),
            (b" a b ", r"\x20a b\x20"),
            ("a\u{200b}".as_bytes(), r"a\xe2\x80\x8b"),
            ("a\u{a0}".as_bytes(), r"a\xc2\xa0"),
            ("हिंदी".as_bytes(), "हिंदी"),
            ("\u{202e}".as_bytes(), r"\xe2\x80\xae"),
        ];
        for (name, printed) in cases {
            assert_eq!(Name::new(name).to_string(), printed);
            assert_eq!(Name::from(OsString::from(printed)).as_bytes(), name);
        }
    }

    proptest! {
        #[test]
        fn a_printed_name_is_safe_and_is_read_back(
            bytes in prop::string::bytes_regex(r"(?s-u:\\|\\x|5c|ff|20|2d|-| |.){0,12}").unwrap(),
        ) {
            let printed = Name::new(&bytes).to_string();
            prop_assert_eq!(&escape(&printed), &printed);
            prop_assert_eq!(Name::from(OsString::from(printed)).0, bytes);
        }
    }
}
