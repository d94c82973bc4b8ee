//! Predicts which incidents a deployment survives. The times are computed from the protocol's own
//! rules.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::MasterStates;
use crate::core::{Age, Drift, Grant, Moment, Overlaps, Quarantine, Renewal, Takeover, Terms};
use crate::master::{ClusterSetup, MasterState, Protection, Setup};
use crate::settings::Wait;
use crate::settings::timing::{CLUSTER_START, LONGEST_RECONNECT_DELAY, SHORTEST_FAILOVER};

/// Something that happens to the servers; see [`MasterStates::forecast`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Incident {
    /// Any one server restarts without its data.
    Restart,
    /// Every master that can fail over hands over to another server, at about the same time.
    PlannedFailover,
    /// Any one server stops for good.
    Crash,
    /// The servers reach their `maxmemory`.
    MemoryPressure,
}

impl Incident {
    /// All incidents.
    pub const ALL: &[Self] = &[
        Self::Restart,
        Self::PlannedFailover,
        Self::Crash,
        Self::MemoryPressure,
    ];
}

/// Whether a lock or a job's marker survives an incident. A held lock with the builder's
/// settings survives if the holder keeps the lock and remains the only holder. A marker survives if
/// the masters still remember the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Survives {
    /// The lock or marker survives, on the condition in the [detail](Forecast::detail).
    Yes,
    /// The lock or marker can be lost, or a lock can get a second holder.
    No,
    /// The outcome depends on something that the client can't see.
    Unknown,
}

/// What an [`Incident`] does to held locks, or a [`MarkerIncident`](crate::MarkerIncident) to the
/// markers of runs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Forecast {
    /// Whether the lock or marker survives.
    pub survives: Survives,
    /// The condition of a yes, the remedy for a no, or what is unknown. The wording may change.
    pub detail: String,
}

/// The client's settings that a forecast depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ForecastSettings {
    pub(crate) terms: Terms,
    pub(crate) drift: Drift,
    pub(crate) quarantine: Quarantine,
    pub(crate) has_margin: bool,
    pub(crate) wait: Wait,
}

/// Selects the overlap for one kind of incident: how long the old server may keep granting locks.
type SelectOverlap = fn(Overlaps) -> Duration;

impl ForecastSettings {
    /// The longest outage of a master, in whole seconds, after which a holder can still reclaim its
    /// lock there (S20). The outage begins just as an extension is due. Found by binary search.
    fn longest_survivable_outage(self, overlaps: Overlaps, overlap: SelectOverlap) -> Duration {
        let start = Moment::default();
        let lease = self.terms.lease(start);
        let mut grant = Grant::acquired(lease, start, Takeover::default());
        if self.has_margin {
            grant.record_margin(lease, overlaps.planned, self.drift);
        }
        let due = start.after(Renewal::new(self.terms).period());
        let mut kept = 0;
        let mut lost = self.terms.ttl().as_duration().as_secs();
        while kept + 1 < lost {
            let outage = kept.midpoint(lost);
            let found = due.after(Duration::from_secs(outage) + LONGEST_RECONNECT_DELAY);
            let takeover = Takeover::new(Age::since(found), overlap(overlaps), found);
            // Once `max_pause` has ended the quarantine, an ordinary extension keeps the lock.
            let outlasts = |pause| lease.is_valid(found.after(pause));
            let outlasts_pause = self.quarantine.max_pause().is_some_and(outlasts);
            if grant.counts_in_quarantine(takeover, found) || outlasts_pause {
                kept = outage;
            } else {
                lost = outage;
            }
        }
        Duration::from_secs(kept)
    }

    /// For how long a new server grants nothing: the overlap and the quarantine (S13).
    fn pause_length(self, overlap: Duration) -> Duration {
        let quarantine = self.quarantine.with_overlap(overlap);
        let now = Moment::default();
        quarantine.remaining(self.terms.ttl(), Age::since(now), now)
    }

    fn describe_pause(self, overlap: Duration) -> String {
        let pause = self.pause_length(overlap);
        let advice = match self.wait {
            Wait::For(wait) if wait <= pause => ", so raise `wait`",
            _ => "",
        };
        let risk = if self.quarantine.max_pause() == Some(pause) {
            format!("; a holder that needs over {pause:?} may not be the only one (`max_pause`)")
        } else {
            String::new()
        };
        format!("new locks then pause for up to {pause:?}{advice}{risk}")
    }

