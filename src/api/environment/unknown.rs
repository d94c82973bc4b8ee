//! Refuses a `REDQUORUM_*` variable that nothing reads. It may be a misspelt key prefix, and a client
//! that ignored it would not exclude the others.

use std::collections::{BTreeMap, BTreeSet};
use std::env;

use super::{Variable, job};
use crate::api::builder::ConfigError;

const PREFIX: &str = "REDQUORUM_";

/// The protocols of a container's ports.
const PROTOCOLS: [&str; 3] = ["TCP", "UDP", "SCTP"];

/// Names for a master's URL, or for a part of it.
const URL_PARTS: [&str; 10] = [
    "DATABASE", "DB", "HOST", "HOSTS", "PORT", "REDISURL", "URL", "URLS", "USER", "USERNAME",
];

/// A name is suggested only if its [`similarity`] is at least this.
const LEAST_SIMILARITY: usize = 60;

/// An error quotes at most this many characters of a name.
const LONGEST_NAME: usize = 64;

/// Fails for the first unknown variable of this process. An empty variable counts as unset.
pub(super) fn check() -> Result<(), ConfigError> {
    let variables: BTreeMap<String, String> = env::vars_os()
        .map(|(name, value)| (name.display().to_string(), value.display().to_string()))
        .filter(|(name, value)| name.starts_with(PREFIX) && !value.is_empty())
        .collect();
    let mut names = variables.keys();
    let Some(name) = names.find(|name| !is_ours(name) && !is_of_a_service(name, &variables)) else {
        return Ok(());
    };
    // A line that lacks its `=` can leave a part of the value in the name.
    let is_plain = |c: &char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
    let plain = String::from_iter(name.chars().take_while(is_plain).take(LONGEST_NAME));
    let cut = if plain == *name { "" } else { "…" };
    Err(ConfigError::UnknownVariable {
        name: format!("{plain}{cut}"),
        remedy: remedy(&plain),
    })
}

fn is_ours(name: &str) -> bool {
    Variable::ALL.map(Variable::name).contains(&name)
        || [job::FENCING_TOKEN, job::HELD, job::LOCK, job::PERMIT].contains(&name)
        || name.starts_with(job::RESTARTED)
}

/// Whether Kubernetes or Docker has set the variable, for a Service or a link that is named
/// `redquorum` or `redquorum-…`. Where a user might choose the same name, the value decides.
fn is_of_a_service(name: &str, variables: &BTreeMap<String, String>) -> bool {
    let is_link = |alias: &str| {
        let container = variables.get(&format!("{alias}_NAME"));
        container.is_some_and(|path| path.starts_with('/'))
    };
    let words = Vec::from_iter(name.split('_'));
    (1..words.len()).any(|start| match words[start..] {
        ["SERVICE", "HOST"] | ["SERVICE", "PORT", ..] => true,
        ["PORT"] => variables[name]
            .split_once("://")
            .is_some_and(|(protocol, _)| PROTOCOLS.contains(&&*protocol.to_uppercase())),
        ["PORT", _, protocol, ..] => PROTOCOLS.contains(&protocol),
        ["NAME"] | ["ENV", _, ..] => is_link(&words[..start].join("_")),
        _ => false,
    })
}

fn remedy(name: &str) -> String {
    if URL_PARTS.contains(&&*letters(name)) {
        return "put its value into the URLs of REDQUORUM_MASTERS, as in \
                redis://user@host:port/database, and unset it"
            .to_owned();
    }
    let known = Variable::ALL.map(Variable::name);
    let scores = known.map(|known| (similarity(name, known), known));
    match scores.into_iter().max() {
        Some((LEAST_SIMILARITY.., nearest)) => format!("use {nearest} instead, or unset it"),
        _ => format!(
            "unset it, and use the config file for a setting that is not among {}",
            known.join(", ")
        ),
    }
}

/// The percentage of pairs of adjacent letters that the two names share.
fn similarity(one: &str, other: &str) -> usize {
    let [one, other] = [one, other].map(|name| {
        let letters = letters(name);
        BTreeSet::from_iter(letters.bytes().zip(letters.bytes().skip(1)))
    });
    200 * one.intersection(&other).count() / (one.len() + other.len())
}

/// What follows the prefix, in capitals and without separators.
fn letters(name: &str) -> String {
    name[PREFIX.len()..].replace(['_', '-'], "").to_uppercase()
}
