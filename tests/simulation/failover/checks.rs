//! S13, S27, P1 and P2 in a failover. The ledger checks exclusion, as in any run.

use std::time::Duration;

use redquorum::{LeaseHandle, LockError, LossReason};

use super::plan::{Failover, Kind, NEVER, Plan, Route, Side};
use crate::clock::{ms, now};
use crate::ledger::Lease;
use crate::setting::DEFAULT_TTL;
use crate::world::World;

pub(crate) const RULES: [&str; 2] = [P1, P2];
const P1: &str = "P1 in a failover";
const P2: &str = "P2 in a failover";

/// After an unplanned failover, the time that a holder needs to find the new primary, connect and extend there.
const REACTION: Duration = ms(3000);

/// From a command's execution until its holder has drawn the consequences.
const REPLY: Duration = ms(200);

/// S13: a lock that was requested at `asked` was granted by a primary after its quarantine, and before its successor's overlap ended.
pub(super) fn granted(world: &World, handle: &LeaseHandle, asked: Duration) {
    let plan = Plan::of_world(world);
    let (key, token) = (String::from_utf8_lossy(handle.resource()), handle.token());
    // A server's clock may run fast.
    let quarantine = (DEFAULT_TTL + plan.overlap()) * 98 / 100;
    let has_granted = |server: usize, from: Duration, to: Duration| {
        let (from, to) = (from.max(asked), to.min(now()));
        let lacks = |tokens: &[&[u8]]| !tokens.contains(&token.as_bytes());
        from <= to && !world.masters[server].always(&key, from, to, lacks)
    };
    let mut votes_from = Duration::ZERO;
    for failover in &plan.failovers {
        if has_granted(failover.old, votes_from, failover.promoted + plan.overlap()) {
            if failover.promoted < asked {
                world.saw("an old primary granted a lock");
            }
            return;
        }
        let full = failover.promoted + quarantine;
        votes_from =
            switchover_ends(world, failover).map_or(full, |ends| ends.max(votes_from).min(full));
        if has_granted(failover.new, votes_from, full) {
            world.saw("a lock was granted early after a switchover");
        }
    }
    if !has_granted(plan.last().new, votes_from, NEVER) {
        world.breaks(format!(
            "S13: {key} ({token}) was granted in quarantine, or by an old primary after the overlap"
        ));
    }
}

/// S27: if the failover lost nothing, the time by which all leases have ended that the new primary's clock would cut short.
fn switchover_ends(world: &World, failover: &Failover) -> Option<Duration> {
    let switchovers = world.masters[failover.old].switchovers.borrow();
    switchovers.contains(&failover.promoted).then(|| {
        let clock = |server: usize| world.setting.skews[server].read(failover.demoted);
        // Clocks show whole milliseconds, and they move apart or together until a client reads them.
        let lead = clock(failover.new).saturating_sub(clock(failover.old) + 2);
        let rate = |server: usize| world.setting.skews[server].parts_per_million;
        let closing = rate(failover.old).unsigned_abs() + rate(failover.new).unsigned_abs();
        failover.demoted + ms(200 * lead * 1_000_000 / (1_000_000 + 200 * closing))
    })
}

/// P1: an auto-extended lock is kept.
pub(crate) fn lost(world: &World, lease: &Lease, reason: &LossReason) {
    let plan = Plan::of_world(world);
    let is_protected = latest(plan).is_none_or(|failover| is_protected(plan, failover, lease));
    if !is_protected || plan.has_fault(lease.client) {
        return world.saw("a lock was lost in a failover");
    }
    let Lease {
        client, key, token, ..
    } = lease;
    world.breaks(format!(
        "P1: c{client} lost {key} ({token}) in a failover: {reason}"
    ));
}

/// Counts a lock that was granted at `since` and is still valid, if P1 has taken it through a failover.
pub(super) fn kept(
    world: &World,
    client: usize,
    handle: &LeaseHandle,
    since: Duration,
    kind: &'static str,
) {
    let plan = Plan::of_world(world);
    let (key, token) = (String::from_utf8_lossy(handle.resource()), handle.token());
    let has = |server: usize, time| world.masters[server].holds(&key, token, time, time);
    for failover in plan.failovers.iter().filter(|_| !plan.has_fault(client)) {
        // By then, each lease of the old primary has run out.
        let is_through = failover.promoted + plan.overlap() + DEFAULT_TTL < now();
        if is_through && since < failover.promoted + plan.overlap() && has(failover.old, since) {
            world.saw(kind);
            if plan.is_orderly(failover) {
                world.sightings.borrow_mut().saw_once(P1);
            } else if matches!(failover.kind, Kind::Crash | Kind::CutOff) {
                world.saw("a lock was kept through an unplanned failover");
            }
            if !has(failover.new, since.max(failover.promoted)) {
                world.saw("a lock was kept that the new primary lacked");
            }
        }
    }
}

/// P2: a request for a free lock, with the default wait, outlasts the pause of one planned failover.
pub(super) fn answered(world: &World, client: usize, asked: Duration, error: Option<&LockError>) {
    let plan = Plan::of_world(world);
    // A second failover starts the pause again.
    let is_only = plan.failovers.get(1).is_none_or(|next| now() < next.begins);
    let first = &plan.failovers[0];
    let applies = now() < first.begins || plan.is_orderly(first) && is_only;
    if !applies || plan.has_fault(client) {
        return;
    }
    match error {
        Some(error) => world.breaks(format!(
            "P2: c{client} asked for a free lock at {asked:?}, and a planned failover made it fail: {error}"
        )),
        None if now() > asked + DEFAULT_TTL => world.sightings.borrow_mut().saw_once(P2),
        None => {}
    }
}

fn latest(plan: &Plan) -> Option<&Failover> {
    plan.failovers
        .iter()
        .rfind(|failover| failover.begins <= now())
}

/// The condition of P1: the failover is orderly, or the holder can find and write to the new primary in time.
fn is_protected(plan: &Plan, failover: &Failover, lease: &Lease) -> bool {
    if follows_too_soon(plan, failover) {
        return false;
    }
    let mut ready = plan.found(failover);
    if plan.needs_replica {
        ready = ready.max(failover.followed);
    }
    let is_cut = failover.kind == Kind::CutOff;
    if is_cut && plan.route == Route::Endpoint && plan.clients[lease.client].side == Side::Both {
        // Nothing tells this client to leave before the old primary refuses writes.
        ready = ready.max(failover.abandoned);
    }
    let can_reach = !is_cut || plan.can_recover(lease.client);
    plan.is_orderly(failover) || can_reach && ready + REACTION <= lease.until
}

/// While a new primary refuses writes, keys use up their margin. They get it back at the next extension, unless another failover
/// comes first. And a connection may miss the first new primary, or that its own server was demoted and promoted again.
fn follows_too_soon(plan: &Plan, failover: &Failover) -> bool {
    let first = &plan.failovers[0];
    let has_refused = plan.needs_replica && first.promoted < first.followed;
    let renewed = first.followed + DEFAULT_TTL / 3 + REPLY;
    let may_be_missed = failover.new == first.old
        || plan.route == Route::Endpoint && failover.begins < first.routed + ms(500);
    (has_refused || may_be_missed) && first.begins < failover.begins && failover.begins < renewed
}