    /// The warning for a fixed address with replicas, if `max_pause` shortens its pause.
    pub(super) fn proxy_warning(self, master: &MasterState) -> Option<String> {
        let setup = master.known_setup()?;
        let overlaps = setup.overlaps?;
        let is_limited = self.quarantine.max_pause() == Some(self.pause_length(overlaps.planned));
        (is_limited && master.server.is_none() && !setup.hides_replicas).then(|| {
            format!(
                "{}: with `max_pause`, locks get two holders if the address still leads to the old \
                 primary after a failover, as a proxy does after SENTINEL FAILOVER: configure its \
                 sentinels, or remove `max_pause`",
                master.address
            )
        })
    }

    /// The warning that `max_pause` weakens mutual exclusion, if it is set.
    pub(super) fn max_pause_warning(self) -> Option<String> {
        let pause = self.quarantine.max_pause()?;
        Some(format!(
            "`max_pause` is {pause:?}: after a restart or failover, a lock can get a second holder if its holder needs longer to \
             reach the new server, or the old primary grants locks for longer; use it only for locks that save work, whose writes are fenced, or that replace a plain SET NX"
        ))
    }
}

const NO_QUARANTINE: &str = "a lock can get a second holder: turn `restart_quarantine` on";
const USE_THREE_MASTERS: &str = "use three independent masters";

