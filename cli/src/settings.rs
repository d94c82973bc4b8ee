//! The flags that configure the client. `redquorum::environment` combines them with the variables and
//! the config file.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::sync::OnceLock;
use std::time::Duration;

use clap::Args;
pub use redquorum::environment::parse::duration;
use redquorum::environment::parse::{limit, risks};
use redquorum::environment::{Overrides, Variable};
use redquorum::{Config, Risk, stray};

use crate::exit::Exit;
use crate::output::Output;
use crate::quote::{quote, quote_name};
use crate::risk::AcceptedRisks;

/// The library's default TTL.
pub const DEFAULT_TTL: Duration = Duration::from_secs(10);

// The library reads the variables, so clap's `env` is not used. Paths are `OsString`s because clap
// refuses an empty `PathBuf`, and an empty flag must hide its variable.
#[derive(Args)]
#[command(next_help_heading = "Connection")]
pub struct Settings {
    /// Comma-separated URLs of the masters. Replaces `masters` in the config file.
    /// [env: REDQUORUM_MASTERS]
    #[arg(long, short, global = true, value_name = "URLS")]
    masters: Vec<OsString>,
    /// Comma-separated URLs of some nodes of a Redis Cluster, in place of --masters.
    /// [env: REDQUORUM_CLUSTER]
    #[arg(long, global = true, value_name = "URLS")]
    cluster: Vec<OsString>,
    /// How many masters the cluster counts as, usually 3. All clients need the same number.
    /// [env: REDQUORUM_CLUSTER_MASTERS]
    #[arg(long, global = true, value_name = "N")]
    cluster_masters: Option<OsString>,
    /// Comma-separated URLs of the sentinels of one group, in place of --masters.
    /// [env: REDQUORUM_SENTINELS]
    #[arg(long, global = true, value_name = "URLS")]
    sentinels: Vec<OsString>,
    /// URL of that group's primary, with the group's name as its host, as in redis://mymaster.
    /// [env: REDQUORUM_SENTINEL_MASTER]
    #[arg(long, global = true, value_name = "URL")]
    sentinel_master: Option<OsString>,
    /// TOML file with the masters and other settings. [env: REDQUORUM_CONFIG]
    #[arg(long, short, global = true, value_name = "FILE")]
    config: Option<OsString>,
    /// File that contains the password of the masters or cluster nodes.
    /// [env: REDQUORUM_PASSWORD_FILE]
    #[arg(long, global = true, value_name = "FILE")]
    password_file: Option<OsString>,
    /// File that contains the password of the sentinels. [env: REDQUORUM_SENTINEL_PASSWORD_FILE]
    #[arg(long, global = true, value_name = "FILE")]
    sentinel_password_file: Option<OsString>,
    /// PEM file with the CA certificates to trust for rediss:// URLs. [env: REDQUORUM_TLS_CA_FILE]
    #[arg(long, global = true, value_name = "FILE")]
    tls_ca_file: Option<OsString>,
    /// PEM file with the client certificate. [env: REDQUORUM_TLS_CERT_FILE]
    #[arg(long, global = true, value_name = "FILE")]
    tls_cert_file: Option<OsString>,
    /// PEM file with the client certificate's private key. Default: the certificate's file.
    /// [env: REDQUORUM_TLS_KEY_FILE]
    #[arg(long, global = true, value_name = "FILE")]
    tls_key_file: Option<OsString>,
    /// Label that others see as the lock's holder. Default: the host name. [env: REDQUORUM_OWNER]
    #[arg(long, global = true, value_name = "LABEL")]
    owner: Option<OsString>,
    /// Prefix of the locks' keys on the masters, such as lock:. All clients of a lock need the same
    /// one. [env: REDQUORUM_KEY_PREFIX]
    #[arg(long, global = true, value_name = "PREFIX")]
    key_prefix: Option<OsString>,
    /// The longest TTL of any client. A master that restarts grants no lock for this long, so all
    /// clients need the same value. Default: the TTL. A value under 10s also sets the TTL, unless you do.
    /// [env: REDQUORUM_MAX_TTL]
    #[arg(long, global = true, value_name = "DURATION", value_parser = checked_by(duration))]
    max_ttl: Option<OsString>,
    /// Let a master vote at most this long after a restart or failover. A holder that takes longer
    /// to reach it may then share its lock. [env: REDQUORUM_MAX_PAUSE]
    #[arg(long, global = true, value_name = "DURATION", value_parser = checked_by(limit))]
    #[arg(help_heading = "Safety")]
    max_pause: Option<OsString>,
    /// Let masters vote right after they start. For tests only: a restart can then give a lock two
    /// holders.
    #[arg(long, global = true, help_heading = "Safety")]
    no_quarantine: bool,
    /// Comma-separated risks that `run` should neither refuse nor warn of, and `status --strict` should
    /// not fail on. Both print the name of each risk that they find. `status` still shows the warning.
    /// `redquorum help status` explains the risks. [env: REDQUORUM_ACCEPT_RISK]
    #[arg(long, global = true, value_name = "RISKS", value_parser = checked_by(risks))]
    #[arg(help_heading = "Safety")]
    accept_risk: Vec<OsString>,
    #[arg(skip)]
    accepted_in_effect: OnceLock<AcceptedRisks>,
    #[arg(skip)]
    prefix_in_effect: OnceLock<String>,
}

