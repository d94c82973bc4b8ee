//! One task of a client, which acquires, holds and releases locks in all the ways of the API.

use std::collections::BTreeSet;
use std::fmt;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use redquorum::{
    ExtendError, Fault, Guard, HoldError, Inspection, LeaseHandle, LockError, Redlock,
    ReleaseError, Request, RoundReport, Wait,
};
use tokio::time::{sleep, timeout};

use super::cancelled::Cancelled;
use super::clock::{ms, now};
use super::dice::Dice;
use super::ledger::{self, Relied};
use super::nemesis::Event;
use super::progress::results::{self, Released};
use super::progress::waiting::Waiter;
use super::setting::Planted;
use super::wish::{Kind, Wish};
use super::world::World;

/// A section looks at its lease this often near the deadline.
const STEP: Duration = Duration::from_millis(10);

/// By how much something may take longer than it was allowed to.
const SLACK: Duration = Duration::from_secs(1);

pub(crate) struct Worker {
    world: Rc<World>,
    redlock: Redlock,
    client: usize,
    number: usize,
    dice: Dice,
}

impl Worker {
    pub(crate) fn new(
        world: &Rc<World>,
        redlock: &Redlock,
        client: usize,
        number: usize,
        dice: Dice,
    ) -> Self {
        Self {
            world: world.clone(),
            redlock: redlock.clone(),
            client,
            number,
            dice,
        }
    }

    /// Holds one new lock after another, so that each fault meets a holder.
    pub(crate) async fn hold_uncontended(mut self) {
        while now() < self.world.setting.chaos {
            let mut wish = Wish::any(&mut self.dice, &self.world.setting);
            wish.resource = format!("u{}-{}", self.client, now().as_millis());
            self.hold(wish).await;
            sleep(self.dice.millis(1, 100)).await;
        }
    }

    pub(crate) async fn run(mut self) {
        while now() < self.world.setting.chaos {
            let wish = Wish::any(&mut self.dice, &self.world.setting);
            match self.dice.below(14) {
                0..=3 => self.cancellable(wish, Self::lock).await,
                4 => self.cancellable(wish, Self::try_once).await,
                5 | 6 => self.cancellable(wish, Self::extend).await,
                7 | 8 => self.cancellable(wish, Self::hold).await,
                9 => self.cancellable(wish, Self::lock_all).await,
                10 => self.inspect(wish).await,
                11 => self.cancellable(wish, Self::lead).await,
                12 => self.cancellable(wish, Self::hand_over).await,
                _ => self.look_at_masters().await,
            }
            let idle = *self.dice.pick(&[1, 10, 100]);
            sleep(self.dice.millis(0, idle)).await;
        }
    }

    /// Does something, or only the beginning of it.
    async fn cancellable(&mut self, wish: Wish, what: impl AsyncFnOnce(&mut Self, Wish)) {
        let fate = self.dice.below(10);
        let polls = 1 + self.dice.below(30);
        let pause = self.dice.millis(0, 300);
        let doing = what(self, wish);
        let finished = match fate {
            0 | 1 => Cancelled::after(polls, doing).await.is_some(),
            2 => timeout(pause, doing).await.is_ok(),
            _ => {
                doing.await;
                true
            }
        };
        if !finished {
            self.world.saw("a future was dropped");
            self.tell(format_args!("dropped it"));
        }
    }

    async fn lock(&mut self, wish: Wish) {
        let wait = self.wait();
        if let Some((relied, guard)) = self.take(&wish, Wait::For(wait)).await {
            let rest = self
                .dice
                .millis(0, 2 * wish.ttl.as_millis().min(1000) as u64);
            if self.dice.chance(50) {
                // Gives it up when it is lost.
                if timeout(rest, guard.lost()).await.is_ok() {
                    self.world.saw("a loss was told");
                }
            } else {
                sleep(rest).await;
            }
            self.give_back(relied, guard).await;
        }
    }

