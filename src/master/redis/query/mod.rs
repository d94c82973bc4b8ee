//! The commands that are not lock operations: reading locks, listing clients, and health checks.

pub(super) mod clients;
mod features;
pub(super) mod health;
mod host_name;
pub(super) mod ledger;
pub(super) mod read;
pub(super) mod setup;
