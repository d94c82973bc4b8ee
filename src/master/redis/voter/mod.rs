//! Identifies the server on each new connection, and decides when the server may vote (S13, S14).
//! [`MasterInfo::admit`] reads the server's age from `INFO` or from a stamp (`stamp.rs`), and
//! compares the server with those seen before. `ledger/` notices a flush. `switchover.rs`
//! and `pause.rs` shorten the wait.

mod address_checks;
mod hazards;
mod info;
mod ledger;
pub(super) mod log;
mod pause;
mod persistence;
mod stamp;
mod switchover;
mod unrelated;

use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ::redis::{ErrorKind, RedisResult, ServerErrorKind, cmd, from_redis_value};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

pub(crate) use self::address_checks::Replicas;
use self::address_checks::{AddressChecks, Count};
pub(crate) use self::hazards::CLUSTER_NODE_WARNING;
pub(crate) use self::info::Info;
pub(crate) use self::ledger::LedgerFacts;
use self::ledger::{Eviction, Ledger, Past};
use self::log::MasterLog;
use self::pause::StoredPause;
pub(crate) use self::persistence::expiry_warning;
use self::persistence::syncs_always;
use self::stamp::Stamp;
use self::unrelated::Arrivals;
pub(crate) use self::unrelated::{Standing, UNRELATED_SERVERS_WARNING};
use crate::core::server_clock::ServerClock;
use crate::core::{History, Moment, Overlaps, Quarantine, Replication, Sighting, Term};
use crate::master::redis::route::Route;
use crate::master::redis::wire::connection::Connection;
use crate::master::{Eligibility, Fault, Persistence, Topic};
use crate::runtime::mutex::lock;
use crate::runtime::per_process::{Inherited, PerProcess};
use crate::settings::timing::{CLUSTER_OVERLAPS, ENDPOINT_OVERLAPS, SENTINEL_OVERLAPS};

/// The overlaps at a fixed address whose server would hide a promotion. Any new server there may be
/// a promoted replica, even if it looks like one that has restarted.
const HIDDEN_OVERLAPS: Overlaps = Overlaps {
    restart: ENDPOINT_OVERLAPS.forced,
    ..ENDPOINT_OVERLAPS
};

/// What one `Redlock` knows about the servers behind one master, shared by all connections.
pub(crate) struct MasterInfo {
    pub(crate) eligibility: Eligibility,
    pub(crate) log: MasterLog,
    /// Shared by all connections, because the one that extends locks may never see a refused write.
    pub(crate) address_checks: AddressChecks,
    /// The generation that the last check found at the address, and when that check began.
    found_at_address: Inherited<Option<(Arc<str>, Instant)>>,
    address_check_jitter: PerProcess<Mutex<Option<f64>>>,
    /// Whether any server of this master was not refused, so that it may have granted locks.
    has_met_safe_server: AtomicBool,
    /// The eviction policy that the latest connection has found. The others check theirs when it
    /// changes, because a lock may get a copy over one connection, and be released over another.
    pub(crate) latest_eviction: watch::Sender<Option<Eviction>>,
    master_index: usize,
    route: Route,
    history: Inherited<History>,
    ledger_sighting: Inherited<ledger::Sighting>,
    arrivals: Inherited<Arrivals>,
    /// Until the address has led to a second server, no command needs to look at `arrivals`.
    has_changed_server: AtomicBool,
}

