//! With `max_pause`, a new server votes after a [`LimitedPause`] instead of the full quarantine.
//! Two keys on the server (`stamp.rs`) mark the start and the end of that pause for all clients.

use std::sync::Mutex;
use std::time::Duration;

use ::redis::{RedisResult, Value, cmd};

use super::{Info, stamp};
use crate::core::{Age, LimitedPause};
use crate::format::{key, value};
use crate::master::Eligibility;
use crate::master::redis::wire::connection::Connection;
use crate::master::redis::wire::server_error::ServerError;
use crate::runtime::mutex::lock;
use crate::settings::timing::{INFO_POLL_INTERVAL, SERVER_STAMP_TTL, WRITABLE_POLL};

/// The progress of one server's shortened quarantine (`max_pause`), and the keys that store it.
pub(crate) struct StoredPause {
    /// The key of the stamp whose age is the time for which the server has accepted writes.
    begin_key: Vec<u8>,
    /// The key of the stamp which says that some client lets the server vote early.
    end_key: Vec<u8>,
    /// The value stored at both keys, which only serves to make the keys recognisable as stamps.
    stamp_value: Duration,
    state: Mutex<LimitedPause>,
}

impl StoredPause {
    pub(super) fn of(info: &Info, eligibility: &Eligibility) -> Self {
        // Prefer the process id to the replication id, which also changes when the first replica
        // attaches. Only a promoted server is named by its replication id.
        let identity = info.identity(None);
        let server = identity.promotion.or(identity.process).unwrap_or_default();
        let key = |name| key::server_stamp(&eligibility.key_prefix, &format!("{name}-{server}"));
        Self {
            begin_key: key("writable"),
            end_key: key("voting"),
            stamp_value: info.time.unwrap_or(value::EARLIEST_STAMP),
            state: Mutex::new(LimitedPause::NotBegun),
        }
    }

    pub(crate) fn state(&self) -> LimitedPause {
        *lock(&self.state)
    }

    /// Begins the pause on a new connection, or joins the one that another client has begun.
    pub(super) async fn begin_or_join(
        &self,
        connection: &Connection,
        eligibility: &Eligibility,
    ) -> RedisResult<()> {
        if eligibility.quarantine.max_pause().is_none() {
            return Ok(());
        }
        let (refusal, age, end_stamp) = tokio::try_join!(
            biased;
            self.store(connection, &self.begin_key),
            stamp_age(connection, &self.begin_key),
            stamp::read(connection, &self.end_key),
        )?;
        let running = LimitedPause::Running(Age::known(age, eligibility.clock.now()));
        *lock(&self.state) = refusal.unwrap_or(running);
        match end_stamp {
            _ if self.due_in(eligibility) != Some(Duration::ZERO) => {}
            Some(_) => *lock(&self.state) = LimitedPause::Over,
            None => self.advance(connection, eligibility).await?,
        }
        Ok(())
    }

    /// The time until [`advance`](Self::advance) is due. `None` if the pause is over, or if
    /// `max_pause` is not set.
    pub(crate) fn due_in(&self, eligibility: &Eligibility) -> Option<Duration> {
        let limit = eligibility.quarantine.max_pause()?;
        match self.state() {
            LimitedPause::NotBegun => Some(WRITABLE_POLL),
            LimitedPause::Forbidden => Some(INFO_POLL_INTERVAL),
            running @ LimitedPause::Running(_) => {
                Some(running.ends_in(limit, eligibility.clock.now()))
            }
            LimitedPause::Over => None,
        }
    }

    /// Stores the stamp for the start or the end of the pause, whichever is due. A server that
    /// refuses the stamp may also have refused holders that tried to restore their keys. So the
    /// pause then starts over with the next accepted write.
    pub(crate) async fn advance(
        &self,
        connection: &Connection,
        eligibility: &Eligibility,
    ) -> RedisResult<()> {
        let next = match self.state() {
            LimitedPause::NotBegun | LimitedPause::Forbidden => {
                let refusal = self.store(connection, &self.begin_key).await?;
                refusal.unwrap_or(LimitedPause::Running(Age::since(eligibility.clock.now())))
            }
            _ if self.due_in(eligibility) == Some(Duration::ZERO) => {
                let refusal = self.store(connection, &self.end_key).await?;
                refusal.unwrap_or(LimitedPause::Over)
            }
            unchanged => unchanged,
        };
        *lock(&self.state) = next;
        Ok(())
    }

    /// Reads the stamp that ends the pause. Nil if the stamp is missing, or the ACL forbids its
    /// key.
    pub(crate) async fn read_end_stamp(&self, connection: &Connection) -> RedisResult<Value> {
        let answer = connection.ask(cmd("GET").arg(&self.end_key).take()).await;
        match ServerError::of_answer(&answer) {
            Some(ServerError::DeniedKey) => Ok(Value::Nil),
            _ => answer,
        }
    }

    /// Stores a stamp at `key`. Returns `None` on success, or the pause's new state after a
    /// refusal.
    async fn store(
        &self,
        connection: &Connection,
        key: &[u8],
    ) -> RedisResult<Option<LimitedPause>> {
        let answer = connection
            .ask(stamp::set_command(
                key,
                self.stamp_value,
                Some(SERVER_STAMP_TTL),
            ))
            .await;
        match ServerError::of_answer(&answer) {
            Some(error) if error.is_permanent() => Ok(Some(LimitedPause::Forbidden)),
            Some(_) => Ok(Some(LimitedPause::NotBegun)),
            None => answer.map(|_| None),
        }
    }
}

/// How long ago the server stored this stamp, or zero if unknown. The age comes from `PTTL`,
/// because the time in the value is too early if the server delayed the write.
async fn stamp_age(connection: &Connection, key: &[u8]) -> RedisResult<Duration> {
    let found = tokio::try_join!(
        biased;
        stamp::read(connection, key),
        connection.ask_optional(cmd("PTTL").arg(key).take()),
    )?;
    Ok(match found {
        (Some(_), Some(Value::Int(left @ 0..))) => {
            SERVER_STAMP_TTL.saturating_sub(Duration::from_millis(left.unsigned_abs()))
        }
        _ => Duration::ZERO,
    })
}
