//! One sentinel's view of the other sentinels and the replicas of its group.

use std::collections::HashMap;
use std::time::Duration;

use ::redis::{Value, from_redis_value_ref};

use super::endpoint::Address;
use crate::core::Contact;
use crate::master::Fault;
use crate::settings::timing::{SCHEDULING_DELAY, SENTINEL_HEARD_WITHIN};

/// One entry of `SENTINEL SENTINELS` or `SENTINEL REPLICAS`.
type PeerFields = HashMap<String, String>;

pub(super) struct Peers {
    pub(super) contact: Contact,
    /// The other sentinels, the most recently heard first.
    pub(super) sentinels: Vec<Peer>,
    /// The group's `down-after-milliseconds`: how long a primary must be silent before a failover
    /// begins.
    pub(super) down_after: Option<Duration>,
    /// How many replicas the sentinel lists. It omits those with `replica-announced no`.
    listed_replicas: usize,
    /// How many sentinels must agree that the primary is down. `None` unless `SENTINEL MASTER` has
    /// shown it.
    quorum: Option<usize>,
}

pub(super) struct Peer {
    pub(super) address: Address,
    pub(super) id: Option<String>,
    silent_for: Duration,
    /// The peer has sent no hello message lately. A peer that was just discovered is neither in
    /// contact nor overdue.
    pub(super) is_overdue: bool,
}

impl Peers {
    /// `None` if the replies are not in Redis's format.
    pub(super) fn parse(sentinels: &Value, replicas: &Value) -> Option<Self> {
        let sentinels = entries(sentinels)?;
        let replicas = entries(replicas)?;
        let down_after = replicas
            .iter()
            .find_map(|replica| millis(replica, "down-after-milliseconds"));
        let mut sentinels: Vec<_> = sentinels.iter().map(Peer::parse).collect::<Option<_>>()?;
        sentinels.sort_by_key(|peer| peer.silent_for);
        let mut hears_all_replicas = true;
        for replica in &replicas {
            let is_promoted = replica
                .get("role-reported")
                .is_some_and(|role| role == "master");
            hears_all_replicas &=
                silent_for(replica, "last-ok-ping-reply")? <= SENTINEL_HEARD_WITHIN && !is_promoted;
        }
        Some(Self {
            contact: Contact {
                sentinels: 1 + sentinels.len(),
                heard: 1 + sentinels.iter().filter(|peer| peer.is_in_contact()).count(),
                hears_all_replicas,
            },
            sentinels,
            down_after,
            listed_replicas: replicas.len(),
            quorum: None,
        })
    }

    /// Whether the verdict on this sentinel depends on its reply to `SENTINEL MASTER`.
    pub(super) fn needs_group_details(&self) -> bool {
        self.may_hide_replicas() || !self.contact.has_met_group(usize::MAX)
    }

    /// The fault of a sentinel that has not met its group, and so is not believed (S23).
    pub(super) fn stranger_fault(&self) -> Option<Fault> {
        let quorum = self
            .quorum
            .filter(|quorum| !self.contact.has_met_group(*quorum))?;
        Some(Fault::unreachable(format!(
            "the number of sentinels that it knows is {}, fewer than its quorum of {quorum}, so it may monitor another \
             primary than they do (give all sentinels the same primary, or lower the quorum if there are no others)",
            self.contact.sentinels
        )))
    }

    /// Whether the sentinel's unlisted replicas must be counted. That is so if the sentinel lists
    /// no replica, or if its reply is trusted only because the sentinel reaches all replicas.
    fn may_hide_replicas(&self) -> bool {
        let without = Contact {
            hears_all_replicas: false,
            ..self.contact
        };
        self.listed_replicas == 0 || self.contact.is_informed() && !without.is_informed()
    }

    /// Reads the quorum from the reply to `SENTINEL MASTER`, and clears `hears_all_replicas` if that
    /// reply counts unlisted replicas, which can be promoted too. Without the reply, at least one
    /// replica is assumed.
    pub(super) fn add_group_details(&mut self, primary: Option<&Value>) {
        let fields: Option<PeerFields> = primary.and_then(|reply| from_redis_value_ref(reply).ok());
        let fields = fields.unwrap_or_default();
        self.down_after = millis(&fields, "down-after-milliseconds").or(self.down_after);
        let count = |name| fields.get(name).and_then(|count| count.parse().ok());
        self.quorum = count("quorum");
        let known = count("num-slaves");
        self.contact.hears_all_replicas &= known.unwrap_or(1) <= self.listed_replicas;
    }
}

impl Peer {
    fn parse(fields: &PeerFields) -> Option<Self> {
        Some(Self {
            address: (fields.get("ip")?.clone(), fields.get("port")?.parse().ok()?),
            id: fields.get("runid").cloned(),
            // Hello messages are the contact that matters, because they spread the news of a
            // failover between sentinels.
            silent_for: silent_for(fields, "last-hello-message")?,
            is_overdue: millis(fields, "last-hello-message")? > SENTINEL_HEARD_WITHIN,
        })
    }

    pub(super) fn is_in_contact(&self) -> bool {
        self.silent_for <= SENTINEL_HEARD_WITHIN
    }
}

fn entries(reply: &Value) -> Option<Vec<PeerFields>> {
    let entries = reply.as_sequence()?.iter();
    entries
        .map(|entry| from_redis_value_ref(entry).ok())
        .collect()
}

/// The time in the field `name`, or `Duration::MAX` if the peer has never replied. A sentinel
/// initialises all times at its start, so the sign of that is an unanswered ping as old as the last
/// reply. After a real reply, the next ping is sent a whole period later.
fn silent_for(fields: &PeerFields, name: &str) -> Option<Duration> {
    let unanswered = millis(fields, "last-ping-sent").filter(|time| !time.is_zero());
    let times = unanswered.zip(millis(fields, "last-ok-ping-reply"));
    if times.is_some_and(|(asked, answered)| answered <= asked + SCHEDULING_DELAY) {
        Some(Duration::MAX)
    } else {
        millis(fields, name)
    }
}

/// Parses a field in milliseconds. The sign is dropped, because a sentinel whose clock was set back
/// reports negative times.
fn millis(fields: &PeerFields, name: &str) -> Option<Duration> {
    let millis: i64 = fields.get(name)?.parse().ok()?;
    Some(Duration::from_millis(millis.unsigned_abs()))
}
