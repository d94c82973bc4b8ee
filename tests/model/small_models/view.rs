//! What the holder in a model knows of the servers.

use std::time::Duration;

use crate::core::record::MastersView;
use crate::core::{Drift, Quarantine, Quorum, Takeover};

use super::drift;

/// N masters that can all be reached, with a majority quorum and no drift.
pub(crate) struct Servers<const N: usize> {
    pub takeovers: [Option<Takeover>; N],
}

impl<const N: usize> Default for Servers<N> {
    fn default() -> Self {
        Self {
            takeovers: [None; N],
        }
    }
}

impl<const N: usize> Servers<N> {
    pub(crate) fn majority() -> Quorum {
        Quorum::majority(N).unwrap()
    }
}

impl<const N: usize> MastersView for Servers<N> {
    fn quorum(&self) -> Quorum {
        Self::majority()
    }

    fn drift(&self) -> Drift {
        drift(0)
    }

    fn quarantine(&self) -> Quarantine {
        Quarantine::of(Duration::ZERO)
    }

    fn takeover(&self, master: usize) -> Option<Takeover> {
        self.takeovers[master]
    }

    fn is_reachable(&self, _: usize) -> bool {
        true
    }

    fn refuses_writes(&self, _: usize) -> bool {
        false
    }

    fn can_vote(&self, _: usize) -> bool {
        true
    }
}
