//! The library's timing constants, and how they depend on each other. A few more are in `core/`,
//! which must build without this module, or beside their only use.
//!
//! # Timeouts
//!
//! These limit how long a round waits for masters. The short and the long timeout are the basic
//! two. The setting `master_timeout` replaces their default lengths, but a longer reply timeout
//! still raises both.
//!
//! | timeout | limits the wait for | length | defined by |
//! |---|---|---|---|
//! | reply | one master, if another can do its job | 10 ms and two round trips, at most 1 s; more while commands queue up | `Master::reply_timeout` |
//! | short | masters that the verdict does not need | 50 ms, or the longest reply timeout if that is more | `Masters::short_timeout` |
//! | long | masters that the verdict needs | a tenth of the TTL, at most 1 s; at least the short timeout | `Masters::long_timeout` |
//! | round | most rounds of a request, such as a read while it waits | the long timeout; if the request waits for a holder, no more than the rest of its wait; at least the short timeout | `WaitProgress::round_timeout` |
//! | vote | the votes of an attempt | like the round timeout, but never beyond the validity | `attempt/timeouts.rs` |
//! | overdue | a reply that a round needs, before its master counts as silent | 50 ms, or the reply timeout if that is more. Rounds still ask that master until it lags by `master_timeout`. | `Replies::report_overdue` |
//! | split | the other masters, once a quorum has split its votes on a first attempt or a turn | as long as that quorum took, and at least 1 ms | `round::run` |
//! | join | a quorum of replies to a waiter's join | 2 s; for a fair request's last question, the rest of its wait and at least 200 ms | `waiting/waiter.rs` |
//! | tie-breaker | that master's reply after the votes are counted | two reply timeouts, within the round timeout and half of the validity | `attempt/tie.rs` |
//! | marker | a master that may have the only copy of a marker | 1 s, or `master_timeout`; at least the short timeout. From 1 s on, a trial gets a third of it. | `round/marker.rs`, `Liveness::is_catching_up` |
//! | background | an extension or repair by the monitor | the long timeout, or a quarter of the remaining lease if that is more; it ends at least 5 ms before the lease | `background_timeout` in `lease/extend.rs` |
//! | check | the monitor's question whether a key is still there | the short timeout, within a quarter of the remaining lease | `lease/monitor/check.rs` |
//! | release grace | the other masters, once a release has its verdict, unless a local task is next | as long as the verdict took, and at least 5 ms; within the short timeout | `Release::confirm` |
//! | report | the log or the recorder, where the program may be about to exit | 1 s | `REPORT_TIMEOUT` |
//! | stuck thread | the log, and the writing of releases, at the end of a call without a lock | 100 ms each | `api/finish.rs` |
//! | single try | the swaps of a `detach` together, the swap of a `resume`, the check before either, and each command of `list` or `unlock` | 2 s each; the check before a `resume` at most the rest of its wait | `SINGLE_TRY_TIMEOUT` |
//! | listing grace | the other masters, once a quorum has finished a step of a listing | 1 s and half of the quorum's time, for all steps together | `api/admin/grace.rs` |
//! | behind | any command, before attempts are held back from its master | 1 s, or `master_timeout` if that is more | `Settings::behind_after` |
//! | connect | each step of making a connection; once TCP has connected, the dial goes on without its callers for up to 30 s | `connect_timeout`, 1 s; five times that for a credentials provider | `Dial::step` |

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

/// The longest that a round waits for a master that its verdict needs; see [`long_timeout`].
pub(crate) const LONG_TIMEOUT: Duration = secs(1);

/// A hundred years. Longer timeouts are capped at this, so that their sums and multiples can't
/// overflow.
pub(crate) const FOR_EVER: Duration = secs(100 * 365 * 24 * 60 * 60);

/// How long a round waits for a master that its verdict needs.
pub(crate) fn long_timeout(ttl: Duration) -> Duration {
    (ttl / 10).clamp(SHORT_TIMEOUT, LONG_TIMEOUT)
}

/// The TTL of a lock, and so the length of the quarantine, unless configured otherwise.
pub(crate) const DEFAULT_TTL: Duration = secs(10);

/// The shortest master timeout or connect timeout that a user may configure.
pub(crate) const SHORTEST_ALLOWED_TIMEOUT: Duration = ms(10);

/// What a busy machine may add to any round trip.
pub(crate) const SCHEDULING_DELAY: Duration = ms(10);

/// The longest that a reply normally takes, after this round trip was measured. The farthest server
/// on earth answers in half a second, so a longer measurement is due to a stall.
pub(crate) fn reply_timeout(round_trip: Duration) -> Duration {
    (SCHEDULING_DELAY + 2 * round_trip).min(LONG_TIMEOUT)
}

