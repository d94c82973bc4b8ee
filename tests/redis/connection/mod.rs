//! The connection to one master.

mod batches;
mod first;
mod order;
mod replies;
