//! Parses `INFO`, and derives from it the server's identity, its age, and warnings.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use ::redis::{RedisResult, cmd, from_redis_value};

use super::ledger::Eviction;
use crate::core::{Age, Identity, Moment, Replication};
use crate::master::redis::wire::connection::Connection;
use crate::master::redis::wire::sanitize::sanitize;
use crate::master::{Persistence, Protection, Setup, Topic};
use crate::settings::timing::LONGEST_SERVER_STARTUP;

const UNIDENTIFIED_WARNING: &str = "it can't be identified, so a lock can get two holders if its address moves and the old server \
    keeps running. Each new connection waits as after a failover, fenced locks and elections fail, and `redquorum run` has no fencing token: \
    allow +info, undo a renaming of INFO, or use a server with a run_id";

const HIDDEN_PROMOTIONS_WARNING: &str = "its INFO lacks replication ids, so a promotion can go unnoticed and give a lock two \
    holders: run it without failover";

const GARNET_WARNING: &str = "Garnet's scripts are not atomic by default, so a lock can get two holders: start it with \
    --lua-transaction-mode, which a client can't check";

const OTHER_TYPES_WARNING: &str = "its SET NX ignores keys of other types, so read locks fail here, and a lock can destroy \
    a hash or set of the same name: give the locks a key prefix that no other data has";

const ACTIVE_REPLICA_WARNING: &str = "it is an active replica of KeyDB, so it and its peers can each grant the same lock: \
    use a server without active replication";

const UPSTASH_WARNING: &str = "it is Upstash, whose replicas can each grant the same lock, because they agree only \
    eventually: use another provider";

const FLUSHED: &str =
    "its ledger of locks was missing, and one of its databases has been flushed or swapped";

/// The `maxmemory_policy` that Dragonfly reports when it runs with `--cache_mode`.
const CACHE_MODE: &str = "eviction";

/// A longer uptime is ignored as false. Such a server has counted from 1970, or from a time when
/// its clock was not yet set.
const LONGEST_UPTIME: Duration = Duration::from_secs(20 * 365 * 24 * 60 * 60);

