//! The client, its connections and the masters.

use crate::core::record::{LockRecord, PendingRelease, ReleaseOutcome, Via};
use crate::core::{MasterSet, Vote};

#[derive(Clone, Debug, PartialEq, Hash)]
pub(super) struct State<const N: usize> {
    pub record: LockRecord,
    /// The release whose replies are awaited, and over which connections.
    pub release: Option<(PendingRelease, Via)>,
    /// The lease was valid until the owner's release.
    pub was_valid: bool,
    pub outcome: Option<ReleaseOutcome>,
    pub masters: [Master; N],
    pub has_ended: bool,
    /// How many more may happen.
    pub breaks: u8,
    pub repairs: u8,
}

#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub(super) struct Master {
    /// Whether each server has the key. The second is the old primary of a failover.
    pub keys: [bool; 2],
    /// By `Via`.
    pub connections: [Connection; 2],
    /// Its reply to the request.
    pub granted: Option<bool>,
    /// Its reply to the awaited release.
    pub vote: Option<Vote>,
    /// The awaited release may be sent once more, because its connection broke.
    pub may_resend: bool,
    /// It has been without the key at some time since the owner's release.
    pub was_free: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub(super) struct Connection {
    pub is_down: bool,
    pub sent: Vec<Command>,
    /// What the broken connection still carries.
    pub strays: Vec<Command>,
    /// A release is to be retried, until it is confirmed.
    pub retries: bool,
    /// The caller's connection is killed before that.
    pub kills: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub(super) enum Command {
    Take,
    Repair,
    /// A release whose reply is awaited.
    Release,
    /// One whose reply no longer is.
    LateRelease,
    Retry,
}

impl<const N: usize> State<N> {
    pub(super) fn select(&self, test: impl Fn(&Master) -> bool) -> MasterSet {
        let wanted = (0..N).filter(|index| test(&self.masters[*index]));
        wanted.fold(MasterSet::EMPTY, |set, index| {
            set.union(MasterSet::only(index))
        })
    }

    pub(super) fn connection(&mut self, master: usize, via: Via) -> &mut Connection {
        &mut self.masters[master].connections[via as usize]
    }

    /// The connections that the owner uses.
    pub(super) fn live(&self) -> Via {
        if self.has_ended {
            Via::Background
        } else {
            Via::Own
        }
    }

    /// Whether a release was sent, and none is awaited or to be retried.
    pub(super) fn is_at_rest(&self) -> bool {
        let retries = |master: &Master| master.connections.iter().any(|each| each.retries);
        !self.record.is_active() && self.release.is_none() && self.select(retries).is_empty()
    }
}

impl Connection {
    /// Returns whether the command was sent.
    pub(super) fn send(&mut self, command: Command) -> bool {
        if !self.is_down {
            self.sent.push(command);
        }
        !self.is_down
    }

    pub(super) fn cut(&mut self) {
        self.is_down = true;
        self.strays.append(&mut self.sent);
    }
}
