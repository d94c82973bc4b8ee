//! Fencing tokens.

mod counters;
mod processes;
mod samples;
mod tokens;
