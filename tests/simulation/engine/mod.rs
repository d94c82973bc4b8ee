//! The simulated world: virtual time, processes, the network, servers, and fault injection.

pub(crate) mod clock;
mod executor;
pub(crate) mod failover;
pub(crate) mod faults;
pub(crate) mod harness;
pub(crate) mod log;
pub(crate) mod master;
pub(crate) mod network;
pub(crate) mod process;
pub(crate) mod runner;
pub(crate) mod scheduler;
mod sentinel;
pub(crate) mod server;
pub(crate) mod sickness;
mod timeline;
pub(crate) mod world;
