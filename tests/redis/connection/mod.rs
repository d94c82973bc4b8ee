//! The connection to one master.

mod batches;
mod first;
mod names;
mod order;
mod replies;
