//! The standing risks that `run` warns of, and which of them the user has accepted.

use std::collections::BTreeSet;
use std::fmt::Display;

use crate::output::Output;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Risk {
    /// A master's scripts may not be atomic, or its `SET NX` ignores other types.
    Atomicity,
    /// A period looks like a month or a year, but does not follow the calendar.
    Calendar,
    /// A master can evict keys.
    Eviction,
    /// A master's restart or failover can go unnoticed.
    Identity,
    /// The masters may forget a run in a restart or a crash.
    Persistence,
}

impl Risk {
    const ALL: [Self; 5] = [
        Self::Atomicity,
        Self::Calendar,
        Self::Eviction,
        Self::Identity,
        Self::Persistence,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Atomicity => "atomicity",
            Self::Calendar => "calendar",
            Self::Eviction => "eviction",
            Self::Identity => "identity",
            Self::Persistence => "persistence",
        }
    }

    /// The error does not quote the name, which may be a misplaced secret.
    fn parse(name: &str) -> Result<Self, String> {
        let risk = Self::ALL.into_iter().find(|risk| risk.name() == name);
        risk.ok_or_else(|| {
            let known = Self::ALL.map(Self::name).join(", ");
            format!("unknown risk; expected any of {known}")
        })
    }
}

/// The risks that get no warning.
#[derive(Clone, Default)]
pub struct AcceptedRisks(BTreeSet<Risk>);

impl AcceptedRisks {
    /// Parses names that are separated by commas or spaces.
    pub fn parse(list: &str) -> Result<Self, String> {
        let names = list.split(',').flat_map(str::split_whitespace);
        names.map(Risk::parse).collect::<Result<_, _>>().map(Self)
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
        // The flag overrides the variable and the file, so it must repeat what they accept.
        let risks = self.0.iter().copied().chain([risk]);
        let names = Vec::from_iter(risks.map(Risk::name)).join(",");
        output.notice(format!(
            "warning: {text} (to accept this risk: --accept-risk {names})"
        ));
    }
}
