//! Combines flags, environment variables and the config file, in that order of precedence.

use std::env::VarError;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use clap::Args;
use redquorum::{Config, Risk};
use serde_json::json;

use crate::config_file;
use crate::exit::Exit;
use crate::output::Output;
use crate::quote::quote;
use crate::risk::AcceptedRisks;
use crate::stray::{self, REMEDY};

/// The library's default TTL.
pub const DEFAULT_TTL: Duration = Duration::from_secs(10);

const KEY_PREFIX: &str = "REDQUORUM_KEY_PREFIX";

// Paths are `OsString`s because clap refuses an empty `PathBuf`, and an empty variable must count
// as unset.
#[derive(Args)]
#[command(next_help_heading = "Connection")]
pub struct Settings {
    /// Comma-separated URLs of the masters. Replaces `masters` in the config file.
    #[arg(
        long,
        short,
        global = true,
        value_name = "URLS",
        env = "REDQUORUM_MASTERS",
        hide_env_values = true
    )]
    masters: Vec<String>,
    /// TOML file with the masters and other settings.
    #[arg(
        long,
        short,
        global = true,
        value_name = "FILE",
        env = "REDQUORUM_CONFIG"
    )]
    config: Option<OsString>,
    /// File that contains the password of the masters or cluster nodes.
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "REDQUORUM_PASSWORD_FILE"
    )]
    password_file: Option<OsString>,
    /// File that contains the password of the sentinels.
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "REDQUORUM_SENTINEL_PASSWORD_FILE"
    )]
    sentinel_password_file: Option<OsString>,
    /// PEM file with the CA certificates to trust for rediss:// URLs.
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "REDQUORUM_TLS_CA_FILE"
    )]
    tls_ca_file: Option<OsString>,
    /// PEM file with the client certificate.
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "REDQUORUM_TLS_CERT_FILE"
    )]
    tls_cert_file: Option<OsString>,
    /// PEM file with the client certificate's private key. Default: the certificate's file.
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "REDQUORUM_TLS_KEY_FILE"
    )]
    tls_key_file: Option<OsString>,
    /// Label that others see as the lock's holder. Default: the host name.
    #[arg(long, global = true, value_name = "LABEL", env = "REDQUORUM_OWNER")]
    owner: Option<String>,
    /// Prefix of the locks' keys on the masters, such as lock:. All clients of a lock need the same
    /// one.
    ///
    /// [env: REDQUORUM_KEY_PREFIX]
    // Not clap's `env`: an empty flag means no prefix, and an empty variable counts as unset.
    #[arg(long, global = true, value_name = "PREFIX")]
    key_prefix: Option<String>,
    /// The longest TTL of any client. A master that restarts grants no lock for this long, so all
    /// clients need the same value. Default: the TTL. A value under 10s also sets the TTL, unless you do.
    #[arg(long, global = true, value_name = "DURATION", env = "REDQUORUM_MAX_TTL", value_parser = optional_duration)]
    max_ttl: Option<OptionalDuration>,
    /// Let a master vote at most this long after a restart or failover. A holder that takes longer
    /// to reach it may then share its lock.
    #[arg(long, global = true, value_name = "DURATION", env = "REDQUORUM_MAX_PAUSE", value_parser = optional_limit)]
    max_pause: Option<OptionalDuration>,
    /// Let masters vote right after they start. For tests only: a restart can then give a lock two
    /// holders.
    #[arg(long, global = true)]
    no_quarantine: bool,
    /// Comma-separated risks that `run` should neither refuse nor warn of, and `status --strict` should
    /// not fail on. Both print the name of each risk that they find. `status` still shows the warning.
    /// `redquorum help status` explains the risks.
    #[arg(long, global = true, value_name = "RISKS", value_parser = AcceptedRisks::parse)]
    #[arg(env = "REDQUORUM_ACCEPT_RISK", help_heading = "Output")]
    accept_risk: Vec<AcceptedRisks>,
    #[arg(skip)]
    accepted_in_file: OnceLock<AcceptedRisks>,
    #[arg(skip)]
    prefix_in_effect: OnceLock<String>,
}

