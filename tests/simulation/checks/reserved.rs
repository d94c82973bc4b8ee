//! S17: if a guard or an unfinished section is dropped, nobody follows it within its reserved time.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use redquorum::LeaseHandle;

use super::leases::Lease;
use crate::engine::clock::now;
use crate::engine::server::text;
use crate::engine::world::World;
use crate::workload::lock_spec::{Kind, LockSpec};

#[derive(Default)]
pub(crate) struct ReservedTimes {
    /// Until when each holder has reserved its lock, by its token.
    ends: BTreeMap<String, Duration>,
    /// The locks of the guards and sections that were dropped within their reserved time.
    kept: Vec<KeptLock>,
}

struct KeptLock {
    key: String,
    token: String,
    is_shared: bool,
    until: Duration,
    /// An operator has tried to free it.
    is_unlocked: bool,
}

impl ReservedTimes {
    pub(crate) fn made(&mut self, token: &str, length: Duration) {
        let end = self.ends.entry(token.to_owned()).or_default();
        *end = (*end).max(now() + length);
    }

    /// Whether this token is that of a read lock which may stay on the masters for now.
    pub(crate) fn keeps_share(&self, token: &str) -> bool {
        let mut kept = self.kept.iter();
        kept.any(|kept| kept.is_shared && kept.token == token)
    }

    /// Until when the locks of dropped guards and sections may stay.
    pub(crate) fn last_end(&self) -> Duration {
        let last = self.kept.iter().map(|kept| kept.until).max();
        last.unwrap_or_default()
    }

    /// An operator frees this lock.
    pub(crate) fn unlock(&mut self, key: &str) {
        for kept in self.kept.iter_mut().filter(|kept| kept.key == key) {
            kept.is_unlocked = true;
        }
    }
}

pub(crate) fn granted(world: &World, lease: &Lease) {
    let is_in_the_way = |kept: &KeptLock| {
        let is_kept = now() < kept.until && !kept.is_unlocked;
        kept.key == lease.key && is_kept && !(kept.is_shared && lease.is_shared)
    };
    if world.reservations.borrow().kept.iter().any(is_in_the_way) {
        let key = &lease.key;
        world.breaks(format!("S17: {key} was given away in its reserved time"));
    }
}

/// A section that runs, or work under a guard. Drop this value before the holder's `Relied`.
pub(crate) struct UnfinishedWork {
    world: Rc<World>,
    lease: LeaseHandle,
    is_shared: bool,
}

impl UnfinishedWork {
    pub(crate) fn begin(world: &Rc<World>, spec: &LockSpec, lease: LeaseHandle) -> Self {
        Self {
            world: world.clone(),
            lease,
            is_shared: spec.kind == Kind::Shared,
        }
    }

    pub(crate) fn finish(self) {
        let mut reservations = self.world.reservations.borrow_mut();
        reservations.ends.remove(self.lease.token());
    }
}

impl Drop for UnfinishedWork {
    fn drop(&mut self) {
        let token = self.lease.token();
        let mut reservations = self.world.reservations.borrow_mut();
        // The clock of a process that is being killed can't be read.
        if let Some(end) = reservations.ends.remove(token).filter(|end| now() < *end)
            && tokio::runtime::Handle::try_current().is_ok()
            && self.lease.is_valid()
        {
            self.world.saw("a holder was dropped in its reserved time");
            let is_unlocked = self.world.leases.borrow().is_unlocked(token);
            reservations.kept.push(KeptLock {
                key: text(self.lease.resource()),
                token: token.to_owned(),
                is_shared: self.is_shared,
                until: end,
                is_unlocked,
            });
        }
    }
}
