//! The keys that each kind of lock uses.

use std::time::UNIX_EPOCH;

use crate::support::kind::{Kind, PERIOD};

/// The kinds left out send the same commands as `Run` or `Once`, from another task or thread.
pub fn kinds() -> impl Iterator<Item = Kind> {
    Kind::all_but(&[
        Kind::RunSpawned,
        Kind::HoldSpawned,
        Kind::OnceSpawned,
        Kind::Blocking,
    ])
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Key {
    Lock,
    Queue,
    Calls,
    Counter,
    Marker,
}

impl Key {
    /// The key as `docs/specification.md` gives it.
    pub fn of(self, kind: Kind, name: &str) -> String {
        match self {
            Self::Lock => format!("lock:{}", kind.key(name)),
            Self::Queue if kind.is_permit() => format!("lock:{}:queue", kind.queue(name)),
            Self::Queue => format!("{{lock:{name}}}:queue"),
            Self::Calls => format!("{}:since", Self::Queue.of(kind, name)),
            Self::Counter => format!("{{lock:{name}}}:fence"),
            Self::Marker if kind == Kind::OnceEvery => {
                let period = PERIOD.as_millis();
                // A period is entered early by the default skew.
                let now = UNIX_EPOCH.elapsed().unwrap().as_millis() + 30_000;
                format!("lock:{{{name}}}:once:{period}:{}", now / period * period)
            }
            Self::Marker => format!("lock:{{{name}}}:once:run:run"),
        }
    }
}
