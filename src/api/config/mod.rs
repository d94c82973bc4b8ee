//! `Config`, the builder's settings in a form that `serde` can read. Without that feature, the
//! type is not exported, and only `environment/` fills it.

pub(super) mod duration;
#[cfg(feature = "config")]
pub(super) mod file;
#[cfg(feature = "serde")]
mod value;

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use crate::api::builder::Builder;
use crate::api::redlock::Redlock;
use crate::settings::{Retry, Wait};

/// The settings of a [`Builder`], read by `serde` from a source of your own. Only the masters are
/// required. To share the command's variables and config file, call [`Builder::from_env`] instead.
///
/// Keys are written `max-ttl` or `max_ttl`, and unknown keys are refused. Durations need a unit:
/// `"10s"`, `"1m 30s"`. Numbers, booleans and lists of URLs may also be strings, as in environment
/// variables.
///
/// ```
/// let config: redquorum::Config = serde_json::from_str(
///     r#"{
///         "masters": ["redis://10.0.0.1", "redis://10.0.0.2", "redis://10.0.0.3"],
///         "key-prefix": "lock:",
///         "wait": "30s"
///     }"#,
/// )?;
/// let redlock = config.builder().build()?;
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Default)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize))]
#[cfg_attr(
    feature = "serde",
    serde(default, deny_unknown_fields, rename_all = "kebab-case")
)]
#[non_exhaustive]
pub struct Config {
    /// The URLs of the independent Redis servers that vote on locks; see [`Builder::masters`].
    #[cfg_attr(feature = "serde", serde(deserialize_with = "value::urls"))]
    pub masters: Vec<String>,
    /// The groups of servers behind Sentinel, each of which counts as one master; see
    /// [`Builder::sentinel`].
    #[cfg_attr(
        feature = "serde",
        serde(deserialize_with = "value::with_redacted_error")
    )]
    pub sentinel: Vec<Sentinel>,
    /// A Redis Cluster that counts as one or more masters; see [`Builder::cluster`].
    #[cfg_attr(
        feature = "serde",
        serde(deserialize_with = "value::with_redacted_error")
    )]
    pub cluster: Option<Cluster>,
    /// How many masters must grant a lock; see [`Builder::quorum`].
    #[cfg_attr(feature = "serde", serde(deserialize_with = "value::count"))]
    pub quorum: Option<usize>,
    /// How long a crashed holder blocks others; see [`Builder::ttl`]. This does not limit the work,
    /// because a held lock is extended. For that, set `max_hold`.
    #[cfg_attr(feature = "serde", serde(deserialize_with = "value::duration"))]
    pub ttl: Option<Duration>,
    /// The longest TTL that any client of these masters uses; see [`Builder::max_ttl`]. A server
    /// that has just started grants no lock for this long.
    #[cfg_attr(
        feature = "serde",
        serde(alias = "max_ttl", deserialize_with = "value::duration")
    )]
    pub max_ttl: Option<Duration>,
    /// How long a request waits for a lock; see [`Builder::wait`]. `"forever"` is read as
    /// [`Duration::MAX`].
    #[cfg_attr(
        feature = "serde",
        serde(deserialize_with = "value::duration_or_forever")
    )]
    pub wait: Option<Duration>,
    /// For how long a lock is extended; see [`Builder::max_hold`]. By default there is no limit.
    /// `"forever"` is read as [`Duration::MAX`].
    #[cfg_attr(
        feature = "serde",
        serde(alias = "max_hold", deserialize_with = "value::duration_or_forever")
    )]
    pub max_hold: Option<Duration>,
    /// How long a command waits for a master's reply; see [`Builder::master_timeout`].
    #[cfg_attr(
        feature = "serde",
        serde(alias = "master_timeout", deserialize_with = "value::duration")
    )]
    pub master_timeout: Option<Duration>,
    /// The time limit for each step of making a connection; see [`Builder::connect_timeout`].
    #[cfg_attr(
        feature = "serde",
        serde(alias = "connect_timeout", deserialize_with = "value::duration")
    )]
    pub connect_timeout: Option<Duration>,
    /// Whether a master that has just started is kept from voting on new locks; see
    /// [`Builder::restart_quarantine`].
    #[cfg_attr(
        feature = "serde",
        serde(alias = "restart_quarantine", deserialize_with = "value::boolean")
    )]
    pub restart_quarantine: Option<bool>,
    /// The longest time for which a master grants no locks after a restart or a failover. Setting
    /// this limit risks a second holder; see [`Builder::max_pause`]. `"forever"` is read as
    /// [`Duration::MAX`].
    #[cfg_attr(
        feature = "serde",
        serde(alias = "max_pause", deserialize_with = "value::duration_or_forever")
    )]
    pub max_pause: Option<Duration>,
    /// Whether held locks survive a planned failover; see [`Builder::survive_failover`].
    #[cfg_attr(
        feature = "serde",
        serde(alias = "survive_failover", deserialize_with = "value::boolean")
    )]
    pub survive_failover: Option<bool>,
    /// A label that identifies this client as the holder of its locks; see [`Builder::owner`].
    #[cfg_attr(feature = "serde", serde(deserialize_with = "value::string_or_path"))]
    pub owner: Option<String>,
    /// The prefix that is put before each resource name to make the lock's key; see
    /// [`Builder::key_prefix`].
    #[cfg_attr(feature = "serde", serde(alias = "key_prefix"))]
    pub key_prefix: Option<String>,
    /// The fraction of the TTL that is allowed for clock drift; see [`Builder::drift_factor`].
    #[cfg_attr(
        feature = "serde",
        serde(alias = "drift_factor", deserialize_with = "value::fraction")
    )]
    pub drift_factor: Option<f64>,
    /// The fixed time that is added to each lock's allowance for clock drift; see
    /// [`Builder::drift_floor`].
    #[cfg_attr(
        feature = "serde",
        serde(alias = "drift_floor", deserialize_with = "value::duration")
    )]
    pub drift_floor: Option<Duration>,
    /// An attempt succeeds only if the lock is then valid for more than this time; see
    /// [`Builder::min_validity`].
    #[cfg_attr(
        feature = "serde",
        serde(alias = "min_validity", deserialize_with = "value::duration")
    )]
    pub min_validity: Option<Duration>,
    /// How long the counter behind a lock's fencing tokens lives after its last use; see
    /// [`Builder::counter_life`].
    #[cfg_attr(
        feature = "serde",
        serde(alias = "counter_life", deserialize_with = "value::duration")
    )]
    pub counter_life: Option<Duration>,
    /// The upper bound of the first random pause between attempts; see [`Retry::base`].
    #[cfg_attr(
        feature = "serde",
        serde(alias = "retry_base", deserialize_with = "value::duration")
    )]
    pub retry_base: Option<Duration>,
    /// The upper bound of the longest pauses between attempts; see [`Retry::cap`].
    #[cfg_attr(
        feature = "serde",
        serde(alias = "retry_cap", deserialize_with = "value::duration")
    )]
    pub retry_cap: Option<Duration>,
    /// The maximum number of attempts of a request, including the first; see [`Retry::attempts`].
    #[cfg_attr(
        feature = "serde",
        serde(alias = "retry_attempts", deserialize_with = "value::count")
    )]
    pub retry_attempts: Option<u32>,
    /// The file with the password of masters and cluster nodes; see [`Builder::password_file`].
    #[cfg_attr(
        feature = "serde",
        serde(alias = "password_file", deserialize_with = "value::string_or_path")
    )]
    pub password_file: Option<PathBuf>,
    /// The file with the password of sentinels; see [`Builder::sentinel_password_file`].
    #[cfg_attr(
        feature = "serde",
        serde(
            alias = "sentinel_password_file",
            deserialize_with = "value::string_or_path"
        )
    )]
    pub sentinel_password_file: Option<PathBuf>,
    /// The PEM file with the certificate authorities to trust; see [`Builder::tls_ca_file`].
    #[cfg_attr(
        feature = "serde",
        serde(alias = "tls_ca_file", deserialize_with = "value::string_or_path")
    )]
    pub tls_ca_file: Option<PathBuf>,
    /// The PEM file with the client's certificate; see [`Builder::tls_client_certificate`]. Without
    /// `tls_key_file`, this file must contain the private key too.
    #[cfg_attr(
        feature = "serde",
        serde(alias = "tls_cert_file", deserialize_with = "value::string_or_path")
    )]
    pub tls_cert_file: Option<PathBuf>,
    /// The PEM file with the private key for `tls_cert_file`.
    #[cfg_attr(
        feature = "serde",
        serde(alias = "tls_key_file", deserialize_with = "value::string_or_path")
    )]
    pub tls_key_file: Option<PathBuf>,
    /// The names of the [risks](crate::Risk) that you accept, such as `odd-prefix`; see
    /// [`Builder::accept_risk`]. An unknown name makes [`Builder::build`] fail.
    #[cfg_attr(
        feature = "serde",
        serde(alias = "accept_risk", deserialize_with = "value::names")
    )]
    pub accept_risk: Vec<String>,
}

