//! The profiles of docs/servers.md.

use std::collections::BTreeSet;

use crate::feature::Feature;
use crate::support::imitation::Imitation;

/// How a local Redis is made to behave like a provider's.
#[derive(Clone, Copy)]
pub enum Rented {
    /// The rules of the user `app`.
    Acl(&'static str),
    Arguments(&'static [&'static str]),
    Behind(Imitation),
    /// A round trip takes 250 ms.
    Distant,
    UnknownAuthority,
}

#[derive(Clone, Copy)]
pub struct Profile {
    pub name: &'static str,
    pub server: Rented,
    pub prefix: &'static str,
    fails: fn(Feature) -> bool,
    /// What `status` and each error must name. If it is empty, `status` must not warn.
    pub remedy: &'static str,
}

impl Profile {
    pub const NO_CONFIG: Self = Self::working(
        "`CONFIG` and `CLIENT` are disabled",
        Rented::Arguments(&[
            "--rename-command",
            "CONFIG",
            "",
            "--rename-command",
            "CLIENT",
            "",
        ]),
    );
    pub const CACHE: Self = Self::working(
        "the server evicts keys that have a TTL",
        Rented::Arguments(&["--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru"]),
    );
    pub const ALL_KEYS_CACHE: Self = Self {
        fails: Feature::leaves_key,
        remedy: "volatile-lru",
        ..Self::working(
            "the server evicts any key",
            Rented::Arguments(&["--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru"]),
        )
    };
    pub const SHARDED: Self = Self::working(
        "several shards share one address",
        Rented::Behind(Imitation::SHARDED),
    );
    pub const REDIS_CLOUD: Self = Self {
        remedy: "without failover",
        ..Self::working(
            "several shards share one address, and `INFO` has a false uptime and no replication ids",
            Rented::Behind(Imitation::REDIS_CLOUD),
        )
    };
    pub const DISTANT: Self = Self::working("a round trip takes 250 ms", Rented::Distant);
    pub const PREFIX_ACL: Self = Self {
        name: "the ACL allows only the keys `~app:*`, and your `key_prefix` is `app:lock:`",
        server: Rented::Acl("~app:* resetchannels &app:* +@all -@dangerous +info"),
        prefix: "app:lock:",
        fails: |feature| feature.is_fenced() || feature == Feature::Run,
        remedy: "~{app:lock:*",
    };
    pub const TAGGED_PREFIX_ACL: Self = Self {
        prefix: "app:{lock}:",
        remedy: "&redquorum:*",
        ..Self::working(
            "the ACL allows only the keys `~app:*`, and your `key_prefix` is `app:{lock}:`",
            Self::PREFIX_ACL.server,
        )
    };
    pub const NO_DANGEROUS: Self = Self {
        fails: Feature::is_fenced,
        remedy: "+info",
        ..Self::working(
            "the ACL is `+@all -@dangerous`",
            Rented::Acl("~* &* +@all -@dangerous"),
        )
    };
    pub const UNKNOWN_AUTHORITY: Self = Self {
        fails: |_| true,
        remedy: "#insecure",
        ..Self::working(
            "the TLS certificate is from an unknown authority",
            Rented::UnknownAuthority,
        )
    };

    pub fn failing(&self) -> BTreeSet<Feature> {
        Feature::all().filter(|it| (self.fails)(*it)).collect()
    }

    const fn working(name: &'static str, server: Rented) -> Self {
        Self {
            name,
            server,
            prefix: "lock:",
            fails: |_| false,
            remedy: "",
        }
    }
}
