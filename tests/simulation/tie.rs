//! P2: one or more clients make a single attempt at a new lock at the same moment, and one of them must get it.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use redquorum::{Guard, LockError, Redlock, Wait};
use tokio::sync::broadcast::Receiver;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::clock::{ms, now};
use super::dice::Dice;
use super::ledger::{self, Relied};
use super::master::Master;
use super::nemesis::Event;
use super::wish::{Kind, Wish};
use super::world::World;

/// Periods go by the wall clock, which is not simulated. The longest one does not end during a run.
const PERIOD: Duration = Duration::from_secs(366 * 24 * 60 * 60);

/// What a tie takes beyond a single attempt: round trips, and time to go on without a silent master.
const TIE_TRIPS: u32 = 4;
const TIE_BREAK: Duration = ms(100);

pub(crate) struct Tie {
    wish: Wish,
    wait: Wait,
    is_once: bool,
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

pub(crate) fn is_marker(key: &[u8]) -> bool {
    key.starts_with(b"{t") && key.windows(6).any(|part| part == b":once:")
}

/// Starts ties, the first as a new client, and takes part in those of others.
pub(crate) async fn run(world: Rc<World>, redlock: Redlock, client: usize, mut dice: Dice) {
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
    fn new(world: &World, client: usize, dice: &mut Dice) -> Self {
        let Wish { kind, ttl, .. } = Wish::any(dice, &world.setting);
        let others = *dice.pick(&[0, 0, 1, 2, 2, 3]);
        Self {
            wish: Wish::of(format!("t{client}-{}", now().as_millis()), kind, ttl),
            wait: *dice.pick(&[Wait::No, Wait::For(Duration::ZERO)]),
            is_once: kind == Kind::Alone && dice.chance(30),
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
        let result = self.acquire(&redlock).await;
        let outcome = match &result {
            Ok(Some(_)) => Outcome::Won,
            Ok(None) => Outcome::AlreadyRan,
            Err(LockError::Shutdown) => return,
            Err(error) => Outcome::Failed(error.to_string()),
        };
        world.tell(format_args!(
            "c{client} tried {}: {outcome:?}",
            self.wish.resource
        ));
        self.attempts.borrow_mut()[index].outcome = outcome;
        let (tie, timeout) = (self.clone(), world.setting.timeout(self.wish.ttl));
        world.at(now() + 2 * timeout, move |world| tie.judge(world));
        if let Ok(Some(guard)) = result {
            let _relied = Relied::on(&world, client, &self.wish, guard.lease());
            // A job's lock can be lost while its marker is written.
            if !self.is_once || guard.is_valid() {
                ledger::check_quarantine(
                    &world,
                    &guard.lease(),
                    self.attempts.borrow()[index].began,
                );
            }
            sleep(timeout).await;
        }
    }

    async fn acquire(&self, redlock: &Redlock) -> Result<Option<Guard>, LockError> {
        let request = redlock
            .lock(&self.wish.resource)
            .ttl(self.wish.ttl)
            .wait(self.wait);
        match self.is_once {
            true => Ok(request.once_per(PERIOD).await?.map(|run| run.guard)),
            false => self.wish.kind.acquire(request).await.map(Some),
        }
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
        if any(Outcome::AlreadyRan) {
            world.saw("a run was skipped");
            if !any(Outcome::Won) {
                world.breaks(format!(
                    "P4: {resource} is said to have run, but nobody ran it: {attempts:?}"
                ));
            }
        }
        let trips = if self.is_once { 3 } else { kind.trips() };
        let (trips, extra) = match attempts.len() {
            1 if trips == 1 || timeout <= *ttl / 3 => (trips, Duration::ZERO),
            // An explicit timeout is also how long a tie or a second round waits for a silent master, and that is charged to the lease.
            _ if timeout > *ttl / 3 => return,
            _ => (trips + TIE_TRIPS, TIE_BREAK),
        };
        // A master that fails between two rounds costs a timeout, and then the request starts again.
        let timeouts = if kind.trips() > 1 || self.is_once {
            2
        } else {
            1
        };
        let serves_all = |master: &Master| {
            attempts.iter().all(|attempt| {
                let view = world.view(attempt.client, *ttl);
                (0..timeouts).all(|passed| {
                    view.serves(master, attempt.began + passed * timeout, trips, extra)
                })
            })
        };
        if let Some(quorum) = world.quorum(serves_all) {
            world
                .view(last.client, *ttl)
                .applied("P2", last.began, last.began + timeout);
            if !any(Outcome::Won) {
                let count = attempts.len();
                world.breaks(format!("P2: none of {count} got {resource} ({kind:?}), though masters {quorum:?} worked: {attempts:?}"));
            }
        }
    }
}
