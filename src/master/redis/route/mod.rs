//! Finds a master's server, and *dials* it: opens a connection and logs in.
//!
//! | file | job |
//! |---|---|
//! | `mod.rs` | a master as configured: at a fixed address, behind sentinels, or a slot of a cluster |
//! | `discovery/`, `node.rs`, `peers.rs`, `cluster.rs` | asking sentinels or cluster nodes for the current primary |
//! | `dialer.rs`, `dial_attempt.rs`, `endpoint.rs`, `resolver.rs` | opening a connection to any server |
//! | `url.rs`, `first_contact.rs` | parsing URLs, and explaining mistakes in them |
//! | `budget.rs`, `timeouts.rs` | how often a server may be dialled, and how long a dial may take |
//! | `credentials.rs`, `files.rs` | passwords and tokens, and the files that hold secrets |
//! | `tls.rs`, `crypto.rs` | certificates, and the crypto provider of rustls |

mod budget;
mod cluster;
mod credentials;
mod crypto;
mod dial_attempt;
mod dialer;
mod discovery;
mod endpoint;
mod files;
mod first_contact;
mod node;
mod peers;
mod resolver;
pub(super) mod timeouts;
mod tls;
pub(super) mod url;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use ::redis::{Client, ConnectionAddr};

pub(crate) use self::budget::Priority;
pub(crate) use self::cluster::SlotMap;
pub(crate) use self::credentials::CredentialSources;
pub(crate) use self::credentials::Login;
pub use self::credentials::{Credentials, CredentialsRequest};
pub(crate) use self::dial_attempt::Dial;
pub(crate) use self::dialer::{Dialer, Dialled, Pushes, change_login};
pub(crate) use self::discovery::Discovery;
use self::discovery::DiscoveryGroup;
pub(crate) use self::endpoint::Endpoint;
use self::endpoint::display_address;
pub(crate) use self::files::FileError;
pub(crate) use self::tls::TlsFiles;
use self::url::InvalidUrl;

/// A master as configured.
#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) endpoint: Box<Endpoint>,
    /// The master's display name, normalised so that the case of a host does not matter.
    address: Arc<str>,
    /// The sentinels or cluster nodes that locate the master, if it can move.
    pub(crate) group: Option<Arc<DiscoveryGroup>>,
    /// In a cluster, the slot that casts this vote, and the hash tag that puts keys into that slot.
    slot: Option<(usize, Arc<str>)>,
    /// What the master's URL says of the quarantine.
    pub(crate) restart_quarantine: Option<bool>,
}

impl Route {
    pub(crate) fn new(client: Client) -> Self {
        let info = client.get_connection_info();
        Self {
            endpoint: Box::new(Endpoint::new(info.clone())),
            address: display_name(info.addr()).into(),
            group: None,
            slot: None,
            restart_quarantine: None,
        }
    }

    /// Whether the master's URL turns the quarantine off.
    pub(crate) fn skips_quarantine(&self) -> bool {
        self.restart_quarantine == Some(false)
    }

