//! Waiting for a busy lock.

pub(crate) mod backoff;
mod fair;
mod giving_up;
mod same_process;
