//! Validates a configuration, and builds the `Redlock`.

use std::sync::Arc;
use std::time::Duration;

use super::{Builder, ConfigError};
use crate::api::execute::LONGEST_KEY;
use crate::api::redlock::Redlock;
use crate::api::source::{
    MasterSource, check_count, check_distinct, clock_for, disambiguate_sentinel_groups,
    restart_quarantine,
};
use crate::core::{Drift, Quorum, Ttl};
use crate::error::as_text;
use crate::format::origin::MAX_LABEL_LEN;
use crate::master::{ConnectionTimeouts, Eligibility, Network};
use crate::settings::risk::Risk;
use crate::settings::shared::ConnectionName;
use crate::settings::timing::{DEFAULT_TTL, FOR_EVER, SHORTEST_ALLOWED_TIMEOUT};
use crate::settings::{LongestOverlap, Settings, stray};

impl Builder {
    /// Like [`connect`](Self::connect), for a service that must start while Redis is down. `build`
    /// only checks the settings and the files that they name, and needs no runtime. The first
    /// request opens the connections, so a wrong password or a server in quarantine shows only
    /// then.
    ///
    /// ```
    /// let masters = ["redis://10.0.0.1", "redis://10.0.0.2", "redis://10.0.0.3"];
    /// let builder = redquorum::Redlock::builder().key_prefix("lock:");
    /// let redlock = builder.masters(masters).build()?;
    /// # Ok::<_, redquorum::ConfigError>(())
    /// ```
    ///
    /// With the feature `metrics`, `build` waits until the recorder has the
    /// [gauges](crate::guide::monitoring#metrics-and-traces) of the settings, for 1 s at most.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] names the invalid setting, and what is allowed.
    pub fn build(self) -> Result<Redlock, ConfigError> {
        let mut settings = self.settings;
        settings.drift = Drift::new(self.drift_factor, self.drift_floor)?;
        // Timeouts are capped, so that their sums and multiples can't overflow.
        settings.master_timeout = settings.master_timeout.map(|time| time.min(FOR_EVER));
        // Validate the retry policy. The resulting backoff is discarded, because each request makes
        // its own.
        settings.retry.backoff()?;
        check_timeout("master", settings.short_timeout())?;
        check_timeout("connect", self.connect_timeout)?;
        check_owner(settings.owner.as_deref())?;
        if let Some(unknown) = self.unknown_risk {
            return Err(ConfigError::UnknownRisk(unknown));
        }
        check_prefix_length(&settings.key_prefix)?;
        check_prefix(&settings)?;
        if let Some((expected, name)) = self.environment_prefix {
            check_same_prefix(&settings.key_prefix, &expected, name)?;
        }
        let mut sources = self.sources.into_iter().collect::<Result<Vec<_>, _>>()?;
        // The next check compares each master with all others.
        check_count(sources.len())?;
        disambiguate_sentinel_groups(&mut sources)?;
        check_distinct(&sources)?;
        settings.restart_quarantine = restart_quarantine(self.restart_quarantine, &sources)?;
        settings.quorum = match self.quorum {
            Some(needed) => Quorum::new(sources.len(), needed)?,
            None => Quorum::majority(sources.len())?,
        };
        if let Some(longest) = settings.max_ttl {
            Ttl::new(longest).map_err(ConfigError::MaxTtl)?;
        }
        if settings.max_pause == Some(Duration::ZERO) {
            return Err(ConfigError::MaxPause);
        }
        settings.terms(settings.ttl)?;
        if !self.tls.is_empty() && !sources.iter().any(MasterSource::uses_tls) {
            return Err(ConfigError::TlsUnused);
        }
        let clock = clock_for(&sources)?;
        // Give this `Redlock` its own `longest_overlap`, in which its connections record how long
        // an old primary may keep granting locks after a failover. The builder's value is in an
        // `Arc`, so it is shared with clones of the builder, which may have other masters.
        settings.longest_overlap = LongestOverlap::default();
        settings.masters = sources
            .iter()
            .filter_map(MasterSource::as_configured_master)
            .collect();
        // Sorted, so that the order of the URLs does not matter when clients compare their masters.
        settings.masters.sort();
        // What the connections need to decide whether their master may vote.
        let eligibility = Eligibility {
            longest_overlap: settings.longest_overlap.clone(),
            clock,
            quarantine: settings.quarantine(),
            voters: Arc::default(),
            is_quarantine_logged: Arc::default(),
            on_warning: self.observer.warning_callback(),
            drift: settings.drift,
            key_prefix: settings.key_prefix.as_slice().into(),
            accepted_risks: settings.accepted_risks.clone(),
            has_several_masters: sources.len() > 1,
            only_looks: settings.only_looks,
        };
        let timeouts = ConnectionTimeouts {
            short: settings.short_timeout(),
            long: settings.long_timeout(DEFAULT_TTL),
            behind: settings.behind_after(),
            connect: self.connect_timeout.min(FOR_EVER),
        };
        // The name that the connections show in `CLIENT LIST`. It includes the settings that all
        // clients must agree on.
        let name = ConnectionName::of_this_process(&settings);
        let network = Network::new(name, timeouts, self.credentials, self.tls);
        let mut network = network.map_err(|error| ConfigError::File {
            path: error.path,
            reason: error.reason,
        })?;
        let mut openers = Vec::with_capacity(sources.len());
        for (master, source) in sources.into_iter().enumerate() {
            let address = source.address().clone();
            openers.push((address, source.opener(master, &mut network, &eligibility)));
        }
        Ok(Redlock::from_parts(openers, settings, self.observer, clock))
    }
}

