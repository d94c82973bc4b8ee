//! Decides on which master a process queues for a lock, and how long it waits for that master before
//! it moves on. There is no I/O.
//!
//! The next master's queue is empty, so a waiter that moves there alone overtakes all others. So all
//! clients [rank](lead) the masters alike, and leave one only for a reason that the others see too:
//!
//! | the master | other requests | fair requests |
//! |---|---|---|
//! | is up to 300 ms away, or a little slow | stay | stay |
//! | is much slower than a quorum, and distance does not explain that | leave | stay, because a busy client can measure that wrongly |
//! | is late | leave after the short timeout | leave after 400 ms, or after 2 s if the others are no quorum |
//! | refuses writes | leave | leave |
//!
//! Clients can still disagree. For example, a new client takes a master that is 200 ms slow for
//! a distant one. So a waiter joins a [second](Choice::second) queue beside a slow one, and all
//! queues if it keeps being passed over (`waiting/passed_over.rs`). A fair request has a place in the
//! second queue, but takes its turn there only if the slow master needs over 300 ms ([`Pace`]). A
//! process that waits for a permit has only one queue, and follows the others (`waiting/follow.rs`).

#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::core::{MasterSet, Quorum, lead};
use crate::master::queue::QueueServer;
use crate::settings::timing::{
    FAIR_PATIENCE, FAIR_PATIENCE_WITHOUT_QUORUM, JOIN_TIMEOUT, LONGEST_DISTANCE, SHORT_TIMEOUT,
    reply_timeout,
};

/// What a client knows of its masters.
pub(crate) struct QueueServers<'a> {
    /// By master. `None` if the master can't wake this process.
    pub(crate) servers: &'a [Option<QueueServer>],
    /// The masters that are neither silent nor down.
    pub(crate) reachable: MasterSet,
    pub(crate) quorum: Quorum,
    pub(crate) short_timeout: Duration,
}

/// The master that keeps a lock's queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Choice {
    pub(crate) master: usize,
    /// Where other requests may be queueing, because `master` is slow. So that they don't pass it, a
    /// fair request queues there too, and so does any other once it has waited for long.
    pub(crate) second: Option<usize>,
    /// Where those requests go if the second master becomes slow too. A waiter needs its place there
    /// beforehand, because it may be awaiting `master`'s reply when the others move.
    pub(crate) third: Option<usize>,
    pub(crate) pace: Pace,
    /// After this time, the master's reply is late.
    pub(crate) timeout: Duration,
    /// How much longer to wait for a late reply, before moving on.
    pub(crate) patience: Duration,
    /// How long a process in this queue may take to react to a wake-up, if it keeps the order.
    pub(crate) reaction_time: Duration,
}

/// How fast a queue's master is, compared with a quorum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Pace {
    #[default]
    Usual,
    /// The master is so much slower that there is a [second](Choice::second) queue.
    Slow,
    /// It is also too slow for P3's order, so even fair requests take their turns in that queue.
    TooSlowForOrder,
}

impl Pace {
    pub(crate) fn is_slow(self) -> bool {
        self != Self::Usual
    }
}

