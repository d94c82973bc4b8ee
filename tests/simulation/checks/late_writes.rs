//! The release has the last word (S7, S12, S20).
//!
//! Over one set of connections, no write follows its release. A release over the other set may
//! overtake a write. If that write sets the key, one more release must follow it.
//!
//! A committed marker has no single writer: a client that has read it may copy it (S25). Nothing
//! orders that copy with another client's removal of the marker.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use crate::engine::clock::now;
use crate::engine::network::{Packet, Set};
use crate::engine::server::resp::Reply;
use crate::engine::server::text;
use crate::engine::world::World;

#[derive(Default)]
pub(crate) struct LateWrites {
    /// The master, token and set of each release.
    releases: HashSet<(usize, Vec<u8>, Set)>,
    /// Each client, with each token for which it has sent a release.
    releasers: HashSet<(usize, Vec<u8>)>,
    /// The latest write that no release has followed yet, by master and token.
    unreleased: BTreeMap<(usize, Vec<u8>), Write>,
    /// Each client, with each value that a read has shown it.
    seen: HashSet<(usize, Vec<u8>)>,
}

struct Write {
    client: usize,
    key: String,
    sent: Duration,
    at: Duration,
}

impl LateWrites {
    pub(crate) fn read(&mut self, client: usize, reply: &Reply) {
        match reply {
            Reply::Bulk(value) => {
                self.seen.insert((client, value.clone()));
            }
            Reply::Array(replies) => replies.iter().for_each(|reply| self.read(client, reply)),
            _ => {}
        }
    }

    /// Whether this client may copy a committed marker: it has read it, or has not taken it back.
    pub(crate) fn may_copy(&self, client: usize, value: &[u8]) -> bool {
        let marker = (client, value.to_vec());
        self.seen.contains(&marker) || !self.releasers.contains(&marker)
    }

    pub(crate) fn released(&mut self, master: usize, packet: &Packet, token: &[u8]) {
        self.releases.insert((master, token.to_vec(), packet.set));
        self.releasers.insert((packet.client, token.to_vec()));
        self.unreleased.remove(&(master, token.to_vec()));
    }

    /// A master has executed a write after a release of its token. Returns whether that may happen.
    pub(crate) fn written(
        &mut self,
        master: usize,
        packet: &Packet,
        key: &[u8],
        token: &[u8],
    ) -> bool {
        let write = Write {
            client: packet.client,
            key: text(key),
            sent: packet.sent,
            at: now(),
        };
        self.unreleased.insert((master, token.to_vec()), write);
        !self
            .releases
            .contains(&(master, token.to_vec(), packet.set))
    }

    /// Call it when the faults are over, and clients have had the time to repeat their releases.
    pub(crate) fn check(&self, world: &World) -> Result<(), String> {
        for (
            (master, token),
            Write {
                client,
                key,
                sent,
                at,
            },
        ) in &self.unreleased
        {
            let token = String::from_utf8_lossy(token);
            let has_lived_on = world.network().started_at[*client] <= *sent;
            if has_lived_on && world.masters[*master].holds(key, &token, *at, *at) {
                return Err(format!(
                    "S7: m{master} set {key} ({token}) at {at:?}, after its last release"
                ));
            }
        }
        Ok(())
    }
}