    /// The route to the primary of a Sentinel group. The URL `master` has the group's name as host.
    pub(crate) fn of_sentinels<'a>(
        master: &str,
        sentinels: impl Iterator<Item = &'a str>,
    ) -> Result<Self, InvalidUrl> {
        let route = Self::parse(master)?;
        let (name, _) = route.endpoint.address();
        let sentinels = sentinels.map(Self::parse).collect::<Result<Vec<_>, _>>()?;
        // A sentinel's URL need not repeat the parameter, but must not contradict the master's.
        let with_parameter = sentinels
            .iter()
            .filter(|one| one.restart_quarantine.is_some());
        Self::check_quarantines_agree(with_parameter.clone().chain([&route]))?;
        let restart_quarantine = with_parameter
            .chain([&route])
            .find_map(|one| one.restart_quarantine);
        let mut seeds = distinct_seeds(&name, &sentinels)?;
        seeds.iter_mut().for_each(|seed| seed.is_sentinel = true);
        Ok(Self {
            address: format!("{name} (sentinels)").into(),
            group: Some(new_group(seeds, &route.endpoint, Some(name))),
            restart_quarantine,
            ..route
        })
    }

    /// One route for each voting slot of a cluster, given the URLs of some of the cluster's nodes.
    pub(crate) fn of_cluster<'a>(
        nodes: impl Iterator<Item = &'a str>,
        voters: usize,
    ) -> Result<Vec<Self>, InvalidUrl> {
        let urls: Vec<_> = nodes.collect();
        let nodes = urls
            .iter()
            .copied()
            .map(Self::parse)
            .collect::<Result<Vec<_>, _>>()?;
        Self::check_quarantines_agree(&nodes)?;
        let restart_quarantine = nodes.iter().find_map(|node| node.restart_quarantine);
        let seeds = distinct_seeds("", &nodes)?;
        let first = Box::new(seeds[0].clone());
        // All URLs must name the same database. The first URL's database is used on all nodes, so
        // the order of the list would otherwise decide which keys are locked. Check `nodes`,
        // because `seeds` omits the second URL of a node that is listed twice.
        let database = |node: &Endpoint| node.info.redis_settings().db();
        for (url, node) in urls.into_iter().zip(&nodes) {
            let own = database(&node.endpoint);
            let used = database(&first);
            if own != used {
                let reason = format!(
                    "it names database {own}, but the cluster's node {} names database {used}; give all nodes the same database, in all clients",
                    first.name()
                );
                return Err(InvalidUrl::new(url, reason));
            }
        }
        let group = new_group(seeds, &first, None);
        let voter = |slot| {
            let tag = cluster::tag(slot);
            Self {
                endpoint: first.clone(),
                address: format!("{} (cluster, keys {tag}…)", first.name()).into(),
                group: Some(group.clone()),
                slot: Some((slot, tag.into())),
                restart_quarantine,
            }
        };
        Ok(cluster::slots(voters).map(voter).collect())
    }

    /// Refuses URLs of which only some turn the quarantine off: it is one setting for all masters.
    pub(crate) fn check_quarantines_agree<'a>(
        routes: impl IntoIterator<Item = &'a Self>,
    ) -> Result<(), InvalidUrl> {
        let (off, on): (Vec<_>, Vec<_>) = routes
            .into_iter()
            .partition(|route| route.skips_quarantine());
        match (off.first(), on.first()) {
            (Some(off), Some(on)) => Err(InvalidUrl {
                url: on.address.to_string(),
                reason: format!(
                    "it keeps the quarantine on, but the URL of {} has restart_quarantine=false; remove that, or in a test add it to all URLs",
                    off.address
                ),
            }),
            _ => Ok(()),
        }
    }

    pub(crate) fn address(&self) -> &Arc<str> {
        &self.address
    }

    /// The address in a form that is the same in all versions of this library.
    pub(crate) fn portable_address(&self) -> String {
        match self.group {
            Some(_) => self.address.to_string(),
            None => normalised(self.endpoint.info.addr()),
        }
    }

    pub(crate) fn database(&self) -> i64 {
        self.endpoint.info.redis_settings().db()
    }

    /// Names the master and its database. The listed sentinels or nodes are left out, because
    /// clients may list different ones.
    pub(crate) fn identity(&self) -> String {
        let database = self.database();
        match (
            self.slot(),
            self.group.as_ref().and_then(|group| group.name.as_ref()),
        ) {
            (Some(slot), _) => format!("slot-{slot}/{database}"),
            (None, Some(group)) => format!("{group}/{database}"),
            (None, None) => format!("{}/{database}", self.portable_address()),
        }
    }

    /// The configured addresses: the master's own, and those of its sentinels or cluster nodes.
    pub(crate) fn configured_addresses(&self) -> BTreeSet<String> {
        self.endpoints()
            .map(|endpoint| normalised(endpoint.info.addr()))
            .collect()
    }

    pub(crate) fn sentinels(&self) -> BTreeSet<String> {
        let sentinels = self.endpoints().filter(|endpoint| endpoint.is_sentinel);
        sentinels
            .map(|sentinel| normalised(sentinel.info.addr()))
            .collect()
    }

    /// Adds a sentinel to the display name, to tell this group from other groups of the same name.
    pub(crate) fn name_after_sentinel(&mut self) {
        if let Some(sentinel) = self.sentinels().first() {
            let (name, _) = self.endpoint.address();
            self.address = format!("{name} (sentinel {sentinel})").into();
        }
    }

    pub(crate) fn slot(&self) -> Option<usize> {
        self.slot.as_ref().map(|(slot, _)| *slot)
    }

    /// The hash tag that prefixes all keys of this master, if the master is a cluster slot.
    pub(crate) fn tag(&self) -> Option<Arc<str>> {
        self.slot.as_ref().map(|(_, tag)| tag.clone())
    }

    pub(crate) fn uses_tls(&self) -> bool {
        self.endpoints().any(Endpoint::uses_tls)
    }

    /// Whether any of the master's URLs has `#insecure`.
    pub(crate) fn skips_verification(&self) -> bool {
        self.endpoints().any(Endpoint::skips_verification)
    }

    fn endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        let seeds = self.group.iter().flat_map(|group| &group.seeds);
        seeds.chain([&*self.endpoint])
    }

    /// Uses the connector's streams instead of TCP.
    #[cfg(feature = "testing")]
    pub(crate) fn over(
        mut self,
        connector: Arc<dyn crate::runtime::simulation::Connector>,
    ) -> Self {
        if let Some(group) = self.group.as_mut().map(Arc::make_mut) {
            for endpoint in group.seeds.iter_mut().chain([&mut group.template]) {
                endpoint.connector = Some(connector.clone());
            }
        }
        self.endpoint.connector = Some(connector);
        self
    }

    /// Whether the streams are simulated, in which case the clock is tokio's.
    #[cfg(feature = "testing")]
    pub(crate) fn is_simulated(&self) -> bool {
        self.endpoint.connector.is_some()
    }
}

