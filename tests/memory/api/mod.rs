//! The public types, and the manual's samples.

mod auto_traits;
mod by_name;
mod natural;
mod old_ttl;
mod one_server;
#[path = "../../../docs/samples/ports/mod.rs"]
#[allow(unreachable_pub)]
mod ports;
mod samples;
