//! Reads the masters from the flags and variables: independent servers, a cluster or a Sentinel
//! group.

use super::{Overrides, Variable, parse};
use crate::api::builder::ConfigError;
use crate::api::config::{Cluster, Config, Sentinel};

impl Overrides {
    /// Replaces the config file's masters of the kind that is given. Several kinds are refused,
    /// because one is probably left over, and would give this client another quorum than its peers.
    pub(super) fn override_masters(&self, config: &mut Config) -> Result<(), ConfigError> {
        let kinds = [Variable::Masters, Variable::Cluster, Variable::Sentinels];
        let mut given = kinds.into_iter().filter(|kind| self.is_set(*kind));
        if let (Some(first), Some(second)) = (given.next(), given.next()) {
            let first = self.source(first).unwrap_or(first.name());
            let reason = format!(
                "{first} names masters too; set only one of them, or use the config file to combine \
                 several kinds"
            );
            return Err(self.blame(second, reason));
        }
        self.check_pair(Variable::Cluster, Variable::ClusterMasters)?;
        self.check_pair(Variable::Sentinels, Variable::SentinelMaster)?;
        if self.is_set(Variable::Masters) {
            config.masters = self.urls(Variable::Masters)?;
        }
        if let Some(masters) = self.parsed(Variable::ClusterMasters, parse::count_of_masters)? {
            let nodes = self.urls(Variable::Cluster)?;
            config.cluster = Some(Cluster { nodes, masters });
        }
        if let Some(master) = self.parsed(Variable::SentinelMaster, parse::url)? {
            let sentinels = self.urls(Variable::Sentinels)?;
            config.sentinel = vec![Sentinel { master, sentinels }];
        }
        Ok(())
    }

    /// Whether the flag or variable has more than white space.
    pub fn is_set(&self, variable: Variable) -> bool {
        let mut values = self.values(variable).iter();
        values.any(|value| !value.to_string_lossy().trim().is_empty())
    }

    /// Refuses one of two settings without the other. A cluster's number of masters has no default,
    /// because a client with another number would use other keys.
    fn check_pair(&self, one: Variable, other: Variable) -> Result<(), ConfigError> {
        let (given, missing) = match (self.is_set(one), self.is_set(other)) {
            (true, false) => (one, other),
            (false, true) => (other, one),
            _ => return Ok(()),
        };
        let value = match missing {
            Variable::ClusterMasters => "the same number in all clients, usually 3",
            Variable::SentinelMaster => "a URL with the group's name, such as redis://mymaster",
            _ => "the URLs of its servers",
        };
        let (name, flag) = (missing.name(), missing.flag());
        let reason = format!("it is not enough alone; set {name} or {flag} to {value}");
        Err(self.blame(given, reason))
    }

    fn urls(&self, variable: Variable) -> Result<Vec<String>, ConfigError> {
        parse::urls(&self.texts(variable)?).map_err(|reason| self.blame(variable, reason))
    }
}