impl Settings {
    pub fn config(&self, output: Output) -> Result<Config, Exit> {
        let mut config = match path(&self.config) {
            Some(file) => config_file::read(&file)?,
            None => Config::default(),
        };
        // Under cron the working directory is arbitrary, so paths in the file are relative to the
        // file.
        let file = path(&self.config).unwrap_or_default();
        let directory = file.parent().unwrap_or(&file);
        for (flag, setting) in [
            (&self.password_file, &mut config.password_file),
            (
                &self.sentinel_password_file,
                &mut config.sentinel_password_file,
            ),
            (&self.tls_ca_file, &mut config.tls_ca_file),
            (&self.tls_cert_file, &mut config.tls_cert_file),
            (&self.tls_key_file, &mut config.tls_key_file),
        ] {
            *setting = path(flag).or(setting.take().map(|path| directory.join(path)));
        }
        let accepted = AcceptedRisks::parse(&config.accept_risk.join(","))
            .map_err(|cause| Exit::Usage(format!("{}: `accept-risk`: {cause}", file.display())))?;
        self.accepted_in_file.get_or_init(|| accepted);
        let accepted = self.accepted_risks();
        config.accept_risk = accepted.names();
        let owner = self.owner.clone().filter(|owner| !owner.is_empty());
        config.owner = owner.or(config.owner).or_else(host_name);
        config.key_prefix = self.key_prefix()?.or(config.key_prefix);
        self.prefix_in_effect
            .get_or_init(|| config.key_prefix.clone().unwrap_or_default());
        // The library would refuse it too, but can't say where it was set.
        if let Some(cause) = self.odd_prefix_warning()
            && !accepted.contains(Risk::OddPrefix)
        {
            return Err(Exit::Usage(accepted.with_advice(Risk::OddPrefix, cause)));
        }
        config.max_ttl = self.max_ttl.flatten().or(config.max_ttl);
        // The library refuses a TTL above `max_ttl`, even its own default.
        config.ttl = config
            .ttl
            .or(config.max_ttl.filter(|ttl| *ttl < DEFAULT_TTL));
        config.max_pause = self.max_pause.flatten().or(config.max_pause);
        if self.no_quarantine {
            config.restart_quarantine = Some(false);
        }
        if self.masters.iter().any(|list| stray::has_comment(list)) {
            return Err(Exit::Usage(format!(
                "the list of masters has a comment; {REMEDY}"
            )));
        }
        let has_groups = !config.sentinel.is_empty() || config.cluster.is_some();
        if self.masters.iter().any(|list| !list.trim().is_empty()) {
            config.masters.clone_from(&self.masters);
            if has_groups {
                let redlock = config.builder().build()?;
                let all = redlock.addresses().collect::<Vec<_>>().join(", ");
                output.notice(format!(
                    "--masters and REDQUORUM_MASTERS don't replace the config file's sentinel or cluster; using all of: {all}"
                ));
            }
        }
        if config.masters.is_empty() && !has_groups {
            let none = "no masters are named: use --masters, REDQUORUM_MASTERS or --config";
            return Err(Exit::Usage(none.to_owned()));
        }
        Ok(config)
    }

    /// The risks that the flag or the variable accepts, or else those that the config file accepts.
    pub fn accepted_risks(&self) -> AcceptedRisks {
        AcceptedRisks::union(&self.accept_risk)
            .or_else(|| self.accepted_in_file.get().cloned())
            .unwrap_or_default()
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
        let source = match std::env::var(KEY_PREFIX) {
            _ if self.key_prefix.is_some() => "--key-prefix",
            Ok(variable) if variable == prefix => KEY_PREFIX,
            _ => "the config file",
        };
        Some(format!(
            "the key prefix {prefix:?} has {stray}, so a client without that can hold the same lock: \
             correct it in {source}, unless all clients have exactly this prefix"
        ))
    }

    /// Any label is valid, so only the variable is checked, which may come from an env file.
    pub fn warn_of_odd_owner(&self, output: Output) {
        if let Ok(owner) = std::env::var("REDQUORUM_OWNER")
            && self.owner.as_ref() == Some(&owner)
            && let Some(stray) = stray::find(&owner)
        {
            output.notice(format!(
                "warning: the label {owner:?} in REDQUORUM_OWNER has {stray}; {REMEDY}"
            ));
        }
    }

