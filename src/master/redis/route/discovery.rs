//! Finds the primary of a Sentinel group or of a cluster slot, by asking all known nodes at once.

use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::{mem, process};

use ::redis::from_redis_value_ref;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, Stream, StreamExt};

use super::cluster::SlotMap;
use super::endpoint::Address;
use super::node::{Node, Query, Response};
use super::{Dialer, Endpoint};
use crate::core::Moment;
use crate::master::Fault;
use crate::master::redis::probe;
use crate::runtime::clock::Clock;
use crate::runtime::mutex::lock;

/// Besides the seeds. A lookup connects to each, and hundreds of TLS handshakes would stall the thread that extends locks.
const MAX_LEARNED: usize = 16;

/// An error quotes so many nodes at most.
const QUOTED: usize = 7;

/// A Sentinel group or a cluster, as configured.
#[derive(Clone)]
pub(crate) struct Group {
    pub(super) seeds: Vec<Endpoint>,
    /// The settings for servers that the seeds announce.
    pub(super) template: Endpoint,
    /// What the sentinels call the group; `None` for a cluster.
    pub(super) name: Option<String>,
}

/// Shared by all voters and runtimes of one `Redlock`.
pub(crate) struct Discovery {
    pub(crate) group: Arc<Group>,
    dialer: Arc<Dialer>,
    clock: Clock,
    query: Query,
    known: Mutex<Known>,
}

struct Known {
    process: u32,
    /// The seeds, then the cluster nodes that were learned from them.
    nodes: Vec<Node>,
    /// The ids of the cluster's nodes.
    ids: HashSet<String>,
}

impl Known {
    fn new(group: &Group) -> Self {
        Self {
            process: process::id(),
            nodes: group.seeds.iter().cloned().map(Node::new).collect(),
            ids: HashSet::new(),
        }
    }
}

impl Discovery {
    pub(crate) fn new(
        group: Arc<Group>,
        dialer: Arc<Dialer>,
        clock: Clock,
        key_prefix: &[u8],
    ) -> Self {
        let query = match group.name.clone() {
            Some(group) => Query::Primary { group },
            None => Query::Slots {
                probe: probe::ownership(key_prefix),
            },
        };
        Self {
            known: Mutex::new(Known::new(&group)),
            group,
            dialer,
            clock,
            query,
        }
    }

    /// The primary of the group, or of this slot, and a time at which or after which it was that.
    pub(crate) async fn locate(&self, slot: Option<usize>) -> Result<(Endpoint, Moment), Fault> {
        let (address, asked) = match slot {
            Some(slot) => self.owner(slot).await?,
            None => self.primary().await?,
        };
        Ok((self.group.template.at(address), asked))
    }

    /// A majority must agree, because one sentinel may be cut off together with the old primary.
    async fn primary(&self) -> Result<(Address, Moment), Fault> {
        let mut responses = self.ask_all();
        let (mut votes, mut said) = (BTreeMap::new(), Vec::new());
        while let Some((sentinel, response)) = responses.next().await {
            let read = |response: Response| {
                (
                    from_redis_value_ref::<Address>(&response.value),
                    response.asked,
                )
            };
            let words = match response.map(read) {
                Ok((Ok(primary), asked)) => {
                    let (count, earliest) = votes.entry(primary.clone()).or_insert((0, asked));
                    (*count, *earliest) = (*count + 1, asked.min(*earliest));
                    if 2 * *count > self.group.seeds.len() {
                        return Ok((primary, *earliest));
                    }
                    format!("{}:{}", primary.0, primary.1)
                }
                Ok((Err(_), _)) => format!(
                    "knows no {:?}",
                    self.group.name.as_deref().unwrap_or_default()
                ),
                Err(fault) => fault.cause().to_string(),
            };
            said.push((sentinel, words));
        }
        Err(not_found("no majority of sentinels names the master", said))
    }

    /// The first node that is in touch with its cluster decides. If its view is stale, the owner it names answers `MOVED`.
    async fn owner(&self, slot: usize) -> Result<(Address, Moment), Fault> {
        let mut responses = self.ask_all();
        let (mut said, mut named) = (Vec::new(), None);
        while let Some((node, response)) = responses.next().await {
            let owner = response.and_then(|response| {
                let map = SlotMap::parse(&response.value, &node.0);
                self.learn(&node, &map, response.down.is_none())?;
                response.down.map_or(Ok(()), Err)?;
                Ok((map.owner(slot)?, response.asked))
            });
            match owner {
                Ok(found) => return Ok(found),
                Err(Fault::Unreachable { cause }) => said.push((node, cause.to_string())),
                Err(fault) => named = Some(fault),
            }
        }
        Err(named.unwrap_or_else(|| not_found("no node of the cluster knows the master", said)))
    }

    /// Remembers the nodes of a map, for when the seeds are down. Only a current map removes nodes.
    fn learn(&self, from: &Address, map: &SlotMap, is_current: bool) -> Result<(), Fault> {
        let is_seed = |address: &Address| {
            self.group
                .seeds
                .iter()
                .any(|seed| seed.address() == *address)
        };
        let mut known = self.known();
        // The address of a removed node may be given to a node of another cluster.
        if !is_seed(from) && !known.ids.is_empty() && known.ids.is_disjoint(&map.ids) {
            return Err(Fault::unreachable("it has left the cluster"));
        }
        if is_current && !map.nodes.is_empty() {
            known.ids.clear();
            known.nodes.retain(|node| {
                let address = node.endpoint.address();
                is_seed(&address) || map.nodes.contains(&address)
            });
        }
        known.ids.extend(map.ids.iter().cloned());
        let present = known
            .nodes
            .iter()
            .map(|node| node.endpoint.address())
            .collect();
        let room = self.group.seeds.len() + MAX_LEARNED - known.nodes.len();
        let new = map.nodes.difference(&present).take(room).cloned();
        known
            .nodes
            .extend(new.map(|address| Node::new(self.group.template.at(address))));
        Ok(())
    }

    fn ask_all(&self) -> impl Stream<Item = (Address, Result<Response, Fault>)> + use<> {
        let mut known = self.known();
        let asked = known.nodes.iter_mut().map(|node| {
            let address = node.endpoint.address();
            node.ask(&self.dialer, self.clock, &self.query)
                .map(|response| (address, response))
        });
        asked.collect::<FuturesUnordered<_>>()
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        let mut known = lock(&self.known);
        if known.process != process::id() {
            // A forked child has none of its parent's tasks, and must not wake them.
            mem::forget(mem::replace(&mut *known, Known::new(&self.group)));
        }
        known
    }
}

fn not_found(what: &str, mut said: Vec<(Address, String)>) -> Fault {
    said.sort();
    let quoted = said.iter().take(QUOTED);
    let quoted: Vec<_> = quoted
        .map(|((host, port), words)| format!("{host}:{port}: {words}"))
        .collect();
    Fault::unreachable(format!("{what}: {}", quoted.join("; ")))
}
