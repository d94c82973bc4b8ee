//! What the examples run with.

pub(crate) mod database;
pub(crate) mod masters;
pub(crate) mod program;
pub(crate) mod provider;
