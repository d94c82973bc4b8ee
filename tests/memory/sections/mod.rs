//! Work that runs under a lock.

mod boxed_errors;
pub(crate) mod run_and_hold;
mod spawned;