/// A round's timeout grows by this much for each command that is ahead of it on the connection.
/// That is several times what a command takes on a loaded machine.
pub(crate) const BACKLOG_ALLOWANCE_PER_COMMAND: Duration = Duration::from_micros(100);
pub(crate) const LONGEST_BACKLOG_ALLOWANCE: Duration = secs(2);

/// The pause before the second and later retries in a tie. Most ties are over by then.
pub(crate) const TIE_PAUSE: Duration = ms(1);

/// The least time that a split vote waits for the other masters.
pub(crate) const SHORTEST_SPLIT_GRACE: Duration = ms(1);

/// The pause in a tie for a request that keeps being refused. Two of these cover a whole tie-break on
/// near masters.
pub(crate) const LONG_TIE_PAUSE: Duration = SCHEDULING_DELAY;

/// The losers of a tie have released their keys after this time, plus their round trips.
pub(crate) const LONGEST_TIE: Duration = SHORT_TIMEOUT.saturating_mul(2);

/// Once a quorum has decided a release, the caller waits at least this long for the other masters.
/// Then the release is finished in the background.
pub(crate) const RELEASE_GRACE: Duration = ms(5);

/// The timeout for a command that is not retried: the swap of a token in a hand-over, or an
/// operator's query. Slow masters get more time for those than in an attempt to acquire.
pub(crate) const SINGLE_TRY_TIMEOUT: Duration = LONG_TIMEOUT.saturating_mul(2);

// Connections

/// How long callers wait for each step of making a connection, by default.
pub(crate) const CONNECT_TIMEOUT: Duration = secs(1);

/// How long a dial goes on once the server has accepted its TCP connection. The longer pauses
/// between dials are fractions of this time.
pub(crate) const LONGEST_DIAL: Duration = secs(30);

/// A connection in use must be silent for this long before a second one is dialled. One
/// retransmission or one slow command takes less.
pub(crate) const REDIAL_SILENT_AFTER: Duration = LONG_TIMEOUT.checked_div(2).unwrap();

/// The longest pause before reconnecting to a master that a verdict needs.
pub(crate) const URGENT_RECONNECT_DELAY: Duration = LONG_TIMEOUT.checked_div(10).unwrap();

/// How often unconfirmed releases are retried on an open connection, after the server was slow or
/// rejected them.
pub(crate) const RELEASE_RETRY_INTERVAL: Duration = ms(500);

/// The bounds of the pause after a dial that has cost the server nothing. The longest is short: a
/// master that comes back should take part again within a second.
pub(crate) const FIRST_RECONNECT_DELAY: Duration = ms(20);
pub(crate) const LONGEST_RECONNECT_DELAY: Duration = ms(500);

/// A connection that lasted less than this counts as a failed attempt.
pub(crate) const STABLE_CONNECTION: Duration = secs(1);

/// How often `INFO` is polled. A restart breaks the connection, but a promotion doesn't, nor does a
/// restart behind a protocol proxy.
pub(crate) const INFO_POLL_INTERVAL: Duration = secs(5);

/// The least pause between two scripts that remove expired copies from the ledger. One client then
/// removes up to 10 000 copies a second.
pub(crate) const SHORTEST_SWEEP_PAUSE: Duration = Duration::from_millis(25);

/// How long the topology that a sentinel or cluster node has reported is reused for further
/// lookups.
pub(crate) const DISCOVERY_SHARED_FOR: Duration = ms(200);

/// A connection for topology lookups is closed after this long without use. Otherwise a client
/// would keep idle connections to all nodes of a healthy cluster.
pub(crate) const DISCOVERY_IDLE: Duration = secs(30);

/// How often a provider is asked again for credentials that don't expire.
pub(crate) const LOGIN_REFRESH: Duration = secs(60);
pub(crate) const LOGIN_REFRESH_FILE: Duration = secs(1);

/// Keeps a provider that returns an expired token from being called in a tight loop.
pub(crate) const LOGIN_MIN_REFRESH: Duration = ms(100);
pub(crate) const LOGIN_MAX_RETRY: Duration = secs(1);

// Held locks

/// The shortest heartbeat timeout that a request may set. An extension must be able to start within
/// that timeout, even on a busy machine.
pub(crate) const SHORTEST_HEARTBEAT: Duration = SCHEDULING_DELAY;

pub(crate) use crate::core::record::REPAIR_PAUSE;

