//! Reads and health checks: the commands that are not lock operations.

pub(super) mod clients;
mod features;
pub(super) mod health;
mod host_name;
pub(super) mod read;
pub(super) mod setup;
