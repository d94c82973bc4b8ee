//! One task of a client, which acquires, holds and releases locks in all the ways of the API.

mod call_checks;
mod election;
mod guards;
mod heartbeat;
mod listing;
mod once;
mod permits;
mod recovery;
mod reservations;
pub(crate) mod runtimes;
mod sections;
mod tickets;
mod unlock;

use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use redquorum::{Redlock, Request, Wait};
use redquorum_test_support::rng::Rng;
use tokio::time::{sleep, timeout};

use super::cancellation::Cancelled;
use super::lock_spec::LockSpec;
use super::setting::Planted;
use crate::checks::progress::waiting::Waiter;
use crate::engine::clock::{ms, now};
use crate::engine::faults::Event;
use crate::engine::world::World;

/// By how much something may take longer than it was allowed to.
const SLACK: Duration = Duration::from_secs(1);

pub(crate) struct Worker {
    world: Rc<World>,
    redlock: Redlock,
    client: usize,
    number: usize,
    dice: Rng,
}

impl Worker {
    pub(crate) fn new(
        world: &Rc<World>,
        redlock: &Redlock,
        client: usize,
        number: usize,
        dice: Rng,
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
        let planted = self.world.setting.planted;
        while now() < self.world.setting.chaos {
            let mut spec = LockSpec::any(&mut self.dice, &self.world.setting);
            spec.resource = format!("u{}-{}", self.client, now().as_millis());
            match self.dice.below(20) {
                0..7 => self.run_new_job(spec).await,
                7 | 8 => self.repeat(spec).await,
                9..12 if matches!(planted, Planted::Nothing | Planted::ExpiringGuard) => {
                    self.hold_default_guard(spec).await
                }
                _ => self.hold(spec).await,
            }
            sleep(self.dice.millis(1, 100)).await;
        }
    }

    pub(crate) async fn run(mut self) {
        while now() < self.world.setting.chaos {
            let spec = LockSpec::any(&mut self.dice, &self.world.setting);
            match self.dice.below(20) {
                0..=3 => self.cancellable(spec, Self::lock).await,
                4 => self.cancellable(spec, Self::try_once).await,
                5 | 6 => self.cancellable(spec, Self::extend).await,
                7 | 8 => self.cancellable(spec, Self::hold).await,
                9 => self.cancellable(spec, Self::lock_all).await,
                10 => self.inspect(spec).await,
                11 if self.dice.chance(50) => self.cancellable(spec, Self::repeat).await,
                11 => self.cancellable(spec, Self::lead).await,
                12 | 18 => self.cancellable(spec, Self::hand_over).await,
                13..=15 => self.cancellable(spec, Self::request_job).await,
                16 => self.cancellable(spec, Self::unlock).await,
                17 => self.cancellable(spec, Self::some_permits).await,
                _ => self.look_at_masters().await,
            }
            let idle = *self.dice.pick(&[1, 10, 100]);
            sleep(self.dice.millis(0, idle)).await;
        }
    }

    /// Does something, or only the beginning of it.
    async fn cancellable(&mut self, spec: LockSpec, what: impl AsyncFnOnce(&mut Self, LockSpec)) {
        let fate = self.dice.below(10);
        let polls = 1 + self.dice.below(30);
        let pause = self.dice.millis(0, 300);
        let doing = what(self, spec);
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

    /// Until the end of the faults, and a little longer.
    fn time_left(&self) -> Duration {
        self.world.setting.chaos.saturating_sub(now()) + ms(200)
    }

    fn wait(&mut self) -> Duration {
        if self.dice.chance(25) {
            self.time_left()
        } else {
            self.dice.millis(0, 3000)
        }
    }

    fn enter(&self, spec: &LockSpec) -> Rc<Waiter> {
        self.world.event(Event::Request, self.client);
        self.world.waiters.borrow_mut().enter(self.client, spec)
    }

    fn request(&self, spec: &LockSpec, wait: impl Into<Wait>) -> Request {
        let request = self.redlock.lock(&spec.resource).wait(wait);
        let request = match (spec.has_default_ttl, self.world.setting.planted) {
            (true, Planted::ExpiringGuard) => request.ttl(spec.ttl),
            // These seeds expect keys without a margin. The seeds with failovers check that.
            (true, _) => request.survive_failover(false),
            (false, _) if spec.auto_extend => request.ttl(spec.ttl).auto_extend(),
            (false, _) => request.ttl(spec.ttl),
        };
        match self.world.setting.planted {
            Planted::NoMinHold => request,
            _ => request.min_hold(spec.min_hold),
        }
    }

    fn tell(&self, text: fmt::Arguments<'_>) {
        let client = self.client;
        let number = self.number;
        self.world.tell(format_args!("c{client}.{number} {text}"));
    }
}

fn outcome<T, E: fmt::Display>(result: &Result<T, E>) -> String {
    match result {
        Ok(_) => "done".to_owned(),
        Err(error) => error.to_string(),
    }
}
