//! P3: a waiter gets its turn, and sends a bounded number of commands.
//!
//! While a quorum works, the following holds; `mod.rs` defines "works" and T.
//!
//! - A lock that has a waiter does not stay free for 2 s + 2 T.
//! - A waiter is overtaken by at most 20 requests that came 2 s or more after it. Loops of very short
//!   waits, or of cancelled read locks, don't keep to the order.
//! - For one resource, a client sends a master at most 100 commands a second, plus 10 for each
//!   request or grant. The extensions of each permit are counted separately. The releases that a
//!   master missed in an outage are sent together, and count against the time of that outage.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use super::exemption::Exemption;
use super::verdict::{Exemptions, unexcused};
use crate::engine::clock::{ms, now};
use crate::engine::master::Master;
use crate::engine::network::{Health, Packet};
use crate::engine::world::World;
use crate::workload::lock_spec::LockSpec;

/// How long a lock may stay free beside a waiter, without timeouts: a lost notification costs a
/// poll (S19), and so does a dead process at the head of the queue.
pub(super) const LONGEST_IDLE: Duration = ms(2000);

/// How many requests may be served before a waiter, of those that came [`LONGEST_IDLE`] or more
/// after it.
pub(super) const MOST_OVERTAKEN: usize = 20;

/// What a client may send to one master about one resource in a second, and in addition for each
/// request or grant of it.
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
    /// By client and master.
    commands: BTreeMap<(usize, usize), Commands>,
}

/// The extensions of each permit by its key, and all other commands under `None`.
type Commands = BTreeMap<Option<Vec<u8>>, u32>;

/// A request that waits until this is dropped.
pub(crate) struct Waiter {
    client: usize,
    spec: LockSpec,
    since: Duration,
    /// The requests that came much later, and were served first.
    overtakers: RefCell<Vec<Overtaker>>,
}

struct Overtaker {
    since: Duration,
    served: Duration,
}

impl Waiters {
    pub(crate) fn enter(&mut self, client: usize, spec: &LockSpec) -> Rc<Waiter> {
        let waiter = Rc::new(Waiter {
            client,
            spec: spec.clone(),
            since: now(),
            overtakers: RefCell::default(),
        });
        self.all.retain(|waiter| waiter.strong_count() > 0);
        self.all.push(Rc::downgrade(&waiter));
        self.changed(&spec.resource);
        waiter
    }

    pub(crate) fn changed(&mut self, resource: &str) {
        self.traffic(now(), resource).changes += 1;
    }

    pub(crate) fn served(&mut self, world: &World, served: &Waiter) {
        self.changed(&served.spec.resource);
        let view = world.view(served.client, served.spec.ttl);
        if now() > served.since + ms(200)
            && world
                .quorum(|master| {
                    served.can_use(world, master, served.since, now(), &Exemptions::all())
                })
                .is_some()
        {
            view.applied("P3", served.since, now());
        }
        for waiter in self.all.iter().filter_map(Weak::upgrade) {
            if waiter.since + LONGEST_IDLE < served.since
                && waiter.spec.keys() == served.spec.keys()
            {
                waiter.overtaken_by(world, served);
            }
        }
    }