    async fn try_once(&mut self, wish: Wish) {
        if let Some((relied, guard)) = self.take(&wish, Wait::No).await {
            sleep(self.dice.millis(0, 50)).await;
            self.give_back(relied, guard).await;
        }
    }

    async fn extend(&mut self, wish: Wish) {
        let wait = self.wait();
        let Some((relied, guard)) = self.take(&wish, Wait::For(wait)).await else {
            return;
        };
        for _ in 0..self.dice.below(5) {
            sleep(self.dice.millis(0, wish.ttl.as_millis().min(1000) as u64)).await;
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
                    break;
                }
                Err(ExtendError::Unknown { report, .. }) => {
                    self.world.saw("an extension was undecided");
                    self.see(&report);
                }
                Err(other) => self.breaks(format_args!("extend: {other}")),
            }
        }
        self.give_back(relied, guard).await;
    }

    async fn hold(&mut self, wish: Wish) {
        let wait = self.wait();
        let length = self.section_length();
        let most = self.dice.millis(1, 3000);
        let mut request = self.request(&wish, wait);
        if self.dice.chance(30) {
            request = request.max_hold(most);
        }
        let kind = wish.kind;
        let waiter = self.enter(&wish);
        let section = |lease| self.section(wish, waiter, lease, length);
        let limit = wait + length + self.rounds(6);
        let holding = async {
            match kind {
                Kind::Alone => request.hold(section).await,
                Kind::Fenced => request.fenced().hold(section).await,
                Kind::Shared => request.shared().hold(section).await,
                Kind::OneOf(permits) => request.one_of(permits).hold(section).await,
            }
        };
        let held = self.in_time("hold", limit, holding).await;
        self.see_end(held);
    }

    async fn lead(&mut self, wish: Wish) {
        let wish = Wish::of(wish.resource, Kind::Fenced, wish.ttl);
        let election = self.redlock.election(&wish.resource).ttl(wish.ttl);
        let (length, waiter) = (self.section_length(), self.enter(&wish));
        let leading = election.lead(|lease| {
            self.world.saw("a leader was elected");
            self.section(wish, waiter, lease, length)
        });
        if let Ok(led) = timeout(self.time_left(), leading).await {
            self.see_end(led);
        }
    }

    /// What runs under a lock. It is stopped before the lock is lost (S11).
    async fn section(
        &self,
        mut wish: Wish,
        waiter: Rc<Waiter>,
        lease: LeaseHandle,
        length: Duration,
    ) {
        self.world.waiters.borrow_mut().served(&self.world, &waiter);
        drop(waiter);
        wish.auto_extend = true;
        self.tell(format_args!("holds {wish:?}: {}", lease.token()));
        let _relied = Relied::on(&self.world, self.client, &wish, lease.clone());
        let end = now() + length.min(self.time_left());
        while now() < end {
            sleep(STEP.max(lease.remaining() / 2).min(end - now())).await;
            if !lease.is_valid() {
                self.breaks(format_args!(
                    "S11: the section of {} goes on",
                    lease.token()
                ));
            }
        }
    }

    /// Detaches a lock, and resumes it.
    async fn hand_over(&mut self, wish: Wish) {
        let kind = if wish.kind == Kind::Shared {
            Kind::Alone
        } else {
            wish.kind
        };
        let (mut wish, wait) = (Wish::of(wish.resource, kind, wish.ttl), self.wait());
        let Some((relied, guard)) = self.take(&wish, Wait::For(wait)).await else {
            return;
        };
        sleep(self.dice.millis(0, 100)).await;
        drop(relied);
        self.world.event(Event::Release, self.client);
        let (began, ttl) = (now(), wish.ttl.min(ms(2000)));
        let view = self.world.view(self.client, ttl);
        let key = String::from_utf8_lossy(guard.resource());
        let is_intact = guard.remaining() > 2 * view.timeout()
            && self
                .world
                .masters
                .iter()
                .all(|master| master.holds(&key, guard.token(), began, began));
        let ticket = match self
            .in_time("detach", ms(4000) + self.rounds(1), guard.detach(ttl))
            .await
        {
            Ok(ticket) => ticket,
            Err(error) if is_intact => {
                return results::unanswered(view, began, 2, format!("P4: detach: {error}"));
            }
            Err(_) => return,
        };
        sleep(self.dice.millis(0, 100)).await;
        let resuming = self.redlock.resume(&ticket).ttl(wish.ttl).wait(ttl);
        match resuming.await {
            Ok(guard) => {
                self.world.saw("a ticket was resumed");
                self.tell(format_args!("resumed {}: {}", wish.resource, guard.token()));
                // It has no new fencing token.
                wish.kind = Kind::Alone;
                let relied = Relied::on(&self.world, self.client, &wish, guard.lease());
                sleep(self.dice.millis(0, 1000)).await;
                self.give_back(relied, guard).await;
            }
            Err(error) => self.tell(format_args!("did not resume: {error}")),
        }
    }

    /// Until the end of the faults, and a little longer.
    fn time_left(&self) -> Duration {
        self.world.setting.chaos.saturating_sub(now()) + ms(200)
    }

    fn wait(&mut self) -> Duration {
        match self.dice.chance(25) {
            true => self.time_left(),
            false => self.dice.millis(0, 3000),
        }
    }

    fn section_length(&mut self) -> Duration {
        self.dice.up_to(3 * self.world.setting.time_scale())
    }

    /// The time limit for so many rounds.
    fn rounds(&self, count: u32) -> Duration {
        let setting = &self.world.setting;
        count * setting.timeout(setting.longest_ttl()) + SLACK
    }

    fn enter(&self, wish: &Wish) -> Rc<Waiter> {
        self.world.event(Event::Request, self.client);
        self.world.waiters.borrow_mut().enter(self.client, wish)
    }

    fn see_end(&self, held: Result<(), HoldError<()>>) {
        self.tell(format_args!("held it: {}", outcome(&held)));
        match held {
            Ok(()) => self.world.saw("a section ran to its end"),
            Err(HoldError::Lock(error)) => self.see_refusal(&error),
            Err(HoldError::Lost { .. }) => self.world.saw("a section was stopped"),
            Err(HoldError::Shutdown) => {}
            Err(other) => self.breaks(format_args!("hold: {other}")),
        }
    }

    async fn look_at_masters(&mut self) {
        let limit = self.world.setting.connect_timeout * 6 + SLACK;
        let redlock = self.redlock.clone();
        let states = self.in_time("masters", limit, redlock.masters()).await;
        self.tell(format_args!("{} masters vote", states.voting()));
    }

    /// Two locks at once, or one that is named twice.
    async fn lock_all(&mut self, wish: Wish) {
        let wait = self.wait();
        let all = self.world.setting.resources;
        let other = format!("r{}", self.dice.index(all));
        let limit = wait + self.rounds(6);
        let request = match self.world.setting.planted {
            Planted::OneOfTwo => self.redlock.lock_all([&other]),
            _ => self.redlock.lock_all([&wish.resource, &other]),
        };
        let request = request.ttl(wish.ttl).wait(wait);
        for resource in [&wish.resource, &other] {
            self.world.waiters.borrow_mut().changed(resource);
        }
        let taken = self.in_time("lock_all", limit, request.into_future()).await;
        let guards = match taken {
            Ok(guards) => guards,
            Err(error) => {
                self.tell(format_args!(
                    "has not {} and {other}: {error}",
                    wish.resource
                ));
                return self.see_refusal(&error);
            }
        };
        self.tell(format_args!(
            "has {} and {other}: {guards:?}",
            wish.resource
        ));
        let names = BTreeSet::from([wish.resource.as_bytes(), other.as_bytes()]);
        let held = guards.iter().filter(|guard| guard.is_valid());
        if held.map(|guard| guard.resource()).collect::<BTreeSet<_>>() != names {
            self.breaks(format_args!("not all locks are held: {guards:?}"));
        }
        self.world.saw("several locks were taken");
        let alone = Wish::of(wish.resource, Kind::Alone, wish.ttl);
        let rely = |guard: &Guard| Relied::on(&self.world, self.client, &alone, guard.lease());
        let relied: Vec<Relied> = guards.iter().map(rely).collect();
        sleep(self.dice.millis(0, 300)).await;
        drop(relied);
    }

    /// Who is said to have a lock has had it.
    async fn inspect(&mut self, wish: Wish) {
        let mut asked = now();
        // It waits for a connection that is being made.
        let limit = self.world.setting.connect_timeout * 6 + self.rounds(2);
        let found = self.redlock.inspect(&wish.resource);
        let found = self.in_time("inspect", limit, found).await;
        if self.world.setting.planted == Planted::OldNews {
            sleep(SLACK).await;
            asked = now();
        }
        self.tell(format_args!("{} is {found:?}", wish.resource));
        // Without it, a request that is late may take a lock after its release.
        if let (Inspection::Held(holders), false) = (found, self.world.setting.no_kill) {
            self.world.saw("a holder was named");
            let all = self.world.setting.masters;
            for holder in holders {
                let ledger = &mut self.world.ledger.borrow_mut();
                ledger.named(&wish.resource, &holder.token, (all / 2 + 1, all), asked);
            }
        }
    }

    /// When there are no more faults: has each lock once, in each way.
    pub(crate) async fn take_each(&mut self) {
        let ttl = self.world.setting.ttls[0];
        let patience = self.world.setting.patience(true);
        let permits = Kind::OneOf(self.world.setting.permits);
        for resource in 0..self.world.setting.resources {
            for kind in [Kind::Alone, Kind::Shared, permits] {
                let wish = Wish::of(format!("r{resource}"), kind, ttl);
                match self.take(&wish, Wait::For(patience)).await {
                    Some((relied, guard)) => {
                        drop(relied);
                        let released = guard.release().await;
                        self.tell(format_args!("released it: {}", outcome(&released)));
                    }
                    None => self.breaks(format_args!("{wish:?} can't be had after all faults")),
                }
            }
        }
    }

    /// Those who share a lock don't keep the others from it for ever.
    pub(crate) async fn share_until_all_are_served(&mut self) {
        let ttl = self.world.setting.ttls[0];
        let wish = Wish::of("r0".to_owned(), Kind::Shared, ttl);
        let setting = &self.world.setting;
        let (clients, has_queues) = (setting.clients, setting.has_queues());
        while has_queues && self.world.served.get() < clients {
            if let Some((relied, guard)) = self.take(&wish, Wait::For(SLACK)).await {
                sleep(ttl.min(SLACK) / 10).await;
                self.give_back(relied, guard).await;
            }
        }
    }

    /// When there are no more faults: every master is connected, and votes.
    pub(crate) async fn reach_all(&mut self) {
        let end = now() + self.world.setting.patience(true);
        loop {
            let states = self.redlock.masters().await;
            if states.voting() == self.world.setting.masters {
                return;
            }
            if now() > end {
                self.breaks(format_args!(
                    "not all masters vote after all faults: {states}"
                ));
                return;
            }
            sleep(SLACK / 10).await;
        }
    }

    fn request(&self, wish: &Wish, wait: impl Into<Wait>) -> Request {
        let request = self.redlock.lock(&wish.resource);
        let request = request.ttl(wish.ttl).wait(wait);
        match self.world.setting.planted {
            Planted::NoMinHold => request,
            _ => request.min_hold(wish.min_hold),
        }
    }

    async fn take(&mut self, wish: &Wish, wait: Wait) -> Option<(Relied, Guard)> {
        let limit = self.rounds(4);
        let limit = match wait {
            Wait::For(wait) => wait + limit,
            _ => limit,
        };
        let request = self.request(wish, wait);
        let taking = match (wish.kind, self.world.setting.planted) {
            (Kind::OneOf(permits), Planted::OnePermitMore) => {
                Kind::OneOf(permits + 1).acquire(request)
            }
            (kind, _) => kind.acquire(request),
        };
        let (waiter, asked) = (self.enter(wish), now());
        let taken = self.in_time("lock", limit, taking).await;
        let Wish { resource, kind, .. } = wish;
        match taken {
            Ok(guard) => {
                self.tell(format_args!("has {resource}, {kind:?}: {}", guard.token()));
                let relied = Relied::on(&self.world, self.client, wish, guard.lease());
                ledger::check_quarantine(&self.world, &guard.lease(), asked);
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

    async fn give_back(&mut self, relied: Relied, guard: Guard) {
        drop(relied);
        self.world.event(Event::Release, self.client);
        if self.dice.chance(50) {
            self.tell(format_args!("drops {}", guard.token()));
            drop(guard);
            return;
        }
        let limit = self.rounds(1);
        let lock = Released {
            key: String::from_utf8_lossy(guard.resource()).into_owned(),
            token: guard.token().to_owned(),
            at: now(),
        };
        let shortest_ttl = self.world.setting.ttls.iter().min().expect("there is one");
        let view = self.world.view(self.client, *shortest_ttl);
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
            Err(ReleaseError::NotHeld { .. }) => self.world.saw("a release came too late"),
            Err(error @ ReleaseError::Unconfirmed { .. }) => {
                self.world.saw("a release was not confirmed");
                // The second round trip is for a script that was flushed.
                results::unanswered(view, lock.at, 2, format!("P4: release: {error}"));
            }
            Err(other) => self.breaks(format_args!("release: {other}")),
        }
    }

    /// Everything ends within its time, unless the client is paused.
    async fn in_time<T>(&self, what: &str, limit: Duration, doing: impl Future<Output = T>) -> T {
        let mut doing: Pin<Box<_>> = Box::pin(doing);
        let task = (self.client, self.number);
        self.world
            .under_way
            .borrow_mut()
            .insert(task, format!("{what} since {:?}", now()));
        let done = loop {
            let began = now();
            match timeout(limit, &mut doing).await {
                Ok(done) => break done,
                Err(_) if self.world.resumed_at[self.client].get() > began => {}
                Err(_) => self.breaks(format_args!("{what} took longer than {limit:?}")),
            }
        };
        self.world.under_way.borrow_mut().remove(&task);
        done
    }

    fn see_refusal(&self, error: &LockError) {
        if let Some(report) = error.report() {
            self.see(report);
        }
        match error {
            LockError::WaitedTooLong { .. } => self.world.saw("a wait was over"),
            LockError::Taken { .. } => self.world.saw("a lock was refused"),
            LockError::NoQuorum { .. } => self.world.saw("there was no quorum"),
            LockError::ValidityUsedUp { .. } => self.world.saw("the validity was used up"),
            LockError::Shutdown => {}
            other => self.breaks(format_args!("lock: {other}")),
        }
    }

    fn see(&self, report: &RoundReport) {
        for master in report.masters() {
            self.world.saw(match &master.fault {
                None => continue,
                Some(Fault::TimedOut { .. }) => "a master did not answer in time",
                Some(Fault::Silent { .. }) => "a silent master was not asked",
                Some(Fault::Unreachable { .. }) => "a master was not reached",
                Some(Fault::Broken { .. }) => "a connection broke under a command",
                Some(Fault::Quarantined { .. }) => "the quarantine refused a vote",
                Some(other) => {
                    self.breaks(format_args!("a fault that can't be: {other}"));
                    continue;
                }
            });
        }
    }

    fn look(&self) {
        ledger::look(&self.world, self.client);
    }

    fn breaks(&self, promise: fmt::Arguments<'_>) {
        let (client, number) = (self.client, self.number);
        let mut ledger = self.world.ledger.borrow_mut();
        ledger.breaks(format!("client {client}, task {number}: {promise}"));
    }

    fn tell(&self, text: fmt::Arguments<'_>) {
        let (client, number) = (self.client, self.number);
        self.world.tell(format_args!("c{client}.{number} {text}"));
    }
}

fn outcome<T, E: fmt::Display>(result: &Result<T, E>) -> String {
    match result {
        Ok(_) => "done".to_owned(),
        Err(error) => error.to_string(),
    }
}
