//! The code of `docs/migrating.md`, for the tests.

pub mod behind_trait;
pub mod guard;
pub mod lease;
pub mod stoppable;
