//! The builder's option that lifts a refusal.

use super::Builder;
use crate::settings::risk::Risk;

impl Builder {
    /// Accepts a risk, so that the library neither refuses to take locks because of it, nor logs a
    /// warning of it. [`Redlock::masters`](crate::Redlock::masters) still reports it. Call this
    /// method once for each risk. By default no risk is accepted.
    ///
    /// Where the library sees that a lock would not be safe, and can't make it safe, it refuses:
    ///
    /// | risk | what is refused | error |
    /// |---|---|---|
    /// | [`OddPrefix`](Risk::OddPrefix) | the configuration | [`ConfigError::OddPrefix`](crate::ConfigError::OddPrefix) |
    /// | [`Calendar`](Risk::Calendar) | the request | [`InvalidRequest::Calendar`](crate::InvalidRequest::Calendar) |
    /// | [`Permissions`](Risk::Permissions) | in `connect`, a master whose ACL forbids the keys of [`max_pause`](Self::max_pause); one master's vote on fair requests, if it keeps no queue | [`Fault::Unsafe`](crate::Fault::Unsafe) |
    /// | [`Eviction`](Risk::Eviction) | one master's vote on jobs that run once and on minimum holds, or on all new locks if it has evicted a key that no ledger protects | [`Fault::Unsafe`](crate::Fault::Unsafe) |
    /// | [`Atomicity`](Risk::Atomicity), [`Expiry`](Risk::Expiry), [`Identity`](Risk::Identity), [`KeyPrefix`](Risk::KeyPrefix) | one master's vote on new locks | [`Fault::Unsafe`](crate::Fault::Unsafe) |
    ///
    /// Each error names its cause, the remedy and the risk. If the masters that are not refused are
    /// too few for a quorum, [`connect`](Self::connect) and requests fail at once. A refusal never
    /// ends a lock that is already held.
    ///
    /// ```
    /// use redquorum::{Redlock, Risk};
    ///
    /// let redlock = Redlock::builder()
    ///     .key_prefix("lock:")
    ///     .masters(["redis://10.0.0.1"])
    ///     .accept_risk(Risk::Calendar) // a job's period really is 30 days, and not a month
    ///     .build()?;
    /// # Ok::<_, redquorum::ConfigError>(())
    /// ```
    pub fn accept_risk(mut self, risk: Risk) -> Self {
        self.settings.accepted_risks.insert(risk);
        self
    }

    /// Accepts the risk of this name. If there is none, `build` fails.
    pub(in crate::api) fn accept_named_risk(mut self, name: &str) -> Self {
        match name.parse() {
            Ok(risk) => self.accept_risk(risk),
            Err(unknown) => {
                self.unknown_risk = Some(unknown);
                self
            }
        }
    }
}