/// The parsed reply to `INFO`. Any field may be missing, because of an ACL or a proxy.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Info {
    pub(crate) run_id: Option<Arc<str>>,
    pub(super) replid: Option<Arc<str>>,
    /// `None` if the uptime is missing or implausible, or may be that of a proxy.
    pub(super) uptime: Option<Duration>,
    /// The server's clock, as Unix time.
    pub(crate) time: Option<Duration>,
    /// The server is loading its data, and refuses most commands until it is done.
    pub(super) is_loading: bool,
    pub(super) is_replica: bool,
    /// The server is a replica that refuses writes.
    pub(super) is_read_only: bool,
    /// The previous replication id (`master_replid2`), and the offset at which that id ended.
    pub(super) previous: Option<(Arc<str>, u64)>,
    /// `master_replid2` is set, so the server may have been promoted. A primary that restarts from
    /// a snapshot has that id too; see [`Self::was_replica`].
    pub(super) is_promoted: bool,
    /// This server instance has never received data from a primary. Always false before Redis 7.
    pub(super) never_replicated: bool,
    /// The server has replicas, had some within `repl-backlog-ttl`, or was a replica itself.
    pub(super) has_replicas: bool,
    /// The server has no replicas, and had none lately.
    pub(super) has_no_repl_backlog: bool,
    /// The server has no `master_replid2`, by which a promotion would show.
    pub(super) hides_promotions: bool,
    /// The server is Valkey 9 or later, whose sentinels know `SENTINEL FAILOVER … COORDINATED`.
    pub(super) has_coordinated_failover: bool,
    /// The server is Valkey 8 or later, where `lazyfree-lazy-expire` is on by default.
    pub(super) unlinks_by_default: bool,
    /// Why an expiry would harm the server. `INFO` does not show that, so the caller fills it in.
    pub(super) expiry_warning: Option<&'static str>,
    pub(super) is_garnet: bool,
    pub(super) is_upstash: bool,
    /// The server is a KeyDB that accepts writes, and also copies those of another server.
    pub(super) is_active_replica: bool,
    /// `SET NX` succeeds although a key of another type exists. Kvrocks and Garnet 2 then destroy
    /// that key, and Garnet 1 keeps both.
    pub(super) ignores_other_types: bool,
    pub(super) is_sentinel: bool,
    pub(super) is_cluster_node: bool,
    /// How the server persists its data. Without an append-only file this is `AtMostSnapshots`,
    /// because `INFO` does not show the save points.
    pub(super) persistence: Persistence,
    /// Scripts can call `redis.acl_check_cmd`. Detected by the field `rdb_saves`, since both came
    /// with Redis 7.
    pub(super) can_check_acl: bool,
    pub(super) eviction: Eviction,
    /// The `maxmemory_policy`, for messages.
    pub(super) policy: Option<String>,
    pub(super) has_evicted: bool,
    /// The number of the database that has keys, if exactly one has any.
    pub(super) only_database: Option<u32>,
    /// The server has flushed or swapped a database. Only [`Self::ask_statistics`] finds that out.
    pub(super) has_flushed: bool,
    /// The server has swapped databases, or moved or restored keys. Known like `has_flushed`.
    pub(super) has_moved_keys: bool,
    /// The size of the server's memory in bytes. If its limit is hidden, this is the most that it
    /// has used, once it has evicted a key.
    pub(super) memory: Option<u64>,
    /// The bytes that the server has used before it had any data or clients.
    pub(super) memory_at_start: Option<u64>,
    /// The server has `ZRANGEBYLEX`, but not `ZRANGE … BYLEX`, which the documented ACL allows.
    pub(super) is_before_6_2: bool,
    /// About how many connections the clients of this library have: each subscribes to one channel.
    pub(super) own_connections: u32,
    /// The connections of all clients, also those of other applications.
    pub(super) connections: u64,
    /// The connections that have turned on `CLIENT TRACKING`, as those of this library do.
    pub(super) tracking_connections: Option<u64>,
    pub(super) replicas: u64,
    /// The replicas for which the server shows a line of their own.
    pub(super) replica_lines: Vec<ReplicaLine>,
    /// `min-replicas-to-write` is set.
    pub(super) needs_replicas: bool,
    /// The server's scripts write in spite of `min-replicas-to-write`, as before Redis 6.2.7.
    pub(crate) scripts_ignore_min_replicas: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ReplicaLine {
    pub(super) address: String,
    /// The seconds since its last acknowledgement, if the server shows them.
    pub(super) lag: Option<u64>,
}

impl ReplicaLine {
    fn parse(line: &str, has_lag_in_seconds: bool) -> Self {
        let field = |name| {
            let value = line.split(',').find_map(|field| field.strip_prefix(name));
            value.unwrap_or_default()
        };
        Self {
            address: format!("{}:{}", field("ip="), field("port=")),
            lag: field("lag=").parse().ok().filter(|_| has_lag_in_seconds),
        }
    }
}

impl Info {
    pub(crate) async fn ask(connection: &Connection) -> RedisResult<Self> {
        Ok(Self::parse(&ask_section(connection, None).await?))
    }

    /// Asks only for the statistics of commands and evictions. Before Redis 7, `INFO` takes one
    /// section.
    pub(super) async fn ask_statistics(connection: &Connection) -> RedisResult<Self> {
        let (commands, others) = tokio::try_join!(
            biased;
            ask_section(connection, Some("commandstats")),
            ask_section(connection, Some("stats")),
        )?;
        Ok(Self::parse(&format!("{commands}\n{others}")))
    }

    /// An id of the server's data, which changes at every restart and promotion (S16).
    pub(super) fn generation(&self) -> Option<Arc<str>> {
        self.replid.clone().or_else(|| self.run_id.clone())
    }

    /// An id that changes at every start of the server. Dragonfly has no `run_id`, so its
    /// replication id stands in, except on a replica, which shows the id of its primary.
    pub(super) fn instance_id(&self) -> Option<Arc<str>> {
        self.run_id
            .clone()
            .or_else(|| self.replid.clone().filter(|_| !self.is_replica))
    }

    /// The `run_id` of a primary that has never been a replica, and is not a cluster node. Two such
    /// servers can't share their data.
    pub(crate) fn original_primary_id(&self) -> Option<Arc<str>> {
        let may_be_related =
            self.is_replica || self.is_promoted || self.hides_promotions || self.is_cluster_node;
        self.run_id.clone().filter(|_| !may_be_related)
    }

