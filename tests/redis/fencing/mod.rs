//! Fencing tokens.

mod counters;
mod guarded_writes;
mod processes;
mod tokens;
