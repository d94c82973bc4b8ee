//! Extending a held lock.

pub(crate) mod automatic;
pub(crate) mod heartbeat;
pub(crate) mod manual;
mod repair;
mod reserve;