    /// The key of a lock, without the hash tag that precedes the key on a cluster.
    pub fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix_in_effect())
    }

    fn key_prefix(&self) -> Result<Option<String>, Exit> {
        match std::env::var(KEY_PREFIX) {
            _ if self.key_prefix.is_some() => Ok(self.key_prefix.clone()),
            Ok(prefix) => Ok(Some(prefix).filter(|prefix| !prefix.is_empty())),
            Err(VarError::NotPresent) => Ok(None),
            Err(VarError::NotUnicode(_)) => Err(Exit::Usage(format!("{KEY_PREFIX} is not UTF-8"))),
        }
    }

    /// A `redquorum unlock` command for the user to paste. The user's shell may have another
    /// directory and other variables than this process. So paths are absolute, and `--config`,
    /// `--masters` and `--key-prefix` are given even if they are empty.
    pub fn unlock_command(&self, name: &[u8]) -> String {
        let absolute = |file| {
            let file = path(file)?;
            let file = std::path::absolute(&file).unwrap_or(file);
            Some(quote(file.as_os_str().as_bytes()))
        };
        let prefix = self.prefix_in_effect.get();
        let accepted = AcceptedRisks::union(&self.accept_risk);
        let flags = [
            (
                "config",
                absolute(&self.config).or_else(|| Some(quote(b""))),
            ),
            ("masters", Some(self.masters_argument())),
            ("key-prefix", prefix.map(|prefix| quote(prefix.as_bytes()))),
            ("accept-risk", accepted.map(|risks| risks.names().join(","))),
            ("password-file", absolute(&self.password_file)),
            (
                "sentinel-password-file",
                absolute(&self.sentinel_password_file),
            ),
            ("tls-ca-file", absolute(&self.tls_ca_file)),
            ("tls-cert-file", absolute(&self.tls_cert_file)),
            ("tls-key-file", absolute(&self.tls_key_file)),
        ];
        let mut words = vec!["redquorum unlock".to_owned(), quote(name)];
        words.extend(
            flags
                .into_iter()
                .filter_map(|(flag, value)| Some(format!("--{flag}={}", value?))),
        );
        words.extend(self.no_quarantine.then(|| "--no-quarantine".to_owned()));
        words.join(" ")
    }

    /// The value of `--masters` in a printed command. URLs that may contain a secret are replaced
    /// with a shell variable, and the shell refuses the command if that is unset.
    fn masters_argument(&self) -> String {
        let urls = self.masters.join(" ");
        if !may_have_secret(&urls) {
            return quote(urls.as_bytes());
        }
        let variable = match std::env::var("REDQUORUM_MASTERS") {
            Ok(value) if value == urls => "REDQUORUM_MASTERS",
            _ => "MASTER_URLS",
        };
        format!("\"${{{variable}:?set it to the URLs of the masters}}\"")
    }
}

/// Whether any of these valid URLs has a password, parameters or a fragment.
fn may_have_secret(urls: &str) -> bool {
    let mut logins = urls.split('/').filter_map(|part| part.rsplit_once('@'));
    urls.contains(['?', '#']) || logins.any(|(login, _)| login.contains(':'))
}

/// Parses a flag's duration as the config file does.
pub fn duration(text: &str) -> Result<Duration, String> {
    parse_as_setting("ttl", text, |config| config.ttl)
}

/// Parses a duration, or "forever" as `Duration::MAX`.
pub fn limit(text: &str) -> Result<Duration, String> {
    parse_as_setting("wait", text, |config| config.wait)
}

/// Parses a [`limit`], or a plain number of seconds as flock(1) does.
pub fn wait_limit(text: &str) -> Result<Duration, String> {
    let seconds = text.parse().ok();
    let seconds = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    seconds.map_or_else(|| limit(text), Ok)
}

/// `None` stands for an empty variable. The alias hides the type from clap, which gives
/// `Option<Option<_>>` a meaning of its own.
type OptionalDuration = Option<Duration>;

fn optional_duration(text: &str) -> Result<OptionalDuration, String> {
    (!text.trim().is_empty())
        .then(|| duration(text))
        .transpose()
}

fn optional_limit(text: &str) -> Result<OptionalDuration, String> {
    (!text.trim().is_empty()).then(|| limit(text)).transpose()
}

/// Parses a [`limit`], but rejects zero. Zero would end every job at once, although users of
/// timeout(1) expect it to mean no limit.
pub fn time_limit(text: &str) -> Result<Duration, String> {
    match limit(text)? {
        Duration::ZERO => Err("it must be above zero; use `forever` for no limit".to_owned()),
        limit => Ok(limit),
    }
}

fn parse_as_setting<T>(key: &str, text: &str, get: fn(Config) -> Option<T>) -> Result<T, String> {
    let config = serde_json::from_value(json!({ key: text }))
        .map_err(|error| stray::explain_error(text, error.to_string()))?;
    get(config).ok_or_else(|| "it is empty".to_owned())
}

fn path(given: &Option<OsString>) -> Option<PathBuf> {
    given
        .as_ref()
        .filter(|path| !path.is_empty())
        .map(PathBuf::from)
}

fn host_name() -> Option<String> {
    let name = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .replace(':', "-");
    let is_usable = !name.is_empty() && name.len() <= 64;
    is_usable.then_some(name)
}
