//! What one sentinel says of the rest of its group.

use std::collections::HashMap;
use std::time::Duration;

use ::redis::{Value, from_redis_value_ref};

use super::endpoint::Address;
use crate::core::Contact;
use crate::timing::SENTINEL_HEARD_WITHIN;

/// One entry of `SENTINEL SENTINELS` or `SENTINEL REPLICAS`.
type Fields = HashMap<String, String>;

pub(super) struct Peers {
    pub(super) contact: Contact,
    /// The other sentinels, the most recently heard first.
    pub(super) sentinels: Vec<Peer>,
    /// When the group begins to replace a dead primary.
    pub(super) down_after: Option<Duration>,
}

pub(super) struct Peer {
    pub(super) address: Address,
    pub(super) id: Option<String>,
    silent_for: Duration,
}

impl Peers {
    /// `None` if the replies have another form than Redis gives them.
    pub(super) fn parse(sentinels: &Value, replicas: &Value) -> Option<Self> {
        let (sentinels, replicas) = (entries(sentinels)?, entries(replicas)?);
        let down_after = replicas
            .iter()
            .find_map(|replica| millis(replica, "down-after-milliseconds"));
        let mut sentinels: Vec<_> = sentinels.iter().map(Peer::parse).collect::<Option<_>>()?;
        sentinels.sort_by_key(|peer| peer.silent_for);
        let longest_silence = replicas
            .iter()
            .try_fold(Duration::ZERO, |longest, replica| {
                Some(millis(replica, "last-ok-ping-reply")?.max(longest))
            })?;
        Some(Self {
            contact: Contact {
                sentinels: 1 + sentinels.len(),
                heard: 1 + sentinels.iter().filter(|peer| peer.is_heard()).count(),
                hears_all_replicas: longest_silence <= SENTINEL_HEARD_WITHIN,
            },
            sentinels,
            down_after,
        })
    }
}

impl Peer {
    fn parse(fields: &Fields) -> Option<Self> {
        Some(Self {
            address: (fields.get("ip")?.clone(), fields.get("port")?.parse().ok()?),
            id: fields.get("runid").cloned(),
            // A hello carries the sender's primary, and the receiver adopts a newer one.
            silent_for: millis(fields, "last-hello-message")?,
        })
    }

    pub(super) fn is_heard(&self) -> bool {
        self.silent_for <= SENTINEL_HEARD_WITHIN
    }
}

fn entries(reply: &Value) -> Option<Vec<Fields>> {
    let entries = reply.as_sequence()?.iter();
    entries
        .map(|entry| from_redis_value_ref(entry).ok())
        .collect()
}

/// A sentinel whose clock was set back reports negative times.
fn millis(fields: &Fields, name: &str) -> Option<Duration> {
    let millis: i64 = fields.get(name)?.parse().ok()?;
    Some(Duration::from_millis(millis.unsigned_abs()))
}
