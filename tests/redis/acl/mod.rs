//! Servers that forbid commands.

mod scriptless;
mod users;