/// A group of servers behind Sentinel.
#[derive(Clone)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(deny_unknown_fields))]
pub struct Sentinel {
    /// The URL of the primary, with the group's name in place of the host.
    pub master: String,
    /// The URLs of the sentinels.
    #[cfg_attr(feature = "serde", serde(deserialize_with = "value::urls"))]
    pub sentinels: Vec<String>,
}

/// A Redis Cluster, in which fixed hash slots act as the masters.
#[derive(Clone)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(deny_unknown_fields))]
pub struct Cluster {
    /// The URLs of some of the cluster's nodes.
    #[cfg_attr(feature = "serde", serde(deserialize_with = "value::urls"))]
    pub nodes: Vec<String>,
    /// How many masters the cluster counts as. Each of these masters is a fixed hash slot. All
    /// clients must have the same number; see [`Builder::cluster`].
    #[cfg_attr(feature = "serde", serde(deserialize_with = "value::required_count"))]
    pub masters: usize,
}

impl Config {
    /// Returns a builder with these settings.
    pub fn builder(&self) -> Builder {
        let mut builder = Redlock::builder().masters(&self.masters);
        for group in &self.sentinel {
            builder = builder.sentinel(&group.master, &group.sentinels);
        }
        if let Some(cluster) = &self.cluster {
            builder = builder.cluster(&cluster.nodes, cluster.masters);
        }
        for name in &self.accept_risk {
            builder = builder.accept_named_risk(name);
        }
        let certificate = self.tls_cert_file.as_ref();
        let key = self.tls_key_file.as_ref();
        // If only one of the two files is set, use that file for both the certificate and the key.
        if let Some((certificate, key)) = certificate.or(key).zip(key.or(certificate)) {
            builder = builder.tls_client_certificate(certificate, key);
        }
        let builder = set_if_some(builder, self.password_file.as_ref(), Builder::password_file);
        let builder = set_if_some(
            builder,
            self.sentinel_password_file.as_ref(),
            Builder::sentinel_password_file,
        );
        let builder = set_if_some(builder, self.tls_ca_file.as_ref(), Builder::tls_ca_file);
        let builder = set_if_some(builder, self.quorum, Builder::quorum);
        let builder = set_if_some(builder, self.ttl, Builder::ttl);
        let builder = set_if_some(builder, self.survive_failover, Builder::survive_failover);
        let builder = set_if_some(builder, self.max_ttl, Builder::max_ttl);
        let builder = set_if_some(builder, self.max_pause, Builder::max_pause);
        let wait = self.wait.map(|wait| match wait {
            Duration::MAX => Wait::Forever,
            limit => Wait::For(limit),
        });
        let builder = set_if_some(builder, wait, Builder::wait);
        let builder = set_if_some(builder, self.drift_factor, Builder::drift_factor);
        let builder = set_if_some(builder, self.drift_floor, Builder::drift_floor);
        let builder = set_if_some(builder, self.min_validity, Builder::min_validity);
        let builder = set_if_some(builder, self.counter_life, Builder::counter_life);
        let retry = set_if_some(Retry::default(), self.retry_base, Retry::base);
        let retry = set_if_some(retry, self.retry_cap, Retry::cap);
        let builder = builder.retry(set_if_some(retry, self.retry_attempts, Retry::attempts));
        let builder = set_if_some(builder, self.max_hold, Builder::max_hold);
        let builder = set_if_some(builder, self.master_timeout, Builder::master_timeout);
        let builder = set_if_some(builder, self.connect_timeout, Builder::connect_timeout);
        let builder = set_if_some(
            builder,
            self.restart_quarantine,
            Builder::restart_quarantine,
        );
        let builder = set_if_some(builder, self.owner.as_deref(), Builder::owner);
        set_if_some(builder, self.key_prefix.as_deref(), Builder::key_prefix)
    }
}

/// Calls `setter` on `builder` if there is a value. Otherwise returns `builder` unchanged.
fn set_if_some<B, T>(builder: B, value: Option<T>, setter: fn(B, T) -> B) -> B {
    match value {
        Some(value) => setter(builder, value),
        None => builder,
    }
}

/// Omits the URLs, which may contain passwords.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.builder().fmt(f)
    }
}
