//! Servers that forbid commands.

mod scriptless;
pub(crate) mod users;
