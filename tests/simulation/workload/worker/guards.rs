//! Acquires, extends and releases guards.

use std::collections::BTreeSet;
use std::time::Duration;

use redquorum::{ExtendError, Guard, ReleaseError, Wait};
use tokio::time::{sleep, timeout};

use super::reservations::{Limits, Reservations};
use super::{Worker, outcome};
use crate::checks::leases::{self, Relied};
use crate::checks::progress::backoff::{self, Policy};
use crate::checks::progress::outage;
use crate::checks::progress::results::{self, Released};
use crate::checks::reserved::UnfinishedWork;
use crate::engine::clock::{ms, now};
use crate::engine::faults::Event;
use crate::engine::network::Set;
use crate::engine::server::text;
use crate::workload::lock_spec::{Kind, LockSpec};
use crate::workload::setting::Planted;

impl Worker {
    pub(super) async fn lock(&mut self, spec: LockSpec) {
        let wait = self.wait();
        if let Some((relied, guard)) = self.take(&spec, Wait::For(wait)).await {
            let work = UnfinishedWork::begin(&self.world, &spec, guard.lease());
            let rest = self
                .dice
                .millis(0, 2 * spec.ttl.as_millis().min(1000) as u64);
            if self.dice.chance(50) {
                // Gives it up when it is lost.
                if timeout(rest, guard.lost()).await.is_ok() {
                    self.world.saw("a loss was told");
                }
            } else {
                let reservations = Reservations::any(spec.ttl, &mut self.dice);
                let lease = guard.lease();
                let _ = timeout(rest, self.reserve(reservations, &lease, Limits::default())).await;
            }
            if self.dice.chance(50) {
                drop(work);
                self.drop_guard(relied, guard);
            } else {
                work.finish();
                self.release_over(Set::Caller, relied, guard).await;
            }
        }
    }

    /// Holds a guard whose request has no TTL, often for longer than one. P1 applies to it (S12).
    pub(super) async fn hold_default_guard(&mut self, spec: LockSpec) {
        let spec = LockSpec {
            auto_extend: true,
            has_default_ttl: true,
            ..LockSpec::of(spec.resource, spec.kind, self.world.setting.ttls[0])
        };
        let wait = self.wait();
        if let Some((relied, guard)) = self.take(&spec, Wait::For(wait)).await {
            let length = self.section_length().min(self.time_left());
            if timeout(length, guard.lost()).await.is_err() && length > spec.ttl {
                self.world.saw("a guard outlived the builder's TTL");
            }
            self.give_back(relied, guard).await;
        }
    }

    pub(super) async fn try_once(&mut self, spec: LockSpec) {
        if let Some((relied, guard)) = self.take(&spec, Wait::No).await {
            sleep(self.dice.millis(0, 50)).await;
            self.give_back(relied, guard).await;
            if !spec.min_hold.is_zero() {
                self.unlock(spec).await;
            }
        }
    }

    pub(super) async fn extend(&mut self, spec: LockSpec) {
        let wait = self.wait();
        let Some((relied, guard)) = self.take(&spec, Wait::For(wait)).await else {
            return;
        };
        for _ in 0..self.dice.below(5) {
            sleep(self.dice.millis(0, spec.ttl.as_millis().min(1000) as u64)).await;
            if !self.extend_once(&guard).await {
                break;
            }
        }
        self.give_back(relied, guard).await;
    }

    /// Returns false if the lease was found lost.
    pub(super) async fn extend_once(&mut self, guard: &Guard) -> bool {
        let ttl = *self.dice.pick(&self.world.setting.ttls);
        let limit = self.rounds(1);
        let extended = self.in_time("extend", limit, guard.extend(ttl)).await;
        self.tell(format_args!(
            "extended {}: {}",
            guard.token(),
            outcome(&extended)
        ));
        self.look();
        match extended {
            Ok(_) => self.world.saw("an extension was renewed"),
            Err(ExtendError::Lost { report, .. }) => {
                self.world.saw("an extension found the lease lost");
                self.see(&report);
                return false;
            }
            Err(ExtendError::Unknown { report, .. }) => {
                self.world.saw("an extension was undecided");
                self.see(&report);
            }
            Err(other) => self.breaks(format_args!("extend: {other}")),
        }
        true
    }