    /// Counts a command if its key belongs to a contended resource or job: `r0`, or `{r0}` and a
    /// suffix.
    pub(crate) fn sent(
        &mut self,
        world: &World,
        master: usize,
        packet: &Packet,
        key: &[u8],
        is_extension: bool,
    ) {
        let permit = (is_extension && key.starts_with(b"{r")).then(|| key.to_vec());
        let key = key.strip_prefix(b"{").unwrap_or(key);
        let is_of = |resource: &&str| key.starts_with(resource.as_bytes());
        let Some(resource) = CONTENDED.into_iter().find(is_of) else {
            return;
        };
        let client = packet.client;
        let traffic = self.traffic(packet.sent, resource);
        let commands = traffic.commands.entry((client, master)).or_default();
        *commands.entry(permit.clone()).or_default() += 1;
        let total: u32 = commands.values().sum();
        let most = COMMANDS + COMMANDS_PER_CHANGE * traffic.changes;
        if total <= most {
            return;
        }
        let excess = unexcused(world, "P3, commands", |exempt| {
            let is_split = exempt.excuse(Exemption::PermitExtensions, commands.len() > 1);
            let count = if is_split { commands[&permit] } else { total };
            let missed = (COMMANDS * outage_before(world, master, packet)).as_secs() as u32;
            let is_allowed =
                count <= most || exempt.excuse(Exemption::MissedReleases, count <= most + missed);
            (!is_allowed).then_some(count)
        });
        if let Some(count) = excess {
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
            let idle = LONGEST_IDLE + 2 * world.setting.timeout(waiter.spec.ttl);
            let Some(from) = now().checked_sub(idle).filter(|from| *from >= waiter.since) else {
                continue;
            };
            let keys = waiter.spec.keys();
            let is_free = |master: &Master, key: &str| {
                master.always(key, from, now(), |tokens| tokens.is_empty())
            };
            let quorum = unexcused(world, "P3, free lock", |exempt| {
                keys.iter().find_map(|key| {
                    world.quorum(|master| {
                        is_free(master, key) && waiter.can_use(world, master, from, now(), exempt)
                    })
                })
            });
            if let Some(quorum) = quorum {
                waiter.breaks(
                    world,
                    &format!("it has been free on masters {quorum:?} since {from:?}"),
                );
            }
        }
    }
}

/// For how long the master was away in the seconds right before that of this packet. The releases
/// of that time are sent when it returns (S6).
fn outage_before(world: &World, master: usize, packet: &Packet) -> Duration {
    let network = world.network();
    let history = network.history(packet.client, packet.set, master);
    let time_away = |second: u64| -> Duration {
        history
            .during(Duration::from_secs(second), Duration::from_secs(second + 1))
            .filter(|(.., status)| status.health != Health::Up || !status.is_connected)
            .map(|(start, end, _)| end - start)
            .sum()
    };
    let earlier = (0..packet.sent.as_secs()).rev().map(time_away);
    earlier.take_while(|time| !time.is_zero()).sum()
}

impl Waiter {
    fn can_use(
        &self,
        world: &World,
        master: &Master,
        from: Duration,
        to: Duration,
        exempt: &Exemptions,
    ) -> bool {
        let view = world.view(self.client, self.spec.ttl);
        let is_usable = view.answers(master, from, to, exempt).is_some_and(|span| {
            let is_slow = span.connecting(exempt) > LONGEST_IDLE / 2;
            span.votes(exempt) && !exempt.excuse(Exemption::SlowToConnect, is_slow)
        });
        let is_slow_to_replace = || view.awaits_slow_dead_connection(master, from);
        is_usable && !exempt.excuse(Exemption::DeadAfterSlowReplies, is_slow_to_replace())
    }

    fn overtaken_by(&self, world: &World, other: &Waiter) {
        let mut overtakers = self.overtakers.borrow_mut();
        overtakers.push(Overtaker {
            since: other.since,
            served: now(),
        });
        if overtakers.len() <= MOST_OVERTAKEN {
            return;
        }
        let one_too_many = unexcused(world, "P3, order", |exempt| {
            let is_unfair = |other: &&Overtaker| self.was_ahead_of(world, other, exempt);
            overtakers.iter().filter(is_unfair).nth(MOST_OVERTAKEN)
        });
        if one_too_many.is_some() {
            self.breaks(world, "later requests keep overtaking it");
        }
    }

    /// Whether this waiter could have had its place in the queue before the other came.
    fn was_ahead_of(&self, world: &World, other: &Overtaker, exempt: &Exemptions) -> bool {
        let from = other.since - LONGEST_IDLE;
        let to = other.served;
        let works = |master: &Master| self.can_use(world, master, from, to, exempt);
        world.quorum(works).is_some()
    }

    fn breaks(&self, world: &World, why: &str) {
        let Self {
            client,
            spec,
            since,
            ..
        } = self;
        world.breaks(format!(
            "P3: c{client} has waited for {} ({:?}) since {since:?}, and {why}",
            spec.resource, spec.kind
        ));
    }
}
