//! P2: of those who request a free lock, one gets it. That also holds with `try_once`, for a new
//! client, and in a tie. To check it, one or more clients make a single attempt at a new lock at
//! the same moment.
//!
//! One quorum must work for all of these clients; `mod.rs` defines "works", T and the time for
//! connecting. The stalls of that quorum, connecting and the following times must together fit into
//! T, and also into half the TTL:
//!
//! - A lock takes 1 round trip. A fenced lock or a permit takes 2.
//! - `once` adds 2 round trips, or 1 with `until_success`.
//! - An earlier `SCRIPT FLUSH` adds 1 round trip.
//! - A tie adds 4 round trips and 100 ms.
//! - A master that was just silent, or has become slower than 50 ms, adds 50 ms or two round trips,
//!   whichever is more, but at most T/2.
//!
//! Some requests have further conditions:
//!
//! - In a tie, or if the request takes several rounds, the TTL must be at least 3 T.
//! - If the request takes several rounds, or is in a tie with `master_timeout` set, the quorum must
//!   work for 2 T.
//! - For `once`, the quorum must also work while the request waits for the other masters (S25).
//! - In all these conditions, "the TTL" is the TTL minus `min_validity`.
//!
//! In a third of the ties, the requests have `fail_if_busy` and a wait instead. Whatever the faults,
//! these are never all told that the lock is busy (P4).

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use redquorum::{HoldError, LeaseHandle, LockError, Redlock, Wait};
use redquorum_test_support::rng::Rng;
use tokio::sync::broadcast::Receiver;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::exemption::Exemption;
use super::verdict::{Exemptions, unexcused};
use crate::checks::drain::Running;
use crate::checks::leases::{self, Relied};
use crate::engine::clock::{ms, now};
use crate::engine::faults::Event;
use crate::engine::harness::{LATENCY, healthy};
use crate::engine::master::Master;
use crate::engine::network::{Health, Set};
use crate::engine::scheduler::Scheduler;
use crate::engine::world::World;
use crate::workload::client;
use crate::workload::job::{Failure, Job, Schedule};
use crate::workload::lock_spec::{Kind, LockSpec};
use crate::workload::setting::{DEFAULT_TTL, Planted, Setting};

/// What a tie takes beyond a single attempt: round trips, and time to go on without a silent
/// master.
const TIE_TRIPS: u32 = 4;
const TIE_BREAK: Duration = ms(100);

pub(crate) struct Tie {
    spec: LockSpec,
    wait: Wait,
    /// If there is one, `spec` is its lock.
    job: Option<Job>,
    /// A client is listed once for each of its requests.
    clients: Vec<usize>,
    attempts: RefCell<Vec<Attempt>>,
}

#[derive(Debug)]
struct Attempt {
    client: usize,
    began: Duration,
    ended: Option<Duration>,
    outcome: Outcome,
}

