//! Extending a held lock.

pub(crate) mod automatic;
mod heartbeat;
mod manual;
mod repair;
mod reserve;