    /// A warning for each safety guarantee that this server can't give.
    pub(crate) fn warnings(&self) -> Vec<(Topic, Arc<str>)> {
        let mut warnings = Vec::new();
        if self.instance_id().is_none() {
            warnings.push((Topic::Identity, UNIDENTIFIED_WARNING.into()));
        } else if self.hides_promotions {
            warnings.push((Topic::Identity, HIDDEN_PROMOTIONS_WARNING.into()));
        }
        warnings.extend(
            self.atomicity_warning()
                .map(|text| (Topic::Atomicity, text)),
        );
        warnings
    }

    /// The warning for a server on which the ledger does not protect everything.
    pub(crate) fn eviction_warning(&self, protection: Protection) -> Option<(Topic, Arc<str>)> {
        let (cause, remedy) = match self.policy.as_deref() {
            Some(CACHE_MODE) => ("its cache mode".into(), "start it without --cache_mode"),
            Some(policy) => (
                format!("its maxmemory-policy {policy}"),
                protection.remedy(),
            ),
            None => ("its hidden maxmemory-policy".into(), protection.remedy()),
        };
        // Under these policies, reading the ledger does not keep it.
        let is_kept_by_use = !matches!(
            self.policy.as_deref(),
            Some("allkeys-random" | "allkeys-lrm")
        );
        let pauses = match protection == Protection::EvictableLedger && !is_kept_by_use {
            true => "; it evicts the ledger even while clients run, so the pauses keep recurring",
            false => "",
        };
        let text = format!("{cause} {}{pauses}: {remedy}", protection.flaw()?);
        Some((Topic::Eviction, text.into()))
    }

    pub(super) fn may_have_evicted_ledger(&self) -> bool {
        self.has_evicted && self.eviction.may_take_ledger()
    }

    /// Why a ledger counts as lost on this server, as far as can be told.
    pub(super) fn cause_of_lost_ledger(&self) -> Arc<str> {
        if !self.may_have_evicted_ledger() {
            return FLUSHED.into();
        }
        let policy = self.policy.as_deref().unwrap_or("(hidden)");
        let cause = format!(
            "unless it was flushed, its maxmemory-policy {policy} may have evicted the ledger of locks, which recurs \
             whenever the cache turns over while no client runs (set the policy to volatile-lru or noeviction, or accept the risk `eviction`)"
        );
        cause.into()
    }

    /// Why the server may grant a lock twice, or let a lock destroy other data.
    pub(super) fn atomicity_warning(&self) -> Option<Arc<str>> {
        if self.is_active_replica {
            Some(ACTIVE_REPLICA_WARNING.into())
        } else if self.is_upstash {
            Some(UPSTASH_WARNING.into())
        } else if self.is_garnet {
            Some(format!("{GARNET_WARNING}. Also, {OTHER_TYPES_WARNING}").into())
        } else {
            self.ignores_other_types.then(|| OTHER_TYPES_WARNING.into())
        }
    }

    /// The part of a set-up that `INFO` shows.
    pub(crate) fn setup(&self) -> Setup {
        Setup {
            hides_promotions: self.hides_promotions,
            hides_replicas: self.hides_promotions && !self.has_replicas,
            hides_uptime: self.uptime.is_none(),
            has_coordinated_failover: self.has_coordinated_failover,
            replicas: self.replicas,
            needs_replicas: self.needs_replicas,
            persistence: self.persistence,
            can_check_acl: self.can_check_acl,
            ..Setup::default()
        }
    }

    /// Whether the server was promoted from a replica. `master_replid2` alone does not prove that,
    /// because a primary that restarts from a snapshot has one too.
    pub(super) fn was_replica(&self, age: Duration) -> bool {
        let is_primary_from_start = self
            .uptime
            .is_some_and(|uptime| uptime.saturating_sub(age) < LONGEST_SERVER_STARTUP);
        self.is_promoted && !(self.never_replicated && is_primary_from_start)
    }

    pub(super) fn replication(&self) -> Replication {
        Replication {
            process: self.run_id.clone(),
            is_read_only: self.is_read_only,
            id: self.replid.clone(),
            previous: self.previous.clone(),
            time: self.time,
        }
    }

