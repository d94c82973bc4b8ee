//! The builder of a `Redlock`. The options and their validation are in the submodules.

mod error;

// rustdoc shows the methods in the order of these modules. The blank lines keep rustfmt from
// sorting the modules.
mod from_env;

mod masters;

mod locks;

mod finish;

mod security;

mod risks;

mod tuning;

use std::fmt;
use std::time::Duration;

pub use self::error::ConfigError;
pub(super) use self::finish::{check_owner, check_prefix_length};
use crate::api::source::MasterSource;
use crate::coordinator::events::Observer;
use crate::master::{CredentialSources, TlsFiles};
use crate::settings::Settings;
use crate::settings::risk::UnknownRisk;
use crate::settings::timing::CONNECT_TIMEOUT;

/// Builds a [`Redlock`](crate::Redlock). Add the [`masters`](Self::masters), and call
/// [`connect`](Self::connect); all else is optional. [`from_env`](Self::from_env) takes the settings
/// from the environment instead.
///
/// ```no_run
/// # async fn doc() -> Result<(), redquorum::ConnectError> {
/// let redlock = redquorum::Redlock::builder()
///     .masters(["redis://10.0.0.1", "redis://10.0.0.2", "redis://10.0.0.3"])
///     .key_prefix("lock:") // the same in all clients
///     .owner("worker-3") // tells others who holds a lock
///     .wait(std::time::Duration::from_secs(30))
///     .connect()
///     .await?;
/// # Ok(())
/// # }
/// ```
///
/// | option | default | bounds |
/// |---|---|---|
/// | masters | none | 1 to 64, each once; a URL has at most 64 KiB |
/// | [`quorum`](Self::quorum) | the majority | more than half |
/// | [`drift_factor`](Self::drift_factor) | 0.01 | 0 to less than 1 |
/// | [`drift_floor`](Self::drift_floor) | 2 ms | |
/// | [`min_validity`](Self::min_validity) | 0 | |
/// | [`ttl`](Self::ttl) | 10 s | 1 ms to 2^62 ms, and more than the drift |
/// | [`max_ttl`](Self::max_ttl) | none | at least the default TTL, at most 2^62 ms |
/// | [`restart_quarantine`](Self::restart_quarantine) | on | |
/// | [`max_pause`](Self::max_pause) | none | above 0 |
/// | [`survive_failover`](Self::survive_failover) | on, unless the request sets a TTL | |
/// | [`wait`](Self::wait) | 15 s; 25 to 40 s if a master can fail over | |
/// | [`retry`](Self::retry) | 5 ms doubling to 250 ms, any number of attempts | |
/// | [`max_hold`](Self::max_hold) | none | |
/// | [`master_timeout`](Self::master_timeout) | 50 ms; up to 1 s if the result depends on the master | at least 10 ms |
/// | [`connect_timeout`](Self::connect_timeout) | 1 s | at least 10 ms |
/// | [`counter_life`](Self::counter_life) | 1 day | at least twice the TTL |
/// | [`owner`](Self::owner) | the program's name | 1 to 64 bytes |
/// | [`key_prefix`](Self::key_prefix) | none | with the resource at most 8 KiB; no [stray characters](crate::Risk::OddPrefix) |
/// | [`accept_risk`](Self::accept_risk) | none | |
#[derive(Clone)]
#[must_use = "a builder does nothing until `connect` or `build` is called"]
pub struct Builder {
    /// The masters that were added. An invalid master is kept as an error, which `build` returns.
    sources: Vec<Result<MasterSource, ConfigError>>,
    quorum: Option<usize>,
    drift_factor: f64,
    drift_floor: Duration,
    restart_quarantine: Option<bool>,
    connect_timeout: Duration,
    /// The password files, and the user's callback that provides logins.
    credentials: CredentialSources,
    tls: TlsFiles,
    /// The callback that `on_event` sets, for the `redquorum` command.
    observer: Observer,
    /// Set if a `Config` has named a risk that does not exist. `build` returns this error.
    unknown_risk: Option<UnknownRisk>,
    /// The key prefix that `from_env` has found, and the variable that gave it.
    environment_prefix: Option<(String, &'static str)>,
    /// All other options. Within this value, the fields `quorum`, `drift`, `masters` and
    /// `restart_quarantine` are placeholders until `build` computes them from the fields above.
    settings: Settings,
}

impl Builder {
    pub(super) fn new() -> Self {
        Self {
            sources: Vec::new(),
            quorum: None,
            drift_factor: 0.01,
            drift_floor: Duration::from_millis(2),
            restart_quarantine: None,
            connect_timeout: CONNECT_TIMEOUT,
            credentials: CredentialSources::default(),
            tls: TlsFiles::default(),
            observer: Observer::default(),
            unknown_risk: None,
            environment_prefix: None,
            settings: Settings::default(),
        }
    }
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let addresses: Vec<_> = self
            .sources
            .iter()
            .map(|source| source.as_ref().map(MasterSource::address))
            .collect();
        f.debug_struct("Builder")
            .field("masters", &addresses)
            .field("quorum", &self.quorum)
            .field("ttl", &self.settings.ttl)
            .finish_non_exhaustive()
    }
}
