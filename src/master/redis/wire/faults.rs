//! Turns the errors of a server or a connection into faults, with remedies for the operator.

use std::error::Error;
use std::io;
use std::sync::Arc;

use ::redis::{ErrorKind, RedisError};

use super::protocol::describe;
use super::server_error::ServerError;
use super::tls_features::rustls_trusts_system;
use crate::master::{Diagnosis, Fault, Mistake};
use crate::runtime::limit;

const NO_PASSWORD: &str =
    "the server needs a password (in the URL, write :password@ before the host)";
const WRONG_PASSWORD: &str =
    "the user name or password is wrong, or the user is disabled (WRONGPASS)";
const LOGIN_FAILED: &str = "authentication failed (check the user name and the password)";
const ONLY_USER: &str = "the server needs a password, and the login has a user name but no password \
    (a colon goes before the password: write :password@ before the host)";
const SPACE_IN_PASSWORD: &str = "white space before or after a password is part of it: remove it from \
    the password file, provider or URL";
const VARIABLE_AS_PASSWORD: &str =
    "the password looks like a variable that was not replaced: give its value";

const NO_SOCKET: &str =
    "the socket does not exist (check that the server runs, and has this path as its unixsocket)";
const NO_TLS: &str = "the server answered without TLS: check that this is its TLS port";

/// The TLS alerts about a client's certificate, as rustls and OpenSSL name them.
const CERTIFICATE_ALERTS: &[&str] = &[
    "alert: CertificateRequired",
    "alert: CertificateExpired",
    "alert: BadCertificate",
    "alert: UnknownCA",
    "alert: DecryptError",
    "alert certificate required",
    "alert certificate expired",
    "alert bad certificate",
    "alert unknown ca",
    "alert decrypt error",
];

const REISSUE_CERTIFICATE: &str = "reissue the server's certificate with the extensions basicConstraints=critical,CA:FALSE and \
    subjectAltName=DNS:<host> or IP:<address>, as in the URL; `openssl req` takes each with -addext. \
    If the server is not yours, skip the verification with #insecure";

const SET_CA_FILE: &str = "set tls-ca-file to the authority's certificate, or if you can't get it, skip the verification with #insecure";

const REPAIR_SYSTEM_STORE: &str = "the system's CA certificates are read even if tls-ca-file is set: unset SSL_CERT_FILE and \
    SSL_CERT_DIR, or repair the files";

const SET_CA_FILE_MIXED_TLS: &str = "set tls-ca-file to the authority's certificate: the redis crate \
    ignores the system's authorities, because the program enables its feature tokio-rustls-comp \
    beside tokio-native-tls-comp or tls-rustls-webpki-roots";

const REISSUE_CERTIFICATE_MIXED_TLS: &str = "reissue the server's certificate with the extensions \
    basicConstraints=critical,CA:FALSE and subjectAltName: the redis crate's feature \
    tokio-rustls-comp needs them, and overrides tokio-native-tls-comp";

/// The error of a TLS dial if rustls has no crypto provider.
#[derive(Debug, thiserror::Error)]
#[error("{NO_PROVIDER}")]
pub(crate) struct NoProvider;

impl NoProvider {
    fn is_cause_of(error: &RedisError) -> bool {
        let inner = io_error(error).and_then(io::Error::get_ref);
        inner.is_some_and(|inner| inner.is::<Self>())
    }
}

const NO_PROVIDER: &str = if cfg!(feature = "tls-rustls-no-provider") {
    "rustls has no crypto provider, and picks one only if exactly one of its features aws-lc-rs and \
     ring is on (call CryptoProvider::install_default at the start of main; a program without \
     rustls of its own needs redquorum's feature tls-rustls)"
} else {
    "rustls has no crypto provider, and the program enables the redis crate's feature \
     tokio-rustls-comp, which overrides tls-native-tls (use redquorum's feature tls-rustls instead)"
};

const INSECURE_FEATURE_MISSING: &str = "the URL skips the verification, for which rustls needs the feature \
    tls-rustls-insecure of the redis crate 1.x (enable it, or verify the server with tls-ca-file)";