/// A loss is reported this long before the deadline, because the runtime's timer may fire that late
/// (S11).
pub(crate) const LOSS_MARGIN: Duration = ms(5);

/// The monitor of a lock starts after this delay. Most locks are released sooner, and watching a
/// key costs as much as acquiring it.
pub(crate) const MONITOR_DELAY: Duration = ms(10);

/// A long lease is monitored after this time. Most locks are released before, and so never cost a
/// task or a command.
pub(crate) const LONG_LEASE_DELAY: Duration = ms(250);

/// The extensions of many locks that are due within this time are sent together, which makes them a
/// batch.
pub(crate) const EXTENSION_GRID: Duration = ms(50);

/// Timers of leases read the clock at least this often, to notice that the machine was suspended.
pub(crate) const SUSPENSION_POLL: Duration = secs(1);

/// A lock that is held for this long is logged. The message and the alert rule name the same time.
pub(crate) const LONG_HOLD: Duration = secs(60);

/// A lock that is held for this long is logged once more.
pub(crate) const VERY_LONG_HOLD: Duration = secs(3600);

/// A draining shutdown cancels the critical sections that still run this long before its limit, to
/// leave time for releasing their locks.
pub(crate) fn drain_reserve(limit: Duration) -> Duration {
    (limit / 4).min(LONG_TIMEOUT)
}

// Logs and metrics

/// `status` lists the clients again after this time if one lacks a master. By then, they have
/// reconnected to a server that had just restarted.
pub(crate) const SECOND_LOOK_AFTER: Duration = ms(750);

/// The longest wait for the subscriber or the recorder, where the program may be about to exit.
pub(crate) const REPORT_TIMEOUT: Duration = secs(1);

/// A thread of the library that needs this long for a moment's work counts as stuck. Neither the end
/// of a call nor the exit of the process waits for it any longer.
pub(crate) const STUCK_THREAD: Duration = ms(100);

/// The exit of the process waits this long at most until the locks of dropped guards are free.
pub(crate) const RELEASE_AT_EXIT: Duration = secs(1);

/// How often such a wait looks at the queue.
pub(crate) const FLUSH_POLL: Duration = ms(1);

/// The pause after a thread for reports could not be started.
pub(crate) const THREAD_RETRY_INTERVAL: Duration = secs(1);

/// How long it takes at most until a logger of the `log` crate gets what its new filter allows.
pub(crate) const LOG_FILTER_CACHED_FOR: Duration = secs(1);

/// The pause between two tries to log how many lines were lost, unless the log has caught up.
pub(crate) const LOST_LINES_PAUSE: Duration = secs(5);

/// How often the sampled gauges, such as the age of the oldest lock, are updated.
#[cfg(feature = "metrics")]
pub(crate) const SAMPLE_INTERVAL: Duration = secs(1);

/// How long measurements gather before the recorder gets them.
#[cfg(feature = "metrics")]
pub(crate) const MEASUREMENT_BATCH_PAUSE: Duration = ms(1);

// Failover

/// How often a client confirms that a server is still the primary, if its master can fail over. It
/// asks the sentinels, or else the server itself.
pub(crate) const CONFIRM_INTERVAL: Duration = secs(1);

/// How long a server keeps its vote after it was last confirmed as the primary. This bounds the
/// *overlap*: the time after a failover in which the old primary may still grant locks.
pub(crate) const CONFIRMED_FOR: Duration = secs(6);

/// A sentinel is in contact with a server that it has heard from within this time. Sentinels send a
/// hello every 2 s.
pub(crate) const SENTINEL_HEARD_WITHIN: Duration = secs(4);

/// How long the old primary may grant locks after a Sentinel failover. A sentinel that is cut off
/// together with it must first notice that the other sentinels are silent. Then every client's last
/// confirmation must expire.
const SENTINEL_OVERLAP: Duration = SENTINEL_HEARD_WITHIN.saturating_add(CONFIRMED_FOR);

pub(crate) const SENTINEL_OVERLAPS: Overlaps = Overlaps {
    restart: SENTINEL_OVERLAP,
    planned: SENTINEL_OVERLAP,
    forced: SENTINEL_OVERLAP,
};

/// In a cluster, a primary that is cut off pings its peers within half of `cluster-node-timeout`,
/// and waits a whole timeout for their answers: 22.5 s by default. A forced failover can promote
/// its replica at the very start of that.
pub(crate) const CLUSTER_OVERLAPS: Overlaps = Overlaps {
    forced: secs(25),
    ..SENTINEL_OVERLAPS
};