/// What the handshake of one connection found out about the server.
pub(crate) struct ServerStatus {
    /// The id of the server instance. It changes at every restart.
    pub(crate) run_id: Option<Arc<str>>,
    /// The id of the server's data. The id changes at every restart and promotion, which exposes a
    /// rolled-back counter (S16). On a server without a usable uptime, the id may stay the same.
    pub(crate) generation: Option<Arc<str>>,
    /// The server's period as primary, as known at the handshake. The proof of a switchover may
    /// replace this term later.
    pub(crate) server_term: Term,
    pub(crate) replication: Replication,
    /// The server's clock, as each `INFO` has shown it.
    pub(crate) clock: Mutex<ServerClock>,
    /// How long a replaced primary may keep granting locks. `None` if the master can't fail over.
    pub(crate) overlaps: Option<Overlaps>,
    /// The `run_id` of a primary that has never been a replica.
    original_primary_id: Option<Arc<str>>,
    /// What the latest `INFO` has shown.
    pub(crate) count: watch::Sender<Count>,
    /// Brings the next poll of `INFO` forward.
    pub(crate) poll_is_due: Notify,
    /// When the latest hang began from which the connection has recovered.
    pub(crate) last_hang: watch::Sender<Option<Instant>>,
    pub(crate) is_cluster_node: bool,
    /// The server's `SET NX` succeeds although a key of another type exists, such as a read lock.
    pub(crate) ignores_other_types: bool,
    pub(crate) pause: StoredPause,
    pub(crate) ledger: Ledger,
    /// The time in the stamp of a server without a usable uptime. The loss of that stamp may be the
    /// only sign of a restart.
    expected_stamp: Option<Duration>,
    /// The server needs a stamp to show its age, but none could be stored. Until one is, each new
    /// client waits out a whole quarantine.
    pub(crate) lacks_stamp: bool,
    /// Why the server may not vote even after its quarantine, for example because it is a replica.
    pub(crate) disqualified: Option<Fault>,
    /// Why the server gets no new locks, although it may keep those that it has (`hazards.rs`).
    hazard: Option<Fault>,
}

impl ServerStatus {
    /// Records the server's time. Waiters take it for the time halfway between the two moments, so
    /// these must span only the command that returned it.
    pub(crate) fn record_clock(&self, time: Option<Duration>, asked: Moment, answered: Moment) {
        if let Some(time) = time {
            lock(&self.clock).record(time, Some(asked), answered);
        }
    }
}

impl MasterInfo {
    pub(crate) fn new(eligibility: Eligibility, master_index: usize, route: Route) -> Self {
        let master_info = Self {
            log: MasterLog::new(route.address().clone(), &eligibility),
            address_checks: AddressChecks::default(),
            found_at_address: Inherited::default(),
            address_check_jitter: PerProcess::new(),
            has_met_safe_server: AtomicBool::new(false),
            latest_eviction: watch::Sender::new(None),
            eligibility,
            master_index,
            route,
            history: Inherited::default(),
            ledger_sighting: Inherited::default(),
            arrivals: Inherited::default(),
            has_changed_server: AtomicBool::new(false),
        };
        master_info.lengthen_default_wait(master_info.overlaps(&Info::default()));
        master_info
    }

    /// How long a replaced primary may keep granting locks. `None` if the master can't fail over.
    pub(crate) fn overlaps(&self, info: &Info) -> Option<Overlaps> {
        match (&self.route.group, self.route.slot()) {
            (_, Some(_)) => Some(CLUSTER_OVERLAPS),
            (Some(_), None) => Some(SENTINEL_OVERLAPS),
            (None, None) if info.hides_promotions => Some(HIDDEN_OVERLAPS),
            (None, None) => info.has_replicas.then_some(ENDPOINT_OVERLAPS),
        }
    }

    /// The given failover overlaps, or zero if there are none or the quarantine is off.
    pub(crate) fn effective_overlaps(&self, overlaps: Option<Overlaps>) -> Overlaps {
        overlaps
            .filter(|_| self.eligibility.quarantine != Quarantine::OFF)
            .unwrap_or_default()
    }

    /// Makes the default wait for a lock allow for this master's longest failover overlap.
    fn lengthen_default_wait(&self, overlaps: Option<Overlaps>) {
        self.eligibility
            .longest_overlap
            .raise(self.effective_overlaps(overlaps).forced);
    }

