//! The code of `docs/one-server.md`, for the tests.

pub mod by_name;
pub mod lease;
pub mod stoppable;
pub mod unstoppable;