impl MasterStates {
    /// What this incident would do to a held lock with the builder's settings. The
    /// command `redquorum run` stops its job when a quarter of the TTL is left, so for the command,
    /// subtract a quarter of the TTL from the times in the forecast.
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock) {
    /// use redquorum::{Incident, Survives};
    ///
    /// let forecast = redlock.masters().await.forecast(Incident::PlannedFailover);
    /// assert_eq!(forecast.survives, Survives::Yes, "{}", forecast.detail);
    /// # }
    /// ```
    pub fn forecast(&self, incident: Incident) -> Forecast {
        let (survives, detail) = match incident {
            Incident::MemoryPressure => self.forecast_memory_pressure(),
            _ if self.setups().count() < self.needed() => {
                (Survives::Unknown, "too few masters work".into())
            }
            Incident::Restart => self.forecast_restart(),
            Incident::PlannedFailover => self.forecast_planned_failover(),
            Incident::Crash => self.forecast_crash(),
        };
        Forecast { survives, detail }
    }

    fn forecast_restart(&self) -> (Survives, String) {
        match (
            self.forecast_detected_restart(),
            self.find_master(|setup| setup.hides_uptime),
        ) {
            ((Survives::Yes, _), Some(master)) => (
                Survives::Unknown,
                format!("{master} shows no reliable uptime, so a restart may go unnoticed"),
            ),
            (forecast, _) => forecast,
        }
    }

    fn forecast_detected_restart(&self) -> (Survives, String) {
        if self.settings.quarantine == Quarantine::OFF {
            return (Survives::No, NO_QUARANTINE.into());
        }
        let overlap: SelectOverlap = |overlaps| overlaps.restart;
        if self.tolerance() > Some(0) {
            // After a long outage, holders can't reclaim their locks on the restarted server. It
            // then counts towards no quorum until its quarantine is over.
            let pause = self.settings.pause_length(self.longest_overlap(overlap));
            let mut detail = format!(
                "the other masters are a quorum; restart the next server only when this one votes again, about {pause:?} after it is back"
            );
            let forced = self
                .settings
                .pause_length(self.longest_overlap(|overlaps| overlaps.forced));
            if forced > pause && self.find_master(|setup| setup.replicas > 0).is_some() {
                detail += &format!(", or {forced:?} if a replica has taken over");
            }
            return (Survives::Yes, detail);
        }
        let start = match self.find_master(|setup| setup.cluster.is_some()) {
            Some(_) => CLUSTER_START,
            None => Duration::ZERO,
        };
        match self
            .longest_survivable_outage(overlap)
            .saturating_sub(start)
        {
            Duration::ZERO => self.keys_expire_too_soon(overlap),
            outage if self.find_master(|setup| setup.needs_replicas).is_some() => (
                Survives::Unknown,
                format!(
                    "only if the server is back, and a replica has synced, within {outage:?}: set `repl-diskless-sync-delay 0`"
                ),
            ),
            outage => (
                Survives::Yes,
                format!(
                    "if the server is back within {outage:?}; {}",
                    self.describe_pause(overlap)
                ),
            ),
        }
    }

    fn forecast_planned_failover(&self) -> (Survives, String) {
        let mut at_fixed_address = self
            .masters()
            .iter()
            .filter(|master| master.server.is_none());
        if let Some(master) = at_fixed_address.find(|master| {
            master
                .known_setup()
                .is_some_and(|setup| setup.hides_replicas)
        }) {
            return (
                Survives::Unknown,
                format!("{} does not show replicas or promotions", master.address),
            );
        }
        let unaffected = self
            .setups()
            .filter(|setup| setup.overlaps.is_none())
            .count();
        let outage = self.longest_survivable_outage(|overlaps| overlaps.planned);
        if self.find_master(|setup| setup.overlaps.is_some()).is_none() {
            (
                Survives::Yes,
                "no master shows replicas, so none fails over".into(),
            )
        } else if self.settings.quarantine == Quarantine::OFF {
            (Survives::No, NO_QUARANTINE.into())
        } else if unaffected >= self.needed() {
            (
                Survives::Yes,
                "the masters without replicas are a quorum".into(),
            )
        } else if outage < SHORTEST_FAILOVER {
            self.keys_expire_too_soon(|overlaps| overlaps.planned)
        } else if let Some(master) =
            self.find_master(|setup| setup.needs_replicas && setup.replicas < 2)
        {
            (
                Survives::Unknown,
                format!(
                    "the new primary of {master} refuses writes until the old one is its replica: add a second replica"
                ),
            )
        } else {
            let pause = self.describe_pause(|overlaps| overlaps.forced);
            // In a cluster, clients recognise a planned failover only by the old primary's
            // redirect, so the old primary must stay up for a while.
            let old = match self.find_master(|setup| setup.cluster.is_some()) {
                Some(_) => format!(", and the old one stays up for {SHORTEST_FAILOVER:?}"),
                None => String::new(),
            };
            (
                Survives::Yes,
                format!(
                    "if clients reach the new primary within {outage:?}{old}; unless it is a switchover, {pause}"
                ),
            )
        }
    }

    fn forecast_crash(&self) -> (Survives, String) {
        if self.tolerance() > Some(0) {
            let may_stop = |cluster: ClusterSetup| cluster.needs_all_shards != Some(false);
            let condition = match self.find_master(|setup| setup.cluster.is_some_and(may_stop)) {
                Some(_) => ", if a replica takes over or `cluster-require-full-coverage` is `no`",
                None => "",
            };
            return (
                Survives::Yes,
                format!("the other masters are a quorum{condition}"),
            );
        }
        if self.spare_servers() > Some(0) {
            let is_known = self.find_master(|setup| {
                setup
                    .cluster
                    .is_some_and(|cluster| cluster.needs_all_shards.is_some())
            });
            return match is_known {
                Some(_) => (Survives::No, "a shard without a replica stops all others: set `cluster-require-full-coverage no`".into()),
                None => (Survives::Unknown, "only with `cluster-require-full-coverage no`, which takes +config|get to read".into()),
            };
        }
        let masters = self.masters().len();
        if masters > self.needed() && self.voting() < masters {
            return (Survives::No, "not until more masters vote".into());
        }
        if self.find_master(|setup| setup.cluster.is_some()).is_some() {
            return (Survives::No, "use three voter slots on three shards".into());
        }
        if masters > 2 {
            return (
                Survives::No,
                "every master is needed: lower `quorum`".into(),
            );
        }
        if self
            .find_master(|setup| setup.replicas == 0 && !setup.hides_promotions)
            .is_some()
        {
            return (
                Survives::No,
                format!("no setting changes that: {USE_THREE_MASTERS}"),
            );
        }
        self.forecast_primary_crash()
    }

    /// The forecast for a crash of a primary whose vote is needed.
    fn forecast_primary_crash(&self) -> (Survives, String) {
        if self.settings.quarantine == Quarantine::OFF {
            return (Survives::No, NO_QUARANTINE.into());
        }
        if let Some(master) = self.find_master(|setup| setup.needs_replicas && setup.replicas < 2) {
            return (
                Survives::No,
                format!("{master} would refuse writes: add a second replica"),
            );
        }
        for master in self.masters() {
            if let Some(flaw) = master.setup.as_ref().and_then(|setup| setup.sentinel_flaw) {
                return (Survives::No, format!("{}: {flaw}", master.address));
            }
        }
        let outage = self.longest_survivable_outage(|overlaps| overlaps.forced);
        let detection: Option<Vec<Duration>> =
            self.setups().map(|setup| setup.down_after).collect();
        // The sentinels elect a leader first, which takes about as long as the failover.
        let allowed = outage.saturating_sub(2 * SHORTEST_FAILOVER);
        let condition = format!("if a replica takes over within {outage:?}");
        match detection.and_then(|times| times.into_iter().max()) {
            _ if allowed.is_zero() => self.keys_expire_too_soon(|overlaps| overlaps.forced),
            None => (Survives::Unknown, format!("only {condition}")),
            Some(time) if time <= allowed => (Survives::Yes, condition),
            Some(time) => (
                Survives::No,
                format!(
                    "the sentinels wait for {time:?}: set `down-after-milliseconds` to {} or less, or {USE_THREE_MASTERS}",
                    allowed.as_millis()
                ),
            ),
        }
    }

    fn forecast_memory_pressure(&self) -> (Survives, String) {
        let mut masters = self.masters().iter();
        let has = |wanted| self.find_master(|setup| setup.protection == wanted);
        if let Some(master) = self.find_master(|setup| !setup.protection.covers_locks()) {
            (
                Survives::No,
                format!("{master} can evict locks: set `maxmemory-policy noeviction`"),
            )
        } else if let Some(master) = masters.find(|master| master.known_setup().is_none()) {
            (
                Survives::Unknown,
                format!(
                    "{} does not work, so its `maxmemory-policy` is unknown",
                    master.address
                ),
            )
        } else if let Some(master) = has(Protection::LedgerUnderHiddenPolicy)
            .filter(|_| self.settings.quarantine == Quarantine::OFF)
        {
            let detail =
                format!("{master} hides its `maxmemory-policy`, and the quarantine is off");
            (Survives::Unknown, detail)
        } else if let Some(master) =
            has(Protection::EvictableLedger).or_else(|| has(Protection::LedgerUnderHiddenPolicy))
        {
            if self.settings.quarantine == Quarantine::OFF {
                return (Survives::No, NO_QUARANTINE.into());
            }
            let detail = format!("if {master} evicts its ledger, that counts as a restart");
            (Survives::Yes, detail)
        } else if has(Protection::Ledger).is_some() {
            (
                Survives::Yes,
                "evicted locks are put back from the ledger".into(),
            )
        } else {
            (Survives::Yes, "a full server grants no new locks".into())
        }
    }

    fn keys_expire_too_soon(&self, overlap: SelectOverlap) -> (Survives, String) {
        let remedy = if self.settings.has_margin || self.longest_overlap(overlap).is_zero() {
            "raise `ttl`, and set `max_ttl` to it in all clients"
        } else {
            "turn `survive_failover` on"
        };
        (Survives::No, format!("keys expire too soon: {remedy}"))
    }

    fn longest_survivable_outage(&self, overlap: SelectOverlap) -> Duration {
        let outages = self.setups().map(|setup| {
            self.settings
                .longest_survivable_outage(setup.overlaps.unwrap_or_default(), overlap)
        });
        outages.min().unwrap_or_default()
    }

    fn longest_overlap(&self, overlap: SelectOverlap) -> Duration {
        self.known_setups()
            .filter_map(|setup| setup.overlaps.map(overlap))
            .max()
            .unwrap_or_default()
    }

    fn describe_pause(&self, overlap: SelectOverlap) -> String {
        self.settings.describe_pause(self.longest_overlap(overlap))
    }

    /// The set-ups of the masters that vote, or will after their quarantine.
    pub(super) fn setups(&self) -> impl Iterator<Item = &Setup> {
        self.masters()
            .iter()
            .filter_map(|master| master.setup.as_ref())
    }

    /// Also includes the masters that answer, but refuse locks.
    pub(super) fn known_setups(&self) -> impl Iterator<Item = &Setup> {
        self.masters().iter().filter_map(MasterState::known_setup)
    }

    fn find_master(&self, is_wanted: impl Fn(&Setup) -> bool) -> Option<&Arc<str>> {
        let found = self
            .masters()
            .iter()
            .find(|master| master.known_setup().is_some_and(&is_wanted));
        found.map(|master| &master.address)
    }
}

impl fmt::Display for Incident {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Restart => "restart",
            Self::PlannedFailover => "planned failover",
            Self::Crash => "crash",
            Self::MemoryPressure => "memory pressure",
        })
    }
}

impl fmt::Display for Survives {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Yes => "yes",
            Self::No => "no",
            Self::Unknown => "unknown",
        })
    }
}
