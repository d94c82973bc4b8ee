//! Removes a value that no claim owns, unless the writer cancels the removal.

use std::sync::Arc;

use super::claim::Claim;
use super::release::Release;
use crate::coordinator::{Coordinator, Masters};
use crate::core::Ttl;
use crate::core::record::PendingRelease;
use crate::format::token::Token;
use crate::master::{Action, Command};

/// When dropped, removes a value from all masters in the background.
pub(crate) struct Cleanup {
    coordinator: Arc<Coordinator>,
    masters: Arc<Masters>,
    key: Arc<[u8]>,
    ttl: Ttl,
    /// `None` once the value is to stay.
    value: Option<Token>,
}

impl Cleanup {
    /// The release is sent after the claim's commands, on the same connections. `ttl` is the
    /// longest that the value can live.
    pub(crate) fn new(claim: &Claim, key: &Arc<[u8]>, value: Token, ttl: Ttl) -> Self {
        Self {
            coordinator: claim.coordinator.clone(),
            masters: claim.live_masters(),
            key: key.clone(),
            ttl,
            value: Some(value),
        }
    }

    pub(crate) fn cancel(mut self) {
        self.value = None;
    }
}

impl Drop for Cleanup {
    fn drop(&mut self) {
        let Some(value) = self.value.take().filter(|_| !self.masters.is_forked()) else {
            return;
        };
        let command = Command::new(Action::Release, self.key.clone(), value);
        let masters = &self.masters;
        let ttl = self.ttl;
        let pending = PendingRelease::of_value(masters.every(), ttl);
        drop(Release::send(
            &self.coordinator,
            masters,
            masters,
            command,
            pending,
        ));
    }
}