fn display_name(address: &ConnectionAddr) -> String {
    match address {
        ConnectionAddr::Unix(_) => normalised(address),
        host => display_address(host).to_ascii_lowercase(),
    }
}

/// The form in which clients compare addresses. It has no brackets around an IPv6 address.
fn normalised(address: &ConnectionAddr) -> String {
    match address {
        // Paths are case-sensitive.
        path @ ConnectionAddr::Unix(_) => path.to_string(),
        host => host.to_string().to_ascii_lowercase(),
    }
}

/// The endpoints of sentinels or cluster nodes, without duplicates: a sentinel that is listed twice
/// must not count twice towards a majority.
fn distinct_seeds(group: &str, routes: &[Route]) -> Result<Vec<Endpoint>, InvalidUrl> {
    if routes.is_empty() {
        return Err(InvalidUrl {
            url: group.to_owned(),
            reason: "nobody is named who knows where it is".into(),
        });
    }
    let mut seen = BTreeSet::new();
    let distinct = routes.iter().filter(|route| seen.insert(&route.address));
    Ok(distinct.map(|route| (*route.endpoint).clone()).collect())
}

fn new_group(
    seeds: Vec<Endpoint>,
    template: &Endpoint,
    name: Option<String>,
) -> Arc<DiscoveryGroup> {
    let hosts = seeds.iter().map(|seed| seed.address().0);
    let names: BTreeSet<_> = hosts
        .filter(|host| host.parse::<IpAddr>().is_err())
        .collect();
    let template = Endpoint {
        tls_names: names.into_iter().collect(),
        ..template.clone()
    };
    Arc::new(DiscoveryGroup {
        seeds,
        template,
        name,
    })
}