    /// Two locks at once, or one that is named twice.
    pub(super) async fn lock_all(&mut self, spec: LockSpec) {
        let wait = self.wait();
        let all = self.world.setting.resources;
        let other = format!("r{}", self.dice.index(all));
        let limit = wait + self.rounds(6);
        let request = match self.world.setting.planted {
            Planted::OneOfTwo => self.redlock.lock_all([&other]),
            _ => self.redlock.lock_all([&spec.resource, &other]),
        };
        let request = request.ttl(spec.ttl).wait(wait);
        for resource in [&spec.resource, &other] {
            self.world.waiters.borrow_mut().changed(resource);
        }
        let taken = self.in_time("lock_all", limit, request.into_future()).await;
        let guards = match taken {
            Ok(guards) => guards,
            Err(error) => {
                self.tell(format_args!(
                    "has not {} and {other}: {error}",
                    spec.resource
                ));
                return self.see_refusal(&error);
            }
        };
        self.tell(format_args!(
            "has {} and {other}: {guards:?}",
            spec.resource
        ));
        let names = BTreeSet::from([spec.resource.as_bytes(), other.as_bytes()]);
        let held = guards.iter().filter(|guard| guard.is_valid());
        if held.map(|guard| guard.resource()).collect::<BTreeSet<_>>() != names {
            self.breaks(format_args!("not all locks are held: {guards:?}"));
        }
        self.world.saw("several locks were taken");
        let alone = LockSpec::of(spec.resource, Kind::Alone, spec.ttl);
        let rely = |guard: &Guard| Relied::on(&self.world, self.client, &alone, guard.lease());
        let relied: Vec<Relied> = guards.iter().map(rely).collect();
        sleep(self.dice.millis(0, 300)).await;
        drop(relied);
    }