    /// Whether the uptime can't show for how long this server has been a primary, because it was
    /// promoted or reports no usable uptime. The first client to meet such a server stores the time
    /// in a key, the *stamp*. That key's name needs one of the server's ids.
    pub(super) fn is_dated_by_stamp(&self) -> bool {
        self.is_promoted || self.uptime.is_none() && self.generation().is_some()
    }

    /// The name of the stamp that dates this server. On a server without a usable uptime, either id
    /// may survive a restart, so the name includes both ids.
    pub(super) fn stamp_name(&self) -> Option<Arc<str>> {
        match (&self.run_id, &self.replid, self.uptime) {
            (Some(run_id), Some(replid), None) => Some(format!("{run_id}-{replid}").into()),
            _ => self.generation(),
        }
    }

    /// The ids that tell this server and its data from earlier ones. `stamp` is the stamp's time.
    pub(super) fn identity(&self, stamp: Option<Duration>) -> Identity {
        let stamp = stamp.map(|since| since.as_micros().to_string().into());
        let (promotion, data) = match &self.replid {
            Some(id) if self.is_promoted => (Some(id.clone()), None),
            _ if self.is_dated_by_stamp() => (stamp, None),
            _ => (None, stamp),
        };
        Identity {
            process: self.instance_id(),
            promotion,
            data,
        }
    }

    /// The age of the server's data: from its stamp, or else its uptime. The uptime of a promoted
    /// replica does not count, nor does a stamp in the future.
    pub(super) fn age(&self, stamp: Option<Duration>, answered: Moment) -> Age {
        let stamped = stamp.and_then(|since| self.time?.checked_sub(since));
        let uptime = self.uptime.filter(|_| !self.is_promoted);
        let reported = stamped.or(uptime);
        reported.map_or(Age::since(answered), |age| Age::reported(age, answered))
    }

