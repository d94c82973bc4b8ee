//! Sentinel, Cluster, and an address that moves.

mod cluster;
mod discovery;
mod endpoint;
mod sentinel;
mod sentinel_peers;