    /// Decides when the server at `address` may start to vote. `info` was requested at `asked`.
    /// Fails while the server is loading its data, and for a primary that was just replaced.
    pub(crate) async fn admit(
        &self,
        connection: &Connection,
        mut info: Info,
        asked: Moment,
        address: &str,
        mut facts: LedgerFacts,
    ) -> RedisResult<ServerStatus> {
        if info.is_loading {
            let loading = ErrorKind::Server(ServerErrorKind::BusyLoading);
            return Err((loading, "it is loading its data").into());
        }
        // Assume the worst of a server that would hide a promotion, as one that forbids `INFO` does.
        info.is_promoted |= info.hides_promotions;
        let server = info.replication();
        let pause = StoredPause::of(&info, &self.eligibility);
        facts.runs_scripts &= !info.is_replica && !info.is_sentinel;
        if lock(&self.history).has_seen_ledger(info.instance_id().as_deref()) {
            facts.past = Past::MayHaveExisted;
            facts.last_seen = *lock(&self.ledger_sighting);
        }
        // `sync_stamp` adds to `info` meanwhile.
        let found = info.clone();
        let (ledger, stamp, proof, ()) = tokio::try_join!(
            biased;
            Ledger::open(connection, &self.eligibility, &found, facts),
            self.sync_stamp(connection, &mut info),
            self.read_proof(connection, &server),
            pause.begin_or_join(connection, &self.eligibility),
        )?;
        *lock(&self.ledger_sighting) = ledger.sighting(&found);
        ledger.start(connection, &self.eligibility, &info).await?;
        if info.time.is_none() && ledger.loss.is_some() {
            info.time = server_time(connection).await?;
        }
        let mut warnings = info.warnings();
        warnings.extend(info.eviction_warning(ledger.protection(&self.eligibility)));
        info.expiry_warning = expiry_warning(connection, &info).await?;
        warnings.extend(info.expiry_warning.map(|text| (Topic::Expiry, text.into())));
        if info.is_cluster_node && self.route.slot().is_none() {
            warnings.push((Topic::KeyPrefix, CLUSTER_NODE_WARNING.into()));
        }
        // Read the time after the replies, so that the server is at least as old as they report.
        let times = (asked, self.eligibility.clock.now());
        let mut status = self.record_server(info, stamp, pause, ledger, address, times)?;
        // The stamp is an earlier reading of the server's clock, made by the client that stored it.
        self.record_time(&server, stamp.map(|stamp| stamp.first), None);
        self.record_time(&server, server.time, Some(asked));
        if let Some(server_term) = proof.and_then(|since| self.continue_term(&server, since)) {
            status.server_term = server_term;
        }
        for (topic, warning) in warnings.iter().filter(|_| status.disqualified.is_none()) {
            self.log.warn(*topic, warning);
        }
        Ok(status)
    }

    /// Whether the connected server still has the data and the failover topology in `status`.
    pub(crate) async fn is_unchanged(
        &self,
        connection: &Connection,
        status: &ServerStatus,
    ) -> RedisResult<bool> {
        let (asked, counted) = (self.eligibility.clock.now(), Instant::now());
        let mut info = Info::ask(connection).await?;
        self.record_time(&info.replication(), info.time, Some(asked));
        status.record_clock(info.time, asked, self.eligibility.clock.now());
        if info.generation() == status.generation {
            let took = self.eligibility.clock.now().since(asked);
            status.count.send_replace(Count::of(&info, counted, took));
            self.record_running(status);
        }
        info.expiry_warning = expiry_warning(connection, &info).await?;
        if let Some((since, name)) = status.expected_stamp.zip(info.stamp_name())
            && stamp::find(connection, &self.eligibility.key_prefix, &name).await? != Some(since)
        {
            return Ok(false);
        }
        let is_same = |found| {
            Some(found) == status.generation
                && self.overlaps(&info) == status.overlaps
                && self.hazard(&info, &status.ledger) == status.hazard
                && info.eviction == status.ledger.eviction
        };
        let ledger = &status.ledger;
        let is_unchanged = info.generation().is_none_or(is_same)
            && ledger
                .is_unchanged(connection, &self.eligibility, &info)
                .await?;
        if is_unchanged {
            *lock(&self.ledger_sighting) = ledger.sighting(&info);
        }
        Ok(is_unchanged)
    }