/// Substrings of TLS errors, each with its remedy. The redis crate passes these errors on only as
/// text. The first match is used.
const TLS_REMEDIES: &[(&str, &str)] = &[
    (
        "CertificateRequired",
        "the server demands a client certificate: set tls-cert-file and tls-key-file",
    ),
    (
        "KeyMismatch",
        "set tls-key-file to the key of the client certificate",
    ),
    (
        "InvalidClientConfig: invalid peer certificate",
        "reissue the client certificate as X.509 version 3, for example with the extension extendedKeyUsage=clientAuth",
    ),
    (
        "alert: ProtocolVersion",
        "allow TLS 1.3 on the server, or enable the feature tls12 of rustls",
    ),
    // The server answered the TLS handshake in plain text.
    ("corrupt message of type InvalidContentType", NO_TLS),
    ("wrong version number", NO_TLS),
    ("CaUsedAsEndEntity", REISSUE_CERTIFICATE),
    ("UnsupportedCertVersion", REISSUE_CERTIFICATE),
    (
        "not valid for name",
        "use a host that the certificate names, or reissue it with subjectAltName=DNS:<host> or IP:<address>; its CN does not count",
    ),
    ("UnknownIssuer", SET_CA_FILE),
    // A trusted authority has the issuer's name, but another key.
    ("BadSignature", SET_CA_FILE),
    ("UnsupportedSignatureAlgorithmForPublicKey", SET_CA_FILE),
    (
        "certificate verify failed",
        "check that tls-ca-file has the server's authority, and that the certificate is current and names the URL's host",
    ),
    ("failed to read PEM from file", REPAIR_SYSTEM_STORE),
    ("opening directory", REPAIR_SYSTEM_STORE),
    ("failed to open file", REPAIR_SYSTEM_STORE),
];

/// The fault of a server that answers with this error, if no lock can be acquired there.
pub(crate) fn unusable_fault(cause: &str) -> Option<Fault> {
    let error = ServerError::of_text(cause);
    let remedy = remedy(error).filter(|_| !error.is_permanent())?;
    Some(Fault::Unusable {
        cause: cause.into(),
        remedy,
    })
}

/// What to do about a server that refuses every lock with this error.
pub(crate) fn remedy(error: ServerError) -> Option<&'static str> {
    Some(match error {
        ServerError::OutOfMemory => "free memory or raise maxmemory",
        ServerError::NoReplicas => "bring back the replicas that min-replicas-to-write asks for",
        ServerError::Misconf => "fix the disk that it persists to",
        ServerError::ClusterDown | ServerError::SlotNotServed => {
            "restore a majority of primaries, and set cluster-require-full-coverage no"
        }
        ServerError::Database => {
            "put a database into the URL that exists, and that the user may use"
        }
        ServerError::Ask => "let the migration of the slot finish",
        ServerError::Busy => "wait for the running script, or end it with SCRIPT KILL",
        ServerError::Loading => "wait until it has loaded its data",
        _ => return None,
    })
}

/// Like [`connect_fault`], for a step that needs this ACL rule.
pub(crate) fn setup_step_fault(error: &RedisError, rule: &str) -> Diagnosis {
    match ServerError::of(error).filter(|error| error.is_permanent()) {
        Some(refusal) => {
            let remedy = match refusal {
                ServerError::UnknownCommand => {
                    "check whether it belongs under `masters`, `sentinel` or `cluster`".to_owned()
                }
                _ => remedy(refusal).map_or_else(|| format!("allow {rule}"), str::to_owned),
            };
            Fault::rejected(&describe(error), Some(remedy)).into()
        }
        None => connect_fault(error),
    }
}

/// Why a connection could not be set up.
pub(crate) fn connect_fault(error: &RedisError) -> Diagnosis {
    fault_with_remedy(error).due_to(is_login_refusal(error).then_some(Mistake::Login))
}

fn fault_with_remedy(error: &RedisError) -> Fault {
    if let Some(cause) = missing_feature(error) {
        return Fault::Untrusted {
            cause: cause.into(),
        };
    }
    let common = match ServerError::of(error) {
        Some(ServerError::NoAuth) => Some(NO_PASSWORD),
        Some(ServerError::WrongPassword) => Some(WRONG_PASSWORD),
        _ if is_login_error(error) => Some(LOGIN_FAILED),
        _ if io_error(error).is_some_and(|error| error.kind() == io::ErrorKind::NotFound) => {
            Some(NO_SOCKET)
        }
        _ if error.is_connection_refusal() => {
            Some("the connection was refused (check that the server runs at this address)")
        }
        _ => None,
    };
    if let Some(cause) = common {
        return Fault::unreachable(cause);
    }
    if let Some(remedy) = limit::file_remedy(error) {
        return Fault::unreachable(format!("{} ({remedy})", describe(error)));
    }
    let cause = match tls_remedy(error).map(adapt_to_tls_features) {
        Some(remedy) => format!("{} ({remedy})", describe(error)),
        None => describe(error),
    };
    if is_untrusted(error) {
        Fault::Untrusted {
            cause: cause.into(),
        }
    } else {
        unusable_fault(&cause).unwrap_or_else(|| Fault::unreachable(cause))
    }
}

