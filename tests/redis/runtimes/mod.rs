//! The caller's runtimes and threads.

mod blocked;
mod several;
