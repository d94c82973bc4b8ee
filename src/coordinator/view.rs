//! Gives a `LockRecord` the settings and the state of each master, as one runtime's connections
//! know it.

use super::Masters;
use crate::core::record::MastersView;
use crate::core::{Drift, Quarantine, Quorum, Takeover};

impl MastersView for Masters {
    fn quorum(&self) -> Quorum {
        self.settings.quorum
    }

    fn drift(&self) -> Drift {
        self.settings.drift
    }

    fn quarantine(&self) -> Quarantine {
        self.settings.quarantine()
    }

    fn takeover(&self, master: usize) -> Option<Takeover> {
        self.all[master].takeover()
    }

    fn is_reachable(&self, master: usize) -> bool {
        self.all[master].outage().is_none()
    }

    fn refuses_writes(&self, master: usize) -> bool {
        self.all[master].write_refusal().is_some()
    }

    fn can_vote(&self, master: usize) -> bool {
        self.all[master].can_vote()
    }
}
