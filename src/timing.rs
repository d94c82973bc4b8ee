//! The library's timing constants, and how they depend on each other. The core has its own few, because it builds alone.

use std::time::Duration;

use crate::core::Overlaps;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

// Rounds

/// After this time a round goes on without a slow master, if it can.
pub(crate) const SHORT_TIMEOUT: Duration = ms(50);

/// The longest that a round waits for a master that its verdict needs.
pub(crate) const LONGEST_TIMEOUT: Duration = secs(1);

/// Longer timeouts are cut to this century, so that their sums and multiples can't overflow.
pub(crate) const FOR_EVER: Duration = secs(100 * 365 * 24 * 60 * 60);

/// How long a round waits for a master that its verdict needs.
pub(crate) fn verdict_timeout(ttl: Duration) -> Duration {
    (ttl / 10).clamp(SHORT_TIMEOUT, LONGEST_TIMEOUT)
}

/// The TTL of a lock, and so the length of the quarantine, unless configured otherwise.
pub(crate) const DEFAULT_TTL: Duration = secs(10);

/// The shortest timeout for one command.
pub(crate) const LEAST_TIMEOUT: Duration = ms(10);

/// What a busy machine may add to any round trip.
pub(crate) const SCHEDULING_DELAY: Duration = ms(10);

/// Caps the reply timeout. The farthest server on earth answers in half a second, so a longer round trip was measured in a stall.
pub(crate) const LONGEST_ROUND_TRIPS: Duration = secs(1);

/// What a round allows for each command ahead of its own: several times what one takes on a loaded machine.
pub(crate) const PER_COMMAND: Duration = Duration::from_micros(100);
pub(crate) const LONGEST_ALLOWANCE: Duration = secs(2);

/// The pause before the second and later retries in a tie. Most ties are over by then.
pub(crate) const TIE_PAUSE: Duration = ms(1);

/// The losers of a tie have released their keys after this time, plus their round trips.
pub(crate) const LONGEST_TIE: Duration = SHORT_TIMEOUT.saturating_mul(2);

/// The least time that slow masters get after a release is decided, before it is finished in the background.
pub(crate) const RELEASE_GRACE: Duration = ms(5);

/// A swap can't be retried, so slow masters get more time than they do in an attempt to acquire.
pub(crate) const SWAP_TIMEOUT: Duration = LONGEST_TIMEOUT.saturating_mul(2);

/// The timeout for each command of an operator's query, which is far more work than a lock.
pub(crate) const PAGE_TIMEOUT: Duration = LONGEST_TIMEOUT.saturating_mul(2);

// Connections

/// The default limit for each step of making a connection.
pub(crate) const CONNECT_TIMEOUT: Duration = secs(1);

/// After this long a silent connection is compared with a new one, or sooner if a round has less time.
pub(crate) const REPLACE_AFTER: Duration = LONGEST_TIMEOUT.checked_div(2).unwrap();

/// The longest pause before reconnecting to a master that a verdict needs.
pub(crate) const NEEDED_RECONNECT: Duration = LONGEST_TIMEOUT.checked_div(10).unwrap();

/// How often unconfirmed releases are retried on an open connection, after the server was slow or rejected them.
pub(crate) const RELEASE_REPEAT: Duration = ms(500);

/// The bounds of the pause between two attempts to connect. The longest is
/// short: a master that comes back should take part again within a second.
pub(crate) const RECONNECT: Duration = ms(20);
pub(crate) const LONGEST_RECONNECT: Duration = ms(500);

/// A connection that lasted less than this counts as a failed attempt.
pub(crate) const STABLE_CONNECTION: Duration = secs(1);

/// How often `INFO` is polled. A restart breaks the connection, but a promotion doesn't, nor does a restart behind a protocol proxy.
/// `INFO` takes a server 41 µs, as much as seven locks: 0.8 % of a core for a thousand clients.
pub(crate) const SERVER_CHECK: Duration = secs(5);

/// Lookups of a master within this time share one answer.
pub(crate) const DISCOVERY_SHARED_FOR: Duration = ms(200);

/// A healthy cluster is not queried, so connections to all its nodes are not kept for ever.
pub(crate) const DISCOVERY_IDLE: Duration = secs(30);

/// How often a provider is asked again for credentials that don't expire.
pub(crate) const LOGIN_REFRESH: Duration = secs(60);
pub(crate) const LOGIN_REFRESH_FILE: Duration = secs(1);

/// Keeps a provider that returns an expired token from being called in a tight loop.
pub(crate) const LOGIN_MIN_REFRESH: Duration = ms(100);
pub(crate) const LOGIN_MAX_RETRY: Duration = secs(1);

// Held locks

pub(crate) const DEFAULT_MAX_HOLD: Duration = secs(3600);

