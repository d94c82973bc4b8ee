//! P3 beside a sick minority: whose turn it is, while the tasks of `workload/contention.rs` keep
//! asking for one lock. A quorum is healthy throughout, so there are no exemptions.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use super::waiting::{LONGEST_IDLE, MOST_OVERTAKEN};
use crate::engine::clock::{ms, now};
use crate::engine::world::World;
use crate::workload::contention::{Load, Plan};
use crate::workload::setting::DEFAULT_TTL;

/// The share of a task that holds the lock alone. A reader's share is 1.
pub(crate) const WHOLE: u32 = 1_000;

/// A fair request is not overtaken by one that was made more than this much later.
const TOLERANCE: Duration = ms(100);

pub(crate) struct Turns {
    is_fair: bool,
    /// The longest round trip to a healthy master.
    far: Duration,
    /// Whether others can be served while a waiter's call and attempt travel.
    has_permits: bool,
    requests: RefCell<Vec<Request>>,
    /// The sum of the holders' shares.
    held: Cell<u32>,
    last_left: Cell<Duration>,
}

struct Request {
    client: usize,
    asked: Duration,
    served: Option<Duration>,
    /// The request's wait has ended without the lock, as it may in an overload or with `fail_if_busy`.
    has_given_up: bool,
    /// Since when the request has been the earliest of its process.
    first_since: Option<Duration>,
    overtakers: usize,
}

impl Request {
    fn is_waiting(&self) -> bool {
        self.served.is_none() && !self.has_given_up
    }
}

impl Turns {
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            is_fair: plan.load.is_fair(),
            far: plan.far,
            has_permits: plan.load == Load::OneOf && plan.permits > 1,
            requests: RefCell::default(),
            held: Cell::new(0),
            last_left: Cell::default(),
        }
    }

    /// Returns the number of the new request.
    pub(crate) fn ask(&self, client: usize) -> usize {
        let mut requests = self.requests.borrow_mut();
        let is_ahead = |other: &Request| other.client == client && other.is_waiting();
        let is_first = !requests.iter().any(is_ahead);
        requests.push(Request {
            client,
            asked: now(),
            served: None,
            has_given_up: false,
            first_since: is_first.then(now),
            overtakers: 0,
        });
        requests.len() - 1
    }

    pub(crate) fn stop_waiting(&self, number: usize) {
        let mut requests = self.requests.borrow_mut();
        requests[number].has_given_up = requests[number].served.is_none();
        let client = requests[number].client;
        promote_next(&mut requests, client);
    }

    pub(crate) fn enter(&self, world: &World, number: usize, share: u32) {
        self.held.update(|held| held + share);
        if self.held.get() > WHOLE {
            world.breaks("the lock has too many holders".to_owned());
        }
        let mut requests = self.requests.borrow_mut();
        requests[number].served = Some(now());
        let Request { client, asked, .. } = requests[number];
        world.tell(format_args!(
            "--- c{client} is served, and asked at {asked:?}"
        ));
        // A semaphore goes on granting its other permits while the waiter's join, call and attempt travel.
        // They travel twice if the masters have promised its permit to different processes.
        let travel = 4 * self.far * u32::from(self.has_permits);
        for other in requests.iter_mut().filter(|other| other.is_waiting()) {
            let is_first = other.first_since.is_some_and(|at| at + travel <= now());
            other.overtakers += usize::from(is_first && other.asked + LONGEST_IDLE <= asked);
            let why = if other.overtakers > MOST_OVERTAKEN {
                Some("later requests keep overtaking it".to_owned())
            } else {
                self.is_out_of_order(other.asked, asked)
                    .then(|| format!("the fair request of c{client} from {asked:?} overtakes it"))
            };
            if let Some(why) = why {
                let Request { client, asked, .. } = other;
                world.breaks(format!(
                    "P3: c{client} has waited since {asked:?}, and {why}"
                ));
            }
        }
        promote_next(&mut requests, client);
    }

    /// Whether a fair request that is served now had to wait for the earlier one, which must have
    /// reached the queue before the later one was told to try. A fenced attempt takes two round trips
    /// to a quorum.
    fn is_out_of_order(&self, earlier: Duration, later: Duration) -> bool {
        self.is_fair && earlier + TOLERANCE < later && earlier + 3 * self.far < now()
    }

    pub(crate) fn leave(&self, share: u32) {
        self.held.update(|held| held - share);
        self.last_left.set(now());
    }

    /// A lock that has a waiter does not stay free for 2 s + 2 T.
    pub(crate) fn check_idle_time(&self, world: &World) {
        let limit = LONGEST_IDLE + 2 * world.setting.timeout(DEFAULT_TTL);
        if self.held.get() > 0 || now() < self.last_left.get() + limit {
            return;
        }
        let requests = self.requests.borrow();
        let is_overdue = |each: &&Request| each.is_waiting() && each.asked + limit <= now();
        if let Some(Request { client, asked, .. }) = requests.iter().find(is_overdue) {
            let left = self.last_left.get();
            world.breaks(format!(
                "P3: c{client} has waited since {asked:?}, and nobody has had the lock since {left:?}"
            ));
        }
    }

    /// How many requests were served in the last five seconds.
    pub(crate) fn recent(&self) -> usize {
        let from = Some(now() - ms(5_000));
        let requests = self.requests.borrow();
        requests.iter().filter(|each| each.served >= from).count()
    }

    /// The same, of the client that has had the fewest.
    pub(crate) fn recent_of_least_served(&self) -> usize {
        let from = Some(now() - ms(5_000));
        let mut served = BTreeMap::new();
        for request in self.requests.borrow().iter() {
            *served.entry(request.client).or_insert(0) += usize::from(request.served >= from);
        }
        served.into_values().min().unwrap()
    }

    /// The longest time from one grant to the next.
    pub(crate) fn longest_turn(&self) -> Duration {
        let requests = self.requests.borrow();
        let mut grants = Vec::from_iter(requests.iter().filter_map(|each| each.served));
        grants.push(now());
        grants.sort();
        let turns = grants.windows(2).map(|pair| pair[1] - pair[0]);
        turns.max().unwrap()
    }

    /// The longest wait of any request that was served, or still waits.
    pub(crate) fn longest_wait(&self) -> Duration {
        let wait = |request: &Request| request.served.unwrap_or(now()) - request.asked;
        let requests = self.requests.borrow();
        let lasting = requests.iter().filter(|request| !request.has_given_up);
        lasting.map(wait).max().unwrap()
    }
}

/// Records that the client's earliest waiting request is now its first.
fn promote_next(requests: &mut [Request], client: usize) {
    let is_next = |other: &&mut Request| other.client == client && other.is_waiting();
    if let Some(next) = requests.iter_mut().find(is_next) {
        next.first_since.get_or_insert_with(now);
    }
}