#[derive(Debug, PartialEq)]
enum Outcome {
    /// For ever, if the client crashes or shuts down.
    Pending,
    Won,
    AlreadyRan,
    Busy(String),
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
        let LockSpec { kind, ttl, .. } = LockSpec::any(dice, &world.setting);
        let others = *dice.pick(&[0, 0, 1, 2, 2, 3]);
        let resource = format!("t{client}-{}", now().as_millis());
        let mut job = (kind == Kind::Alone && dice.chance(40)).then(|| {
            if dice.chance(70) {
                Job::named(resource.clone(), "n".to_owned(), dice, &world.setting)
            } else {
                Job::new(
                    resource.clone(),
                    Schedule::Every(ms(60_000)),
                    dice,
                    &world.setting,
                )
            }
        });
        let mut plain = LockSpec::of(resource, kind, ttl);
        let spec = job.as_mut().map_or(&mut plain, |job| &mut job.lock);
        let wait = *dice.pick(&[Wait::No, Wait::For(Duration::ZERO), ms(3_000).into()]);
        spec.fail_if_busy = wait == ms(3_000).into();
        Self {
            spec: spec.clone(),
            job,
            wait,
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
            ended: None,
            outcome: Outcome::Pending,
        });
        let hold = async |lease: LeaseHandle| {
            self.end(&world, index, Outcome::Won);
            let _section = self.job.is_some().then(|| Running::begin(&world, client));
            let _relied = Relied::on(&world, client, &self.spec, lease.clone());
            leases::check_quarantine(&world, &lease, self.attempts.borrow()[index].began);
            sleep(world.setting.timeout(self.spec.ttl)).await;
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
            let mut request = redlock.lock(&self.spec.resource).ttl(self.spec.ttl);
            if self.spec.fail_if_busy {
                request = request.fail_if_busy();
            }
            match self.spec.kind.acquire(request.wait(self.wait)).await {
                Ok(guard) => return drop(hold(guard.lease()).await),
                Err(error) => error,
            }
        };
        if error.is_busy() {
            self.end(&world, index, Outcome::Busy(error.to_string()));
        } else if !matches!(error, LockError::Shutdown) {
            self.end(&world, index, Outcome::Failed(error.to_string()));
        }
    }

    fn end(self: &Rc<Self>, world: &World, index: usize, outcome: Outcome) {
        let attempt = &mut self.attempts.borrow_mut()[index];
        let client = attempt.client;
        let resource = &self.spec.resource;
        world.tell(format_args!("c{client} tried {resource}: {outcome:?}"));
        attempt.outcome = outcome;
        attempt.ended = Some(now());
        let tie = self.clone();
        let timeout = world.setting.timeout(self.spec.ttl);
        world.at(now() + 2 * timeout, move |world| tie.judge(world, index));
    }

    /// Judges the tie if the attempt with this index was the last to end.
    fn judge(&self, world: &World, index: usize) {
        let attempts = self.attempts.borrow();
        if (0..attempts.len()).max_by_key(|other| attempts[*other].ended) != Some(index) {
            return;
        }
        let ended = attempts[index].ended.expect("it has ended");
        let LockSpec {
            resource,
            kind,
            ttl,
            ..
        } = &self.spec;
        if self.spec.fail_if_busy {
            world.saw("requests with `fail_if_busy` were answered");
            let is_busy = |attempt: &Attempt| matches!(attempt.outcome, Outcome::Busy(_));
            if attempts.iter().all(is_busy) {
                world.breaks(format!(
                    "P4: nobody got {resource} ({kind:?}), but all found it busy: {attempts:?}"
                ));
            }
        }
        let find_quorum = |exempt: &Exemptions| self.working_quorum(world, ended, exempt);
        if attempts
            .iter()
            .all(|attempt| attempt.outcome != Outcome::Won)
        {
            if let Some(quorum) = unexcused(world, "P2", find_quorum) {
                let count = attempts.len();
                world.breaks(format!("P2: none of {count} got {resource} ({kind:?}), though masters {quorum:?} worked: {attempts:?}"));
            }
        } else if find_quorum(&Exemptions::all()).is_some() {
            let last = &attempts[attempts.len() - 1];
            let view = world.view(last.client, *ttl);
            view.applied("P2", last.began, last.began + view.timeout());
            if self.job.is_some() {
                world.saw("P2 applied to a job");
            }
        }
    }

    /// A job's marker is read, and acquired unless only success counts.
    fn rounds(&self) -> u32 {
        let job = self.job.as_ref();
        self.spec.kind.trips() + job.map_or(0, |job| 2 - u32::from(job.until_success))
    }

    /// The condition of P2: one quorum that worked for all attempts.
    fn working_quorum(
        &self,
        world: &World,
        ended: Duration,
        exempt: &Exemptions,
    ) -> Option<Vec<usize>> {
        let attempts = self.attempts.borrow();
        let LockSpec { kind, ttl, .. } = self.spec;
        let timeout = world.setting.timeout(ttl);
        let is_tie = attempts.len() > 1;
        let has_rounds = self.rounds() > 1;
        let is_unfinished = attempts.iter().any(|attempt| attempt.ended.is_none());
        // The wait for a silent master is charged to the lease.
        let is_short = (is_tie || has_rounds) && timeout > (ttl - world.setting.min_validity) / 3;
        if exempt.excuse(Exemption::RequestEnded, is_unfinished)
            || exempt.excuse(Exemption::ShortTtl, is_short)
        {
            return None;
        }
        let (trips, extra) = if exempt.excuse(Exemption::Tie, is_tie) {
            (self.rounds() + TIE_TRIPS, TIE_BREAK)
        } else {
            (self.rounds(), Duration::ZERO)
        };
        // A master that fails between two rounds costs a timeout, and then the request starts
        // again. With an explicit timeout, a silent master costs a tie as much.
        let is_slow_tie = is_tie && world.setting.master_timeout.is_some();
        let may_restart = exempt.excuse(Exemption::SeveralRounds, has_rounds)
            || exempt.excuse(Exemption::TieWithMasterTimeout, is_slow_tie);
        // A job also waits for masters beyond the quorum, and must keep its lock meanwhile.
        let lasted = ended.saturating_sub(attempts[attempts.len() - 1].began);
        // A master that is still connecting is waited for too (S25).
        let longest = world
            .setting
            .marker_timeout()
            .max(world.setting.connect_timeout);
        let waited = lasted.min(longest) * u32::from(self.job.is_some());
        let waited = exempt.allow(Exemption::WaitForOthers, waited);
        let timeouts = 1 + u32::from(may_restart) + waited.div_duration_f32(timeout) as u32;
        let serves = |master: &Master, quorum: &[usize], attempt: &Attempt| {
            let view = world.view(attempt.client, ttl);
            let is_resent = kind != Kind::Alone && master.has_flushed_scripts.get();
            let trips = trips + u32::from(exempt.excuse(Exemption::ScriptFlush, is_resent));
            // A stall may span two of the periods below.
            let hangs = view.hangs(master, attempt.began, attempt.began + timeouts * timeout);
            if exempt.excuse(Exemption::Stall, hangs) {
                return false;
            }
            (0..timeouts).all(|passed| {
                let from = attempt.began + passed * timeout;
                // A job that waits that long needs extensions, over the library's connections.
                let library = view.over(Set::Library);
                let is_kept =
                    waited < ttl / 3 || library.serves(master, from, 1, Duration::ZERO, exempt);
                // Each of several round trips needs the whole quorum, so its stalls add up.
                let others = view.stalls_of_others(master, quorum, from) * u32::from(trips > 1);
                let extra = extra + exempt.allow(Exemption::Stall, others);
                is_kept && view.serves(master, from, trips, extra, exempt)
            })
        };
        let works = |master: &Master, quorum: &[usize]| {
            attempts
                .iter()
                .all(|attempt| serves(master, quorum, attempt))
        };
        let working = world.quorum(|master| works(master, &[]))?;
        subsets(&working, world.setting.quorum()).find(|quorum| {
            let mut masters = quorum.iter().map(|index| &world.masters[*index]);
            masters.all(|master| works(master, quorum))
        })
    }
}

fn subsets(all: &[usize], size: usize) -> impl Iterator<Item = Vec<usize>> {
    let choices = (0..1_u32 << all.len()).filter(move |bits| bits.count_ones() as usize == size);
    choices.map(|bits| {
        let chosen = (0..all.len()).filter(|place| bits & (1 << place) != 0);
        chosen.map(|place| all[place]).collect()
    })
}

/// All masters stall for half a second, just as a connected client tries a lock. Random faults
/// seldom meet an attempt like that.
pub(crate) fn in_a_stall(seed: u64, planted: Planted) -> Result<(), String> {
    let setting = Setting {
        planted,
        ..healthy(seed, LATENCY)
    };
    let (world, mut scheduler) = Scheduler::of(setting, false);
    let shared = world.clone();
    scheduler.start(0, async move {
        let redlock = client::redlock(&shared, 0);
        redlock.masters().await;
        sleep(ms(2_000) - now()).await;
        let tie = Rc::new(Tie {
            spec: LockSpec::of("t".to_owned(), Kind::Alone, DEFAULT_TTL),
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
        world.set_health_of_all(health);
        scheduler.run_until(ms(until))?;
    }
    Ok(())
}
