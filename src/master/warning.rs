//! How a master reports warnings about its server to the layers above.

use std::fmt;
use std::sync::Arc;

use crate::settings::risk::Risk;

/// Receives a master's address, and the topic and text of a warning about that master. The callback
/// may run on any thread, and must not block.
pub(crate) type WarningCallback = Arc<dyn Fn(&str, Topic, &str) + Send + Sync>;

/// A warning of the health report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// What the warning is about. `None` for a mistake that nobody would make on purpose.
    pub topic: Option<Topic>,
    /// The warning, with its remedy.
    pub text: String,
}

impl Warning {
    pub(crate) fn new(topic: Topic, text: String) -> Self {
        let topic = Some(topic);
        Self { topic, text }
    }

    pub(crate) fn mistake(text: String) -> Self {
        Self { topic: None, text }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// What a warning is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Topic {
    /// The server may grant a lock twice, or its `SET NX` ignores other types.
    Atomicity,
    /// The server can evict locks or markers, in spite of the ledger.
    Eviction,
    /// The server stores an expired key with a command that it can't load.
    Expiry,
    /// The old primary may go on granting locks after a failover.
    Failover,
    /// A restart or a failover can go unnoticed.
    Identity,
    /// The server's certificate is not verified.
    Insecure,
    /// Other clients may use other keys, because of their key prefixes or a cluster's hash tags.
    KeyPrefix,
    /// `max_pause` shortens the quarantine.
    MaxPause,
    /// The server's ACL has refused a command.
    Permissions,
    /// The client could not renew its login.
    Renewal,
    /// The master's set of sentinels is incomplete.
    Sentinels,
    /// The server can't wake waiters when a lock is released.
    Waking,
}

impl Topic {
    /// The risk that a warning on this topic is about. `None` if the warning can't be accepted.
    pub fn risk(self) -> Option<Risk> {
        Some(match self {
            Self::Atomicity => Risk::Atomicity,
            Self::Eviction => Risk::Eviction,
            Self::Expiry => Risk::Expiry,
            Self::Failover => Risk::Failover,
            Self::Identity => Risk::Identity,
            Self::Insecure => Risk::Insecure,
            Self::KeyPrefix => Risk::KeyPrefix,
            Self::MaxPause => Risk::MaxPause,
            Self::Permissions | Self::Waking => Risk::Permissions,
            Self::Sentinels => Risk::Sentinels,
            Self::Renewal => return None,
        })
    }
}

/// The lower-case name, as in the log's `topic` field.
impl fmt::Display for Topic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}
