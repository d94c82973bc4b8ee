//! Frees locks by force, as an operator would: those that nobody works under.

use std::time::Duration;

use redquorum::{HolderInfo, HolderState, LockInfo};

use super::Worker;
use crate::checks::progress::results::{self, Released};
use crate::engine::clock::{ms, now};
use crate::workload::job::is_marker;
use crate::workload::lock_spec::{LockSpec, permit_key};

impl Worker {
    pub(super) async fn unlock(&mut self, spec: LockSpec) {
        let target = self.target().unwrap_or(spec.resource);
        let resource = match target.split_once("}:permit:") {
            Some((semaphore, _)) => &semaphore[1..],
            None => &target,
        };
        self.world.waiters.borrow_mut().changed(resource);
        // `find` reads 1 024 permits, which takes the simulation too long.
        let found = self.redlock.list(resource);
        let found = self.in_time("list", ms(10_000) + self.rounds(1), found);
        match found.await {
            Ok(locks) => {
                for lock in locks
                    .into_iter()
                    .filter(|lock| lock.resource == resource.as_bytes())
                {
                    self.remove_idle_holders(resource, lock).await;
                }
            }
            Err(error) => self.tell(format_args!("did not list {resource}: {error}")),
        }
    }

    /// A key that is likely to have such a holder.
    fn target(&mut self) -> Option<String> {
        let world = &self.world;
        let mut leases = world.leases.borrow_mut();
        if let Some(abandoned) = leases.take_abandoned() {
            return Some(abandoned);
        }
        let tickets = world.tickets.borrow();
        let jobs = world.jobs.borrow();
        let paused = leases
            .valid_leases()
            .filter(|lease| self.can_unlock_paused(lease.client));
        let paused = paused.map(|lease| &lease.key);
        let mut keys: Vec<_> = paused
            .chain(leases.minimum_holds())
            .chain(tickets.reserved())
            .collect();
        if keys.is_empty() {
            keys.extend(jobs.markers().filter(|marker| !marker.starts_with("{t")));
        }
        (!keys.is_empty()).then(|| (*self.dice.pick(&keys)).clone())
    }

    /// After a restart of a master, an unlocked holder that goes on can end the lock of its
    /// successor (S24).
    fn can_unlock_paused(&self, client: usize) -> bool {
        self.world.network().is_paused(client) && !self.world.setting.masters_can_restart()
    }

    /// The event for a holder that may be removed.
    fn idle(&self, resource: &str, holder: &HolderInfo) -> Option<&'static str> {
        let leases = self.world.leases.borrow();
        let is_paused = leases
            .valid_leases()
            .any(|lease| lease.token == holder.token && self.can_unlock_paused(lease.client));
        match holder.state {
            HolderState::MinHold if is_marker(resource.as_bytes()) => Some("a marker was unlocked"),
            HolderState::MinHold => Some("a minimum hold was unlocked"),
            HolderState::Detached => Some("a ticket was unlocked"),
            _ if leases.is_dead(&holder.token) => Some("a dead holder was unlocked"),
            _ if is_paused => Some("a paused holder was unlocked"),
            _ => None,
        }
    }

    async fn remove_idle_holders(&self, resource: &str, mut lock: LockInfo) {
        let world = &self.world;
        let mut removals = Vec::new();
        lock.holders.retain(|holder| {
            let Some(event) = self.idle(resource, holder) else {
                return false;
            };
            let key = match holder.permit {
                Some(number) => permit_key(resource, number),
                None => resource.to_owned(),
            };
            let token = holder.token.clone();
            let at = now();
            self.tell(format_args!("unlocks {key} ({token})"));
            world.leases.borrow_mut().unlock(&key, &token);
            world.tickets.borrow_mut().unlock(&key);
            world.reservations.borrow_mut().unlock(&key);
            if is_marker(key.as_bytes()) {
                world.jobs.borrow_mut().unlock(&key);
            }
            removals.push((Released { key, token, at }, event));
            true
        });
        let began = now();
        let view = world.view(self.client, world.setting.ttls[0]);
        let has_two_rounds = is_marker(resource.as_bytes());
        let limit = ms(if has_two_rounds { 4000 } else { 2000 }) + self.rounds(1);
        match self
            .in_time("unlock", limit, self.redlock.unlock(&lock))
            .await
        {
            Ok(_) => {
                for (removal, event) in removals {
                    world.saw(event);
                    results::confirmed(view, "unlock", &removal);
                }
            }
            // The second round trip is for a script that was flushed.
            Err(error) => {
                // A marker takes two rounds, and the first may wait long for masters that it can do
                // without.
                let ended = if has_two_rounds { now() } else { began };
                let failure = format!("P4: unlock: {error}");
                results::unanswered_after(view, began, 2, Duration::ZERO, ended, failure);
            }
        }
    }
}