/// An extension must start within the timeout of a heartbeat, on a busy machine too.
pub(crate) const SHORTEST_HEARTBEAT: Duration = SCHEDULING_DELAY;

pub(crate) use crate::core::record::REPAIR_PAUSE;

/// A loss is reported this long before the deadline, because the runtime's timer may fire that late (S11).
pub(crate) const LOSS_MARGIN: Duration = ms(5);

/// A lock that is held for less than this is not watched: that would cost as much as acquiring it.
pub(crate) const MONITOR_DELAY: Duration = ms(10);

/// A long lease is monitored after this time. Most locks are released before, and so never cost a task or a command.
pub(crate) const LONG_LEASE_DELAY: Duration = ms(250);

/// The extensions of many locks that are due within this time are sent together, which makes them a batch.
pub(crate) const EXTENSION_GRID: Duration = ms(50);

/// A suspension is noticed within this time.
pub(crate) const SUSPENSION_POLL: Duration = secs(1);

/// A lock that is held for this long is logged. The message and the alert rule name the same time.
pub(crate) const LONG_HOLD: Duration = secs(60);

/// How often the gauges that follow no event are updated.
#[cfg(feature = "metrics")]
pub(crate) const SAMPLE_INTERVAL: Duration = secs(1);

/// How long before its limit a drain drops the sections that still run, to have time for their releases.
pub(crate) fn drain_reserve(limit: Duration) -> Duration {
    (limit / 4).min(LONGEST_TIMEOUT)
}

// Failover

/// How often a master that can fail over is confirmed: by the sentinels, or else by the server itself.
pub(crate) const CONFIRM_INTERVAL: Duration = secs(1);

/// How long a master that can move keeps its vote after it was last confirmed. The overlap of a failover relies on this.
pub(crate) const CONFIRMED_FOR: Duration = secs(6);

/// A sentinel is in contact with a server that it has heard from within this time. Sentinels send a hello every 2 s.
pub(crate) const SENTINEL_HEARD_WITHIN: Duration = secs(4);

/// How long the previous server may grant locks after a Sentinel failover: until a sentinel that is cut off with it has missed its
/// group, and every client's last confirmation has run out.
const OVERLAP: Duration = SENTINEL_HEARD_WITHIN.saturating_add(CONFIRMED_FOR);

pub(crate) const SENTINEL_OVERLAPS: Overlaps = Overlaps {
    restart: OVERLAP,
    planned: OVERLAP,
    forced: OVERLAP,
};

/// In a cluster, a primary that is cut off pings its peers within half of `cluster-node-timeout`, and waits a whole timeout for
/// their answers: 22.5 s by default. A forced failover can promote its replica at the very start of that.
pub(crate) const CLUSTER_OVERLAPS: Overlaps = Overlaps {
    forced: secs(25),
    ..SENTINEL_OVERLAPS
};

/// For a fixed address whose server has replicas. A proxy keeps connections to the old primary until Sentinel demotes it, which
/// takes one `INFO` period of 10 s, and up to 3 s for the sentinels to hear of the promotion.
pub(crate) const ENDPOINT_OVERLAPS: Overlaps = Overlaps {
    restart: Duration::ZERO,
    planned: secs(15),
    forced: secs(15),
};

/// How often a new primary is examined for a switchover at first.
pub(crate) const SWITCHOVER_POLL: Duration = ms(50);

/// For this long, requests don't expect the whole quarantine of a new primary whose switchover is being proved. An old cluster node
/// resyncs within a second, and the clock difference may need as much again.
pub(crate) const SWITCHOVER_WAIT: Duration = secs(3);

/// How long a planned failover keeps holders from extending, including the time to notice it.
pub(crate) const SHORTEST_FAILOVER: Duration = CONFIRM_INTERVAL.saturating_add(secs(1));

/// A cluster node refuses commands with `CLUSTERDOWN` for this long after its start.
pub(crate) const CLUSTER_START: Duration = secs(2);

/// A process that is first seen as a primary this soon after its start, and has never replicated, was not promoted.
pub(crate) const LONGEST_START: Duration = secs(60);

/// How often a client with `max_pause` asks a server that refuses writes, to begin the pause.
pub(crate) const WRITABLE_POLL: Duration = ms(250);

/// The TTL of a mark. A server whose mark has expired waits for one more quarantine.
pub(crate) const MARK_LIFE: Duration = secs(365 * 24 * 60 * 60);

// Waiting

/// What the default wait leaves after a pause, to serve the requests that have piled up.
pub(crate) const AFTER_PAUSE: Duration = secs(5);

/// Outlasts a quarantine, and the key of a crashed holder. Where masters can fail over, their longest overlap is added.
pub(crate) const DEFAULT_WAIT: Duration = DEFAULT_TTL.saturating_add(AFTER_PAUSE);

