//! The public types, and the manual's samples.

mod auto_traits;
mod one_server;
mod samples;
