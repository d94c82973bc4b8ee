//! Checks the settings of a server's append-only file, which `INFO` does not show.

use std::collections::HashMap;

use ::redis::RedisResult;

use super::Info;
use crate::master::Persistence;
use crate::master::redis::wire::connection::Connection;

const EXPIRY_WARNING: &str = "it has renamed DEL, but stores and replicates an expired key as DEL, so it can't restart from its \
    append-only file once a lock has expired: set lazyfree-lazy-expire yes, which a client can check only with CONFIG GET";

/// Whether the append-only file is synced before every reply, even during a rewrite. False if the
/// settings can't be read.
pub(super) async fn syncs_always(connection: &Connection) -> RedisResult<bool> {
    // One pattern for both settings: before Redis 7, `CONFIG GET` takes only one.
    Ok(is_always_synced(&connection.config("*appendfsync*").await?))
}

fn is_always_synced(settings: &HashMap<String, String>) -> bool {
    let is = |name: &str, value: &str| settings.get(name).is_some_and(|set| set == value);
    is("appendfsync", "always") && is("no-appendfsync-on-rewrite", "no")
}

/// Warns if the server would persist an expiry as `DEL`, which it has renamed and so can't load.
pub(crate) async fn expiry_warning(
    connection: &Connection,
    info: &Info,
) -> RedisResult<Option<&'static str>> {
    const SETTING: &str = "lazyfree-lazy-expire";

    let passes_writes_on = info.persistence == Persistence::AppendOnly || info.replicas > 0;
    if !passes_writes_on || !connection.substitutes.replaces("DEL") {
        return Ok(None);
    }
    let setting = connection.config(SETTING).await?.remove(SETTING);
    let uses_unlink = setting.map_or(info.unlinks_by_default, |setting| setting == "yes");
    Ok((!uses_unlink).then_some(EXPIRY_WARNING))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s13_the_file_is_synced_always_if_nothing_says_otherwise() {
        let settings = |pairs: &[(&str, &str)]| {
            let pairs = pairs.iter().map(|&(name, set)| (name.into(), set.into()));
            is_always_synced(&pairs.collect())
        };
        let on_rewrite = "no-appendfsync-on-rewrite";
        assert!(settings(&[(on_rewrite, "no"), ("appendfsync", "always")]));
        assert!(!settings(&[(on_rewrite, "yes"), ("appendfsync", "always")]));
        assert!(!settings(&[
            (on_rewrite, "no"),
            ("appendfsync", "everysec")
        ]));
        assert!(!settings(&[("appendfsync", "always")]));
        assert!(!settings(&[]));
    }
}
