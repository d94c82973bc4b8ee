//! The masters that were added to a builder, and the checks of that list.

use std::collections::HashSet;
use std::sync::Arc;

use crate::api::builder::ConfigError;
use crate::core::Quorum;
use crate::master::{Eligibility, Network, Opener, Route};
use crate::runtime::clock::Clock;
use crate::runtime::flush;
use crate::runtime::log::{self, log};
use crate::settings::shared::ConfiguredMaster;

/// A master as the builder stores it, before any connection is opened.
#[derive(Clone)]
pub(super) enum MasterSource {
    /// A real master. `Route` says how to reach it: at a fixed address, through sentinels, or as a
    /// hash slot of a cluster.
    Redis(Route),
    /// An in-memory master, for tests.
    #[cfg(feature = "testing")]
    Memory(crate::master::MemoryMaster),
}

impl MasterSource {
    pub(super) fn address(&self) -> &Arc<str> {
        match self {
            MasterSource::Redis(source) => source.address(),
            #[cfg(feature = "testing")]
            MasterSource::Memory(master) => master.address(),
        }
    }

    /// Describes the master, so that clients can check that they all use the same masters. `None`
    /// for an in-memory master, which no other process can share.
    pub(super) fn as_configured_master(&self) -> Option<ConfiguredMaster> {
        match self {
            MasterSource::Redis(route) => Some(ConfiguredMaster {
                identity: route.identity(),
                addresses: route.configured_addresses(),
                is_voter_slot: route.slot().is_some(),
            }),
            #[cfg(feature = "testing")]
            MasterSource::Memory(_) => None,
        }
    }

    fn route(&self) -> Option<&Route> {
        match self {
            MasterSource::Redis(route) => Some(route),
            #[cfg(feature = "testing")]
            MasterSource::Memory(_) => None,
        }
    }

    fn route_mut(&mut self) -> Option<&mut Route> {
        match self {
            MasterSource::Redis(route) => Some(route),
            #[cfg(feature = "testing")]
            MasterSource::Memory(_) => None,
        }
    }

    pub(super) fn uses_tls(&self) -> bool {
        matches!(self, MasterSource::Redis(route) if route.uses_tls())
    }

    /// Returns the function that opens a connection to this master. Each runtime that needs its own
    /// connection calls that function. `master` is this master's index in the builder's list.
    /// `eligibility` has the rules that decide whether the master may vote.
    pub(super) fn opener(
        self,
        master: usize,
        network: &mut Network,
        eligibility: &Eligibility,
    ) -> Opener {
        match self {
            MasterSource::Redis(source) => Box::new(network.opener(source, master, eligibility)),
            #[cfg(feature = "testing")]
            MasterSource::Memory(master) => {
                let eligibility = eligibility.clone();
                Box::new(move |caller| {
                    let master = master.clone();
                    Arc::new(master.seen_by(eligibility.clone(), caller))
                })
            }
        }
    }
}

/// Chooses the clock that measures leases. In-memory and simulated masters expire their keys by
/// tokio's clock, so leases on such masters must follow tokio's clock too. Fails if such masters
/// are mixed with real ones.
#[cfg(feature = "testing")]
pub(super) fn clock_for(sources: &[MasterSource]) -> Result<Clock, ConfigError> {
    let in_process = sources.iter().filter_map(|source| match source {
        MasterSource::Memory(master) => Some(master.origin()),
        MasterSource::Redis(source) => source.is_simulated().then(tokio::time::Instant::now),
    });
    let origins: Vec<_> = in_process.collect();
    match origins.first() {
        None => Ok(Clock::System),
        Some(_) if origins.len() < sources.len() => Err(ConfigError::MixedMasters),
        Some(origin) => Ok(Clock::Tokio {
            origin: *origin,
            is_simulated: sources
                .iter()
                .any(|source| matches!(source, MasterSource::Redis(_))),
        }),
    }
}

#[cfg(not(feature = "testing"))]
pub(super) fn clock_for(_sources: &[MasterSource]) -> Result<Clock, ConfigError> {
    Ok(Clock::System)
}

/// Decides whether the quarantine is on, from the builder's option and the URLs. An explicit `true`
/// in either wins.
pub(super) fn restart_quarantine(
    chosen: Option<bool>,
    sources: &[MasterSource],
) -> Result<bool, ConfigError> {
    let routes = || sources.iter().filter_map(MasterSource::route);
    Route::check_quarantines_agree(routes())?;
    let in_urls = routes().find_map(|route| route.restart_quarantine);
    let is_on = chosen.max(in_urls).unwrap_or(true);
    let warning = match (chosen, in_urls) {
        (Some(true), Some(false)) => {
            "ignoring restart_quarantine=false in the URL, because the configuration turns the quarantine on"
        }
        (Some(false), Some(true)) => {
            "the quarantine stays on, because the URL has restart_quarantine=true"
        }
        (_, Some(false)) => {
            "the URL turns the quarantine off, so a restart or failover can give a lock two holders; outside of tests, remove restart_quarantine=false"
        }
        _ => return Ok(is_on),
    };
    // The command-line tool's log filter selects this warning by its target.
    log!(WARN, target: "redquorum::master::redis::url", "{}", warning);
    // The program may fork next, and the log's thread must not hold a mutex of the subscriber then.
    flush::block_until(log::flush());
    Ok(is_on)
}

/// Refuses more masters than a quorum can count.
pub(super) fn check_count(masters: usize) -> Result<(), ConfigError> {
    Quorum::majority(masters.max(1))?;
    Ok(())
}

/// Refuses an address that was given twice, because the server would have two votes.
pub(super) fn check_distinct(sources: &[MasterSource]) -> Result<(), ConfigError> {
    let mut seen = HashSet::new();
    for source in sources {
        if !seen.insert(source.address()) {
            let address = source.address().clone();
            return Err(ConfigError::DuplicateMaster { address });
        }
    }
    Ok(())
}

/// Renames Sentinel groups that have the same name, so that they can be told apart. For example,
/// `mymaster (sentinels)` becomes `mymaster (sentinel 10.0.0.1:26379)`.
///
/// Fails if two groups have the same name and also share a sentinel, because they are then one
/// group that was added twice. A group that was added twice with different sentinels passes this
/// check. It is recognised on connecting, and gets only one vote (S14).
pub(super) fn disambiguate_sentinel_groups(
    sources: &mut [MasterSource],
) -> Result<(), ConfigError> {
    let addresses = Vec::from_iter(sources.iter().map(|source| source.address().clone()));
    let mut seen = HashSet::new();
    for route in sources.iter_mut().filter_map(MasterSource::route_mut) {
        let address = route.address().clone();
        for sentinel in route.sentinels() {
            if !seen.insert((address.clone(), sentinel)) {
                return Err(ConfigError::DuplicateMaster { address });
            }
        }
        if addresses.iter().filter(|other| **other == address).count() > 1 {
            route.name_after_sentinel();
        }
    }
    Ok(())
}
