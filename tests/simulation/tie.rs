//! P2: one or more clients make a single attempt at a new lock at the same moment, and one of them must get it.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use redquorum::{HoldError, LeaseHandle, LockError, Redlock, Wait};
use tokio::sync::broadcast::Receiver;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::clock::{ms, now};
use super::job::{Failure, Job, Schedule};
use super::ledger::{self, Relied};
use super::liveness::{LATENCY, healthy};
use super::master::Master;
use super::nemesis::Event;
use super::network::{Health, Set};
use super::setting::{DEFAULT_TTL, Planted, Setting};
use super::sim::Sim;
use super::wish::{Kind, Wish};
use super::world::World;
use super::{client, run};
use crate::support::rng::Rng;

/// What a tie takes beyond a single attempt: round trips, and time to go on without a silent master.
const TIE_TRIPS: u32 = 4;
const TIE_BREAK: Duration = ms(100);

pub(crate) struct Tie {
    wish: Wish,
    wait: Wait,
    /// If there is one, `wish` is its lock.
    job: Option<Job>,
    /// A client is listed once for each of its requests.
    clients: Vec<usize>,
    attempts: RefCell<Vec<Attempt>>,
}

#[derive(Debug)]
struct Attempt {
    client: usize,
    began: Duration,
    outcome: Outcome,
}

#[derive(Debug, PartialEq)]
enum Outcome {
    /// For ever, if the client crashes or shuts down.
    Pending,
    Won,
    AlreadyRan,
    Failed(String),
}

/// Starts ties, the first as a new client, and takes part in those of others.
pub(crate) async fn run(world: Rc<World>, redlock: Redlock, client: usize, mut dice: Rng) {
    let ties = world.ties.subscribe();
    let announcing = async {
        while now() < world.setting.chaos {
            let tie = Tie::new(&world, client, &mut dice);
            assert!(world.ties.send(Rc::new(tie)).is_ok());
            world.event(Event::Request, client);
            sleep(ms(1) + dice.up_to(world.setting.chaos / 3)).await;
        }
    };
    tokio::join!(announcing, take_part(&world, &redlock, client, ties));
}

async fn take_part(
    world: &Rc<World>,
    redlock: &Redlock,
    client: usize,
    mut ties: Receiver<Rc<Tie>>,
) {
    let mut attempts = JoinSet::new();
    while let Ok(tie) = ties.recv().await {
        for _ in tie.clients.iter().filter(|other| **other == client) {
            attempts.spawn_local(tie.clone().attempt(world.clone(), redlock.clone(), client));
        }
    }
}

impl Tie {
    fn new(world: &World, client: usize, dice: &mut Rng) -> Self {
        let Wish { kind, ttl, .. } = Wish::any(dice, &world.setting);
        let others = *dice.pick(&[0, 0, 1, 2, 2, 3]);
        let resource = format!("t{client}-{}", now().as_millis());
        let job = (kind == Kind::Alone && dice.chance(40)).then(|| match dice.chance(70) {
            true => Job::named(resource.clone(), "n".to_owned(), dice, &world.setting),
            false => Job::new(
                resource.clone(),
                Schedule::Every(ms(60_000)),
                dice,
                &world.setting,
            ),
        });
        Self {
            wish: job
                .as_ref()
                .map_or(Wish::of(resource, kind, ttl), |job| job.lock.clone()),
            job,
            wait: *dice.pick(&[Wait::No, Wait::For(Duration::ZERO)]),
            clients: (0..=others)
                .map(|next| (client + next) % world.setting.clients)
                .collect(),
            attempts: RefCell::default(),
        }
    }

    async fn attempt(self: Rc<Self>, world: Rc<World>, redlock: Redlock, client: usize) {
        let index = self.attempts.borrow().len();
        self.attempts.borrow_mut().push(Attempt {
            client,
            began: now(),
            outcome: Outcome::Pending,
        });
        let hold = async |lease: LeaseHandle| {
            self.end(&world, index, Outcome::Won);
            let _relied = Relied::on(&world, client, &self.wish, lease.clone());
            ledger::check_quarantine(&world, &lease, self.attempts.borrow()[index].began);
            sleep(world.setting.timeout(self.wish.ttl)).await;
            Ok(())
        };
        let error = if let Some(job) = &self.job {
            match job
                .request((&world, &redlock, client), self.wait, hold)
                .await
            {
                Ok(redquorum::Outcome::AlreadyRan) => {
                    return self.end(&world, index, Outcome::AlreadyRan);
                }
                Err(Failure::Hold(HoldError::Lock(error))) => error,
                _ => return,
            }
        } else {
            let request = redlock.lock(&self.wish.resource).ttl(self.wish.ttl);
            match self.wish.kind.acquire(request.wait(self.wait)).await {
                Ok(guard) => return drop(hold(guard.lease()).await),
                Err(error) => error,
            }
        };
        if !matches!(error, LockError::Shutdown) {
            self.end(&world, index, Outcome::Failed(error.to_string()));
        }
    }

