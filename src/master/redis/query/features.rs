//! Finds the features that fail on a server which grants plain locks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ::redis::{Value, cmd, from_redis_value};

use crate::format::key;
use crate::master::redis::session::Session;
use crate::master::redis::wire::permissions::{self, Calls, FENCED_LOCKS, LISTING, READ_LOCKS};
use crate::master::redis::wire::probe;
use crate::master::redis::wire::script::ALLOWED;
use crate::master::redis::wire::server_error::ServerError;

/// A warning for each feature that fails, with the ACL rules that it lacks.
pub(super) async fn check(session: &Session) -> Vec<Arc<str>> {
    let (calls, keys) = match session.capabilities.takes_scripts() {
        true => tokio::join!(missing_calls(session), missing_keys(session)),
        false => Default::default(),
    };
    let rules = |needed: Calls| match session.capabilities.takes_scripts() {
        true => permissions::rules(needed.iter().filter(|call| calls.contains_key(*call))),
        false => format!("+eval +evalsha {}", permissions::rules(needed)),
    };
    // Without `INFO` there are no fenced locks anyway, which has a warning of its own.
    let fenced = session.status.generation.as_ref().map(|_| {
        let rules = format!("{} {}", rules(FENCED_LOCKS), keys.unwrap_or_default());
        ("fenced locks, elections and `redquorum run` fail", rules)
    });
    let others = [
        ("read locks fail", rules(READ_LOCKS)),
        ("listing locks fails", rules(LISTING)),
    ];
    let renaming = match calls
        .values()
        .any(|error| *error == ServerError::UnknownCommand)
    {
        true => ", or undo their renaming",
        false => "",
    };
    let refusal = session.capabilities.script_refusal;
    let remedy = |rules: &str| match refusal.and_then(permissions::remedy_for_scripts) {
        Some(remedy) => remedy.to_owned(),
        None => format!("allow {rules}{renaming}"),
    };
    let features = fenced.into_iter().chain(others);
    features
        .filter(|(_, rules)| !rules.trim().is_empty())
        .map(|(failure, rules)| format!("{failure} here: {}", remedy(rules.trim())).into())
        .collect()
}

/// The commands that the server does not know or allow. If the script itself fails, other probes report the cause.
async fn missing_calls(session: &Session) -> BTreeMap<&'static str, ServerError> {
    let calls = BTreeSet::from_iter([FENCED_LOCKS, READ_LOCKS, LISTING].concat());
    let key = key::probe(&session.record.eligibility.key_prefix, 0);
    let script = cmd(ALLOWED.call(true).0)
        .arg((&ALLOWED.text, 1, key, &calls))
        .take();
    let reply = session.connection.ask(script).await.ok();
    let errors: Option<Vec<String>> = reply.and_then(|reply| from_redis_value(reply).ok());
    let answers = calls.into_iter().zip(errors.unwrap_or_default());
    answers
        .map(|(call, error)| (call, ServerError::of_text(&error)))
        .filter(|(_, error)| error.is_permanent())
        .collect()
}

/// The rule for counters and queues, if the ACL lacks it.
async fn missing_keys(session: &Session) -> Option<String> {
    let (prefix, tag) = (
        &session.record.eligibility.key_prefix,
        session.tag.as_deref(),
    );
    let answer = session
        .connection
        .ask(probe::access(&permissions::sample_keys(prefix, tag)))
        .await;
    let keys = permissions::helper_keys(prefix, tag);
    if ServerError::of_answer(&answer) == Some(ServerError::DeniedKey) {
        return Some(keys);
    }
    // A selector of its own works whichever of the user's selectors has these commands.
    matches!(answer, Ok(Value::Int(0))).then(|| {
        let commands = permissions::rules(permissions::COUNTERS);
        format!("the selector ({commands} {keys}) for their counters")
    })
}
