//! The public types that users call, from the builder to the guard of a held lock.
//!
//! Throughout the crate, tags such as S11 and P3 name the safety and progress rules in
//! `docs/specification.md`.

// rustdoc shows a type's methods in the order of the modules that define them, so the common calls
// come first and those for operators last. The blank lines keep rustfmt from sorting the groups
// together.
mod acquire;
pub(crate) mod connect;
pub(crate) mod redlock;

pub mod blocking;
pub(crate) mod builder;
pub(crate) mod config;
pub mod environment;
mod execute;
pub(crate) mod finish;
pub(crate) mod guard;
pub(crate) mod handle;
pub(crate) mod inspection;
pub(crate) mod kind;
pub(crate) mod permit;
pub(crate) mod request;
pub(crate) mod section;
pub(crate) mod several;
pub(crate) mod shutdown;
mod source;
mod unfinished;

pub(crate) mod admin;
