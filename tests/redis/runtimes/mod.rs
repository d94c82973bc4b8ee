//! The caller's runtimes and threads.

pub mod blocked;
mod moved_futures;
mod multiple;
mod timers;
