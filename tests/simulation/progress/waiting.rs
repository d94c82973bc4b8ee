//! P3: a waiter gets its turn, and sends a bounded number of commands.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use crate::clock::{ms, now};
use crate::master::Master;
use crate::network::{Health, Packet};
use crate::wish::{Kind, Wish, permit_key};
use crate::world::World;

/// How long a lock may stay free beside a waiter, without timeouts: a lost notification costs a poll (S19), and so does a dead
/// process at the head of the queue.
const LONGEST_IDLE: Duration = ms(2000);

/// How many requests may be served before a waiter, of those that came [`LONGEST_IDLE`] or more after it.
const MOST_OVERTAKEN: u32 = 20;

/// What a client may send to one master about one resource in a second, and in addition for each request or grant of it.
const COMMANDS: u32 = 100;
const COMMANDS_PER_CHANGE: u32 = 10;

/// The locks that many requests share. All others have one request, or one tie.
const CONTENDED: [&str; 6] = ["r0", "r1", "r2", "jobs", "every0", "every1"];

#[derive(Default)]
pub(crate) struct Waiters {
    all: Vec<Weak<Waiter>>,
    /// By second and resource.
    traffic: BTreeMap<(u64, String), Traffic>,
}

#[derive(Default)]
struct Traffic {
    changes: u32,
    /// By client and master, and for the extensions of a permit by its key.
    commands: BTreeMap<(usize, usize, Vec<u8>), u32>,
}

/// A request that waits until this is dropped.
pub(crate) struct Waiter {
    client: usize,
    wish: Wish,
    since: Duration,
    overtaken: Cell<u32>,
}

impl Waiters {
    pub(crate) fn enter(&mut self, client: usize, wish: &Wish) -> Rc<Waiter> {
        let waiter = Rc::new(Waiter {
            client,
            wish: wish.clone(),
            since: now(),
            overtaken: Cell::new(0),
        });
        self.all.retain(|waiter| waiter.strong_count() > 0);
        self.all.push(Rc::downgrade(&waiter));
        self.changed(&wish.resource);
        waiter
    }

    pub(crate) fn changed(&mut self, resource: &str) {
        self.traffic(now(), resource).changes += 1;
    }

    pub(crate) fn served(&mut self, world: &World, served: &Waiter) {
        self.changed(&served.wish.resource);
        let view = world.view(served.client, served.wish.ttl);
        if now() > served.since + ms(200)
            && world
                .quorum(|master| served.can_use(world, master, served.since))
                .is_some()
        {
            view.applied("P3", served.since, now());
        }
        for waiter in self.all.iter().filter_map(Weak::upgrade) {
            let from = served.since.saturating_sub(LONGEST_IDLE);
            let works = |master: &Master| waiter.can_use(world, master, from);
            // The queue is on one master, so the waiter must reach each that the other does.
            let is_fair = |master| {
                works(master)
                    || !view.span(master, from, now()).worst.votes
                    || view.span(master, from, now()).stalled == now() - from
            };
            if waiter.since < from
                && waiter.keys() == served.keys()
                && world.setting.has_queues()
                && world.quorum(works).is_some()
                && world.masters.iter().all(is_fair)
            {
                waiter.overtaken.update(|count| count + 1);
                if waiter.overtaken.get() > MOST_OVERTAKEN {
                    waiter.breaks(world, "later requests keep overtaking it");
                }
            }
        }
    }

    /// Counts a command if its key belongs to a contended resource or job: `r0`, or `{r0}` and a suffix.
    pub(crate) fn sent(
        &mut self,
        world: &World,
        master: usize,
        packet: &Packet,
        key: &[u8],
        is_extension: bool,
    ) {
        let permit = Vec::from(if is_extension && key.starts_with(b"{r") {
            key
        } else {
            &[]
        });
        let key = key.strip_prefix(b"{").unwrap_or(key);
        let is_of = |resource: &&str| key.starts_with(resource.as_bytes());
        let Some(resource) = CONTENDED.into_iter().find(is_of) else {
            return;
        };
        let (client, traffic) = (packet.client, self.traffic(packet.sent, resource));
        let count = traffic
            .commands
            .entry((client, master, permit))
            .or_default();
        *count += 1;
        let most = COMMANDS + COMMANDS_PER_CHANGE * traffic.changes;
        if *count > most && *count > most + COMMANDS * seconds_of_outage(world, master, packet) {
            world.breaks(format!(
                "P3: c{client} sent m{master} {count} commands about {resource} within a second"
            ));
        }
    }

    fn traffic(&mut self, time: Duration, resource: &str) -> &mut Traffic {
        self.traffic
            .entry((time.as_secs(), resource.to_owned()))
            .or_default()
    }

    /// No lock has been free for long on a quorum that works for a waiter.
    pub(crate) fn check(&self, world: &World) {
        for waiter in self.all.iter().filter_map(Weak::upgrade) {
            let idle = LONGEST_IDLE + 2 * world.setting.timeout(waiter.wish.ttl);
            let Some(from) = now().checked_sub(idle).filter(|from| *from >= waiter.since) else {
                continue;
            };
            let is_free = |master: &Master| {
                waiter
                    .keys()
                    .iter()
                    .all(|key| master.always(key, from, now(), |tokens| tokens.is_empty()))
            };
            if let Some(quorum) =
                world.quorum(|master| waiter.can_use(world, master, from) && is_free(master))
            {
                waiter.breaks(
                    world,
                    &format!("it has been free on masters {quorum:?} since {from:?}"),
                );
            }
        }
    }
}

/// How many seconds in a row began without the master, before that of this packet. Their releases are sent when it returns (S6).
fn seconds_of_outage(world: &World, master: usize, packet: &Packet) -> u32 {
    let network = world.network();
    let history = network.history(packet.client, packet.set, master);
    let was_away = |second: &u64| {
        let status = history.at(Duration::from_secs(*second));
        status.health != Health::Up || !status.is_connected
    };
    (1..packet.sent.as_secs())
        .rev()
        .take_while(was_away)
        .count() as u32
}

impl Waiter {
    fn can_use(&self, world: &World, master: &Master, from: Duration) -> bool {
        let span = world
            .view(self.client, self.wish.ttl)
            .answers(master, from, now());
        span.is_some_and(|span| span.worst.votes && span.connecting() <= LONGEST_IDLE / 2)
    }

    fn keys(&self) -> Vec<String> {
        let resource = &self.wish.resource;
        match self.wish.kind {
            Kind::OneOf(permits) => (0..permits)
                .map(|number| permit_key(resource, number))
                .collect(),
            _ => vec![resource.clone()],
        }
    }

    fn breaks(&self, world: &World, why: &str) {
        let Self {
            client,
            wish,
            since,
            ..
        } = self;
        world.breaks(format!(
            "P3: c{client} has waited for {} ({:?}) since {since:?}, and {why}",
            wish.resource, wish.kind
        ));
    }
}
