//! Waiting for a busy lock.

mod backoff;
mod giving_up;
mod same_process;
