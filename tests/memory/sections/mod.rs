//! Work that runs under a lock.

mod frameworks;
pub(crate) mod run_and_hold;
mod spawned;
