//! Finds out whether a missing ledger may have been lost, from the server's statistics (S13).

use std::time::Duration;

use ::redis::{RedisResult, Value, cmd};
use futures::future::try_join_all;

use super::{Connection, Info};

/// How many keys are examined for a proof that their database was not flushed.
const SAMPLED_KEYS: usize = 16;

/// By how much a server may overstate a key's idle time, which it counts in whole seconds.
const IDLE_TIME_ROUNDING: Duration = Duration::from_secs(2);

/// What a server has done since its start that can have removed a ledger.
#[derive(Clone, Copy, Default)]
pub(crate) enum Past {
    /// There is or was a ledger, or the statistics are not known.
    #[default]
    MayHaveExisted,
    /// No ledger is known. The statistics were read after it was found missing.
    Recorded {
        has_evicted: bool,
        has_flushed: bool,
        /// A command has run that can bring an old key into a database.
        has_moved_keys: bool,
    },
}

impl Past {
    pub(super) async fn read(connection: &Connection) -> RedisResult<Self> {
        let statistics = Info::ask_statistics(connection).await?;
        Ok(Self::Recorded {
            has_evicted: statistics.has_evicted,
            has_flushed: statistics.has_flushed,
            has_moved_keys: statistics.has_moved_keys,
        })
    }

    /// The least time since the server may have lost a ledger. `None` if it has lost none.
    pub(super) async fn time_since_loss(
        self,
        connection: &Connection,
        info: &Info,
    ) -> RedisResult<Option<Duration>> {
        let Self::Recorded {
            has_evicted,
            has_flushed,
            has_moved_keys,
        } = self
        else {
            return Ok(Some(Duration::ZERO));
        };
        if has_evicted && info.eviction.may_take_ledger() || has_flushed && has_moved_keys {
            return Ok(Some(Duration::ZERO));
        } else if !has_flushed {
            return Ok(None);
        }
        // The statistics don't say which database was flushed. But a key that has been idle for
        // some time has outlived any flush in that time. A longer time than the uptime proves
        // nothing, because the server's clock may have been set back.
        let sampled = (0..SAMPLED_KEYS).map(|_| idle_time_of_any_key(connection));
        let idle_times = try_join_all(sampled).await?.into_iter().flatten();
        let longest = idle_times
            .map(|idle| idle.saturating_sub(IDLE_TIME_ROUNDING))
            .filter(|idle| Some(*idle) <= info.uptime)
            .max();
        Ok(Some(longest.unwrap_or_default()))
    }
}

/// For how long nobody has used a random key. `None` if the server does not tell.
async fn idle_time_of_any_key(connection: &Connection) -> RedisResult<Option<Duration>> {
    let Some(Value::BulkString(key)) = connection.ask_optional(cmd("RANDOMKEY")).await? else {
        return Ok(None);
    };
    let ask = |what| connection.ask_optional(cmd("OBJECT").arg((what, &key)).take());
    // Keys with a small number share their value, and with it their idle time.
    Ok(
        match tokio::try_join!(biased; ask("REFCOUNT"), ask("IDLETIME"))? {
            (Some(Value::Int(1)), Some(Value::Int(idle))) => {
                idle.try_into().ok().map(Duration::from_secs)
            }
            _ => None,
        },
    )
}
