//! The code of `docs/migrating.md`, for the tests.

pub mod by_name;
pub mod guard;
pub mod lease;
pub mod stoppable;
pub mod unstoppable;
