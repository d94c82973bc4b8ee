//! What a server's error says about the server, and what the operator can do about it.

use ::redis::{ErrorKind, RedisError};

use super::protocol::describe;
use crate::master::Fault;

/// Error codes with which a server refuses every lock.
const REMEDIES: [(&str, &str); 7] = [
    ("OOM", "free memory or raise maxmemory"),
    (
        "NOREPLICAS",
        "bring back the replicas that min-replicas-to-write asks for",
    ),
    ("MISCONF", "fix the disk that it persists to"),
    (
        "CLUSTERDOWN",
        "restore a majority of primaries, and set cluster-require-full-coverage no",
    ),
    ("ASK", "let the migration of the slot finish"),
    (
        "BUSY",
        "wait for the running script, or end it with SCRIPT KILL",
    ),
    ("LOADING", "wait until it has loaded its data"),
];

const REISSUE: &str = "reissue the server's certificate with the extensions basicConstraints=critical,CA:FALSE and \
    subjectAltName=DNS:<host> or IP:<address>, as in the URL; `openssl req` takes each with -addext";

const TRUST: &str = "set tls-ca-file to the certificate of the authority that signed the server's";

const SYSTEM_STORE: &str = "the system's CA certificates are read even if tls-ca-file is set: unset SSL_CERT_FILE and \
    SSL_CERT_DIR, or repair the files";

/// Parts of TLS errors, which the redis crate passes on only as text. The first match counts.
const TLS_REMEDIES: [(&str, &str); 12] = [
    (
        "KeyMismatch",
        "set tls-key-file to the key of the client certificate",
    ),
    (
        "InvalidClientConfig: invalid peer certificate",
        "reissue the client certificate as X.509 version 3, for example with the extension extendedKeyUsage=clientAuth",
    ),
    ("CaUsedAsEndEntity", REISSUE),
    ("UnsupportedCertVersion", REISSUE),
    (
        "not valid for name",
        "use a host that the certificate names, or reissue it with subjectAltName=DNS:<host> or IP:<address>; its CN does not count",
    ),
    ("UnknownIssuer", TRUST),
    // A trusted authority has the issuer's name, but another key.
    ("BadSignature", TRUST),
    ("UnsupportedSignatureAlgorithmForPublicKey", TRUST),
    (
        "certificate verify failed",
        "check that tls-ca-file has the server's authority, and that the certificate is current and names the URL's host",
    ),
    ("failed to read PEM from file", SYSTEM_STORE),
    ("opening directory", SYSTEM_STORE),
    ("failed to open file", SYSTEM_STORE),
];

/// The fault of a server that answers with this error, if no lock can be acquired there.
pub(crate) fn unusable(cause: &str) -> Option<Fault> {
    let code = cause.split(' ').next()?;
    let (_, remedy) = REMEDIES.iter().find(|(known, _)| *known == code)?;
    Some(Fault::Unusable {
        cause: cause.into(),
        remedy,
    })
}

/// Why a connection could not be set up.
pub(crate) fn of_connecting(error: &RedisError) -> Fault {
    if error.code() == Some("NOAUTH") {
        return Fault::unreachable(
            "NOAUTH it requires a password, and none was given: put it after a colon, as in redis://:password@host",
        );
    }
    let cause = describe(error);
    match tls_remedy(error) {
        Some(remedy) => Fault::unreachable(format!("{cause} ({remedy})")),
        None => unusable(&cause).unwrap_or_else(|| Fault::unreachable(cause)),
    }
}

fn tls_remedy(error: &RedisError) -> Option<&'static str> {
    let text = error.to_string();
    match error.kind() {
        // Errors of a handshake are I/O errors, so this certificate is not the server's.
        ErrorKind::Client if text.contains("invalid peer certificate") => Some(SYSTEM_STORE),
        _ if error.code().is_some() => None,
        _ => Some(TLS_REMEDIES.iter().find(|(sign, _)| text.contains(sign))?.1),
    }
}

/// Like [`of_connecting`], for an error that may be due to this password.
pub(crate) fn of_login(error: &RedisError, password: Option<&str>) -> Fault {
    match is_of_login(error) && password.is_some_and(|password| password != password.trim()) {
        true => Fault::unreachable(format!(
            "{} (white space before or after a password is part of it: remove it from the password file, provider or URL)",
            describe(error)
        )),
        false => of_connecting(error),
    }
}

pub(crate) fn is_of_login(error: &RedisError) -> bool {
    error.kind() == ErrorKind::AuthenticationFailed
        || matches!(error.code(), Some("WRONGPASS" | "NOAUTH"))
}

/// Whether the server would refuse any command just now. That says nothing about what it supports or who it is.
pub(crate) fn is_of_all_commands(error: &RedisError) -> bool {
    matches!(error.code(), Some("BUSY" | "LOADING" | "NOAUTH"))
}

/// Whether the connection leads to the wrong server now: a replica, a node that gave the slot away or one that is cut off
/// from its cluster (S13, S14). Redis 6 wraps errors inside scripts, so the code may be anywhere.
pub(crate) fn is_by_no_master(cause: &str) -> bool {
    ["READONLY", "MOVED", "CLUSTERDOWN"]
        .iter()
        .any(|code| cause.contains(code))
}

/// The address in a `MOVED` error.
pub(crate) fn moved_to(cause: &str) -> Option<&str> {
    Some(cause.strip_prefix("MOVED ")?.split_once(' ')?.1)
}