/// The overlaps for a fixed address whose server has replicas. A proxy keeps connections to the old
/// primary until Sentinel demotes it, which takes one `INFO` period of 10 s, and up to 3 s for the
/// sentinels to hear of the promotion.
pub(crate) const ENDPOINT_OVERLAPS: Overlaps = Overlaps {
    restart: Duration::ZERO,
    planned: secs(15),
    forced: secs(15),
};

/// A replica that has not acknowledged for this long may have left. It acknowledges once a second.
pub(crate) const REPLICA_SILENT_AFTER: Duration = secs(2);

/// Each client checks its address at a random moment within this time after it has noticed that
/// the primary lacks a replica.
pub(crate) const ADDRESS_CHECK_SPREAD: Duration = secs(5);

/// While the primary lacks a replica, a client checks its address again and again. The interval
/// begins at this length, which is above the time between two counts of the replicas.
pub(crate) const FIRST_ADDRESS_CHECK_INTERVAL: Duration = secs(6);

/// The interval grows to this length. With a longer one, a client could stay on the old primary
/// beyond the overlap. A check is also due this long after a hang began. The dial follows within half
/// a second, and S13 allows 13 s.
pub(crate) const LAST_ADDRESS_CHECK_INTERVAL: Duration = secs(12);

/// The interval is longer still if all clients together would make more handshakes than this.
pub(crate) const FLEET_CHECKS_PER_SECOND: u32 = 20;

/// A replica that has been missing for this long is taken to be retired.
pub(crate) const ADDRESS_CHECKS_END_AFTER: Duration = secs(3_600);

/// The initial interval between tries to prove that a promotion was a switchover, which lost no
/// write.
pub(crate) const SWITCHOVER_POLL: Duration = ms(50);

/// How long the proof of a switchover is expected to take. Meanwhile requests keep retrying,
/// instead of counting on the new primary's full quarantine. An old cluster node resyncs within a
/// second, and the difference between the servers' clocks may add as much again.
pub(crate) const SWITCHOVER_WAIT: Duration = secs(3);

/// How long a planned failover keeps holders from extending, including the time to notice it.
pub(crate) const SHORTEST_FAILOVER: Duration = CONFIRM_INTERVAL.saturating_add(secs(1));

/// A cluster node refuses commands with `CLUSTERDOWN` for this long after its start.
pub(crate) const CLUSTER_START: Duration = secs(2);

/// A server instance that is first seen as a primary this soon after its start, and has never
/// replicated, counts as restarted and not as promoted.
pub(crate) const LONGEST_SERVER_STARTUP: Duration = secs(60);

/// With `max_pause`, the shortened quarantine begins only when the server accepts writes. Until
/// then, a client tries this often.
pub(crate) const WRITABLE_POLL: Duration = ms(250);

/// A server stamp that is this far in the future shows that the server's clock was set back.
pub(crate) const CLOCK_SET_BACK_BY: Duration = CONNECT_TIMEOUT;

/// The TTL of a server stamp. A server whose stamp has expired goes through one more quarantine.
pub(crate) const SERVER_STAMP_TTL: Duration = secs(365 * 24 * 60 * 60);

// Waiting

/// How long the default wait outlasts a quarantine, so that the requests that have piled up can be
/// served.
pub(crate) const WAIT_AFTER_QUARANTINE: Duration = secs(5);

/// The default wait for a lock. It outlasts a quarantine, and the key of a crashed holder. Where
/// masters can fail over, their longest overlap is added.
pub(crate) const DEFAULT_WAIT: Duration = DEFAULT_TTL.saturating_add(WAIT_AFTER_QUARANTINE);

/// How often `Builder::connect` checks a master.
pub(crate) const CONNECT_POLL: Duration = ms(250);

/// A process that waits and is not woken polls this often: a holder may have died, an operator may
/// have deleted the lock, the task at the head of the queue may not be polled.
pub(crate) const POLL_INTERVAL: Duration = secs(1);

/// While an incident lasts, the number of its repeated warnings is logged this often.
pub(crate) const INCIDENT_SUMMARY_INTERVAL: Duration = secs(60);

/// An incident ends after this long without a warning.
pub(crate) const INCIDENT_ENDS_AFTER: Duration = secs(10);
/// How long a lock counts as contended after other processes waited for it. An immediate attempt
/// within this time would overtake the process that was just woken.
pub(crate) const CONTENDED_FOR: Duration = ms(100);

/// How long a live process may take to react to a wake-up, plus the time for its round.
pub(crate) const WAKE_REACTION: Duration = ms(200);

/// How long a waiter waits for a quorum to answer its join. A shorter stall keeps the order. After this
/// time, the waiter makes attempts, which report the outage.
pub(crate) const JOIN_TIMEOUT: Duration = secs(2);

