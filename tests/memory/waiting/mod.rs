//! Waiting for a busy lock.

mod limits;
mod tasks;
