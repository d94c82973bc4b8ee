//! Why a configuration is refused.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;

use crate::core::{InvalidDrift, InvalidQuorum, InvalidTtl};
use crate::master::InvalidUrl;
use crate::settings::risk::UnknownRisk;
use crate::settings::{InvalidRetry, InvalidTime};

/// Why [`Builder::build`](crate::Builder::build) or [`Builder::from_env`](crate::Builder::from_env)
/// has refused a configuration.
#[derive(Clone, Debug, PartialEq, Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// An environment variable can't be used, or the config file that it names.
    #[error("{name}: {reason}")]
    #[non_exhaustive]
    Variable {
        /// The variable, such as `REDQUORUM_MASTERS`.
        name: &'static str,
        /// The cause and the remedy. The reason never quotes a password.
        reason: String,
    },
    /// An environment variable begins with `REDQUORUM_`, but is no setting. It may be misspelt.
    #[error("{name} is not a known variable; {remedy}")]
    #[non_exhaustive]
    UnknownVariable {
        /// The variable, such as `REDQUORUM_PREFIX`.
        name: String,
        /// What to set instead. The remedy never quotes the variable's value.
        remedy: String,
    },
    /// A master's URL can't be used.
    #[error(transparent)]
    Url(#[from] InvalidUrl),
    /// A server was given twice, and would have two votes.
    #[error("the master {address} was given twice; each must be an independent server")]
    DuplicateMaster {
        /// The server's address.
        address: Arc<str>,
    },
    /// In-memory masters were mixed with real masters, which measure time by another clock.
    #[error("in-process masters can't be mixed with real ones: they have another clock")]
    MixedMasters,
    /// The owner's label is empty or too long.
    #[error("the owner {label:?} can't be used: give it 1 to 64 bytes")]
    Owner {
        /// What was given.
        label: String,
    },
    /// The key prefix leaves no room in a key for the name of a resource.
    #[error("the key prefix has {length} bytes, and may have {longest}; use a shorter one")]
    #[non_exhaustive]
    PrefixTooLong {
        /// The prefix's length in bytes.
        length: usize,
        /// The maximum length in bytes.
        longest: usize,
    },
    /// The key prefix has characters that are probably there by mistake; see
    /// [`Risk::OddPrefix`](crate::Risk::OddPrefix).
    #[error(
        "the key prefix {prefix:?} has {stray}, so a client without that can hold the same lock: \
         correct it, or if all clients have exactly this prefix, accept the risk `odd-prefix`"
    )]
    #[non_exhaustive]
    OddPrefix {
        /// What was given.
        prefix: String,
        /// What is odd about it, such as "a carriage return".
        stray: &'static str,
    },
    /// The setting `accept_risk` of a `Config` names a risk that does not exist.
    #[error("accept_risk: {0}")]
    UnknownRisk(UnknownRisk),
    /// There are no masters, too many, or the quorum is not safe.
    #[error(transparent)]
    Quorum(#[from] InvalidQuorum),
    /// The drift factor is not at least 0 and less than 1.
    #[error(transparent)]
    Drift(#[from] InvalidDrift),
    /// The default TTL can't be used.
    #[error(transparent)]
    Ttl(#[from] InvalidTime),
    /// The [`max_ttl`](crate::Builder::max_ttl) is outside the range that Redis accepts.
    #[error("the max_ttl can't be used: {0}")]
    MaxTtl(InvalidTtl),
    /// The [`max_pause`](crate::Builder::max_pause) is zero.
    #[error(
        "a max_pause of zero leaves holders no time to reclaim their locks; give it a few seconds, or leave it out for no limit"
    )]
    MaxPause,
    /// The pauses between attempts can't be used, or no attempt is allowed.
    #[error(transparent)]
    Retry(#[from] InvalidRetry),
    /// A password or certificate file can't be used.
    #[error("the file {path:?} can't be used: {reason}")]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong with the file. The reason never quotes the file's content.
        reason: String,
    },
    /// Certificates were given, but all connections would be in plain text.
    #[error(
        "a CA file or client certificate is set, but no URL uses TLS: write rediss://, or remove `tls_ca_file` and the certificate (REDQUORUM_TLS_CA_FILE, REDQUORUM_TLS_CERT_FILE)"
    )]
    TlsUnused,
    /// A timeout is so short that healthy masters would miss it.
    #[error("a {of} time-out of {timeout:?} is too short; the least is {least:?}")]
    TimeoutTooShort {
        /// Which timeout is too short: `"master"` or `"connect"`.
        of: &'static str,
        /// What was given.
        timeout: Duration,
        /// The shortest timeout that is allowed.
        least: Duration,
    },
}
