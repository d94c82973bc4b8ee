//! The connection to one master.

mod batches;
mod dials;
mod first;
mod names;
mod order;
mod replies;
