//! Groups the clients that are connected to the masters by their settings, and finds those that
//! can't exclude each other. It serves `redquorum status`, and is not part of the stable API.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::master::read::{ClientList, ListedConnection};
use crate::master::{Fault, Topic, Warning};
pub use crate::settings::shared::SharedSettings;
use crate::settings::shared::{ConnectionName, UNSET};

/// A list of names is cut to this many.
const NAMES_SHOWN: usize = 3;

/// The clients that are connected to the masters, except the client that has asked.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Clients {
    /// The groups with the asking client's key prefix come first. Within a prefix, larger groups
    /// come first.
    pub groups: Vec<ClientGroup>,
    /// The number of connections without this library's name, which belong to other programs.
    pub unknown_connections: usize,
    /// The masters whose connections could not be listed, by address.
    pub faults: Vec<(Arc<str>, Fault)>,
    /// Warnings that name the clients whose locks don't exclude each other, and the setting at
    /// fault, or a host name that leads clients to different servers.
    pub warnings: Vec<Warning>,
}

/// The processes that have the same release and settings.
#[derive(Debug)]
#[non_exhaustive]
pub struct ClientGroup {
    /// The library's version.
    pub version: String,
    /// The settings that the processes have in common.
    pub settings: SharedSettings,
    /// The processes, by owner.
    pub processes: BTreeSet<Process>,
    /// The masters to which any of the processes is connected, by index, each with the database.
    pub databases: BTreeMap<usize, i64>,
    /// Whether the key prefix is the same as the asking client's.
    pub has_same_prefix: bool,
    /// The hashes of the processes' lists of masters.
    lists: BTreeSet<String>,
}

/// One connected process.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Process {
    /// The process's owner label, percent-encoded, or else the address that the process connects
    /// from.
    pub owner: String,
    /// The process id.
    pub pid: u32,
}

impl Clients {
    /// `lists` has each master's address and connections, in the configured order.
    pub(crate) fn new(
        own_name: &ConnectionName,
        lists: Vec<(Arc<str>, Result<ClientList, Fault>)>,
        can_fail_over: bool,
    ) -> Self {
        let mut clients = Self::default();
        let mut own = ClientGroup::new(own_name, true);
        let mut groups = BTreeMap::new();
        // A cluster node with several voter slots is listed once for each.
        let mut unknown = BTreeSet::new();
        for (master, (address, list)) in lists.into_iter().enumerate() {
            let list = match list {
                Ok(list) => list,
                Err(fault) => {
                    clients.faults.push((address, fault));
                    continue;
                }
            };
            own.databases.insert(master, list.database);
            for connection in list.connections {
                match &connection.name {
                    None => _ = unknown.insert((connection.id, connection.address)),
                    Some(name) if name == own_name => {}
                    Some(name) => {
                        let has_same_prefix = name.settings.key_prefix == own.settings.key_prefix;
                        groups
                            .entry((
                                name.settings.clone(),
                                name.version.clone(),
                                name.list.clone(),
                            ))
                            .or_insert_with(|| ClientGroup::new(name, has_same_prefix))
                            .add(master, name, &connection);
                    }
                }
            }
        }
        clients.unknown_connections = unknown.len();
        clients.groups = merged_and_sorted(groups.into_values());
        clients.warnings = warnings(&own, &clients.groups, can_fail_over);
        clients
    }

    /// Whether a warning may be only about a client that is still connecting.
    pub(crate) fn needs_second_look(&self) -> bool {
        !self.warnings.is_empty() && self.groups.iter().any(|group| group.unseen_masters() > 0)
    }
}

fn merged_and_sorted(groups: impl Iterator<Item = ClientGroup>) -> Vec<ClientGroup> {
    let mut merged: Vec<ClientGroup> = Vec::new();
    for group in groups {
        match merged.iter_mut().find(|other| other.is_same_as(&group)) {
            Some(same) => {
                same.processes.extend(group.processes);
                same.lists.extend(group.lists);
            }
            None => merged.push(group),
        }
    }
    merged.sort_by_cached_key(|group| {
        let prefix = group.settings.key_prefix.clone();
        (
            !group.has_same_prefix,
            prefix,
            Reverse(group.processes.len()),
        )
    });
    merged
}

/// Compares each group with the larger ones of its key prefix, up to the first that it disagrees
/// with. The asking client counts as the smallest. Different prefixes may be different services'.
fn warnings(own: &ClientGroup, groups: &[ClientGroup], can_fail_over: bool) -> Vec<Warning> {
    let disagreement = |group: &ClientGroup, other: &ClientGroup| {
        let differences = group.differences(other, can_fail_over).join("; ");
        let who = if group.processes == other.processes {
            format!("two Redlocks in {}", group.owners())
        } else {
            format!("{} and {}", group.owners(), other.owners())
        };
        (!differences.is_empty()).then(|| format!("{who} disagree: {differences}"))
    };
    let mut warnings = Vec::new();
    for service in groups.chunk_by(|one, next| one.settings.key_prefix == next.settings.key_prefix)
    {
        let known_warnings = warnings.len();
        for (rank, group) in service.iter().enumerate() {
            warnings.extend(service[..rank].iter().find_map(|larger| {
                let text = disagreement(group, larger)?;
                Some(format!("a lock can get two holders, because {text}"))
            }));
        }
        if service[0].has_same_prefix {
            // A group that differs from the largest has been named already.
            let do_services_agree = warnings.len() == known_warnings;
            let compared = if do_services_agree { service.len() } else { 1 };
            warnings.extend(service[..compared].iter().find_map(|other| {
                let text = disagreement(own, other)?;
                // If the services disagree, either may be the one with the wrong settings.
                let remedy = how_to_agree(&own.settings, &other.settings);
                let remedy = remedy.filter(|_| do_services_agree).unwrap_or_default();
                Some(format!(
                    "`redquorum run` needs the services' settings, but {text}{remedy}"
                ))
            }));
        }
    }
    let mut warnings = Vec::from_iter(warnings.into_iter().map(Warning::mistake));
    if groups.first().is_some_and(|group| !group.has_same_prefix) {
        let text = format!(
            "no known client has the key prefix \"{}\": if this command is to exclude one of them, \
             correct its key-prefix",
            own.settings.key_prefix
        );
        warnings.push(Warning::new(Topic::KeyPrefix, text));
    }
    warnings
}

