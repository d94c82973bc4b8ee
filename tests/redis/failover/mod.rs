//! Sentinel and Cluster.

mod cluster;
mod discovery;
mod peers;
mod sentinel;
