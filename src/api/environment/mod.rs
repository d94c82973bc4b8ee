//! Combines flags, environment variables and the config file, in that order of precedence.
//!
//! [`Builder::from_env`](crate::Builder::from_env) and the `redquorum` command both call this
//! module, so that one env file means the same to both. It is not part of the stable API.

pub mod job;
mod masters;
pub mod parse;
mod unknown;
mod variable;

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::path::Path;

pub use self::variable::Variable;
use crate::api::builder::{ConfigError, check_owner, check_prefix_length};
use crate::api::config::Config;
use crate::settings::risk::Risk;
use crate::settings::stray;
use crate::settings::timing::DEFAULT_TTL;

/// The values of the variables and flags, which override the config file.
pub struct Overrides(BTreeMap<Variable, Given>);

struct Given {
    /// The name of the variable or the flag.
    source: &'static str,
    /// One value, unless a flag that takes a list is repeated.
    values: Vec<OsString>,
}

impl Overrides {
    /// Reads the variables of this process. An empty variable counts as unset.
    pub fn from_env() -> Self {
        let read = |variable: Variable| {
            let source = variable.name();
            let value = env::var_os(source).filter(|value| !value.is_empty())?;
            let values = vec![value];
            Some((variable, Given { source, values }))
        };
        Self(Variable::ALL.into_iter().filter_map(read).collect())
    }

    /// Replaces a variable with the values of its flag, if there are any. An empty value only hides
    /// the variable, except that an empty key prefix also overrides the file's. A flag for one kind
    /// of master also hides the variables of the other kinds.
    pub fn set_flag(&mut self, variable: Variable, values: &[OsString]) {
        if values.is_empty() {
            return;
        }
        if let Some(kind) = variable.kind_of_master() {
            self.0.retain(|other, given| {
                let is_flag = given.source == other.flag();
                is_flag || other.kind_of_master().is_none_or(|other| other == kind)
            });
        }
        let (source, values) = (variable.flag(), values.to_vec());
        self.0.insert(variable, Given { source, values });
    }

    /// The values of the flag, or else the value of the variable.
    pub fn values(&self, variable: Variable) -> &[OsString] {
        self.0.get(&variable).map_or(&[], |given| &given.values)
    }

    /// The path in the flag or the variable, unless it is empty.
    pub fn path(&self, variable: Variable) -> Option<&Path> {
        let path = self.values(variable).first()?;
        (!path.is_empty()).then(|| Path::new(path))
    }

