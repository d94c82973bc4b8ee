//! Explains a dial that got no answer in the Redis protocol, at an address where this client has
//! never logged in. The URL's scheme or port is then the likely cause.
//!
//! The client never tries the other scheme to find out, because that could send a password without
//! TLS. So the remedies are conditional. None advises dropping TLS, because a TLS server that is
//! stalled or full looks like a server without TLS.

use std::io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};

use ::redis::{ErrorKind, RedisError};

use crate::master::redis::wire::faults::io_error;

/// The remedy for a late TLS dial. A server without TLS never answers the handshake, because the
/// bytes look like an unfinished command.
pub(super) const LATE_TLS: &str = "unless the server is stalled, check that this is its TLS port";

pub(super) fn explain(error: &RedisError, uses_tls: bool) -> Option<String> {
    let kind = io_error(error).map(std::io::Error::kind);
    let (cause, remedy) = match kind {
        Some(BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof) => (
            "the server closed the connection at once",
            if uses_tls {
                "it may be at maxclients, or be a proxy whose server is down; \
                 if it demands a client certificate, set tls-cert-file and tls-key-file"
            } else {
                "if it expects TLS, use rediss://; \
                 if it is a proxy, check whether its server is down; twemproxy is not supported"
            },
        ),
        _ if error.kind() == ErrorKind::Parse => (
            "the server's answer is not in the Redis protocol",
            if uses_tls {
                "check the port"
            } else {
                "check the port; if it expects TLS, use rediss://"
            },
        ),
        _ => return None,
    };
    Some(format!("{cause} ({remedy})"))
}
