//! Commands, scripts, replies and errors as they go over a `connection`. `protocol` encodes
//! commands and parses replies, `server_error` classifies errors, and `faults` adds remedies.

pub(super) mod connection;
pub(super) mod faults;
mod login_renewal;
pub(super) mod native_compare;
pub(super) mod permissions;
pub(super) mod probe;
pub(super) mod protocol;
pub(super) mod push;
pub(super) mod refused;
pub(super) mod renamed;
pub(super) mod sanitize;
pub(super) mod script;
pub(super) mod server_error;
pub(super) mod substitutes;
pub(super) mod tls_features;
