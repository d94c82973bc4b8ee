//! The manual's recipes for porting a lock on one server.

mod by_name;
mod migrating;
#[path = "../../../docs/samples/ports/mod.rs"]
#[allow(unreachable_pub)]
mod ports;
mod stoppable;
mod unstoppable;
