//! The state of three masters, and of what the clients know of them. Times are the ticks left,
//! unless they say otherwise.

use super::Faults;
use crate::small_models::count_down;
use crate::small_models::grant::StoredGrant;

pub(super) const MASTERS: usize = 3;
pub(super) const QUORUM: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub(super) struct State {
    /// Sorted, so that states that differ only in the order of the masters are one.
    pub masters: [Master; MASTERS],
    pub lease: u8,
    pub round: Option<Round>,
    /// The faults that may still happen.
    pub faults: Faults,
    pub unlocked: bool,
}

/// The holder's extension. Replies are counted until it is closed, also after the verdict.
#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub(super) struct Round {
    pub ttl: u8,
    pub elapsed: u8,
    pub won: bool,
    pub after_unlock: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Master {
    pub down: bool,
    /// Ticks since the server took over, counted up to the end of the quarantine.
    pub age: u8,
    pub key: u8,
    pub rival_key: u8,
    pub old_primary: Option<OldPrimary>,
    pub grant: StoredGrant,
    /// Whether a takeover came after the holder's grant.
    pub grant_is_older: bool,
    pub rival_grant: u8,
    pub stage: Stage,
    pub asked_in_quarantine: bool,
    /// A command whose reply nobody awaits, and its TTL.
    pub late: Option<(Stage, u8)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct OldPrimary {
    /// How many more ticks it survives.
    pub lingers: u8,
    /// Either client's key.
    pub key: u8,
}

/// How far the current round has come on one master.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Stage {
    /// Nothing is in flight, and there is no vote.
    #[default]
    Idle,
    Set,
    ExtendAfterSet {
        refused: bool,
    },
    Extend,
    Extended,
    Missing,
    Occupied,
    Voted {
        yes: bool,
    },
}

impl Stage {
    pub(super) fn is_command(self) -> bool {
        matches!(self, Self::Set | Self::ExtendAfterSet { .. } | Self::Extend)
    }

    pub(super) fn is_reply(self) -> bool {
        matches!(self, Self::Extended | Self::Missing | Self::Occupied)
    }
}

impl Master {
    /// Executes a command of the holder that gives the key this life, and returns the next stage.
    pub(super) fn execute(&mut self, command: Stage, life: u8, shared: bool) -> Stage {
        match command {
            Stage::Set => {
                let refused = self.rival_key > 0 || (self.key > 0 && !shared);
                if !refused {
                    self.key = self.key.max(life);
                }
                Stage::ExtendAfterSet { refused }
            }
            _ if self.key > 0 => {
                self.key = self.key.max(life);
                Stage::Extended
            }
            Stage::ExtendAfterSet { refused: true } => Stage::Occupied,
            _ => Stage::Missing,
        }
    }

    /// Another server takes over. Commands are lost, but a reply may still arrive.
    pub(super) fn take_over(&mut self, keeps_keys: bool) {
        if !keeps_keys {
            (self.key, self.rival_key) = (0, 0);
        }
        if self.stage.is_command() {
            self.settle(Stage::Idle);
        }
        (self.age, self.late) = (0, None);
        self.grant_is_older = self.grant.left > 0;
    }

    /// Ends this master's part in the round.
    pub(super) fn settle(&mut self, stage: Stage) {
        (self.stage, self.asked_in_quarantine) = (stage, false);
    }

    pub(super) fn is_slow(&self) -> bool {
        self.late.is_some()
            || self.stage.is_reply()
            || matches!(self.stage, Stage::ExtendAfterSet { .. })
    }
}

impl State {
    pub(super) fn count(&self, test: impl Fn(&Master) -> bool) -> usize {
        self.masters.iter().filter(|master| test(master)).count()
    }

    pub(super) fn tick(&mut self, quarantine: u8) {
        count_down(&mut self.lease);
        if let Some(round) = &mut self.round {
            round.elapsed = (round.elapsed + 1).min(round.ttl);
        }
        for master in &mut self.masters {
            master.age = (master.age + 1).min(quarantine);
            count_down(&mut master.key);
            count_down(&mut master.rival_key);
            master.grant.tick();
            count_down(&mut master.rival_grant);
            master.grant_is_older &= master.grant.left > 0;
            master.old_primary = master.old_primary.and_then(|old| {
                Some(OldPrimary {
                    lingers: old.lingers.checked_sub(1)?,
                    key: old.key.saturating_sub(1),
                })
            });
        }
    }
}
