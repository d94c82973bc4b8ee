//! Predicts which incidents a deployment survives. The times are computed from the protocol's own rules.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::{MasterState, MasterStates, Persistence};
use crate::core::{Age, Drift, Grant, Moment, Overlaps, Quarantine, Renewal, Takeover, Terms};
use crate::settings::Wait;
use crate::timing::{CLUSTER_START, LONGEST_RECONNECT, SHORTEST_FAILOVER};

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
    /// All of them.
    pub const ALL: &[Self] = &[
        Self::Restart,
        Self::PlannedFailover,
        Self::Crash,
        Self::MemoryPressure,
    ];
}

/// Whether an auto-extended lock with the builder's settings is kept, and has one holder; or whether a run is remembered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Survives {
    /// It is, on the condition in the [detail](Forecast::detail).
    Yes,
    /// It can be lost, or a lock can get a second holder.
    No,
    /// That depends on something that the client can't see.
    Unknown,
}

/// What an [`Incident`] does to held locks, or a [`MarkerIncident`](crate::MarkerIncident) to the markers of runs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Forecast {
    /// The answer.
    pub survives: Survives,
    /// The condition of a yes, the remedy for a no, or what is unknown. The wording may change.
    pub detail: String,
}

/// What a health check found out about one master's servers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Setup {
    /// `None` if it can't fail over.
    pub(crate) overlaps: Option<Overlaps>,
    pub(crate) hides_promotions: bool,
    /// It shows no uptime, or one that the client does not trust.
    pub(crate) hides_uptime: bool,
    /// Sentinels of the primary's version can make a switchover by themselves.
    pub(crate) has_coordinated_failover: bool,
    pub(crate) replicas: u64,
    /// `min-replicas-to-write` is set.
    pub(crate) needs_replicas: bool,
    /// `None` if the server does not say.
    pub(crate) evicts: Option<bool>,
    pub(crate) persistence: Persistence,
    /// A script can find out whether a command is allowed, without an entry in the `ACL LOG`.
    pub(crate) can_check_acl: bool,
    /// The sentinels' `down-after-milliseconds`, if known.
    pub(crate) down_after: Option<Duration>,
    /// Why it does not survive the crash of one sentinel, with the remedy.
    pub(crate) sentinel_flaw: Option<&'static str>,
    pub(crate) cluster: Option<ClusterSetup>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClusterSetup {
    pub(crate) shards: usize,
    /// The lowest replica count of any shard, with or without a voter slot.
    pub(crate) fewest_replicas: usize,
    /// `cluster-require-full-coverage`, if the client may read it.
    pub(crate) needs_all_shards: Option<bool>,
}

/// The client's settings that a forecast depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Policy {
    pub(crate) terms: Terms,
    pub(crate) drift: Drift,
    pub(crate) quarantine: Quarantine,
    pub(crate) has_margin: bool,
    pub(crate) wait: Wait,
}

/// Picks the overlap of one incident.
type Overlap = fn(Overlaps) -> Duration;

impl Policy {
    /// For how many whole seconds a master may be away, from when an extension is due, if the holder is to keep its vote (S20).
    fn longest_outage(self, overlaps: Overlaps, overlap: Overlap) -> Duration {
        let start = Moment::default();
        let lease = self.terms.lease(start);
        let mut grant = Grant::acquired(lease, start, Takeover::default());
        if self.has_margin {
            grant.record_margin(lease, overlaps.planned, self.drift);
        }
        let due = start.after(Renewal::new(self.terms).period());
        let (mut kept, mut lost) = (0, self.terms.ttl().as_duration().as_secs());
        while kept + 1 < lost {
            let outage = kept.midpoint(lost);
            let found = due.after(Duration::from_secs(outage) + LONGEST_RECONNECT);
            let takeover = Takeover::new(Age::since(found), overlap(overlaps), found);
            // After a limited pause, any extension counts.
            let outlasts = |pause| lease.is_valid(found.after(pause));
            let outlasts_pause = self.quarantine.max_pause().is_some_and(outlasts);
            match grant.counts_in_quarantine(takeover, found) || outlasts_pause {
                true => kept = outage,
                false => lost = outage,
            }
        }
        Duration::from_secs(kept)
    }

    /// For how long a new server grants nothing (S13).
    fn pause(self, overlap: Duration) -> Duration {
        let (quarantine, now) = (self.quarantine.with_overlap(overlap), Moment::default());
        quarantine.remaining(self.terms.ttl(), Age::since(now), now)
    }

