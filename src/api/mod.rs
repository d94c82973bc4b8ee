//! What users call: from the configuration to the lock that is held.

pub(crate) mod admin;
pub(crate) mod builder;
#[cfg(feature = "serde")]
pub(crate) mod config;
pub(crate) mod guard;
pub(crate) mod handle;
pub(crate) mod inspection;
pub(crate) mod kind;
pub(crate) mod permit;
pub(crate) mod redlock;
pub(crate) mod request;
pub(crate) mod section;
pub(crate) mod several;
pub(crate) mod shutdown;
mod source;
