//! S13, S27, P1 and P2 in a failover. `leases.rs` checks exclusion, as in any run.
//!
//! # The promises
//!
//! With `survive_failover`, P1 also holds through a failover if the holder can find the new primary
//! and write to it 3 s before its deadline. A planned failover allows that if both of these are
//! true:
//!
//! - The sentinels name the new primary within 3 s, or the address follows within 2 s.
//! - The new primary accepts writes within 6 s.
//!
//! After that, a third of the TTL must pass before a second failover.
//!
//! P2: a request for a free lock, with default settings, waits through one planned failover.
//!
//! # The checks
//!
//! Both rules must apply in a fifth of the seeds. They don't apply to a client that is paused or
//! cut off during its request, or within 3 s of its deadline. [`follows_too_soon`] says which
//! second failovers are exempt. For P1, a failover counts as unplanned if the endpoint leads to
//! both primaries while the old one refuses writes.

use std::time::Duration;

use redquorum::{LeaseHandle, LockError, LossReason};

use super::leases::Lease;
use super::progress::exemption::Exemption;
use super::progress::verdict::{Exemptions, unexcused};
use crate::engine::clock::{ms, now};
use crate::engine::world::World;
use crate::workload::failover_plan::{Failover, Kind, NEVER, Plan, Route};
use crate::workload::setting::DEFAULT_TTL;

pub(crate) const RULES: [&str; 2] = [P1, P2];
const P1: &str = "P1 in a failover";
const P2: &str = "P2 in a failover";

/// After an unplanned failover, the time that a holder needs to find the new primary, connect and
/// extend there.
const REACTION: Duration = ms(3000);

