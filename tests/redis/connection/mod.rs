//! The connection to one master.

mod batches;
mod client_names;
pub mod first_locks;
mod lost_replies;
mod order;
mod reconnects;
mod stalls;
