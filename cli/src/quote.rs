//! Quotes arguments for commands that the user pastes into a shell.

use crate::name::Name;
use crate::output::escape;

/// Quotes a lock's name as an argument of `who`, `list` or `unlock`.
pub fn quote_name(name: &[u8]) -> String {
    quote(Name::new(name).to_string().as_bytes())
}

/// Quotes `bytes` as one shell word. Bytes that can't be printed safely are written as `$'\ooo'`,
/// which bash, zsh and ksh understand.
pub fn quote(bytes: &[u8]) -> String {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"_-./:,".contains(byte);
    match str::from_utf8(bytes) {
        Ok(text) if !text.is_empty() && bytes.iter().all(is_plain) => text.to_owned(),
        Ok(text) if escape(text) == text => format!("'{}'", text.replace('\'', r"'\''")),
        _ => {
            let escaped = bytes.iter().map(|byte| {
                if is_plain(byte) {
                    char::from(*byte).to_string()
                } else {
                    format!("\\{byte:03o}")
                }
            });
            format!("$'{}'", escaped.collect::<String>())
        }
    }
}