    fn parse(text: &str) -> Self {
        let fields: HashMap<&str, &str> = text
            .lines()
            .filter_map(|line| line.trim_end().split_once(':'))
            .collect();
        let number = |name| fields.get(name).and_then(|text| text.parse().ok());
        let policy = fields.get("maxmemory_policy");
        // An id of all zeros means that there is no id.
        let id = |name| {
            fields
                .get(name)
                .filter(|id| id.bytes().any(|digit| digit != b'0'))
        };
        let mode = fields.get("redis_mode").or(fields.get("server_mode"));
        let is_garnet = fields.contains_key("garnet_version");
        let is_kvrocks = fields.contains_key("kvrocks_version");
        let valkey_major = fields
            .get("valkey_version")
            .and_then(|version| version.split('.').next()?.parse::<u32>().ok());
        // Every Redis has a replication id. Without one, a proxy has made up the reply.
        let uptime = number("uptime_in_seconds")
            .map(Duration::from_secs)
            .filter(|uptime| *uptime < LONGEST_UPTIME && fields.contains_key("master_replid"));
        // Dragonfly, Kvrocks and Garnet show a Redis version and a lag too. But the version says
        // nothing about their code, and their lag is an amount of data.
        let has_redis_code = !is_garnet && !is_kvrocks && !fields.contains_key("dragonfly_version");
        let version = fields.get("redis_version").filter(|_| has_redis_code);
        let version = version.and_then(|version| parse_version(version));
        let has_evicted = number("evicted_keys") > Some(0);
        let has_run = |commands: &[&str]| {
            let line = |command| fields.get(&*format!("cmdstat_{command}"));
            let mut lines = commands.iter().filter_map(line);
            lines.any(|line| !line.starts_with("calls=0,"))
        };
        let databases = fields
            .keys()
            .filter_map(|name| name.strip_prefix("db")?.parse().ok());
        let databases: Vec<u32> = databases.collect();
        let peak_memory = number("used_memory_peak").or(number("used_memory"));
        let channels = number("pubsub_channels").filter(|channels| *channels > 0);
        let own_connections = channels.or(number("connected_clients"));
        Self {
            run_id: id("run_id").map(|id| (*id).into()),
            replid: id("master_replid").map(|id| (*id).into()),
            uptime,
            time: number("server_time_usec").map(Duration::from_micros),
            is_loading: fields.get("loading") == Some(&"1"),
            is_replica: matches!(fields.get("role"), Some(&"slave" | &"replica")),
            is_read_only: number("slave_read_only") == Some(1),
            previous: id("master_replid2")
                .map(|id| (*id).into())
                .zip(number("second_repl_offset")),
            is_promoted: id("master_replid2").is_some(),
            hides_promotions: id("master_replid").is_none()
                || !fields.contains_key("master_replid2"),
            has_coordinated_failover: valkey_major >= Some(9),
            unlinks_by_default: valkey_major >= Some(8),
            expiry_warning: None,
            is_garnet,
            is_upstash: fields.contains_key("upstash_version"),
            is_active_replica: fields.get("role") == Some(&"active-replica"),
            ignores_other_types: is_garnet || is_kvrocks,
            is_sentinel: mode == Some(&"sentinel"),
            is_cluster_node: mode == Some(&"cluster"),
            has_no_repl_backlog: fields.get("repl_backlog_active") == Some(&"0"),
            never_replicated: number("total_net_repl_input_bytes") == Some(0),
            has_replicas: number("connected_slaves").max(number("repl_backlog_active")) > Some(0)
                || id("master_replid2").is_some(),
            persistence: match number("aof_enabled") {
                Some(1) => Persistence::AppendOnly,
                Some(0) => Persistence::AtMostSnapshots,
                _ => Persistence::Unknown,
            },
            can_check_acl: fields.contains_key("rdb_saves"),
            eviction: match policy {
                _ if number("maxmemory") == Some(0) => Eviction::Never,
                Some(&"noeviction") => Eviction::Never,
                Some(policy) if policy.starts_with("allkeys-") || *policy == CACHE_MODE => {
                    Eviction::AllKeys
                }
                Some(policy) if policy.contains("volatile") => Eviction::KeysWithTtl,
                _ => Eviction::Hidden,
            },
            policy: policy.map(sanitize),
            has_evicted,
            only_database: databases.first().copied().filter(|_| databases.len() == 1),
            has_flushed: has_run(&["flushdb", "flushall", "swapdb"]),
            has_moved_keys: has_run(&["swapdb", "move", "restore", "restore-asking", "debug"]),
            memory: number("maxmemory").or(peak_memory.filter(|_| has_evicted)),
            memory_at_start: number("used_memory_startup"),
            is_before_6_2: version.is_some_and(|version| version < [6, 2, 0]),
            own_connections: own_connections
                .map_or(0, |count| count.try_into().unwrap_or(u32::MAX)),
            connections: number("connected_clients").unwrap_or_default(),
            tracking_connections: number("tracking_clients"),
            replicas: number("connected_slaves").unwrap_or_default(),
            replica_lines: (0..)
                .map_while(|number| fields.get(&*format!("slave{number}")))
                .map(|line| ReplicaLine::parse(line, has_redis_code))
                .collect(),
            needs_replicas: fields.contains_key("min_slaves_good_slaves"),
            scripts_ignore_min_replicas: version.is_some_and(predates_redis_6_2_7),
        }
    }
}

/// The text of `INFO`, which is empty if the server refuses the command.
async fn ask_section(connection: &Connection, section: Option<&str>) -> RedisResult<String> {
    let info = connection
        .ask_optional(cmd("INFO").arg(section).take())
        .await?;
    Ok(info
        .and_then(|info| from_redis_value(info).ok())
        .unwrap_or_default())
}

/// Redis never had a version 6.3. That is KeyDB, which branched off before 6.2.7.
fn predates_redis_6_2_7(version: [u32; 3]) -> bool {
    version < [6, 2, 7] || matches!(version, [6, 3, _])
}

