//! The caller's runtimes and threads.

pub mod blocked;
mod ended;
mod moved_futures;
pub mod multiple;
mod timers;
