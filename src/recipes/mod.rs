//! Patterns that are built on ordinary locks.

pub(crate) mod election;
pub(crate) mod handover;
pub(crate) mod once;
pub(crate) mod permits;