    /// The name of the flag or the variable, if one of them is given.
    pub fn source(&self, variable: Variable) -> Option<&'static str> {
        Some(self.0.get(&variable)?.source)
    }

    /// The settings of the config file, overridden by the flags and variables. Fails if the process
    /// has an unknown `REDQUORUM_*` variable.
    pub fn config(&self) -> Result<Config, ConfigError> {
        unknown::check()?;
        let mut config = self.config_file()?;
        self.override_files(&mut config)?;
        self.override_masters(&mut config)?;
        let risks = self.parsed(Variable::AcceptRisk, parse::risks)?;
        if let Some(risks) = risks.filter(|risks| !risks.is_empty()) {
            config.accept_risk = risks.iter().map(Risk::to_string).collect();
        }
        if let Some(owner) = self.text(Variable::Owner)? {
            check_owner(Some(&owner)).map_err(|error| self.blame(Variable::Owner, error))?;
            config.owner = Some(owner);
        }
        if self.source(Variable::KeyPrefix).is_some() {
            config.key_prefix = self.text(Variable::KeyPrefix)?;
        }
        let prefix = config.key_prefix.as_deref().unwrap_or_default();
        check_prefix_length(prefix.as_bytes())
            .map_err(|error| self.blame(Variable::KeyPrefix, error))?;
        let max_pause = self.parsed(Variable::MaxPause, parse::limit)?;
        config.max_pause = max_pause.or(config.max_pause);
        let max_ttl = self.parsed(Variable::MaxTtl, parse::duration)?;
        config.max_ttl = max_ttl.or(config.max_ttl);
        // The builder refuses a TTL above `max_ttl`, even its own default.
        let short_max_ttl = config.max_ttl.filter(|ttl| *ttl < DEFAULT_TTL);
        let ttl = self.parsed(Variable::Ttl, parse::duration)?;
        config.ttl = ttl.or(config.ttl).or(short_max_ttl);
        config.wait = self.parsed(Variable::Wait, parse::limit)?.or(config.wait);
        Ok(config)
    }

    /// Any label is valid, so only the variable is checked, which may come from an env file.
    pub fn odd_owner_warning(&self) -> Option<String> {
        let name = Variable::Owner.name();
        let owner = self.text(Variable::Owner).ok()??;
        let owner = (self.source(Variable::Owner) == Some(name)).then_some(owner)?;
        let (stray, remedy) = (stray::find(&owner)?, parse::REMEDY);
        Some(format!(
            "the label {owner:?} in {name} has {stray}; {remedy}"
        ))
    }

    /// The flag or the variable that has a setting, or else the one that names the config file.
    pub(super) fn origin(&self, variable: Variable) -> &'static str {
        let source = self.source(variable).or(self.source(Variable::Config));
        source.unwrap_or(variable.name())
    }

    /// The error for a setting that can't be used.
    pub(super) fn blame(&self, variable: Variable, reason: impl ToString) -> ConfigError {
        ConfigError::Variable {
            name: self.origin(variable),
            reason: reason.to_string(),
        }
    }

    fn config_file(&self) -> Result<Config, ConfigError> {
        let Some(file) = self.path(Variable::Config) else {
            return Ok(Config::default());
        };
        let blame = |reason| self.blame(Variable::Config, reason);
        let config = parse::config_file(file).map_err(blame)?;
        parse::risks(&config.accept_risk.join(","))
            .map_err(|cause| blame(format!("{}: `accept-risk`: {cause}", file.display())))?;
        Ok(config)
    }

    /// Sets the paths of the password and certificate files. Under cron the working directory is
    /// arbitrary, so paths in the config file are relative to that file.
    fn override_files(&self, config: &mut Config) -> Result<(), ConfigError> {
        let file = self.path(Variable::Config).unwrap_or(Path::new(""));
        let directory = file.parent().unwrap_or(file);
        for (variable, setting) in [
            (Variable::PasswordFile, &mut config.password_file),
            (
                Variable::SentinelPasswordFile,
                &mut config.sentinel_password_file,
            ),
            (Variable::TlsCaFile, &mut config.tls_ca_file),
            (Variable::TlsCertFile, &mut config.tls_cert_file),
            (Variable::TlsKeyFile, &mut config.tls_key_file),
        ] {
            let in_file = setting.as_ref().map(|path| directory.join(path));
            *setting = self.path(variable).map(Path::to_owned).or(in_file);
            let is_for_password = matches!(
                variable,
                Variable::PasswordFile | Variable::SentinelPasswordFile
            );
            if let Some(path) = setting {
                let key = variable.flag().trim_start_matches('-');
                let blame = |reason| match self.path(variable) {
                    Some(_) => self.blame(variable, reason),
                    None => self.blame(Variable::Config, format!("`{key}`: {reason}")),
                };
                parse::check_exists(path, is_for_password).map_err(blame)?;
            }
        }
        Ok(())
    }

    fn texts(&self, variable: Variable) -> Result<Vec<&str>, ConfigError> {
        let texts = self.values(variable).iter().map(|value| value.to_str());
        let texts = texts.collect::<Option<_>>();
        texts.ok_or_else(|| self.blame(variable, "it is not UTF-8; write it in UTF-8"))
    }

    /// The value as text, unless it is empty. Commas separate the values of a repeated flag.
    fn text(&self, variable: Variable) -> Result<Option<String>, ConfigError> {
        let text = self.texts(variable)?.join(",");
        Ok((!text.is_empty()).then_some(text))
    }

    /// Parses a setting in which white space has no meaning, so that a blank value counts as unset.
    fn parsed<T>(
        &self,
        variable: Variable,
        parse: fn(&str) -> Result<T, String>,
    ) -> Result<Option<T>, ConfigError> {
        let text = self.text(variable)?.filter(|text| !text.trim().is_empty());
        let parsed = text.as_deref().map(parse).transpose();
        parsed.map_err(|reason| self.blame(variable, reason))
    }
}
