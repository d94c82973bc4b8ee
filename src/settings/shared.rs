//! The settings that all clients of a lock must share, as text, and the name of a connection, which
//! carries them. No client can refuse to run because another differs: a rollout changes the masters
//! on purpose, and services may share a server. So `status` and the metrics only compare them.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use super::Settings;
use crate::core::{Drift, fnv1a};

const LIBRARY: &str = "redquorum/";

/// The most characters that an owner or a key prefix takes in a name, without the hash of a longer
/// one.
const LONGEST_VALUE: usize = 64;

/// The value of a setting that is off, or at its default. Names leave it out.
pub(crate) const UNSET: &str = "unset";

/// One master, as a client's configuration names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ConfiguredMaster {
    /// Its address, Sentinel group or voter slot, with the database.
    pub(crate) identity: String,
    /// Where the client begins to look for it.
    pub(crate) addresses: BTreeSet<String>,
    pub(crate) is_voter_slot: bool,
}

/// The settings of one client that "Settings that must agree" in `docs/settings.md` lists.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SharedSettings {
    /// The key prefix, percent-encoded.
    pub key_prefix: String,
    /// The number of masters.
    pub masters: usize,
    /// The value of each setting in [`Self::OTHERS`].
    others: [String; 4],
}

impl SharedSettings {
    const OTHERS: [&str; 4] = ["cluster", "quarantine", "max_pause", "drift_factor"];

    pub(crate) fn new(settings: &Settings) -> Self {
        let masters = &settings.masters;
        let voter_slots = masters.iter().filter(|master| master.is_voter_slot).count();
        let seconds = |time: Duration| format!("{}s", time.as_secs_f64());
        let quarantine = if settings.restart_quarantine {
            seconds(settings.max_ttl.unwrap_or(settings.ttl))
        } else {
            "off".to_owned()
        };
        let factor = settings.drift.factor();
        let others = [
            (voter_slots > 0).then(|| voter_slots.to_string()),
            Some(quarantine),
            settings.quarantine().max_pause().map(seconds),
            (factor < Drift::default().factor()).then(|| factor.to_string()),
        ];
        Self {
            key_prefix: encode(&settings.key_prefix),
            masters: masters.len(),
            others: others.map(|value| value.unwrap_or_else(|| UNSET.to_owned())),
        }
    }

    /// The name and value of each setting that is set, apart from the key prefix and the masters.
    pub fn others(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.compared(true).filter(|(_, value)| *value != UNSET)
    }

    /// The name and value of each setting that must be equal among the clients of one key prefix.
    /// The drift factor matters only in a switchover (S27).
    pub(crate) fn compared(
        &self,
        can_fail_over: bool,
    ) -> impl Iterator<Item = (&'static str, &str)> {
        let values = self.others.iter().map(String::as_str);
        let all = Self::OTHERS.into_iter().zip(values);
        all.filter(move |(setting, _)| can_fail_over || *setting != "drift_factor")
    }
}

/// What `CLIENT LIST` and `SLOWLOG` show of a connection, as in
/// `redquorum/0.2.0,owner:web-1,pid:7,key_prefix:lock:,masters:3,list:5f0c81d2,quarantine:10s`.
/// It has no `=`, because scripts search those replies for fields such as `id=`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConnectionName {
    pub(crate) version: String,
    /// Percent-encoded, and empty without an owner.
    pub(crate) owner: String,
    pub(crate) pid: u32,
    /// A hash of the masters as they are configured. Different hashes may still mean the same
    /// servers, as when clients list different sentinels.
    pub(crate) list: String,
    pub(crate) settings: SharedSettings,
}

impl ConnectionName {
    pub(crate) fn of_this_process(settings: &Settings) -> Self {
        let mut list = Vec::new();
        for master in &settings.masters {
            list.push(&*master.identity);
            list.extend(master.addresses.iter().map(String::as_str));
        }
        Self {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            owner: encode(settings.owner.as_deref().unwrap_or_default().as_bytes()),
            pid: std::process::id(),
            list: short_hash(list.join(",").as_bytes()),
            settings: SharedSettings::new(settings),
        }
    }

    pub(crate) fn text(&self) -> String {
        let pid = self.pid.to_string();
        let masters = self.settings.masters.to_string();
        let fields = [
            ("owner", &*self.owner),
            ("pid", &pid),
            ("key_prefix", &self.settings.key_prefix),
            ("masters", &masters),
            ("list", &self.list),
        ];
        let mut text = format!("{LIBRARY}{}", self.version);
        for (field, value) in fields.into_iter().chain(self.settings.others()) {
            if !value.is_empty() {
                text += &format!(",{field}:{value}");
            }
        }
        text
    }

    /// `None` for any other program's name. Fields that a later release may add are ignored.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (version, fields) = text.strip_prefix(LIBRARY)?.split_once(',')?;
        let fields = fields.split(',').filter_map(|field| field.split_once(':'));
        let fields: HashMap<_, _> = fields.collect();
        let field_or = |field, default| fields.get(field).copied().unwrap_or(default).to_owned();
        Some(Self {
            version: version.to_owned(),
            owner: field_or("owner", ""),
            pid: fields.get("pid")?.parse().ok()?,
            list: field_or("list", ""),
            settings: SharedSettings {
                key_prefix: field_or("key_prefix", ""),
                masters: fields.get("masters")?.parse().ok()?,
                others: SharedSettings::OTHERS.map(|setting| field_or(setting, UNSET)),
            },
        })
    }
}

/// Servers accept only printable ASCII without spaces in a name. A text that is too long is cut,
/// and ends in a hash of the whole, so that different texts stay different.
fn encode(bytes: &[u8]) -> String {
    let mut text = String::new();
    for byte in bytes {
        let piece = if byte.is_ascii_graphic() && !b"%,=".contains(byte) {
            char::from(*byte).to_string()
        } else {
            format!("%{byte:02X}")
        };
        if text.len() + piece.len() > LONGEST_VALUE {
            return format!("{text}..{}", short_hash(bytes));
        }
        text += &piece;
    }
    text
}

fn short_hash(bytes: &[u8]) -> String {
    format!("{:08x}", fnv1a(bytes) as u32)
}
