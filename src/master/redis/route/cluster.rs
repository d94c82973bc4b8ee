//! The slots of a cluster: which slots vote as masters, and which node serves each slot.

use std::collections::HashSet;
use std::ops::RangeInclusive;

use ::redis::{Value, from_redis_value_ref};

use super::endpoint::Address;
use crate::format::slot::{self, SLOTS};
use crate::master::{Diagnosis, Fault, Mistake};

/// What `CLUSTER SLOTS` shows as the host of a node that should announce a host name but has none.
const UNKNOWN_HOST: &str = "?";

/// One node's answer to `CLUSTER SLOTS`.
#[derive(Default)]
pub(crate) struct SlotMap {
    /// The lowest replica count of any shard.
    pub(crate) fewest_replicas: Option<usize>,
    owners: Vec<(RangeInclusive<usize>, Address)>,
    /// Primaries and replicas.
    pub(super) nodes: HashSet<Address>,
    pub(super) ids: HashSet<String>,
}

impl SlotMap {
    /// Parses the reply to `CLUSTER SLOTS`. An empty host stands for `asked`, the host of the node
    /// that replied.
    pub(crate) fn parse(ranges: &Value, asked: &str) -> Self {
        let mut map = Self::default();
        for range in ranges.as_sequence().unwrap_or_default() {
            let Some([Value::Int(first), Value::Int(last), primary, replicas @ ..]) =
                range.as_sequence()
            else {
                continue;
            };
            if let Some(primary) = map.add_node(primary, asked) {
                map.owners.push((*first as usize..=*last as usize, primary));
            }
            map.fewest_replicas = Some(
                replicas
                    .len()
                    .min(map.fewest_replicas.unwrap_or(usize::MAX)),
            );
            for replica in replicas {
                map.add_node(replica, asked);
            }
        }
        map
    }

    fn add_node(&mut self, node: &Value, asked: &str) -> Option<Address> {
        let [host, port, rest @ ..] = node.as_sequence()? else {
            return None;
        };
        let host: Option<String> = from_redis_value_ref(host).ok()?;
        let host = host
            .filter(|host| !host.is_empty())
            .unwrap_or_else(|| asked.to_owned());
        let address = (host, from_redis_value_ref(port).ok()?);
        self.ids.extend(
            rest.first()
                .and_then(|id| from_redis_value_ref::<String>(id).ok()),
        );
        if address.0 != UNKNOWN_HOST {
            self.nodes.insert(address.clone());
        }
        Some(address)
    }

    pub(crate) fn shards(&self) -> usize {
        self.owners
            .iter()
            .map(|(_, owner)| owner)
            .collect::<HashSet<_>>()
            .len()
    }

    pub(super) fn owner(&self, slot: usize) -> Result<Address, Diagnosis> {
        match self.owners.iter().find(|(slots, _)| slots.contains(&slot)) {
            Some((_, (host, _))) if host == UNKNOWN_HOST => Err(Fault::Unusable {
                cause: format!("the node with slot {slot} announces no host name").into(),
                remedy: "set cluster-announce-hostname, or cluster-preferred-endpoint-type ip",
            }
            .due_to(Mistake::Other)),
            Some((_, owner)) => Ok(owner.clone()),
            None => Err(Fault::unreachable(format!("nobody has slot {slot}")).into()),
        }
    }
}

/// The slots that vote: the midpoints of `voters` equal slot ranges. If the cluster spreads its
/// slots evenly, these slots are on different nodes.
pub(super) fn slots(voters: usize) -> impl Iterator<Item = usize> {
    (0..voters).map(move |voter| (2 * voter + 1) * SLOTS / (2 * voters))
}

/// The hash tag that puts a voter's keys into this slot. All clients compute the same tag.
pub(super) fn tag(slot: usize) -> String {
    let mut numbers = (0..).map(|number: usize| number.to_string());
    let number =
        numbers.find(|number| slot::Hashing::FirstBraces.slot_of(number.as_bytes()) == slot);
    format!("{{{}}}", number.expect("each slot has its numbers"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All versions must use the same slots and hash tags, so these values must never change.
    #[test]
    fn the_keys_of_each_voter_have_a_slot_of_their_own() {
        assert_eq!(slots(1).collect::<Vec<_>>(), [8_192]);
        assert_eq!(slots(3).collect::<Vec<_>>(), [2_730, 8_192, 13_653]);
        for voters in [1, 2, 3, 5, 64] {
            for slot in slots(voters) {
                assert_eq!(
                    slot::Hashing::FirstBraces.slot_of(tag(slot).as_bytes()),
                    slot
                );
            }
        }
    }

    #[test]
    fn the_masters_of_all_slots_are_found() {
        let text = |text: &str| Value::BulkString(text.as_bytes().to_vec());
        let node = |host, port| Value::Array(vec![host, Value::Int(port), text("id")]);
        let range = |first, last, node| {
            let replica = Value::Array(vec![text("replica"), Value::Int(1), text("id")]);
            Value::Array(vec![Value::Int(first), Value::Int(last), node, replica])
        };
        let ranges = Value::Array(vec![
            range(0, 99, node(text("a"), 1)),
            range(100, 200, node(text(""), 2)),
            range(201, 300, node(Value::Nil, 3)),
            range(301, 400, node(text("?"), 4)),
        ]);
        let map = SlotMap::parse(&ranges, "asked");
        for (slot, host, port) in [(99, "a", 1), (100, "asked", 2), (300, "asked", 3)] {
            assert_eq!(map.owner(slot), Ok((host.to_owned(), port)));
        }
        let fault = |slot| map.owner(slot).unwrap_err().fault.to_string();
        assert!(fault(301).contains("cluster-announce-hostname"));
        assert!(fault(401).contains("nobody has slot 401"));
        assert_eq!(map.nodes.len(), 4, "three primaries and the replica");
        assert!(SlotMap::parse(&Value::Nil, "asked").nodes.is_empty());
    }
}