/// Names the settings behind two different values. The quarantine results from three settings.
fn describe_difference(setting: &str, one: &str, other: &str) -> String {
    match (setting, one, other) {
        ("quarantine", "off", _) => "restart_quarantine is off and on".to_owned(),
        ("quarantine", _, "off") => "restart_quarantine is on and off".to_owned(),
        ("quarantine", ..) => format!("max_ttl (or else ttl) is {one} and {other}"),
        _ => format!("{setting} is {one} and {other}"),
    }
}

/// The flags that give the command a service's quarantine, as the end of a warning.
fn how_to_agree(own: &SharedSettings, service: &SharedSettings) -> Option<String> {
    let values = own.compared(false).zip(service.compared(false));
    let flags = values.filter_map(|((setting, own), (_, wanted))| match (setting, wanted) {
        _ if own == wanted || own == "off" || wanted == "off" => None,
        ("quarantine", _) => Some(format!("--max-ttl {wanted}")),
        ("max_pause", UNSET) => Some("--max-pause forever".to_owned()),
        ("max_pause", _) => Some(format!("--max-pause {wanted}")),
        _ => None,
    });
    let flags = Vec::from_iter(flags).join(" ");
    (!flags.is_empty()).then(|| format!(" (use {flags}, or set the same in the config file)"))
}

impl ClientGroup {
    fn new(name: &ConnectionName, has_same_prefix: bool) -> Self {
        Self {
            version: name.version.clone(),
            settings: name.settings.clone(),
            processes: BTreeSet::new(),
            databases: BTreeMap::new(),
            has_same_prefix,
            lists: BTreeSet::from([name.list.clone()]),
        }
    }

    fn add(&mut self, master: usize, name: &ConnectionName, connection: &ListedConnection) {
        let host = connection.address.rsplit_once(':').map(|(host, _)| host);
        let owner = match &*name.owner {
            "" => host.unwrap_or("unknown"),
            owner => owner,
        };
        self.processes.insert(Process {
            owner: owner.to_owned(),
            pid: name.pid,
        });
        self.databases.insert(master, connection.database);
    }

    /// The first few processes, and how many more there are.
    pub fn owners(&self) -> String {
        let shown = self.processes.iter().take(NAMES_SHOWN);
        let shown = shown.map(|process| format!("{} (pid {})", process.owner, process.pid));
        let shown = shown.collect::<Vec<_>>().join(", ");
        match self.processes.len() {
            0 => "this command".to_owned(),
            1..=NAMES_SHOWN => shown,
            all => format!("{shown} +{}", all - NAMES_SHOWN),
        }
    }

    /// Each setting that keeps the two groups from excluding each other, with both values.
    fn differences(&self, other: &Self, can_fail_over: bool) -> Vec<String> {
        let mut differences = Vec::new();
        let theirs = other.settings.compared(can_fail_over);
        for ((setting, one), (_, other)) in self.settings.compared(can_fail_over).zip(theirs) {
            if one != other {
                differences.push(describe_difference(setting, one, other));
            }
        }
        let databases = self.databases.iter();
        let databases: Vec<_> = databases
            .filter_map(|(master, one)| Some((one, other.databases.get(master)?)))
            .collect();
        if let Some((one, other)) = databases.iter().find(|(one, other)| one != other) {
            differences.push(format!("database is {one} and {other}"));
        }
        // Any masters on which both groups were not seen may be the same ones. If the lists then
        // differ by one master, as in a rollout, their majorities still overlap.
        let shared = databases.len() + self.unseen_masters().min(other.unseen_masters());
        let (ours, theirs) = (self.settings.masters, other.settings.masters);
        // The numbers come from the clients' names, so their sum may not fit into a `usize`.
        let differ_by_several = ours as u128 + theirs as u128 > 2 * shared as u128 + 1;
        if self.lists.is_disjoint(&other.lists) && differ_by_several {
            differences.push(format!(
                "of their {ours} and {theirs} masters they share at most {shared}, unless one is cut off"
            ));
        }
        differences
    }

    /// Whether the groups differ only in how they spell the same masters.
    fn is_same_as(&self, other: &Self) -> bool {
        self.unseen_masters() == 0
            && (&self.settings, &self.version, &self.databases)
                == (&other.settings, &other.version, &other.databases)
    }

    /// How many of the group's masters were not listed, or had no connection from the group.
    pub fn unseen_masters(&self) -> usize {
        self.settings.masters.saturating_sub(self.databases.len())
    }
}
