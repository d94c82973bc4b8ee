//! Makes a builder from the environment.

use super::finish::check_prefix;
use super::{Builder, ConfigError};
use crate::api::environment::{Overrides, Variable};
use crate::runtime::flush;
use crate::runtime::log::{self, log};

const NO_MASTERS: &str = "no masters are named; set it to their URLs, or set REDQUORUM_CLUSTER, \
    REDQUORUM_SENTINELS or REDQUORUM_CONFIG";

impl Builder {
    /// Returns a builder with the settings that the `redquorum` command would take from the
    /// environment. So one env file configures a service and the command alike.
    ///
    /// ```no_run
    /// # async fn doc() -> Result<(), redquorum::ConnectError> {
    /// // REDQUORUM_MASTERS=redis://10.0.0.1,redis://10.0.0.2,redis://10.0.0.3
    /// // REDQUORUM_KEY_PREFIX=lock:
    /// let redlock = redquorum::Builder::from_env()?.connect().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The manual lists [the variables](crate::guide::settings). `REDQUORUM_CONFIG` names a TOML
    /// file, which can have every setting. A variable overrides the file, and an empty one counts
    /// as unset.
    ///
    /// One of `REDQUORUM_MASTERS`, `REDQUORUM_CLUSTER` and `REDQUORUM_SENTINELS` names the masters.
    /// It replaces only the file's masters of the same kind.
    ///
    /// **`REDQUORUM_CONFIG` needs the Cargo feature `config`**, which has the parser for TOML.
    /// Without the feature, this call fails if that variable is set.
    ///
    /// White space around URLs, durations and risks is ignored. Other stray characters, such as the
    /// quotes and comments that an env file can pass on, give an error. In an owner's label they
    /// give only a warning.
    ///
    /// As in the command, a `max_ttl` under 10 s also sets the TTL, unless `REDQUORUM_TTL` or the
    /// file sets one. The default [`owner`](Self::owner) is the program's name, and not the host's as
    /// in the command. Options that you set afterwards override the environment, except that further
    /// masters and accepted risks are added. If the environment has a key prefix, [`build`](Self::build)
    /// refuses any other, because the command would then use other keys than this program.
    ///
    /// # Errors
    ///
    /// [`ConfigError::Variable`] names the variable if a value or the config file can't be used, a
    /// file is missing, or neither source names a master. A key prefix with [stray
    /// characters](crate::Risk::OddPrefix) is refused here, so accept that risk in
    /// `REDQUORUM_ACCEPT_RISK` or in the file. [`build`](Self::build) checks the rest.
    ///
    /// [`ConfigError::UnknownVariable`] names any other variable that begins with `REDQUORUM_`. The
    /// exceptions are those that `redquorum run` gives to its program, and those that Kubernetes or
    /// Docker sets for a Service or a link whose name begins with `redquorum`.
    pub fn from_env() -> Result<Self, ConfigError> {
        let overrides = Overrides::from_env();
        let config = overrides.config()?;
        let mut builder = config.builder();
        let source = overrides.origin(Variable::KeyPrefix);
        builder.environment_prefix = config.key_prefix.map(|prefix| (prefix, source));
        if builder.sources.is_empty() {
            return Err(ConfigError::Variable {
                name: Variable::Masters.name(),
                reason: NO_MASTERS.to_owned(),
            });
        }
        check_prefix(&builder.settings)
            .map_err(|error| overrides.blame(Variable::KeyPrefix, error))?;
        if let Some(warning) = overrides.odd_owner_warning() {
            log!(WARN, "{}", warning);
            // The program may fork next, and the log's thread must not hold a mutex of the
            // subscriber then.
            flush::block_until(log::flush());
        }
        Ok(builder)
    }
}