    fn describe_pause(self, overlap: Duration) -> String {
        let pause = self.pause(overlap);
        let advice = match self.wait {
            Wait::For(wait) if wait <= pause => ", so raise `wait`",
            _ => "",
        };
        let risk = match self.quarantine.max_pause() == Some(pause) {
            true => format!(
                "; a holder that needs over {pause:?} may not be the only one (`max_pause`)"
            ),
            false => String::new(),
        };
        format!("new locks then pause for up to {pause:?}{advice}{risk}")
    }

    /// The warning for a fixed address with replicas, if `max_pause` shortens its pause.
    pub(super) fn proxy_warning(self, master: &MasterState) -> Option<String> {
        let overlaps = master.setup.as_ref()?.overlaps?;
        let is_limited = self.quarantine.max_pause() == Some(self.pause(overlaps.planned));
        (is_limited && master.server.is_none()).then(|| {
            format!(
                "{}: with `max_pause`, locks get two holders if the address still leads to the old \
                 primary after a failover, as a proxy does after SENTINEL FAILOVER: configure its \
                 sentinels, or remove `max_pause`",
                master.address
            )
        })
    }

    /// What `max_pause` gives up, if it is set.
    pub(super) fn warning(self) -> Option<String> {
        let pause = self.quarantine.max_pause()?;
        Some(format!(
            "`max_pause` is {pause:?}: after a restart or failover, a lock can get a second holder if its holder needs longer to \
             reach the new server, or the old primary grants locks for longer; use it only for locks that save work, or whose writes are fenced"
        ))
    }
}

const NO_QUARANTINE: &str = "a lock can get a second holder: turn `restart_quarantine` on";
const USE_THREE: &str = "use three independent masters";