    fn end(self: &Rc<Self>, world: &World, index: usize, outcome: Outcome) {
        let attempt = &mut self.attempts.borrow_mut()[index];
        let (client, resource) = (attempt.client, &self.wish.resource);
        world.tell(format_args!("c{client} tried {resource}: {outcome:?}"));
        attempt.outcome = outcome;
        let (tie, timeout) = (self.clone(), world.setting.timeout(self.wish.ttl));
        world.at(now() + 2 * timeout, move |world| tie.judge(world));
    }

    fn judge(&self, world: &World) {
        let attempts = self.attempts.borrow();
        let any = |outcome| attempts.iter().any(|attempt| attempt.outcome == outcome);
        let Wish {
            resource,
            kind,
            ttl,
            ..
        } = &self.wish;
        let (timeout, last) = (world.setting.timeout(*ttl), &attempts[attempts.len() - 1]);
        if any(Outcome::Pending) || now() < last.began + 2 * timeout {
            return;
        }
        // A job's marker is read, and acquired unless only success counts.
        let marker_trips = self
            .job
            .as_ref()
            .map_or(0, |job| 2 - u32::from(job.until_success));
        let trips = kind.trips() + marker_trips;
        let (trips, extra) = match attempts.len() {
            1 if trips == 1 || timeout <= *ttl / 3 => (trips, Duration::ZERO),
            // An explicit timeout is also how long a tie or a second round waits for a silent master, and that is charged to the lease.
            _ if timeout > *ttl / 3 => return,
            _ => (trips + TIE_TRIPS, TIE_BREAK),
        };
        // A master that fails between two rounds costs a timeout, and then the request starts again. With an explicit timeout, a
        // silent master costs a tie as much.
        let is_slow_tie = attempts.len() > 1 && world.setting.master_timeout.is_some();
        let timeouts = 1 + u32::from(kind.trips() + marker_trips > 1 || is_slow_tie);
        // A job also waits for masters beyond the quorum, and must keep its lock meanwhile.
        let lasted = (now() - 2 * timeout).saturating_sub(last.began);
        let waited = lasted.min(world.setting.marker_timeout()) * u32::from(self.job.is_some());
        let timeouts = timeouts + waited.div_duration_f32(timeout) as u32;
        let serves_all = |master: &Master| {
            attempts.iter().all(|attempt| {
                let view = world.view(attempt.client, *ttl);
                (0..timeouts).all(|passed| {
                    // A script that was flushed is sent again.
                    let resent = *kind != Kind::Alone && master.has_flushed_scripts.get();
                    let trips = trips + u32::from(resent);
                    let from = attempt.began + passed * timeout;
                    // A job that waits that long needs extensions, over the library's connections.
                    let is_kept = waited < *ttl / 3
                        || view
                            .over(Set::Library)
                            .serves(master, from, 1, Duration::ZERO);
                    view.serves(master, from, trips, extra) && is_kept
                })
            })
        };
        if let Some(quorum) = world.quorum(serves_all) {
            world
                .view(last.client, *ttl)
                .applied("P2", last.began, last.began + timeout);
            if self.job.is_some() {
                world.saw("P2 applied to a job");
            }
            if !any(Outcome::Won) {
                let count = attempts.len();
                world.breaks(format!("P2: none of {count} got {resource} ({kind:?}), though masters {quorum:?} worked: {attempts:?}"));
            }
        }
    }
}

/// All masters stall for half a second, just as a connected client tries a lock. Random faults seldom meet an attempt like that.
pub(crate) fn in_a_stall(seed: u64, planted: Planted) -> Result<(), String> {
    let world = World::new(
        Setting {
            planted,
            ..healthy(seed, LATENCY)
        },
        false,
    );
    let (mut sim, shared) = (Sim::new(&world), world.clone());
    sim.start(0, async move {
        let redlock = client::redlock(&shared, 0);
        redlock.masters().await;
        sleep(ms(2_000) - now()).await;
        let tie = Rc::new(Tie {
            wish: Wish::of("t".to_owned(), Kind::Alone, DEFAULT_TTL),
            wait: Wait::No,
            job: None,
            clients: vec![0],
            attempts: RefCell::default(),
        });
        tie.attempt(shared, redlock.clone(), 0).await;
        std::future::pending().await
    });
    for (health, until) in [
        (Health::Up, 1_990),
        (Health::Stalled, 2_490),
        (Health::Up, 6_000),
    ] {
        (0..world.setting.masters).for_each(|master| world.network().set_master(master, health));
        while now() < ms(until) {
            run::step(&world, &mut sim)?;
        }
    }
    Ok(())
}
