//! Reads how a master's servers are set up, for a health check.

use std::sync::Arc;
use std::time::Duration;

use ::redis::{RedisResult, cmd};
use tokio::time::timeout;

use crate::core::Ttl;
use crate::master::redis::link::Link;
use crate::master::redis::route::SlotMap;
use crate::master::redis::session::Session;
use crate::master::redis::voter::{Info, expiry_warning};
use crate::master::{ClusterSetup, LedgerState, Persistence, Setup, Topic};

const TWO_PRIMARIES: &str = "if its address leads to a promoted replica and to this server as a primary, a lock can get two holders";

const SETTING_IGNORED: &str = "Before Redis 6.2.7 and on KeyDB, min-replicas-to-write does not prevent that, because the scripts that \
    extend locks ignore it";

const SINGLE_SHARD_WARNING: &str = "the only primary of a cluster never notices that it is cut off, so CLUSTER FAILOVER TAKEOVER can \
    give a lock two holders: use three shards, or stop the primary first";

const NO_SPARE_SENTINEL: &str =
    "a failover needs all its running sentinels: run three, and SENTINEL RESET if others are gone";

/// Returns the current set-up, and warnings about missing guarantees.
pub(crate) async fn read(
    link: &Link,
    session: &Session,
) -> RedisResult<(Setup, Vec<(Topic, Arc<str>)>)> {
    let (info, cluster, ledger) = tokio::try_join!(
        Info::ask(&session.connection),
        read_cluster(session),
        super::ledger::measure(session),
    )?;
    let group = link
        .discovery
        .as_ref()
        .and_then(|discovery| discovery.sentinel_group_state());
    let setup = Setup {
        overlaps: session.status.overlaps,
        down_after: group.as_ref().and_then(|group| group.down_after),
        sentinel_flaw: group
            .as_ref()
            .filter(|group| group.needs_all_sentinels())
            .map(|_| NO_SPARE_SENTINEL),
        cluster,
        ledger,
        data_loss: session.data_loss(Ttl::MIN),
        protection: session
            .status
            .ledger
            .protection(&link.master_info.eligibility),
        ..info.setup()
    };
    let mut warnings = info.warnings();
    warnings.extend(info.eviction_warning(setup.protection));
    let flaws = ledger.iter().flat_map(LedgerState::warnings);
    warnings.extend(flaws.map(|warning| (Topic::Eviction, warning.into())));
    let expiry = expiry_warning(&session.connection, &info).await?;
    warnings.extend(expiry.map(|warning| (Topic::Expiry, warning.into())));
    let sentinels = group.and_then(|group| group.warning());
    warnings.extend(sentinels.map(|warning| (Topic::Sentinels, warning)));
    let is_fixed = session.confirmed_at.is_none();
    let is_only_shard = cluster.is_some_and(|cluster| cluster.shards == 1);
    // After a promotion, the old and the new primary split the other replicas between them. If each
    // needs this many replicas, at most one of the two accepts writes.
    let needed = setup.replicas.div_ceil(2);
    // Locks are extended by scripts, so the setting must stop those too.
    let is_setting_useless = info.scripts_ignore_min_replicas && needed > 0;
    if (is_fixed || is_only_shard)
        && (is_setting_useless || !requires_replicas(session, &setup, needed).await?)
    {
        let warning = match (is_fixed, is_setting_useless) {
            (true, false) => format!(
                "{TWO_PRIMARIES}: configure its sentinels, or set min-replicas-to-write to {needed}"
            ),
            (true, true) => {
                format!(
                    "{TWO_PRIMARIES}. {SETTING_IGNORED}: use a newer Redis, and set it to {needed}"
                )
            }
            (false, true) if setup.needs_replicas => {
                format!("{SINGLE_SHARD_WARNING}. {SETTING_IGNORED}")
            }
            (false, _) => SINGLE_SHARD_WARNING.to_owned(),
        };
        warnings.push((Topic::Failover, warning.into()));
    }
    Ok((setup, warnings))
}

/// Finds out whether a server without an append-only file saves a snapshot when it shuts down. This
/// takes another round trip. A failure leaves `setup` unchanged, and does not cost the vote.
pub(crate) async fn read_snapshots(session: &Session, setup: &mut Setup, limit: Duration) {
    if setup.persistence == Persistence::AtMostSnapshots
        && setup.can_check_acl
        && let Ok(Ok(persistence)) = timeout(limit, snapshots(session)).await
    {
        setup.persistence = persistence;
    }
}

async fn snapshots(session: &Session) -> RedisResult<Persistence> {
    let settings = tokio::try_join!(
        config(session, "save"),
        config(session, "shutdown-on-sigterm")
    )?;
    let (Some(points), Some(on_sigterm)) = settings else {
        return Ok(Persistence::AtMostSnapshots);
    };
    Ok(if points.is_empty() || on_sigterm.contains("nosave") {
        Persistence::NoLastSnapshot
    } else {
        Persistence::Snapshots
    })
}

async fn read_cluster(session: &Session) -> RedisResult<Option<ClusterSetup>> {
    if session.tag.is_none() {
        return Ok(None);
    }
    let slots = cmd("CLUSTER").arg("SLOTS").take();
    let map = SlotMap::parse(&session.connection.ask(slots).await?, "");
    let shards = map.shards();
    let fewest_replicas = map.fewest_replicas.unwrap_or_default();
    // The setting matters only if a shard can fail before the quorum does.
    let needs_all_shards = if shards.saturating_sub(1) / 2 > fewest_replicas {
        config(session, "cluster-require-full-coverage")
            .await?
            .map(|value| value == "yes")
    } else {
        None
    };
    Ok(Some(ClusterSetup {
        shards,
        fewest_replicas,
        needs_all_shards,
    }))
}

/// Whether `min-replicas-to-write` is known to be at least `least`. `INFO` omits the value.
async fn requires_replicas(session: &Session, setup: &Setup, least: u64) -> RedisResult<bool> {
    if least < 2 || !setup.needs_replicas {
        return Ok(u64::from(setup.needs_replicas) >= least);
    }
    let value = config(session, "min-replicas-to-write").await?;
    Ok(value.and_then(|value| value.parse().ok()) >= Some(least))
}

async fn config(session: &Session, name: &str) -> RedisResult<Option<String>> {
    Ok(session.connection.config(name).await?.remove(name))
}