impl QueueServers<'_> {
    /// Chooses among `candidates`. `keeps_order` says that the process has a fair request.
    pub(crate) fn choose(
        &self,
        key: &[u8],
        candidates: MasterSet,
        keeps_order: bool,
    ) -> Option<Choice> {
        let first_without = |is_avoided: &dyn Fn(&QueueServer) -> bool| {
            let usable = candidates.iter().filter_map(|master| {
                let server = self.servers[master].as_ref()?;
                let is_usable = match server.silence {
                    Some(silence) => keeps_order && silence < self.fair_patience(master, server),
                    None => keeps_order || !server.is_only_for_fair_requests,
                };
                (is_usable && !is_avoided(server)).then_some((master, server.id))
            });
            lead(usable, key)
        };
        let master = first_without(&|server| {
            server.refuses_writes || !keeps_order && self.is_slow_for_its_distance(server)
        })
        .or_else(|| first_without(&|_| false))?;
        let server = self.servers[master].as_ref()?;
        let is_sick = |other: &QueueServer| other.refuses_writes || self.is_slow(other);
        let second = self
            .is_slow(server)
            .then(|| first_without(&is_sick))
            .flatten();
        let third = second
            .filter(|_| !self.quorum.is_blocked_by(self.slow_count() + 1))
            .and_then(|second| self.servers[second].as_ref())
            .and_then(|second| first_without(&|other| is_sick(other) || other.id == second.id));
        let pace = match second {
            None => Pace::Usual,
            Some(_) if server.round_trip > LONGEST_DISTANCE => Pace::TooSlowForOrder,
            Some(_) => Pace::Slow,
        };

        let timeout = server
            .reply_timeout
            .max(self.short_timeout.min(JOIN_TIMEOUT));
        let patience = self.fair_patience(master, server).saturating_sub(timeout);
        Some(Choice {
            master,
            second,
            third,
            pace,
            timeout,
            patience: patience * u32::from(keeps_order),
            reaction_time: reaction_time(server),
        })
    }

    /// Narrows `candidates` to the master to which the process has `followed` others, as long as that
    /// master is a sound candidate.
    pub(crate) fn narrow(&self, candidates: MasterSet, followed: Option<usize>) -> MasterSet {
        followed
            .filter(|master| candidates.contains(*master) && self.sound().contains(*master))
            .map_or(candidates, MasterSet::only)
    }

    /// The masters that can keep any request's queue, and are neither slow nor silent.
    pub(crate) fn sound(&self) -> MasterSet {
        let is_sound = |server: &QueueServer| {
            let is_sick = server.refuses_writes || server.silence.is_some() || self.is_slow(server);
            !is_sick && !server.is_only_for_fair_requests
        };
        MasterSet::of(self.servers.len(), |master| {
            self.servers[master].as_ref().is_some_and(is_sound)
        })
    }

    /// The sound masters that rank below this one for the key.
    pub(crate) fn sound_below(&self, master: usize, key: &[u8]) -> MasterSet {
        let sound = self.sound();
        let with_id = |master: usize| Some((master, self.servers[master].as_ref()?.id));
        MasterSet::of(self.servers.len(), |other| {
            let pair = [master, other].into_iter().filter_map(with_id);
            sound.contains(other) && lead(pair, key) != Some(other)
        })
    }

    /// Whether the server is slow, and its distance does not explain that.
    fn is_slow_for_its_distance(&self, server: &QueueServer) -> bool {
        let was_faster = is_much_slower(server, server.shortest_round_trip);
        (was_faster || server.round_trip > LONGEST_DISTANCE) && self.is_slow(server)
    }

    /// Whether the server is much slower than a quorum.
    fn is_slow(&self, server: &QueueServer) -> bool {
        let others = self.servers.iter().flatten();
        let faster = others.filter(|other| is_much_slower(server, other.round_trip));
        self.quorum.is_met_by(faster.count())
    }

    fn slow_count(&self) -> usize {
        let servers = self.servers.iter().flatten();
        servers.filter(|server| self.is_slow(server)).count()
    }

    /// For how long a fair request waits for an answer from this master.
    fn fair_patience(&self, master: usize, server: &QueueServer) -> Duration {
        let others = self.reachable.without(MasterSet::only(master));
        if self.quorum.is_met_by(others.len()) {
            reaction_time(server)
        } else {
            FAIR_PATIENCE_WITHOUT_QUORUM
        }
    }
}

fn reaction_time(server: &QueueServer) -> Duration {
    FAIR_PATIENCE.max(reply_timeout(server.round_trip))
}

/// A link measures its round trip again once replies take half as long, so this never stays true
/// after a recovery.
fn is_much_slower(server: &QueueServer, round_trip: Duration) -> bool {
    server.round_trip > 2 * round_trip + SHORT_TIMEOUT
}
