//! Public patterns that are built on locks: leader election, handing a lock to another process,
//! running a job once, acquiring several permits of a semaphore, and locks by name.
//!
//! Tags such as S25 in the comments are the numbers of rules in `docs/specification.md`.

pub(crate) mod by_name;
pub(crate) mod election;
pub(crate) mod handover;
pub(crate) mod once;
pub(crate) mod permits;