impl Settings {
    pub fn config(&self, output: Output) -> Result<Config, Exit> {
        let mut config = self.overrides().config()?;
        let accepted = AcceptedRisks::of(&config)?;
        let accepted = self.accepted_in_effect.get_or_init(|| accepted);
        self.prefix_in_effect
            .get_or_init(|| config.key_prefix.clone().unwrap_or_default());
        // The library would refuse it too, but can't name the flag that accepts the risk.
        if let Some(cause) = self.odd_prefix_warning()
            && !accepted.contains(Risk::OddPrefix)
        {
            return Err(Exit::Usage(accepted.with_advice(Risk::OddPrefix, cause)));
        }
        config.owner = config.owner.or_else(host_name);
        if self.no_quarantine {
            config.restart_quarantine = Some(false);
        }
        self.check_kinds_of_master(&config, output)?;
        Ok(config)
    }

    /// Fails without masters, and says so if a flag or variable adds to the file's masters.
    fn check_kinds_of_master(&self, config: &Config, output: Output) -> Result<(), Exit> {
        let kinds = [
            (Variable::Masters, !config.masters.is_empty()),
            (Variable::Cluster, config.cluster.is_some()),
            (Variable::Sentinels, !config.sentinel.is_empty()),
        ];
        let used = kinds.into_iter().filter(|(_, is_used)| *is_used);
        let used = Vec::from_iter(used.map(|(kind, _)| kind));
        if used.is_empty() {
            let none = "no masters are named: use --masters, --cluster, --sentinels, their variables or --config";
            return Err(Exit::Usage(none.to_owned()));
        }
        let overrides = self.overrides();
        if used.len() > 1
            && let Some(kind) = used.into_iter().find(|kind| overrides.is_set(*kind))
        {
            let (flag, name) = (kind.flag(), kind.name());
            let redlock = config.builder().build()?;
            let all = redlock.addresses().collect::<Vec<_>>().join(", ");
            output.notice(format!(
                "{flag} and {name} don't replace the config file's other kinds of master; using all of: {all}"
            ));
        }
        Ok(())
    }

    /// The variables, each replaced by its flag if that is given.
    fn overrides(&self) -> Overrides {
        let mut overrides = Overrides::from_env();
        overrides.set_flag(Variable::AcceptRisk, &self.accept_risk);
        overrides.set_flag(Variable::Masters, &self.masters);
        overrides.set_flag(Variable::Cluster, &self.cluster);
        overrides.set_flag(Variable::Sentinels, &self.sentinels);
        for (variable, flag) in [
            (Variable::ClusterMasters, &self.cluster_masters),
            (Variable::Config, &self.config),
            (Variable::KeyPrefix, &self.key_prefix),
            (Variable::MaxPause, &self.max_pause),
            (Variable::MaxTtl, &self.max_ttl),
            (Variable::Owner, &self.owner),
            (Variable::PasswordFile, &self.password_file),
            (Variable::SentinelMaster, &self.sentinel_master),
            (Variable::SentinelPasswordFile, &self.sentinel_password_file),
            (Variable::TlsCaFile, &self.tls_ca_file),
            (Variable::TlsCertFile, &self.tls_cert_file),
            (Variable::TlsKeyFile, &self.tls_key_file),
        ] {
            overrides.set_flag(variable, flag.as_slice());
        }
        overrides
    }

    /// The accepted risks that [`config`](Self::config) has determined.
    pub fn accepted_risks(&self) -> AcceptedRisks {
        self.accepted_in_effect.get().cloned().unwrap_or_default()
    }

    /// The key prefix that [`config`](Self::config) has determined, or `""` if there is none.
    pub fn prefix_in_effect(&self) -> &str {
        self.prefix_in_effect.get().map_or("", String::as_str)
    }

    /// The warning if the key prefix has stray characters. They are not removed, because all clients
    /// of a fleet may have them, and would no longer exclude this one.
    pub fn odd_prefix_warning(&self) -> Option<String> {
        let prefix = self.prefix_in_effect();
        let stray = stray::find_in_prefix(prefix)?;
        let source = self.overrides().source(Variable::KeyPrefix);
        let source = source.unwrap_or("the config file");
        Some(format!(
            "the key prefix {prefix:?} has {stray}, so a client without that can hold the same lock: \
             correct it in {source}, unless all clients have exactly this prefix"
        ))
    }

