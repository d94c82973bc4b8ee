//! Quotes arguments for commands that the user pastes into a shell.

use redquorum::text::is_unprintable;
use shell_quote::{Bash, Sh};

use crate::name::Name;

/// Quotes a lock's name as an argument of `who`, `list` or `unlock`.
pub fn quote_name(name: &[u8]) -> String {
    quote(Name::new(name).to_string().as_bytes())
}

/// Quotes `bytes` as one word of any POSIX shell. If they can't be printed, the word has the form
/// `$'\xNN'`, which bash, zsh and ksh understand.
pub fn quote(bytes: &[u8]) -> String {
    let word = match str::from_utf8(bytes) {
        Ok(text) if !text.contains(is_unprintable) => Sh::quote_vec(text),
        _ => Bash::quote_vec(bytes),
    };
    String::from_utf8_lossy(&word).into_owned()
}
