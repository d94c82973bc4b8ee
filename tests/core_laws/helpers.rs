//! Three masters, the record of a lock on them, and short names for times in milliseconds.

use std::time::Duration;

use crate::core::record::{Extension, ExtensionReply, LockRecord, MastersView, TakeStatus};
use crate::core::{
    Age, Drift, ExtendReply, Lease, MasterSet, Quarantine, Quorum, Takeover, Terms, Ttl,
};

use crate::{Ask, at_millis};

/// Three masters without drift.
pub(crate) struct Servers {
    pub takeovers: [Option<Takeover>; 3],
    pub reachable: MasterSet,
    pub refusing: MasterSet,
    pub voting: MasterSet,
    pub quarantine: Quarantine,
}

impl Servers {
    pub(crate) fn healthy() -> Self {
        Self {
            takeovers: [None; 3],
            reachable: MasterSet::first(3),
            refusing: MasterSet::EMPTY,
            voting: MasterSet::first(3),
            quarantine: Quarantine::of(ms(1_000)),
        }
    }

    /// These masters took over at 100 ms, with this overlap, and are in quarantine.
    pub(crate) fn replaced(masters: &[usize], overlap: u64) -> Self {
        let mut servers = Self::healthy();
        for master in masters {
            let at = at_millis(100);
            servers.takeovers[*master] = Some(Takeover::new(Age::since(at), ms(overlap), at));
        }
        servers.voting = servers.voting.without(set(masters));
        servers
    }
}

impl MastersView for Servers {
    fn quorum(&self) -> Quorum {
        Quorum::majority(3).unwrap()
    }

    fn drift(&self) -> Drift {
        Drift::new(0.0, Duration::ZERO).unwrap()
    }

    fn quarantine(&self) -> Quarantine {
        self.quarantine
    }

    fn takeover(&self, master: usize) -> Option<Takeover> {
        self.takeovers[master]
    }

    fn is_reachable(&self, master: usize) -> bool {
        self.reachable.contains(master)
    }

    fn refuses_writes(&self, master: usize) -> bool {
        self.refusing.contains(master)
    }

    fn can_vote(&self, master: usize) -> bool {
        self.voting.contains(master)
    }
}

pub(crate) fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub(crate) fn ttl(millis: u64) -> Ttl {
    Ttl::new(ms(millis)).unwrap()
}

pub(crate) fn terms(millis: u64) -> Terms {
    Ask::millis(millis, 0, 0).terms()
}

pub(crate) fn set(masters: &[usize]) -> MasterSet {
    let sets = masters.iter().copied().map(MasterSet::only);
    sets.fold(MasterSet::EMPTY, MasterSet::union)
}

pub(crate) fn until(millis: u64) -> Lease {
    Lease::until(at_millis(millis))
}

pub(crate) fn granted(margin: u64) -> TakeStatus {
    TakeStatus::Granted {
        arrived: at_millis(1),
        margin: ms(margin),
    }
}

/// A lock that was requested at 0 ms and won until 1 000 ms.
pub(crate) fn held(takes: [TakeStatus; 3]) -> LockRecord {
    let mut record = LockRecord::new(3, at_millis(0), ttl(1_000), ttl(1_000), false);
    for (master, take) in takes.into_iter().enumerate() {
        record.record_take(master, take);
    }
    record.record_win(until(1_000));
    record
}

pub(crate) fn extend(record: &mut LockRecord, servers: &Servers, now: u64) -> Extension {
    let extension = record.extend(servers, at_millis(now), terms(1_000), until(1_000));
    extension.unwrap()
}

pub(crate) fn reply(reply: ExtendReply, arrived: u64) -> ExtensionReply {
    ExtensionReply {
        reply,
        arrived: at_millis(arrived),
        margin: Duration::ZERO,
    }
}