    pub fn warn_of_odd_owner(&self, output: Output) {
        if let Some(warning) = self.overrides().odd_owner_warning() {
            output.notice(format!("warning: {warning}"));
        }
    }

    /// A `redquorum unlock` command for the user to paste. The user's shell may have another
    /// directory and other variables than this process. So paths are absolute, and `--config`,
    /// `--masters` and `--key-prefix` are given even if they are empty.
    pub fn unlock_command(&self, name: &[u8]) -> String {
        let overrides = self.overrides();
        let absolute = |variable| {
            let file = overrides.path(variable)?;
            let file = std::path::absolute(file).unwrap_or_else(|_| file.into());
            Some(quote(file.as_os_str().as_bytes()))
        };
        let config = absolute(Variable::Config).unwrap_or_else(|| quote(b""));
        let prefix = self.prefix_in_effect.get();
        let prefix = prefix.map(|prefix| quote(prefix.as_bytes()));
        let risks = overrides.source(Variable::AcceptRisk);
        let risks = risks.map(|_| self.accepted_risks().names().join(","));
        let flags = [
            (Variable::Config, Some(config)),
            (
                Variable::Masters,
                Some(servers_argument(&overrides, Variable::Masters)),
            ),
            (Variable::KeyPrefix, prefix),
            (Variable::AcceptRisk, risks),
        ];
        let groups = [
            Variable::Cluster,
            Variable::ClusterMasters,
            Variable::Sentinels,
            Variable::SentinelMaster,
        ];
        let groups = groups.map(|variable| {
            let argument = || servers_argument(&overrides, variable);
            (variable, overrides.is_set(variable).then(argument))
        });
        let files = [
            Variable::PasswordFile,
            Variable::SentinelPasswordFile,
            Variable::TlsCaFile,
            Variable::TlsCertFile,
            Variable::TlsKeyFile,
        ];
        let files = files.map(|variable| (variable, absolute(variable)));
        let mut words = vec!["redquorum unlock".to_owned(), quote_name(name)];
        words.extend(
            flags
                .into_iter()
                .chain(groups)
                .chain(files)
                .filter_map(|(variable, value)| Some(format!("{}={}", variable.flag(), value?))),
        );
        words.extend(self.no_quarantine.then(|| "--no-quarantine".to_owned()));
        words.join(" ")
    }
}

/// The value of a flag such as `--masters` in a printed command. URLs that may contain a secret are
/// replaced with a shell variable, and the shell refuses the command if that is unset.
fn servers_argument(overrides: &Overrides, variable: Variable) -> String {
    let urls = overrides.values(variable).join(OsStr::new(" "));
    if !may_have_secret(&urls.to_string_lossy()) {
        return quote(urls.as_bytes());
    }
    let (placeholder, content) = match variable {
        Variable::Sentinels => ("SENTINEL_URLS", "URLs of the sentinels"),
        Variable::SentinelMaster => ("MASTER_URL", "URL of the primary"),
        Variable::Cluster => ("NODE_URLS", "URLs of the nodes"),
        _ => ("MASTER_URLS", "URLs of the masters"),
    };
    let is_from_variable = std::env::var_os(variable.name()) == Some(urls);
    let name = if is_from_variable {
        variable.name()
    } else {
        placeholder
    };
    format!("\"${{{name}:?set it to the {content}}}\"")
}

/// Whether any of these valid URLs has a password, parameters or a fragment.
fn may_have_secret(urls: &str) -> bool {
    let mut logins = urls.split('/').filter_map(|part| part.rsplit_once('@'));
    urls.contains(['?', '#']) || logins.any(|(login, _)| login.contains(':'))
}

/// Lets clap refuse what `parse` refuses, but keeps the text for the library. A blank flag is valid,
/// and hides its variable.
fn checked_by<T>(
    parse: fn(&str) -> Result<T, String>,
) -> impl Fn(&str) -> Result<OsString, String> + Clone {
    move |text| {
        if !text.trim().is_empty() {
            parse(text)?;
        }
        Ok(text.into())
    }
}

/// Parses a [`limit`], or a plain number of seconds as flock(1) does.
pub fn wait_limit(text: &str) -> Result<Duration, String> {
    let seconds = text.parse().ok();
    let seconds = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    seconds.map_or_else(|| limit(text), Ok)
}

/// Parses a [`limit`], but rejects zero. Zero would end every job at once, although users of
/// timeout(1) expect it to mean no limit.
pub fn time_limit(text: &str) -> Result<Duration, String> {
    match limit(text)? {
        Duration::ZERO => Err("it must be above zero; use `forever` for no limit".to_owned()),
        limit => Ok(limit),
    }
}

fn host_name() -> Option<String> {
    let name = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .replace(':', "-");
    let is_usable = !name.is_empty() && name.len() <= 64;
    is_usable.then_some(name)
}