impl MasterStates {
    /// What this incident would do to an auto-extended lock with the builder's settings.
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
            _ if self.setups().count() < self.needed() => {
                (Survives::Unknown, "too few masters work".into())
            }
            Incident::Restart => self.restart(),
            Incident::PlannedFailover => self.planned_failover(),
            Incident::Crash => self.crash(),
            Incident::MemoryPressure => self.memory_pressure(),
        };
        Forecast { survives, detail }
    }

    fn restart(&self) -> (Survives, String) {
        match (
            self.noticed_restart(),
            self.find(|setup| setup.hides_uptime),
        ) {
            ((Survives::Yes, _), Some(master)) => (
                Survives::Unknown,
                format!("{master} shows no reliable uptime, so a restart may go unnoticed"),
            ),
            (forecast, _) => forecast,
        }
    }

    fn noticed_restart(&self) -> (Survives, String) {
        if self.policy.quarantine == Quarantine::OFF {
            return (Survives::No, NO_QUARANTINE.into());
        }
        let overlap: Overlap = |overlaps| overlaps.restart;
        if self.tolerance() > Some(0) {
            // A server that was away for too long to be reclaimed is no part of the next quorum until its pause is over.
            let pause = self.policy.pause(self.longest_overlap(overlap));
            let mut detail = format!(
                "the other masters are a quorum; restart the next server only when this one votes again, about {pause:?} after it is back"
            );
            let forced = self
                .policy
                .pause(self.longest_overlap(|overlaps| overlaps.forced));
            if forced > pause && self.find(|setup| setup.replicas > 0).is_some() {
                detail += &format!(", or {forced:?} if a replica has taken over");
            }
            return (Survives::Yes, detail);
        }
        let start = match self.find(|setup| setup.cluster.is_some()) {
            Some(_) => CLUSTER_START,
            None => Duration::ZERO,
        };
        match self.longest_outage(overlap).saturating_sub(start) {
            Duration::ZERO => self.too_short(overlap),
            outage if self.find(|setup| setup.needs_replicas).is_some() => (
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

    fn planned_failover(&self) -> (Survives, String) {
        if let Some(master) = self.find(|setup| setup.hides_promotions && setup.overlaps.is_none())
        {
            return (
                Survives::Unknown,
                format!("{master} does not show replicas or promotions"),
            );
        }
        let unaffected = self
            .setups()
            .filter(|setup| setup.overlaps.is_none())
            .count();
        let outage = self.longest_outage(|overlaps| overlaps.planned);
        if unaffected == self.setups().count() {
            (
                Survives::Yes,
                "no master shows replicas, so none fails over".into(),
            )
        } else if self.policy.quarantine == Quarantine::OFF {
            (Survives::No, NO_QUARANTINE.into())
        } else if unaffected >= self.needed() {
            (
                Survives::Yes,
                "the masters without replicas are a quorum".into(),
            )
        } else if outage < SHORTEST_FAILOVER {
            self.too_short(|overlaps| overlaps.planned)
        } else if let Some(master) = self.find(|setup| setup.needs_replicas && setup.replicas < 2) {
            (
                Survives::Unknown,
                format!(
                    "the new primary of {master} refuses writes until the old one is its replica: add a second replica"
                ),
            )
        } else {
            let pause = self.describe_pause(|overlaps| overlaps.forced);
            // Only its redirect shows that the failover was planned.
            let old = match self.find(|setup| setup.cluster.is_some()) {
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

    fn crash(&self) -> (Survives, String) {
        if self.tolerance() > Some(0) {
            let may_stop = |cluster: ClusterSetup| cluster.needs_all_shards != Some(false);
            let condition = match self.find(|setup| setup.cluster.is_some_and(may_stop)) {
                Some(_) => ", if a replica takes over or `cluster-require-full-coverage` is `no`",
                None => "",
            };
            return (
                Survives::Yes,
                format!("the other masters are a quorum{condition}"),
            );
        }
        if self.spare_servers() > Some(0) {
            let is_known = self.find(|setup| {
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
        if self.find(|setup| setup.cluster.is_some()).is_some() {
            return (Survives::No, "use three voter slots on three shards".into());
        }
        if masters > 2 {
            return (
                Survives::No,
                "every master is needed: lower `quorum`".into(),
            );
        }
        if self
            .find(|setup| setup.replicas == 0 && !setup.hides_promotions)
            .is_some()
        {
            return (
                Survives::No,
                format!("no setting changes that: {USE_THREE}"),
            );
        }
        self.replacement()
    }

    /// The forecast for a crash of a primary whose vote is needed.
    fn replacement(&self) -> (Survives, String) {
        if self.policy.quarantine == Quarantine::OFF {
            return (Survives::No, NO_QUARANTINE.into());
        }
        if let Some(master) = self.find(|setup| setup.needs_replicas && setup.replicas < 2) {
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
        let outage = self.longest_outage(|overlaps| overlaps.forced);
        let detection: Option<Vec<Duration>> =
            self.setups().map(|setup| setup.down_after).collect();
        // The sentinels elect a leader first, which takes about as long as the failover.
        let allowed = outage.saturating_sub(2 * SHORTEST_FAILOVER);
        let condition = format!("if a replica takes over within {outage:?}");
        match detection.and_then(|times| times.into_iter().max()) {
            _ if allowed.is_zero() => self.too_short(|overlaps| overlaps.forced),
            None => (Survives::Unknown, format!("only {condition}")),
            Some(time) if time <= allowed => (Survives::Yes, condition),
            Some(time) => (
                Survives::No,
                format!(
                    "the sentinels wait for {time:?}: set `down-after-milliseconds` to {} or less, or {USE_THREE}",
                    allowed.as_millis()
                ),
            ),
        }
    }

    fn memory_pressure(&self) -> (Survives, String) {
        let is_unknown = |master: &&MasterState| {
            master
                .setup
                .as_ref()
                .is_none_or(|setup| setup.evicts.is_none())
        };
        if let Some(master) = self.find(|setup| setup.evicts == Some(true)) {
            (
                Survives::No,
                format!("{master} can evict locks: set `maxmemory-policy noeviction`"),
            )
        } else if let Some(master) = self.masters().iter().find(is_unknown) {
            (
                Survives::Unknown,
                format!("{} does not show its `maxmemory-policy`", master.address),
            )
        } else {
            (Survives::Yes, "a full server grants no new locks".into())
        }
    }

    fn too_short(&self, overlap: Overlap) -> (Survives, String) {
        let remedy = match self.policy.has_margin || self.longest_overlap(overlap).is_zero() {
            true => "raise `ttl`, and set `max_ttl` to it in all clients",
            false => "turn `survive_failover` on",
        };
        (Survives::No, format!("keys expire too soon: {remedy}"))
    }

    fn longest_outage(&self, overlap: Overlap) -> Duration {
        let outages = self.setups().map(|setup| {
            self.policy
                .longest_outage(setup.overlaps.unwrap_or_default(), overlap)
        });
        outages.min().unwrap_or_default()
    }

    fn longest_overlap(&self, overlap: Overlap) -> Duration {
        self.setups()
            .filter_map(|setup| setup.overlaps.map(overlap))
            .max()
            .unwrap_or_default()
    }

    fn describe_pause(&self, overlap: Overlap) -> String {
        self.policy.describe_pause(self.longest_overlap(overlap))
    }

    /// The set-ups of the masters that vote, or will after their quarantine.
    pub(super) fn setups(&self) -> impl Iterator<Item = &Setup> {
        self.masters()
            .iter()
            .filter_map(|master| master.setup.as_ref())
    }

    fn find(&self, is_wanted: impl Fn(&Setup) -> bool) -> Option<&Arc<str>> {
        let found = self
            .masters()
            .iter()
            .find(|master| master.setup.as_ref().is_some_and(&is_wanted));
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
