//! The names of keys and the forms of values on the masters (`docs/specification.md`). Released clients
//! read and write them, so they can't change. The scripts recognise them with
//! `master/scripts/format/`.
//!
//! To tell its own keys from an application's (S21), the library checks a read lock's expiry and
//! its first and last member, a queue's first member, and a counter's fields. A bare UUID with an
//! expiry may be a token, or an application's session id. So `list` and `unlock` take it for a lock
//! only if two masters have the same one.
//!
//! A ticket whose UUID has version 4 does not state its TTL or its number of copies, so only the
//! quarantine protects it after a restart.

pub(crate) mod failure;
pub(crate) mod key;
pub(crate) mod ledger;
pub mod marker;
pub(crate) mod origin;
pub(crate) mod permits;
pub(crate) mod slot;
pub(crate) mod swap;
#[cfg(test)]
mod tests;
pub(crate) mod token;
pub(crate) mod value;