/// A process that waits and is not woken polls this often: a holder may have died, an operator may
/// have deleted the lock, the task at the head of the queue may not be polled.
pub(crate) const POLL_INTERVAL: Duration = secs(1);

/// How often the log counts the warnings of an incident that goes on.
pub(crate) const INCIDENT_COUNT: Duration = secs(60);

/// An incident ends after this long without a warning.
pub(crate) const INCIDENT_QUIET: Duration = secs(10);

/// On average, changes of a key whose holder notifies nobody wake a waiter no more often than this. Each costs five commands.
pub(crate) const TRACKING_INTERVAL: Duration = ms(100);
pub(crate) const TRACKING_BURST: Duration = TRACKING_INTERVAL.saturating_mul(5);

/// How long a lock counts as contended after other processes waited for it. An immediate attempt within this time would overtake the
/// process that was just woken.
pub(crate) const CONTENDED_FOR: Duration = ms(100);

/// How long a live process may take to react to a wake-up, plus the time for its round.
pub(crate) const WAKE_REACTION: Duration = ms(200);

/// How long a semaphore's waiter allows for a join, within the master timeout. Many releases at once delay the reply, and the next
/// master would name the permits that this one has reserved for others.
pub(crate) const PERMIT_JOIN_TIMEOUT: Duration = ms(100);

/// For how long the tasks of a process hand a lock to one another before another process is woken: about ten hand-overs of
/// a short section.
pub(crate) const LONGEST_RUN: Duration = ms(10);

/// Even a request that does not wait for its lock waits this long for admission, so that a burst is served.
pub(crate) const ADMISSION_WAIT: Duration = LONGEST_TIMEOUT;

/// How often admission control checks the capacity while requests wait.
pub(crate) const ADMISSION_TICK: Duration = ms(1);

/// Requests under way stop counting if none of them ends for this many ticks, because nobody may poll them. A tick takes up to 2 ms
/// on an idle runtime, and longer on one that is busy with those requests.
pub(crate) const PASS_TICKS: u32 = 200;

/// When a quorum has been silent for this long, the requests that wait for admission are let in to report the outage.
pub(crate) const ADMISSION_SILENCE: Duration = ms(250);

/// For how long `lock_all` keeps locks without progress at first. It grows to twice the longest wait, or long sections would starve the request.
pub(crate) const PARTIAL_HOLD: Duration = ms(500);

/// How long `lock_all` keeps a lock while it waits for one that is earlier in the lock order.
pub(crate) const OUT_OF_ORDER_HOLD: Duration = ms(20);

/// How often an election's observer polls the masters for the leader.
pub(crate) const LEADER_POLL: Duration = ms(250);

// Jobs

/// Cron starts jobs on whole minutes, so this puts the boundary as far from any start as it can be.
pub(crate) const PERIOD_SKEW: Duration = secs(30);
pub(crate) const SHORTEST_PERIOD: Duration = ms(100);
pub(crate) const LONGEST_PERIOD: Duration = secs(366 * 24 * 60 * 60);

/// A waiter looks for the marker of its run after this time, and then at doubling intervals.
pub(crate) const FIRST_MARKER_POLL: Duration = SHORTEST_PERIOD.checked_div(10).unwrap();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_times_fit_together() {
        // One round has time to replace a dead connection.
        assert!(
            2 * SHORT_TIMEOUT + REPLACE_AFTER + NEEDED_RECONNECT < verdict_timeout(DEFAULT_TTL)
        );
        assert!(RECONNECT < NEEDED_RECONNECT && NEEDED_RECONNECT < LONGEST_RECONNECT);
        // A request outwaits a quarantine, to which a new client adds a second.
        assert!(DEFAULT_TTL + secs(1) + LONGEST_TIMEOUT < DEFAULT_WAIT);
        // One failed confirmation costs no vote.
        assert!(2 * (CONFIRM_INTERVAL + CONNECT_TIMEOUT) < CONFIRMED_FOR);
        for overlaps in [SENTINEL_OVERLAPS, CLUSTER_OVERLAPS, ENDPOINT_OVERLAPS] {
            assert!(overlaps.restart <= overlaps.planned && overlaps.planned <= overlaps.forced);
        }
        // A single attempt outwaits two generations of idle passes, and a silence.
        assert!(2 * (2 * ADMISSION_TICK * PASS_TICKS) < ADMISSION_WAIT);
        assert!(2 * ADMISSION_SILENCE < ADMISSION_WAIT);
        assert!(OUT_OF_ORDER_HOLD < PARTIAL_HOLD / 2);
    }

    #[test]
    fn the_scripts_know_the_poll_interval() {
        let line = format!("local POLL_INTERVAL = {}\n", POLL_INTERVAL.as_millis());
        assert!(include_str!("master/scripts/format/queue.lua").contains(&line));
    }
}
