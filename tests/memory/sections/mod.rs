//! Work that runs under a lock.

mod hold;
mod run;