/// How long a waiter may take to react to a master's call, and then to a reminder, before it loses its
/// place. That allows for a round trip of 300 ms.
pub(crate) const REACTION_TIME: Duration = ms(400);

/// The longest pause between the polls of a first waiter whose holder will not call it.
pub(crate) const LONGEST_UNANNOUNCED_POLL: Duration = ms(200);

/// How often such a waiter asks for a report of the key's next change, on average.
pub(crate) const WATCH_INTERVAL: Duration = ms(100);

/// How far ahead of that schedule it may ask again after a report, so that it can join the next races.
pub(crate) const WATCH_BURST: Duration = WATCH_INTERVAL.saturating_mul(4);

/// A waiter corrects its time of arrival if its estimate of the masters' clocks changes by more than
/// this, as when it has first read them, or they were set.
pub(crate) const ARRIVAL_TOLERANCE: Duration = ms(20);

/// A lease that was passed to a task is released if that task has not taken it within this time.
pub(crate) const TAKEOVER_TIMEOUT: Duration = ms(100);

/// How often admission control checks the capacity while requests wait.
pub(crate) const ADMISSION_TICK: Duration = ms(1);

/// If the masters have replied, and none of many active requests ends within this time, admission
/// control checks whether anybody still polls them.
pub(crate) const ACTIVE_REQUESTS_IDLE_AFTER: Duration = ms(50);

/// The initial limit on how long `lock_all` keeps some locks while it waits for another. The limit
/// grows to twice the longest wait so far, or holders with long critical sections would starve the
/// request.
pub(crate) const PARTIAL_HOLD: Duration = ms(500);

/// How long `lock_all` keeps a lock while it waits for one that is earlier in the lock order.
pub(crate) const OUT_OF_ORDER_HOLD: Duration = ms(20);

/// How often an election's observer polls the masters for the leader.
pub(crate) const LEADER_POLL: Duration = ms(250);

// Jobs

/// By default, the periods of a scheduled job are shifted by this much. Cron starts jobs on whole
/// minutes, so the boundary between two periods is then as far as possible from any start.
pub(crate) const PERIOD_SKEW: Duration = secs(30);
pub(crate) const SHORTEST_PERIOD: Duration = ms(100);
pub(crate) const LONGEST_PERIOD: Duration = secs(366 * 24 * 60 * 60);

/// A `once` request that waits for its lock checks after this time whether the job has run, and
/// then at doubling intervals.
pub(crate) const FIRST_MARKER_POLL: Duration = SHORTEST_PERIOD.checked_div(10).unwrap();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_times_fit_together() {
        // One round has time to replace a dead connection.
        assert!(
            2 * SHORT_TIMEOUT + REDIAL_SILENT_AFTER + URGENT_RECONNECT_DELAY
                < long_timeout(DEFAULT_TTL)
        );
        assert!(
            FIRST_RECONNECT_DELAY < URGENT_RECONNECT_DELAY
                && URGENT_RECONNECT_DELAY < LONGEST_RECONNECT_DELAY
        );
        // The default wait outlasts a quarantine, which is up to a second longer for a new client.
        assert!(DEFAULT_TTL + secs(1) + LONG_TIMEOUT < DEFAULT_WAIT);
        // One failed confirmation costs no vote.
        assert!(2 * (CONFIRM_INTERVAL + CONNECT_TIMEOUT) < CONFIRMED_FOR);
        for overlaps in [SENTINEL_OVERLAPS, CLUSTER_OVERLAPS, ENDPOINT_OVERLAPS] {
            assert!(overlaps.restart <= overlaps.planned && overlaps.planned <= overlaps.forced);
        }
        // A client leaves a primary within the overlap after that has lost a replica.
        assert!(
            REPLICA_SILENT_AFTER + INFO_POLL_INTERVAL + ADDRESS_CHECK_SPREAD + 2 * CONFIRM_INTERVAL
                < ENDPOINT_OVERLAPS.planned
        );
        assert!(OUT_OF_ORDER_HOLD < PARTIAL_HOLD / 2);
    }

    #[test]
    fn the_scripts_have_the_same_times() {
        let line = |name, time: Duration| format!("local {name} = {}\n", time.as_millis());
        let queue = include_str!("../master/scripts/format/queue.lua");
        assert!(queue.contains(&line("POLL_INTERVAL", POLL_INTERVAL)));
        let rule = include_str!("../master/scripts/queue/rule.lua");
        assert!(rule.contains(&line("REACTION_TIME", REACTION_TIME)));
    }
}
