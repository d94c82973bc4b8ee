//! What a lock's record knows of one master.

use std::time::Duration;

use super::{Grant, LockRecord, MastersView, Takeover, Via};
use crate::core::{Drift, Lease, Moment};

/// What became of the request for the lock (the *take*) on one master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TakeStatus {
    /// There is no reply, so the key may be set at any later time (S5).
    Unanswered,
    /// The connection broke before the reply, so the key may be set at any later time too.
    Broken,
    /// The master set the key.
    Granted {
        /// When the reply arrived.
        arrived: Moment,
        /// By how much the key outlives its lease (S22).
        margin: Duration,
    },
    /// The command did not reach the master, because of an outage.
    Missed,
    /// The master did not set the key: it is taken there, or the master has no vote.
    Declined,
}

/// The state of one lock on one master.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct MasterRow {
    grant: LastGrant,
    /// The request failed on this master because the connection was down or broke.
    pub(super) missed_request: bool,
    pub(super) is_request_unanswered: bool,
    /// For each set of connections, indexed by [`Via`]: whether a repair's `SET` was sent over it.
    repaired_via: [bool; 2],
    /// A repair is scheduled: the master lacks a grant, and has reconnected or reported a change of
    /// the key since the last repair.
    pub(super) wants_repair: bool,
    /// A repair has already run, and the master still lacks a grant. Further repairs back off.
    pub(super) was_repair_tried: bool,
    has_granted_request: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum LastGrant {
    #[default]
    None,
    /// The master granted the request. The raw reply is stored, because a restart or failover that
    /// we learn of later can change which server the grant is attributed to.
    FromRequest { arrived: Moment, margin: Duration },
    /// An extension has renewed the request's grant, or has found its key deleted.
    FromExtension(Grant),
}

impl MasterRow {
    pub(super) fn record_take(&mut self, take: TakeStatus) {
        self.missed_request = matches!(take, TakeStatus::Broken | TakeStatus::Missed);
        self.is_request_unanswered = matches!(take, TakeStatus::Unanswered | TakeStatus::Broken);
        if let TakeStatus::Granted { arrived, margin } = take {
            self.has_granted_request = true;
            if self.grant == LastGrant::None {
                self.grant = LastGrant::FromRequest { arrived, margin };
            }
        }
    }

    pub(super) fn record_repair(&mut self, via: Via) {
        self.repaired_via[via as usize] = true;
    }

    /// Whether a grant is stored for this master, even one that has run out.
    pub(super) fn has_grant(&self) -> bool {
        match self.grant {
            LastGrant::None => false,
            LastGrant::FromRequest { .. } => true,
            LastGrant::FromExtension(grant) => grant != Grant::default(),
        }
    }

    /// A master can grant an extension without having been sent a `SET`, if it got the key as a
    /// replica.
    pub(super) fn may_have_key(&self) -> bool {
        self.has_granted_request
            || self.has_grant()
            || self.may_be_set_via(Via::Own)
            || self.may_be_set_via(Via::Background)
    }

    /// Whether a `SET` sent over these connections may have written the key, or may yet. The
    /// release must then use the same connections, so that it can't overtake the `SET`. A repair
    /// counts even after its reply: in a failover, the two sets of connections may lead to
    /// different servers.
    pub(super) fn may_be_set_via(&self, via: Via) -> bool {
        self.repaired_via[via as usize] || via == Via::Own && self.is_request_unanswered
    }

    fn grant(&self, first_lease: Lease, takeover: Option<Takeover>, drift: Drift) -> Grant {
        match self.grant {
            LastGrant::None => Grant::default(),
            LastGrant::FromRequest { arrived, margin } => {
                let mut grant = Grant::acquired(first_lease, arrived, takeover.unwrap_or_default());
                grant.record_margin(first_lease, margin, drift);
                grant
            }
            LastGrant::FromExtension(grant) => grant,
        }
    }
}

impl LockRecord {
    /// Returns the master's last grant that counted as a vote, and when its current server took
    /// over. Comparing the two shows whether that server made the grant.
    pub(crate) fn grant(
        &self,
        view: &impl MastersView,
        master: usize,
    ) -> (Grant, Option<Takeover>) {
        let takeover = view.takeover(master);
        let grant = self.rows[master].grant(self.first_lease, takeover, view.drift());
        (grant, takeover)
    }

    /// Replaces a master's grant. A reply to the original request that arrives later won't
    /// overwrite it.
    pub(crate) fn set_grant(&mut self, master: usize, grant: Grant) {
        self.rows[master].grant = LastGrant::FromExtension(grant);
    }
}
