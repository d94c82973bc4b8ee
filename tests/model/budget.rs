//! Limits an exploration to the number of steps in `MODEL_STEPS`, which `make model` sets. The
//! largest settings need hours and many gigabytes without it.
//!
//! The search is breadth first, so a limited one has still checked every run up to some length.

use std::env;
use std::hash::Hash;

use stateright::{Checker, CheckerBuilder, Model};

fn max_steps() -> Option<usize> {
    let steps = env::var("MODEL_STEPS")
        .ok()
        .filter(|text| !text.is_empty())?;
    Some(steps.parse().expect("MODEL_STEPS is a number"))
}

pub(crate) fn limited<M: Model<State: Hash>>(checker: CheckerBuilder<M>) -> CheckerBuilder<M> {
    match max_steps() {
        Some(steps) => checker.target_state_count(steps),
        None => checker,
    }
}

/// A remark for the output if the exploration has not reached every state.
pub(crate) fn remark<M: Model>(checker: &impl Checker<M>) -> String {
    match max_steps() {
        Some(steps) if checker.state_count() >= steps => {
            format!(
                " (NOT EXHAUSTIVE: stopped at depth {})",
                checker.max_depth()
            )
        }
        _ => String::new(),
    }
}
