//! The kinds of locks, one file each. A kind defines how one attempt is made, and
//! [`waiting`](crate::waiting) decides when attempts are made.
//!
//! To add a kind of lock, implement `Contender` in a new file here, and give it a public `Kind` in
//! `api/`. If it needs new commands, add them to `Action` in `master/command.rs`, with their
//! scripts, their wire form and permissions (`master/redis/wire/`), and their in-memory form
//! (`master/memory/`). Then add it to `tests/support/kind.rs` and the simulation's clients.

pub(crate) mod exclusive;
pub(crate) mod marker;
pub(crate) mod permit;
pub(crate) mod several;
pub(crate) mod shared;
