//! Public patterns that are built on locks: leader election, handing a lock to another process,
//! running a job once, and acquiring several permits of a semaphore.

pub(crate) mod election;
pub(crate) mod handover;
pub(crate) mod once;
pub(crate) mod permits;
