//! Work that runs under a lock.

mod frameworks;
pub(crate) mod hold;
mod run;