    /// Retries storing the stamp that dates the server. Returns whether the stamp exists now.
    pub(crate) async fn retry_stamp(&self, connection: &Connection) -> RedisResult<bool> {
        let mut info = Info {
            is_promoted: true,
            ..Info::ask(connection).await?
        };
        Ok(self.sync_stamp(connection, &mut info).await?.is_some())
    }

    /// Whether any connection has ever identified a server of this master.
    pub(crate) fn has_met_server(&self) -> bool {
        !lock(&self.history).is_empty()
    }

    /// Records that the server of this term has redirected the slot to another address.
    pub(crate) fn record_redirect(&self, by: Term, to: &str) {
        lock(&self.history).record_redirect(by, to);
    }

    /// Returns the server's stamp, and stores the stamp first if it is missing. `None` if the
    /// server needs no stamp, or refuses to store one.
    async fn sync_stamp(
        &self,
        connection: &Connection,
        info: &mut Info,
    ) -> RedisResult<Option<Stamp>> {
        let appends = info.persistence == Persistence::AppendOnly;
        let needs_stamp = !info.is_replica && (info.is_dated_by_stamp() || appends);
        if !needs_stamp || self.eligibility.quarantine == Quarantine::OFF {
            return Ok(None);
        }
        if info.time.is_none() {
            info.time = server_time(connection).await?;
        }
        let (Some(time), Some(name)) = (info.time, info.stamp_name()) else {
            return Ok(None);
        };
        let prefix = &self.eligibility.key_prefix;
        if appends && !info.has_no_repl_backlog {
            // Remove the stamp that marks the data as durable. Replicas would copy the stamp, and a
            // replica that lacks writes could then be restarted as a primary and be trusted.
            stamp::remove(connection, prefix, stamp::DURABLE_DATA).await?;
        }
        if info.is_dated_by_stamp() {
            return stamp::date_server(connection, prefix, &name, time, info.eviction).await;
        }
        // A restart resets the statistics, which are the only sign of an evicted ledger.
        let may_be_durable = info.has_no_repl_backlog && !info.eviction.may_take_ledger();
        if may_be_durable && syncs_always(connection).await? {
            let start = time.saturating_sub(info.uptime.unwrap_or_default());
            let since = stamp::store_if_absent(
                connection,
                prefix,
                stamp::DURABLE_DATA,
                start,
                info.eviction,
            );
            return Ok(since.await?.map(Stamp::from));
        }
        Ok(None)
    }