/// S13: a lock that was requested at `asked` was granted by a primary after its quarantine, and
/// before its successor's overlap ended.
pub(crate) fn granted(world: &World, handle: &LeaseHandle, asked: Duration) {
    let plan = Plan::of_world(world);
    let key = String::from_utf8_lossy(handle.resource());
    let token = handle.token();
    // A server's clock may run fast.
    let quarantine = (DEFAULT_TTL + plan.overlap()) * 98 / 100;
    let has_granted = |server: usize, from: Duration, to: Duration| {
        let from = from.max(asked);
        let to = to.min(now());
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

/// S27: if the failover lost nothing, the time by which all leases have ended that the new
/// primary's clock would cut short.
fn switchover_ends(world: &World, failover: &Failover) -> Option<Duration> {
    let switchovers = world.masters[failover.old].switchovers.borrow();
    switchovers.contains(&failover.promoted).then(|| {
        let clock = |server: usize| world.setting.skews[server].read(failover.demoted);
        // Clocks show whole milliseconds, and they move apart or together until a client reads
        // them.
        let lead = clock(failover.new).saturating_sub(clock(failover.old) + 2);
        let rate = |server: usize| world.setting.skews[server].parts_per_million;
        let closing = rate(failover.old).unsigned_abs() + rate(failover.new).unsigned_abs();
        failover.demoted + ms(200 * lead * 1_000_000 / (1_000_000 + 200 * closing))
    })
}

/// P1: an auto-extended lock is kept.
pub(crate) fn lost(world: &World, lease: &Lease, reason: &LossReason) {
    let plan = Plan::of_world(world);
    let failure = unexcused(world, P1, |exempt| {
        is_protected(plan, lease, exempt).then_some(())
    });
    if failure.is_none() {
        return world.saw("a lock was lost in a failover");
    }
    let Lease {
        client, key, token, ..
    } = lease;
    world.breaks(format!(
        "P1: c{client} lost {key} ({token}) in a failover: {reason}"
    ));
}

/// Counts a lock that was granted at `since` and is still valid, if P1 has taken it through a
/// failover.
pub(crate) fn kept(
    world: &World,
    client: usize,
    handle: &LeaseHandle,
    since: Duration,
    kind: &'static str,
) {
    let plan = Plan::of_world(world);
    let key = String::from_utf8_lossy(handle.resource());
    let token = handle.token();
    let has = |server: usize, time| world.masters[server].holds(&key, token, time, time);
    for failover in plan.failovers.iter().filter(|_| !plan.has_fault(client)) {
        // By then, each lease of the old primary has run out.
        let is_through = failover.promoted + plan.overlap() + DEFAULT_TTL < now();
        if is_through && since < failover.promoted + plan.overlap() && has(failover.old, since) {
            world.saw(kind);
            if plan.is_orderly(failover) {
                world.coverage.borrow_mut().saw_once(P1);
            } else if matches!(failover.kind, Kind::Crash | Kind::CutOff | Kind::Freeze) {
                world.saw("a lock was kept through an unplanned failover");
            }
            if !has(failover.new, since.max(failover.promoted)) {
                world.saw("a lock was kept that the new primary lacked");
            }
        }
    }
}

/// P2: a request for a free lock, with the default wait, outlasts the pause of one planned
/// failover.
pub(crate) fn answered(world: &World, client: usize, asked: Duration, error: Option<&LockError>) {
    let plan = Plan::of_world(world);
    let applies = |exempt: &Exemptions| must_be_served(plan, client, asked, exempt);
    if let Some(error) = unexcused(world, P2, |exempt| error.filter(|_| applies(exempt))) {
        world.breaks(format!(
            "P2: c{client} asked for a free lock at {asked:?}, and a planned failover made it fail: {error}"
        ));
    } else if now() > asked + DEFAULT_TTL && applies(&Exemptions::all()) {
        world.coverage.borrow_mut().saw_once(P2);
    }
}

/// The condition of P2.
fn must_be_served(plan: &Plan, client: usize, asked: Duration, exempt: &Exemptions) -> bool {
    if exempt.excuse(Exemption::ClientFault, has_fault_since(plan, client, asked)) {
        return false;
    }
    let Some(failover) = latest(plan) else {
        return true;
    };
    let is_unplanned = matches!(failover.kind, Kind::Crash | Kind::CutOff | Kind::Freeze);
    // A second failover starts the pause again.
    let is_second = plan.failovers[0].begins < failover.begins;
    !exempt.excuse(Exemption::UnplannedFailover, is_unplanned)
        && !exempt.excuse(Exemption::SecondFailover, is_second)
}

fn has_fault_since(plan: &Plan, client: usize, since: Duration) -> bool {
    plan.client_fault
        .is_some_and(|fault| fault.client == client && fault.begins <= now() && since < fault.ends)
}

fn latest(plan: &Plan) -> Option<&Failover> {
    plan.failovers
        .iter()
        .rfind(|failover| failover.begins <= now())
}

/// The condition of P1: the failover is orderly, or the holder can find and write to the new
/// primary in time.
fn is_protected(plan: &Plan, lease: &Lease, exempt: &Exemptions) -> bool {
    let last_chance = lease.until.saturating_sub(REACTION);
    let has_fault = has_fault_since(plan, lease.client, last_chance);
    if exempt.excuse(Exemption::ClientFault, has_fault) {
        return false;
    }
    let Some(failover) = latest(plan) else {
        return true;
    };
    if exempt.excuse(Exemption::SecondFailover, follows_too_soon(plan, failover)) {
        return false;
    }
    if plan.is_orderly(failover) && !has_fault_since(plan, lease.client, lease.start()) {
        return true;
    }
    let is_cut_off = failover.kind == Kind::CutOff && !plan.can_recover(lease.client);
    let is_hidden = plan.found(failover) > last_chance;
    let refuses_writes = plan.needs_replica && failover.followed > last_chance;
    !exempt.excuse(Exemption::PrimaryOutOfReach, is_cut_off)
        && !exempt.excuse(Exemption::PrimaryFoundLate, is_hidden)
        && !exempt.excuse(Exemption::PrimaryWritableLate, refuses_writes)
}

/// While a new primary refuses writes, keys use up their margin. They get it back at the next
/// extension, unless another failover comes first. And a connection may miss the first new primary,
/// or that its own server was demoted and promoted again.
fn follows_too_soon(plan: &Plan, failover: &Failover) -> bool {
    let first = &plan.failovers[0];
    let has_refused = plan.needs_replica && first.promoted < first.followed;
    let renewed = first.followed.max(plan.found(first)) + DEFAULT_TTL / 3;
    let may_be_missed = failover.new == first.old
        || plan.route == Route::Endpoint && failover.begins < first.routed + ms(500);
    (has_refused || may_be_missed) && first.begins < failover.begins && failover.begins < renewed
}
