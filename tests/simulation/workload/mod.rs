//! What the random clients do, and the settings that a seed draws.

pub(crate) mod application;
mod cancellation;
pub(crate) mod client;
pub(crate) mod contention;
pub(crate) mod failover_client;
pub(crate) mod failover_plan;
pub(crate) mod fleet;
pub(crate) mod job;
pub(crate) mod lock_spec;
pub(crate) mod setting;
mod worker;