fn parse_version(text: &str) -> Option<[u32; 3]> {
    let mut numbers = text.split(['.', '-']).map(|number| number.parse().ok());
    Some([numbers.next()??, numbers.next()??, numbers.next()??])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const INFO: &str = "# Server\r\nredis_version:7.0.15\r\nrun_id:b1\r\n\
        uptime_in_seconds:70\r\nuptime_in_days:0\r\n\r\n# Memory\r\nmaxmemory_policy:";

    #[test]
    fn a_lag_is_read_only_if_it_is_in_seconds() {
        for (text, expected) in [
            (
                "slave0:ip=::1,port=1,state=online,offset=9,lag=44",
                Some(44),
            ),
            ("slave0:ip=a,port=1,offset=9,lag=1,type=replica", Some(1)),
            ("slave0:ip=a,port=1,state=online", None),
            ("kvrocks_version:2\r\nslave0:ip=a,lag=44", None),
            ("dragonfly_version:1\r\nslave0:ip=a,lag=44", None),
            ("garnet_version:1\r\nslave0:ip=a,lag=44", None),
        ] {
            assert_eq!(Info::parse(text).replica_lines[0].lag, expected, "{text}");
        }
    }

    #[test]
    fn info_is_read_as_far_as_it_goes() {
        let master = Info {
            run_id: Some("b1".into()),
            hides_promotions: true,
            eviction: Eviction::Never,
            policy: Some("noeviction".into()),
            ..Info::default()
        };
        let read = Info::parse(&format!("{INFO}noeviction\r\nrole:master\r\n"));
        assert_eq!(read, master);
        let with_replid = Info {
            replid: Some("c2".into()),
            uptime: Some(Duration::from_secs(70)),
            time: Some(Duration::from_micros(1_797_525_715_549_357)),
            has_no_repl_backlog: true,
            hides_promotions: false,
            ..master
        };
        let replication = "server_time_usec:1797525715549357\r\nmaster_replid:c2\r\n\
            repl_backlog_active:0\r\nmaster_replid2:";
        let read = Info::parse(&format!("{INFO}noeviction\r\n{replication}000000\r\n"));
        assert_eq!(read, with_replid);
        let promoted = Info {
            is_promoted: true,
            has_replicas: true,
            ..with_replid
        };
        let read = Info::parse(&format!("{INFO}noeviction\r\n{replication}0000c1\r\n"));
        assert_eq!(read, promoted);
        for (policy, eviction) in [
            ("volatile-lru", Eviction::KeysWithTtl),
            ("optimistic-volatile", Eviction::KeysWithTtl),
            ("allkeys-random", Eviction::AllKeys),
        ] {
            let read = Info::parse(&format!(
                "{INFO}{policy}\r\nrole:slave\r\naof_enabled:1\r\n"
            ));
            let replica = Info {
                is_replica: true,
                persistence: Persistence::AppendOnly,
                eviction,
                policy: Some(policy.to_owned()),
                ..Info::parse(&format!("{INFO}noeviction"))
            };
            assert_eq!(read, replica);
        }
        for strange in [
            "",
            "\r\n",
            "+OK",
            "run_id",
            "run_id:",
            "uptime_in_seconds:soon\r\n",
        ] {
            assert_eq!(
                Info::parse(strange),
                Info {
                    hides_promotions: true,
                    ..Info::default()
                }
            );
        }
    }

    /// Lines for different fields, with usual, extreme and broken values.
    fn lines() -> impl Strategy<Value = Vec<String>> {
        let name = "run_id|master_replid2?|uptime_in_seconds|server_time_usec|role|loading|\
            second_repl_offset|connected_slaves|aof_enabled|maxmemory(_policy)?";
        let value = "[01]|-?[0-9]{1,21}|18446744073709551615|slave|(allkeys-)?.{0,8}";
        prop::collection::btree_map(name, value, 0..10).prop_map(|fields| {
            let line = |(name, value)| format!("{name}:{value}");
            fields.into_iter().map(line).collect()
        })
    }

    proptest! {
        #[test]
        fn order_line_ends_and_unknown_fields_change_nothing(mut lines in lines()) {
            let expected = Info::parse(&lines.join("\r\n"));
            let unknown = Vec::from_iter(lines.iter().map(|line| format!("proxy_{line}1")));
            lines.reverse();
            lines.extend(unknown);
            prop_assert_eq!(Info::parse(&lines.join("\n\n# Section\n")), expected);
        }

        #[test]
        fn s13_only_a_whole_number_is_an_uptime(text in "-?[0-9]{0,21}[.se]?[0-9]?") {
            let info = Info::parse(&format!("master_replid:1\r\nuptime_in_seconds:{text}\r\n"));
            let number = text.parse().ok().map(Duration::from_secs);
            prop_assert_eq!(info.uptime, number.filter(|uptime| *uptime < LONGEST_UPTIME));
        }

        #[test]
        fn no_value_breaks_a_warning(lines in lines()) {
            for (_, warning) in Info::parse(&lines.join("\r\n")).warnings() {
                prop_assert!(!warning.contains(char::is_control), "{:?}", warning);
            }
        }
    }
}
