//! Commands, scripts, answers and errors as they go over the wire.

pub(super) mod comparing;
pub(super) mod permissions;
pub(super) mod probe;
pub(super) mod protocol;
pub(super) mod refusal;
pub(super) mod script;
pub(super) mod server_error;
pub(super) mod tls_features;
pub(super) mod words;