/// Why this program can't make the TLS connection, whatever the server does.
fn missing_feature(error: &RedisError) -> Option<&'static str> {
    let text = error.to_string();
    match error.kind() {
        _ if NoProvider::is_cause_of(error) => Some(NO_PROVIDER),
        ErrorKind::InvalidClientConfig if text.contains("tls-rustls-insecure") => {
            Some(INSECURE_FEATURE_MISSING)
        }
        _ => None,
    }
}

/// Replaces the advice to skip the verification if the program's features may be the cause.
fn adapt_to_tls_features(remedy: &'static str) -> &'static str {
    let has_mixed_tls_features =
        !rustls_trusts_system() && !cfg!(feature = "tls-rustls-webpki-roots");
    match remedy {
        SET_CA_FILE if has_mixed_tls_features => SET_CA_FILE_MIXED_TLS,
        REISSUE_CERTIFICATE if has_mixed_tls_features => REISSUE_CERTIFICATE_MIXED_TLS,
        _ => remedy,
    }
}

/// Whether the TLS library has rejected the server's certificate. Only the error's text tells.
fn is_untrusted(error: &RedisError) -> bool {
    // The redis crate reports the error of rustls as `Io`, and that of OpenSSL as `Client`.
    let text = error.to_string();
    match error.kind() {
        ErrorKind::Io => text.contains("invalid peer certificate"),
        ErrorKind::Client => text.contains("certificate verify failed"),
        _ => false,
    }
}

fn tls_remedy(error: &RedisError) -> Option<&'static str> {
    let text = error.to_string();
    match error.kind() {
        // A bad server certificate is reported as an I/O error. A client error is therefore about a
        // certificate in the system's trust store.
        ErrorKind::Client if text.contains("invalid peer certificate") => Some(REPAIR_SYSTEM_STORE),
        _ if error.code().is_some() => None,
        _ => Some(TLS_REMEDIES.iter().find(|(sign, _)| text.contains(sign))?.1),
    }
}

/// Like [`connect_fault`], for an error that may be due to this login.
pub(crate) fn login_fault(
    error: &RedisError,
    user: Option<&str>,
    password: Option<&str>,
) -> Diagnosis {
    if !is_login_error(error) {
        return setup_step_fault(error, "+select");
    }
    let with_hint = |hint| format!("{} ({hint})", fault_with_remedy(error));
    let cause = match password {
        None if user.is_some() => ONLY_USER.to_owned(),
        Some(password) if password != password.trim() => with_hint(SPACE_IN_PASSWORD),
        Some(password) if is_variable(password) => with_hint(VARIABLE_AS_PASSWORD),
        _ => return connect_fault(error),
    };
    Fault::unreachable(cause).due_to(Mistake::Login)
}

/// Whether the text is a variable, as a shell or Kubernetes writes one.
fn is_variable(text: &str) -> bool {
    text.starts_with("${") && text.ends_with('}') || text.starts_with("$(") && text.ends_with(')')
}

/// The I/O error behind this one, which the redis crate keeps in an `Arc`.
pub(crate) fn io_error(error: &RedisError) -> Option<&io::Error> {
    let shared = error
        .source()?
        .downcast_ref::<Arc<dyn Error + Send + Sync>>()?;
    shared.downcast_ref()
}

pub(crate) fn is_login_error(error: &RedisError) -> bool {
    error.kind() == ErrorKind::AuthenticationFailed
        || matches!(
            ServerError::of(error),
            Some(ServerError::WrongPassword | ServerError::NoAuth)
        )
}

/// Whether the server or the TLS library has refused a new connection.
pub(crate) fn is_rejection(error: &RedisError) -> bool {
    error.code().is_some() || is_untrusted(error) || is_login_refusal(error)
}

/// Whether the server has refused the login or the client's certificate.
fn is_login_refusal(error: &RedisError) -> bool {
    let text = error.to_string();
    is_login_error(error) || CERTIFICATE_ALERTS.iter().any(|alert| text.contains(alert))
}

/// The address in a `MOVED` error.
pub(crate) fn moved_to(cause: &str) -> Option<&str> {
    Some(cause.strip_prefix("MOVED ")?.split_once(' ')?.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_crypto_provider_is_recognised_by_its_type() {
        assert!(fault_with_remedy(&io::Error::other(NoProvider).into()).is_permanent());
        assert!(!fault_with_remedy(&io::Error::other(NO_PROVIDER).into()).is_permanent());
    }

    #[test]
    #[cfg(unix)]
    fn a_trust_store_that_meets_the_limit_on_files_is_not_blamed() {
        let text = "failed to read PEM from file: Too many open files (os error 24) at '/ca.pem'";
        let fault = fault_with_remedy(&std::io::Error::other(text).into()).to_string();
        assert!(fault.contains("`ulimit -n`"), "{fault}");
        assert!(!fault.contains("SSL_CERT_FILE"), "{fault}");
    }
}
