//! Explains errors that come from characters which an env file has left in a value.

use std::path::Path;

pub use redquorum::stray::{find, find_in_prefix, has_comment};

pub const REMEDY: &str =
    "write the bare value, since an env file can pass on all that follows the =";

/// Explains why a value can't be parsed. White space around it is never the cause.
pub fn explain_error(value: &str, error: String) -> String {
    find(value.trim()).map_or(error, |stray| format!("it has {stray}; {REMEDY}"))
}

/// Explains why there is no such file, if its name has stray characters.
pub fn explain_missing_file(path: &Path) -> Option<String> {
    let stray = find(path.to_str()?).filter(|_| !path.exists())?;
    Some(format!(
        "there is no file {path:?}, and that name has {stray}; {REMEDY}"
    ))
}
