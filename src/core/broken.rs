//! Switches single safety rules off, to show that the tests notice (`make chaos BREAK=…`).
//!
//! Compiled only with `--cfg redquorum_break`, which no feature sets.

use std::sync::OnceLock;

/// Whether `RQ_BREAK` names this rule.
pub(crate) fn is_broken(rule: &str) -> bool {
    static BROKEN: OnceLock<Option<String>> = OnceLock::new();
    let broken = BROKEN.get_or_init(|| std::env::var("RQ_BREAK").ok());
    broken.as_deref() == Some(rule)
}
