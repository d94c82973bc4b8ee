//! The risks in a set-up that `run` and `status` warn of, and which of them the user has accepted.

use std::collections::BTreeSet;
use std::fmt::Display;

use redquorum::events::Topic;

use crate::output::Output;
use crate::stray;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Risk {
    /// A master's scripts may not be atomic, or its `SET NX` ignores other types.
    Atomicity,
    /// A period looks like a month or a year, but does not follow the calendar.
    Calendar,
    /// A master can evict keys.
    Eviction,
    /// A master may be unable to restart once a lock has expired.
    Expiry,
    /// An old primary may go on granting locks after a failover.
    Failover,
    /// A master's restart or failover can go unnoticed.
    Identity,
    /// A master's certificate is not verified.
    Insecure,
    /// Other clients may use other keys, because of their key prefixes or a cluster's hash tags.
    KeyPrefix,
    /// A slow holder can share its lock after a restart.
    MaxPause,
    /// Any holder can share its lock after a restart.
    NoQuarantine,
    /// The key prefix has characters that are probably there by mistake.
    OddPrefix,
    /// A master forbids what some features need.
    Permissions,
    /// The masters may forget a run in a restart or a crash.
    Persistence,
    /// Too few sentinels are known to work.
    Sentinels,
}

impl Risk {
    const ALL: [Self; 14] = [
        Self::Atomicity,
        Self::Calendar,
        Self::Eviction,
        Self::Expiry,
        Self::Failover,
        Self::Identity,
        Self::Insecure,
        Self::KeyPrefix,
        Self::MaxPause,
        Self::NoQuarantine,
        Self::OddPrefix,
        Self::Permissions,
        Self::Persistence,
        Self::Sentinels,
    ];

    /// The risk that a warning on this topic is about. `None` if the warning can't be accepted.
    pub fn of(topic: Topic) -> Option<Self> {
        Some(match topic {
            Topic::Atomicity => Self::Atomicity,
            Topic::Eviction | Topic::Policy => Self::Eviction,
            Topic::Expiry => Self::Expiry,
            Topic::Failover => Self::Failover,
            Topic::Identity => Self::Identity,
            Topic::Insecure => Self::Insecure,
            Topic::KeyPrefix => Self::KeyPrefix,
            Topic::MaxPause => Self::MaxPause,
            Topic::Permissions | Topic::Waking => Self::Permissions,
            Topic::Sentinels => Self::Sentinels,
            Topic::Renewal => return None,
        })
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Atomicity => "atomicity",
            Self::Calendar => "calendar",
            Self::Eviction => "eviction",
            Self::Expiry => "expiry",
            Self::Failover => "failover",
            Self::Identity => "identity",
            Self::Insecure => "insecure",
            Self::KeyPrefix => "key-prefix",
            Self::MaxPause => "max-pause",
            Self::NoQuarantine => "no-quarantine",
            Self::OddPrefix => "odd-prefix",
            Self::Permissions => "permissions",
            Self::Persistence => "persistence",
            Self::Sentinels => "sentinels",
        }
    }

    /// The error does not quote `name`, which may be a misplaced secret.
    fn parse(name: &str) -> Result<Self, String> {
        let risk = Self::ALL.into_iter().find(|risk| risk.name() == name);
        risk.ok_or_else(|| {
            let known = Self::ALL.map(Self::name).join(", ");
            format!("unknown risk; expected any of {known}")
        })
    }
}

/// The risks that `run` does not warn of, and that don't fail `status --strict`.
#[derive(Clone, Default)]
pub struct AcceptedRisks(BTreeSet<Risk>);

impl AcceptedRisks {
    /// Parses names that are separated by commas or spaces.
    pub fn parse(list: &str) -> Result<Self, String> {
        let names = list.split(',').flat_map(str::split_whitespace);
        let risks = names.map(Risk::parse).collect::<Result<_, _>>();
        risks
            .map(Self)
            .map_err(|error| stray::explain_error(list, error))
    }

    /// The risks of all lists together, or `None` if they name none.
    pub fn union(lists: &[Self]) -> Option<Self> {
        let risks: BTreeSet<_> = lists.iter().flat_map(|list| &list.0).copied().collect();
        (!risks.is_empty()).then_some(Self(risks))
    }

    pub fn contains(&self, risk: Risk) -> bool {
        self.0.contains(&risk)
    }

    /// Prints the warning and how to accept its risk, unless that is accepted already.
    pub fn warn(&self, risk: Risk, text: impl Display, output: Output) {
        if self.contains(risk) {
            return;
        }
        // The suggested flag replaces the variable and the file, so it must list their risks too.
        let risks = self.0.iter().copied().chain([risk]);
        let names = Vec::from_iter(risks.map(Risk::name)).join(",");
        output.notice(format!(
            "warning: {text} (to accept this risk: --accept-risk {names})"
        ));
    }
}
