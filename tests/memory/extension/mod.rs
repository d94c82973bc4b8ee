//! Extending a held lock.

mod automatic;
mod heartbeat;
mod manual;
mod repair;
mod reserve;
