//! A request with `max_outage` gives up only after its attempts have found no quorum for that long,
//! or when a quarantine will outlast the limit. It gives up at most 2 s and two attempts later.
//!
//! A quarter of the plain requests that wait have a `max_outage`. `scenarios/outage/` adds stalls
//! that are long enough to exceed it.

use std::time::Duration;

use redquorum::{Fault, LockError};

use super::exemption::Exemption;
use super::verdict::unexcused;
use super::{ROUNDING, View};
use crate::engine::clock::{ms, now};
use crate::engine::master::Master;
use crate::engine::network::Health;

/// A request that waits for a holder notices an outage within this time.
const NOTICED: Duration = ms(2000);

/// Checks a request that was made at `asked`, and has just ended. `attempt` is the longest that an
/// attempt may take.
pub(crate) fn ended(
    view: View<'_>,
    asked: Duration,
    limit: Duration,
    attempt: Duration,
    error: Option<&LockError>,
) {
    let world = view.world;
    let client = view.client;
    let was_paused = world.resumed_at[client].get() > asked;
    let breaks = |message: String, met_quarantine: bool| {
        let failure = unexcused(world, "max_outage", |exempt| {
            let is_excused = exempt.excuse(Exemption::PausedRequest, was_paused)
                || exempt.excuse(Exemption::QuarantineAhead, met_quarantine);
            (!is_excused).then_some(())
        });
        if failure.is_some() {
            world.breaks(message);
        }
    };
    let allowed = limit + NOTICED + 2 * attempt + ROUNDING;
    let mut from = asked;
    while from + allowed < now() {
        if world
            .quorum(|master| !is_away(view, master, from, from + allowed))
            .is_none()
        {
            let message = format!(
                "c{client} has a max_outage of {limit:?}, and waited through an outage from {from:?}"
            );
            return breaks(message, false);
        }
        from += ms(20);
    }
    let Some(
        error @ LockError::NoQuorum {
            elapsed, report, ..
        },
    ) = error
    else {
        return;
    };
    let mut faults = report.masters().iter().map(|master| &master.fault);
    let met_quarantine = faults.any(|fault| matches!(fault, Some(Fault::Quarantined { .. })));
    if !was_paused && !met_quarantine {
        world.saw("a request gave up in an outage");
    }
    let has_quorum = |from, to| {
        let works = |master: &Master| {
            view.is_prompt(master, from, to) && view.span(master, from, to).worst.votes
        };
        world.quorum(works).is_some()
    };
    // Its last attempt found no quorum, and so did one that began at least the limit ago.
    let began = (now() + ROUNDING)
        .checked_sub(limit)
        .filter(|began| *began >= asked);
    if began.is_none_or(|began| has_quorum(asked, now().min(began + attempt)))
        || has_quorum(now().saturating_sub(*elapsed + ROUNDING), now())
    {
        let message = format!(
            "c{client} asked at {asked:?} with a max_outage of {limit:?}, and gave up too soon: {error}"
        );
        breaks(message, met_quarantine);
    }
}

fn is_away(view: View<'_>, master: &Master, from: Duration, to: Duration) -> bool {
    let network = view.world.network();
    let mut statuses = network
        .history(view.client, view.set, master.index)
        .during(from, to);
    statuses.all(|(.., status)| status.health != Health::Up)
}
