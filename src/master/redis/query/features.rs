//! Finds the features, such as read locks, that fail on a server although plain locks work.

use std::collections::BTreeSet;
use std::sync::Arc;

use ::redis::Value;

use crate::master::redis::session::Session;
use crate::master::redis::wire::permissions::{
    self, FENCED_LOCKS, LISTING, QUEUE_RULES, QUEUES, READ_LOCKS, RequiredCommands,
};
use crate::master::redis::wire::probe;
use crate::master::redis::wire::refused::refusals;
use crate::master::redis::wire::server_error::ServerError;

/// Returns a warning for each feature that fails, with the ACL rules that the feature needs.
pub(super) async fn check(session: &Session) -> Vec<Arc<str>> {
    let (calls, keys) = if session.capabilities.runs_scripts() {
        let prefix = &session.master_info.eligibility.key_prefix;
        let needed = Vec::from_iter(BTreeSet::from_iter(
            [FENCED_LOCKS, READ_LOCKS, LISTING, QUEUES].concat(),
        ));
        let calls = refusals(&session.connection, prefix, &needed);
        tokio::join!(calls, missing_key_rule(session))
    } else {
        Default::default()
    };
    let rules = |needed: RequiredCommands| {
        if session.capabilities.runs_scripts() {
            permissions::rules(needed.iter().filter(|call| calls.contains_key(*call)))
        } else {
            format!("+eval +evalsha {}", permissions::rules(needed))
        }
    };
    // Without `INFO` there are no fenced locks anyway, and another warning says so.
    let fenced = session.status.generation.as_ref().map(|_| {
        let rules = format!("{} {}", rules(FENCED_LOCKS), keys.unwrap_or_default());
        ("fenced locks, elections and `redquorum run` fail", rules)
    });
    let others = [
        ("read locks fail", rules(READ_LOCKS)),
        ("listing locks fails", rules(LISTING)),
    ];
    // A server or proxy without RESP3 can't wake waiters either, but no rule would mend that.
    let is_denied = |call| calls.get(call) == Some(&ServerError::DeniedCommand);
    let queues = QUEUES.iter().any(is_denied).then(|| {
        let failure = "waiters can't be woken, and fair requests are refused or keep no order";
        (failure, QUEUE_RULES.to_owned())
    });
    let renaming = if calls
        .values()
        .any(|error| *error == ServerError::UnknownCommand)
    {
        ", or undo their renaming"
    } else {
        ""
    };
    let refusal = session.capabilities.script_refusal;
    let remedy = |rules: &str| match refusal.and_then(permissions::remedy_for_scripts) {
        Some(remedy) => remedy.to_owned(),
        None => format!("allow {rules}{renaming}"),
    };
    let features = fenced.into_iter().chain(others).chain(queues);
    features
        .filter(|(_, rules)| !rules.trim().is_empty())
        .map(|(failure, rules)| format!("{failure} here: {}", remedy(rules.trim())).into())
        .collect()
}

/// The ACL rule for the keys of fencing counters and wait queues, if the user lacks it.
async fn missing_key_rule(session: &Session) -> Option<String> {
    let prefix = &session.master_info.eligibility.key_prefix;
    let tag = session.tag.as_deref();
    let answer = session
        .connection
        .ask(probe::counter_access(&permissions::sample_keys(
            prefix, tag,
        )))
        .await;
    let keys = permissions::helper_key_rule(prefix, tag);
    if ServerError::of_answer(&answer) == Some(ServerError::DeniedKey) {
        return Some(keys);
    }
    // Suggest a new ACL selector, because that works however the user's existing selectors divide
    // these commands.
    matches!(answer, Ok(Value::Int(0))).then(|| {
        let commands = permissions::rules(permissions::COUNTERS);
        format!("the selector ({commands} {keys}) for their counters")
    })
}
