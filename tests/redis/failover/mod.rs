//! Sentinel, Cluster, and an address that moves.

mod address;
mod cluster;
mod discovery;
mod peers;
mod sentinel;
