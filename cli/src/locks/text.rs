//! Formats locks, holders and the masters' faults as text.

use std::collections::BTreeMap;

use redquorum::marker::period_of;
use redquorum::overview::is_marker;
use redquorum::{HolderInfo, HolderState, LockInfo, LockKind, MasterStates, Origin};

use super::markers::{is_committed_marker, run_state};
use super::time::{age, date, since, time};
use crate::name::Name;
use crate::once::label::untagged;
use crate::settings::Settings;

/// Replaces a value that this library did not write, because that value may be private.
pub const FOREIGN: &str = "another library's lock or an application's value";

/// A token without a label starts with the client's random name, which has this many digits.
const CLIENT_NAME_DIGITS: usize = 12;

/// Names a lock that was not found. The key is included, because a wrong prefix is a likely cause.
pub fn name_and_key(name: &Name, settings: &Settings) -> String {
    match settings.prefix_in_effect() {
        "" => format!("{name:?} (key {name:?}; no --key-prefix is set)"),
        _ => format!("{name:?} (key {:?})", name.key(settings)),
    }
}

/// Why masters have no vote, on one line: each fault once, followed by its masters.
pub fn master_faults(states: &MasterStates) -> String {
    let masters = states.masters().iter();
    group_by_fault(
        masters.filter_map(|master| Some((master.fault.as_ref()?.to_string(), &*master.address))),
    )
}

/// Lists each fault once, followed by the addresses that come with it.
pub fn group_by_fault<'a>(masters: impl Iterator<Item = (String, &'a str)>) -> String {
    let mut faults: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (fault, address) in masters {
        faults.entry(fault).or_default().push(address);
    }
    let faults = faults
        .iter()
        .map(|(fault, masters)| format!("{fault} [{}]", masters.join(", ")));
    faults.collect::<Vec<_>>().join("; ")
}

/// The first few holders, on one line.
pub fn holder_names(holders: &[HolderInfo]) -> String {
    const SHOWN: usize = 5;
    let names = holders
        .iter()
        .take(SHOWN)
        .map(|holder| format!("{}{}", label(holder), state_suffix(holder)));
    let more = (holders.len() > SHOWN).then(|| format!("and {} more", holders.len() - SHOWN));
    names.chain(more).collect::<Vec<_>>().join(", ")
}

pub fn label(holder: &HolderInfo) -> &str {
    if holder.is_foreign() {
        return "unknown";
    }
    holder.owner.as_deref().map_or(&holder.token, untagged)
}

/// What `top` calls a holder without a label. `None` for any other holder.
pub fn short_id(holder: &HolderInfo) -> Option<String> {
    let is_anonymous = holder.owner.is_none() && !holder.is_foreign();
    is_anonymous.then(|| format!("#{:.CLIENT_NAME_DIGITS$}", holder.token))
}

fn state_suffix(holder: &HolderInfo) -> String {
    match holder.state {
        HolderState::Held => String::new(),
        state => format!(" ({state})"),
    }
}

/// A line for each holder.
pub fn describe(locks: &[LockInfo]) -> Vec<String> {
    locks
        .iter()
        .flat_map(|lock| {
            lock.holders
                .iter()
                .map(|holder| describe_holder(lock, holder))
        })
        .collect()
}

fn describe_holder(lock: &LockInfo, holder: &HolderInfo) -> String {
    let (start, state, verb) = if is_committed_marker(lock, holder) {
        let start = format!("marker of a run ({}): ", describe_run(lock, holder));
        (start, String::new(), "started")
    } else if is_marker(&lock.resource) && lock.kind != LockKind::Permits {
        let state = state_suffix(holder) + " (blocks this run)";
        (String::new(), state, "wrote")
    } else {
        (String::new(), state_suffix(holder), "took")
    };
    let permit = holder.permit.map(|number| format!("permit {number} of "));
    let origin = holder.origin.as_ref().map(|origin| {
        let (process, since, age) = (process(origin), since(origin), time(age(origin)));
        format!("; {process} {verb} it at {since}, {age} ago")
    });
    format!(
        "{start}{} has {}{:?} for another {} at least{state}{}",
        label(holder),
        permit.unwrap_or_default(),
        Name::new(&lock.resource),
        time(holder.remaining),
        origin.unwrap_or_default(),
    )
}

/// How the run of a committed marker has ended, and for which period it was.
pub fn describe_run(marker: &LockInfo, holder: &HolderInfo) -> String {
    let state = run_state(holder);
    match describe_period(&marker.resource) {
        Some(period) => format!("{state} in {period}"),
        None => state,
    }
}

/// The period of a periodic marker, as in
/// `the period from 2027-01-05T03:00:00Z to 2027-01-05T04:00:00Z`.
pub fn describe_period(marker: &[u8]) -> Option<String> {
    let (length, start) = period_of(marker)?;
    let (start, end) = (date(start)?, date(start.saturating_add(length))?);
    Some(format!("the period from {start} to {end}"))
}

/// A holder's process, as in `pid 4711 on web-1`.
pub fn process(origin: &Origin) -> String {
    match &*origin.host {
        "" => format!("pid {}", origin.pid),
        host => format!("pid {} on {host}", origin.pid),
    }
}