/// Refuses a timeout below `SHORTEST_ALLOWED_TIMEOUT`. `of` names the timeout in the error:
/// `"master"` or `"connect"`.
fn check_timeout(of: &'static str, timeout: Duration) -> Result<(), ConfigError> {
    if timeout < SHORTEST_ALLOWED_TIMEOUT {
        return Err(ConfigError::TimeoutTooShort {
            of,
            timeout,
            least: SHORTEST_ALLOWED_TIMEOUT,
        });
    }
    Ok(())
}

/// Refuses a key prefix that leaves no room for a resource's name.
pub(in crate::api) fn check_prefix_length(prefix: &[u8]) -> Result<(), ConfigError> {
    let (length, longest) = (prefix.len(), LONGEST_KEY - 1);
    if length > longest {
        return Err(ConfigError::PrefixTooLong { length, longest });
    }
    Ok(())
}

/// Refuses a key prefix with stray characters. They are not removed, because other clients may have
/// them too. A prefix that is not text can't come from an env file.
pub(super) fn check_prefix(settings: &Settings) -> Result<(), ConfigError> {
    if settings.accepted_risks.contains(&Risk::OddPrefix) {
        return Ok(());
    }
    let prefix = &settings.key_prefix;
    match str::from_utf8(prefix).ok().and_then(stray::find_in_prefix) {
        Some(stray) => Err(ConfigError::OddPrefix {
            prefix: as_text(prefix),
            stray,
        }),
        None => Ok(()),
    }
}

/// Refuses a key prefix that differs from the one which the variable `name` gives to the command.
fn check_same_prefix(prefix: &[u8], expected: &str, name: &'static str) -> Result<(), ConfigError> {
    if prefix == expected.as_bytes() {
        return Ok(());
    }
    let prefix = as_text(prefix);
    let reason = format!(
        "it gives the key prefix {expected:?}, but the program sets {prefix:?}, and clients with \
         different prefixes can hold the same lock; give both the same prefix, or remove one"
    );
    Err(ConfigError::Variable { name, reason })
}

/// Refuses an owner label that is empty, or longer than `MAX_LABEL_LEN` bytes.
pub(in crate::api) fn check_owner(label: Option<&str>) -> Result<(), ConfigError> {
    match label {
        Some(label) if label.is_empty() || label.len() > MAX_LABEL_LEN => Err(ConfigError::Owner {
            label: as_text(label.as_bytes()),
        }),
        _ => Ok(()),
    }
}