    pub(super) async fn take(&mut self, spec: &LockSpec, wait: Wait) -> Option<(Relied, Guard)> {
        let limit = self.rounds(4);
        let limit = match wait {
            Wait::No | Wait::For(Duration::ZERO) => limit + self.first_connections(),
            Wait::For(wait) => wait + limit,
            _ => limit,
        };
        let mut request = self.request(spec, wait);
        // A quarter of the requests that wait have one, of up to 1 s. Runs with a planted fault do
        // without.
        let max_outage = match wait {
            _ if self.world.setting.planted != Planted::Nothing => None,
            Wait::For(wait) if wait.as_millis() % 4 == 1 => {
                Some(ms(wait.as_millis() as u64 % 5 * 250))
            }
            _ => None,
        };
        if let Some(longest) = max_outage {
            request = request.max_outage(longest);
        }
        // Another quarter wait only through outages. P3 applies to them like to any waiter.
        let is_planted = self.world.setting.planted != Planted::Nothing;
        if !is_planted && matches!(wait, Wait::For(wait) if wait.as_millis() % 4 == 3) {
            request = request.fail_if_busy();
        }
        // Half of the exclusive requests of each sort are fair.
        let is_exclusive = matches!(spec.kind, Kind::Alone | Kind::Fenced);
        if !is_planted
            && is_exclusive
            && matches!(wait, Wait::For(wait) if wait.as_millis() / 20 % 2 == 1)
        {
            self.world.saw("a fair request was made");
            request = request.fair();
        }
        let paced = match (wait, self.world.setting.planted) {
            (Wait::For(wait), Planted::Nothing) => Policy::for_wait(wait).zip(Some(now() + wait)),
            _ => None,
        };
        if let Some((policy, _)) = paced {
            request = request.retry(policy.retry());
        }
        let taking = match (spec.kind, self.world.setting.planted) {
            (Kind::OneOf(permits), Planted::OnePermitMore) => {
                Kind::OneOf(permits + 1).acquire(request)
            }
            (kind, _) => kind.acquire(request),
        };
        let waiter = self.enter(spec);
        let asked = now();
        let (taken, pauses) = self
            .in_time("lock", limit, backoff::record(Box::pin(taking)))
            .await;
        if let Some((policy, deadline)) = paced {
            let view = self.world.view(self.client, spec.ttl);
            policy.check(view, spec, deadline, &pauses, taken.as_ref().err());
        }
        let LockSpec { resource, kind, .. } = spec;
        if let Some(longest) = max_outage {
            let view = self.world.view(self.client, spec.ttl);
            let attempt = self.attempt(kind.trips(), spec.ttl);
            outage::ended(view, asked, longest, attempt, taken.as_ref().err());
        }
        match taken {
            Ok(guard) => {
                self.tell(format_args!("has {resource}, {kind:?}: {}", guard.token()));
                let relied = Relied::on(&self.world, self.client, spec, guard.lease());
                leases::check_quarantine(&self.world, &guard.lease(), asked);
                self.world.waiters.borrow_mut().served(&self.world, &waiter);
                self.world.saw(match kind {
                    Kind::Alone | Kind::Fenced => "a lock was taken",
                    Kind::Shared => "a share was taken",
                    Kind::OneOf(_) => "a permit was taken",
                });
                Some((relied, guard))
            }
            Err(error) => {
                self.tell(format_args!("has not {resource}, {kind:?}: {error}"));
                self.see_refusal(&error);
                None
            }
        }
    }

    pub(super) async fn give_back(&mut self, relied: Relied, guard: Guard) {
        self.give_back_over(Set::Caller, relied, guard).await;
    }

    /// `set`: the connections that the release takes. Returns whether it awaited the release, and
    /// did not just drop the guard.
    pub(super) async fn give_back_over(&mut self, set: Set, relied: Relied, guard: Guard) -> bool {
        if self.dice.chance(50) {
            self.drop_guard(relied, guard);
            return false;
        }
        self.release_over(set, relied, guard).await;
        true
    }

    fn drop_guard(&self, relied: Relied, guard: Guard) {
        drop(relied);
        self.world.event(Event::Release, self.client);
        self.tell(format_args!("drops {}", guard.token()));
    }

    async fn release_over(&mut self, set: Set, relied: Relied, guard: Guard) {
        drop(relied);
        self.world.event(Event::Release, self.client);
        let limit = self.rounds(1);
        let lock = Released {
            key: text(guard.resource()),
            token: guard.token().to_owned(),
            at: now(),
        };
        let shortest_ttl = self.world.setting.ttls.iter().min().expect("there is one");
        let view = self.world.view(self.client, *shortest_ttl).over(set);
        let deadline = now() + guard.remaining();
        let released = self.in_time("release", limit, guard.release()).await;
        self.tell(format_args!("released: {}", outcome(&released)));
        match released {
            Ok(_) => {
                self.world.saw("a release was confirmed");
                results::confirmed(view, "release", &lock);
            }
            Err(_) if self.world.setting.planted == Planted::HastyRelease => {
                results::confirmed(view, "release", &lock)
            }
            Err(error @ ReleaseError::NotHeld { .. }) => {
                self.world.saw("a release came too late");
                results::not_held(view, &lock, deadline, &error);
            }
            Err(error @ ReleaseError::Unconfirmed { .. }) => {
                self.world.saw("a release was not confirmed");
                let failure = format!("P4: release: {error}");
                results::unconfirmed(view, &lock, deadline, failure);
            }
            Err(other) => self.breaks(format_args!("release: {other}")),
        }
    }
}
