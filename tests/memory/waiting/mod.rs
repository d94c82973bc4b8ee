//! Waiting for a busy lock.

mod backoff;
mod holder;
mod limits;
mod tasks;
