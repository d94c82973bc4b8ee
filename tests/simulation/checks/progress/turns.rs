//! P3 beside a sick minority: whose turn it is, while the tasks of `workload/contention.rs` keep
//! asking for one lock. A quorum is healthy throughout, so there are no exemptions.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use super::waiting::{LONGEST_IDLE, MOST_OVERTAKEN};
use crate::engine::clock::{ms, now};
use crate::engine::sickness::Sickness;
use crate::engine::world::World;
use crate::workload::contention::Plan;
use crate::workload::setting::DEFAULT_TTL;

/// The share of a task that holds the lock alone. A reader's share is 1.
pub(crate) const WHOLE: u32 = 1_000;

/// A fair request is not overtaken by one that was made more than this much later.
const TOLERANCE: Duration = ms(100);

/// Fair requests keep their order while the queue's master answers within this time.
const LONGEST_ORDERED_ROUND_TRIP: Duration = ms(300);

/// If a master refuses to keep a queue, all waiters have moved to the next within this time.
const QUEUE_MOVES_WITHIN: Duration = ms(2_000);

pub(crate) struct Turns {
    is_fair: bool,
    far: Duration,
    /// The longest round trip to any master.
    round_trip: Cell<Duration>,
    /// The order of fair requests holds for those that are made from this time on.
    ordered_from: Cell<Duration>,
    requests: RefCell<Vec<Request>>,
    /// The sum of the holders' shares.
    held: Cell<u32>,
    last_left: Cell<Duration>,
}

struct Request {
    client: usize,
    asked: Duration,
    served: Option<Duration>,
    /// The request is the earliest of its process.
    is_first: bool,
    overtakers: usize,
}

impl Turns {
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            is_fair: plan.load.is_fair(),
            far: plan.far,
            round_trip: Cell::new(plan.far),
            ordered_from: Cell::default(),
            requests: RefCell::default(),
            held: Cell::new(0),
            last_left: Cell::default(),
        }
    }

    pub(crate) fn record_sickness(&self, sickness: Sickness) {
        let round_trip = self.far + sickness.delay();
        self.round_trip.update(|longest| longest.max(round_trip));
        if sickness.refuses_joins() {
            self.ordered_from.set(now() + QUEUE_MOVES_WITHIN);
        }
    }

    /// Returns the number of the new request.
    pub(crate) fn ask(&self, client: usize) -> usize {
        let mut requests = self.requests.borrow_mut();
        let is_ahead = |other: &Request| other.client == client && other.served.is_none();
        let is_first = !requests.iter().any(is_ahead);
        requests.push(Request {
            client,
            asked: now(),
            served: None,
            is_first,
            overtakers: 0,
        });
        requests.len() - 1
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
        let waiting = requests.iter_mut().filter(|other| other.served.is_none());
        let mut next_of_process = None;
        for other in waiting {
            other.overtakers += usize::from(other.is_first && other.asked + LONGEST_IDLE <= asked);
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
            if other.client == client {
                next_of_process.get_or_insert(other);
            }
        }
        if let Some(next) = next_of_process {
            next.is_first = true;
        }
    }

    /// Whether a fair request that is served now had to wait for the earlier one, which must have
    /// reached the queue before the later one was told to try. A fenced attempt takes two round trips
    /// to a quorum.
    fn is_out_of_order(&self, earlier: Duration, later: Duration) -> bool {
        let round_trip = self.round_trip.get();
        self.is_fair
            && round_trip <= LONGEST_ORDERED_ROUND_TRIP
            && self.ordered_from.get() <= earlier
            && earlier + TOLERANCE < later
            && earlier + round_trip + 2 * self.far < now()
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
        let is_overdue = |each: &&Request| each.served.is_none() && each.asked + limit <= now();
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

    /// The longest wait of any request, served or not.
    pub(crate) fn longest_wait(&self) -> Duration {
        let wait = |request: &Request| request.served.unwrap_or(now()) - request.asked;
        self.requests.borrow().iter().map(wait).max().unwrap()
    }
}
