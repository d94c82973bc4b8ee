//! Parses the value of a variable or a flag. An error gives the cause and the remedy, and quotes
//! nothing that may be a password.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

#[cfg(feature = "config")]
use crate::api::config::file;
use crate::api::config::{Config, duration as durations};
use crate::api::source::check_count;
use crate::master::Route;
use crate::settings::risk::Risk;
use crate::settings::stray;

const MAX_PATH_LEN: usize = 4096;

pub(super) const REMEDY: &str =
    "write the bare value, since an env file can pass on all that follows the =";

/// A file that this build can't read is never ignored: the other clients would then have another
/// key prefix or quarantine.
#[cfg(not(feature = "config"))]
const NO_FEATURE: &str = "this program can't read it; build the program with the Cargo feature \
    `config` of redquorum";

/// Parses a duration as the config file does.
pub fn duration(text: &str) -> Result<Duration, String> {
    durations::parse(text).map_err(|error| explain(text, error))
}

/// Parses a duration, or "forever" as `Duration::MAX`.
pub fn limit(text: &str) -> Result<Duration, String> {
    durations::parse_or_forever(text).map_err(|error| explain(text, error))
}

/// Parses the names of risks, which commas or white space separate.
pub fn risks(list: &str) -> Result<BTreeSet<Risk>, String> {
    let names = list.split(',').flat_map(str::split_whitespace);
    let risks = names.map(str::parse::<Risk>).collect::<Result<_, _>>();
    risks.map_err(|error| explain(list, &error.to_string()))
}

/// Splits lists of URLs, and checks each URL.
pub(super) fn urls(lists: &[&str]) -> Result<Vec<String>, String> {
    if lists.iter().any(|list| stray::has_comment(list)) {
        return Err(format!("the list of masters has a comment; {REMEDY}"));
    }
    let urls = Route::split(lists);
    check_count(urls.len()).map_err(|error| error.to_string())?;
    for url in &urls {
        Route::check(url).map_err(|error| explain(url, &error.to_string()))?;
    }
    Ok(urls)
}

/// Checks a single URL.
pub(super) fn url(text: &str) -> Result<String, String> {
    let [url] = <[String; 1]>::try_from(urls(&[text])?)
        .map_err(|_| "it takes one URL; use the config file for several groups")?;
    Ok(url)
}

/// Parses the number of masters that a cluster counts as.
pub(super) fn count_of_masters(text: &str) -> Result<usize, String> {
    let count = text.trim().parse().ok();
    let count = count.filter(|count| *count > 0 && check_count(*count).is_ok());
    count.ok_or_else(|| explain(text, "it takes a number from 1 to 64, usually 3"))
}

/// Reads the config file.
pub(super) fn config_file(path: &Path) -> Result<Config, String> {
    if path.to_string_lossy().contains("://") && !path.exists() {
        return Err("it takes a file; put URLs into --masters or REDQUORUM_MASTERS".to_owned());
    }
    check_exists(path, false)?;
    #[cfg(feature = "config")]
    return file::read(path).map_err(|reason| format!("{}: {reason}", path.display()));
    #[cfg(not(feature = "config"))]
    Err(NO_FEATURE.to_owned())
}

/// Refuses a path that Linux would refuse too, so that no error quotes it.
fn check_length(path: &Path) -> Result<(), String> {
    match path.as_os_str().len() {
        0..MAX_PATH_LEN => Ok(()),
        length => Err(format!(
            "a path must have under {MAX_PATH_LEN} bytes, and this one has {length}; give the file's name, not its content"
        )),
    }
}

/// Quotes the path only if it is no URL, and if a password is not the likely mistake.
pub(super) fn check_exists(path: &Path, is_for_password: bool) -> Result<(), String> {
    check_length(path)?;
    let Err(error) = path.metadata() else {
        return Ok(());
    };
    let text = path.to_string_lossy();
    let may_be_secret = is_for_password || text.contains(":/");
    Err(match (stray::find(&text), may_be_secret) {
        (Some(stray), true) => format!("there is no such file, and its name has {stray}; {REMEDY}"),
        (Some(stray), false) => {
            format!("there is no file {path:?}, and that name has {stray}; {REMEDY}")
        }
        (None, true) => format!(
            "the file can't be used: {error}; give the path of a file, and not a password or a URL"
        ),
        (None, false) => format!("the file {path:?} can't be used: {error}"),
    })
}

/// Explains why a value can't be parsed. White space around it is never the cause.
fn explain(value: &str, error: &str) -> String {
    match stray::find(value.trim()) {
        Some(stray) => format!("it has {stray}; {REMEDY}"),
        None => error.to_owned(),
    }
}