    /// Adds the server to the master's history, and works out its term and whether it may vote.
    fn record_server(
        &self,
        info: Info,
        stamp: Option<Stamp>,
        pause: StoredPause,
        ledger: Ledger,
        address: &str,
        (asked, answered): (Moment, Moment),
    ) -> RedisResult<ServerStatus> {
        let mut history = lock(&self.history);
        // Refuse a primary that was just replaced, because going back would count as another
        // failover, and cost holders their TTL margin (S22). With `max_pause` the primary is
        // accepted: holders need no margin then, and an address that moves back must vote soon.
        if !info.is_replica
            && self.eligibility.quarantine.max_pause().is_none()
            && history.is_superseded(&info.replication(), answered)
        {
            return Err(io::Error::other("it is the old primary of a failover").into());
        }
        // Of two handshakes at once, the same must come last here and in the history.
        let is_unrelated = self.record_arrival(&info, asked);
        let disqualified = match self.register_voter(&info) {
            _ if info.is_sentinel => Some(Fault::Unusable {
                cause: "it is a sentinel".into(),
                remedy: "configure it under `sentinel`, as by REDQUORUM_SENTINELS and REDQUORUM_SENTINEL_MASTER, \
                    or --sentinels and --sentinel-master; in a config file: \
                    sentinel = [{ master = \"redis://NAME-OF-THE-GROUP\", sentinels = [\"redis://host:port\"] }] \
                    (for TLS, write rediss://)",
            }),
            _ if info.is_replica => Some(Fault::Replica),
            Ok(()) => None,
            Err(other) => Some(Fault::SameServer { other }),
        };
        let age = info.age(stamp.map(|stamp| stamp.corrected), answered);
        let stamp = stamp.map(|stamp| stamp.first);
        let overlaps = self.overlaps(&info);
        self.lengthen_default_wait(overlaps);
        let server_term = if info.is_replica {
            history.record_replica(info.instance_id().as_deref(), answered);
            history.record_step_down(&info.replication(), answered);
            Term::new(age, Duration::ZERO, answered)
        } else {
            let server = Sighting {
                identity: info.identity(stamp),
                age,
                is_promoted: info.was_replica(age.at(answered)),
                address,
            };
            let server_term = history.enter(server, self.effective_overlaps(overlaps), answered);
            let (birth, emptied) = (ledger.birth.clone(), ledger.emptied(info.time, answered));
            let server_term = history.record_ledger(server_term, birth, emptied, answered);
            history.record_primary(info.replication(), server_term);
            // With `min-replicas-to-write`, the role proves nothing: a primary that was replaced
            // long ago keeps its role, and merely refuses writes.
            if !info.needs_replicas {
                history.record_confirmation(server_term, answered);
            }
            server_term
        };
        drop(history);
        if is_unrelated && disqualified.is_none() {
            self.log.warn(Topic::Identity, UNRELATED_SERVERS_WARNING);
        }
        self.latest_eviction.send_if_modified(|latest| {
            let earlier = latest.replace(info.eviction);
            earlier.is_some_and(|earlier| earlier != info.eviction)
        });
        let hazard = self.hazard(&info, &ledger);
        self.has_met_safe_server.fetch_or(hazard.is_none(), Relaxed);
        Ok(ServerStatus {
            server_term,
            replication: info.replication(),
            clock: Mutex::default(),
            overlaps,
            original_primary_id: info.original_primary_id(),
            count: watch::Sender::new(Count::of(&info, Instant::now(), Duration::ZERO)),
            poll_is_due: Notify::new(),
            last_hang: watch::Sender::new(None),
            is_cluster_node: info.is_cluster_node,
            ignores_other_types: info.ignores_other_types,
            pause,
            ledger,
            expected_stamp: stamp.filter(|_| info.uptime.is_none()),
            lacks_stamp: info.is_dated_by_stamp()
                && stamp.is_none()
                && self.eligibility.quarantine != Quarantine::OFF,
            generation: info.generation(),
            run_id: info.run_id,
            disqualified,
            hazard,
        })
    }

    /// Ensures that one server has one vote (S14). The error is the address of another master that
    /// leads to the same server. In a cluster, each voting slot has its own key and its own vote.
    /// Two quorums then share a key even if several slots are on one server.
    fn register_voter(&self, info: &Info) -> Result<(), Arc<str>> {
        let Some(instance_id) = info.instance_id() else {
            return Ok(());
        };
        let voter = format!("{instance_id}{}", self.route.tag().unwrap_or_default());
        self.eligibility
            .voters
            .claim(&voter.into(), self.master_index, self.route.address())
    }
}

/// The server's clock, which `INFO` lacks before Redis 6.2.
async fn server_time(connection: &Connection) -> RedisResult<Option<Duration>> {
    let time = connection.ask_optional(cmd("TIME")).await?;
    let time = time.and_then(|time| from_redis_value(time).ok());
    Ok(time.map(|(secs, micros)| {
        Duration::from_secs(secs).saturating_add(Duration::from_micros(micros))
    }))
}

#[cfg(test)]
mod tests;
