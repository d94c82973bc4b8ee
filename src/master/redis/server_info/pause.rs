//! Keeps a [`LimitedPause`] in two marks on the server, so that all clients know of it.

use std::sync::Mutex;
use std::time::Duration;

use ::redis::{RedisResult, Value, cmd};

use super::{Info, mark};
use crate::core::{Age, LimitedPause};
use crate::format::{key, value};
use crate::master::Eligibility;
use crate::master::redis::route::Connection;
use crate::master::redis::wire::server_error::ServerError;
use crate::runtime::mutex::lock;
use crate::timing::{MARK_LIFE, SERVER_CHECK, WRITABLE_POLL};

/// The limited pause of the server on one connection.
pub(crate) struct Pause {
    /// The key of the mark whose age is the time for which the server has accepted writes.
    began: Vec<u8>,
    /// The key of the mark which says that some client lets the server vote early.
    ended: Vec<u8>,
    /// The value of both, which only identifies them as marks.
    time: Duration,
    state: Mutex<LimitedPause>,
}

impl Pause {
    pub(super) fn of(info: &Info, eligibility: &Eligibility) -> Self {
        // Not the generation, which also changes when the first replica attaches.
        let identity = info.identity(None);
        let server = identity.promotion.or(identity.process).unwrap_or_default();
        let key = |name| key::mark(&eligibility.key_prefix, &format!("{name}-{server}"));
        Self {
            began: key("writable"),
            ended: key("voting"),
            time: info.time.unwrap_or(value::EARLIEST_MARK),
            state: Mutex::new(LimitedPause::NotBegun),
        }
    }

    pub(crate) fn state(&self) -> LimitedPause {
        *lock(&self.state)
    }

    /// Begins the pause on a new connection, or joins the one that another client has begun.
    pub(super) async fn join(
        &self,
        connection: &Connection,
        eligibility: &Eligibility,
    ) -> RedisResult<()> {
        if eligibility.quarantine.max_pause().is_none() {
            return Ok(());
        }
        let (refusal, age, end_mark) = tokio::try_join!(
            biased;
            self.store(connection, &self.began),
            age(connection, &self.began),
            mark::read(connection, &self.ended),
        )?;
        let running = LimitedPause::Running(Age::known(age, eligibility.clock.now()));
        *lock(&self.state) = refusal.unwrap_or(running);
        match end_mark {
            _ if self.due_in(eligibility) != Some(Duration::ZERO) => {}
            Some(_) => *lock(&self.state) = LimitedPause::Over,
            None => self.advance(connection, eligibility).await?,
        }
        Ok(())
    }

    /// When to [advance](Self::advance) next. `None` if the pause is over, or has no limit.
    pub(crate) fn due_in(&self, eligibility: &Eligibility) -> Option<Duration> {
        let limit = eligibility.quarantine.max_pause()?;
        match self.state() {
            LimitedPause::NotBegun => Some(WRITABLE_POLL),
            LimitedPause::Forbidden => Some(SERVER_CHECK),
            running @ LimitedPause::Running(_) => {
                Some(running.ends_in(limit, eligibility.clock.now()))
            }
            LimitedPause::Over => None,
        }
    }

    /// Stores the mark that is due. If the server refuses it, the pause starts over with the next
    /// write that it accepts, because it may have refused holders too.
    pub(crate) async fn advance(
        &self,
        connection: &Connection,
        eligibility: &Eligibility,
    ) -> RedisResult<()> {
        let next = match self.state() {
            LimitedPause::NotBegun | LimitedPause::Forbidden => {
                let refusal = self.store(connection, &self.began).await?;
                refusal.unwrap_or(LimitedPause::Running(Age::since(eligibility.clock.now())))
            }
            _ if self.due_in(eligibility) == Some(Duration::ZERO) => {
                let refusal = self.store(connection, &self.ended).await?;
                refusal.unwrap_or(LimitedPause::Over)
            }
            unchanged => unchanged,
        };
        *lock(&self.state) = next;
        Ok(())
    }

    /// The mark of the end, by whichever client. Nil if there is none, or the ACL forbids marks.
    pub(crate) async fn read_end(&self, connection: &Connection) -> RedisResult<Value> {
        let answer = connection.ask(cmd("GET").arg(&self.ended).take()).await;
        match ServerError::of_answer(&answer) {
            Some(ServerError::DeniedKey) => Ok(Value::Nil),
            _ => answer,
        }
    }

    /// If the server refuses the mark, returns the state that follows from that.
    async fn store(
        &self,
        connection: &Connection,
        key: &[u8],
    ) -> RedisResult<Option<LimitedPause>> {
        let answer = connection.ask(mark::set(key, self.time)).await;
        match ServerError::of_answer(&answer) {
            Some(error) if error.is_permanent() => Ok(Some(LimitedPause::Forbidden)),
            Some(_) => Ok(Some(LimitedPause::NotBegun)),
            None => answer.map(|_| None),
        }
    }
}

/// How long ago the server stored this mark, or zero if it does not say. The mark's value would be
/// too early if the server has delayed the write.
async fn age(connection: &Connection, key: &[u8]) -> RedisResult<Duration> {
    let found = tokio::try_join!(
        biased;
        mark::read(connection, key),
        connection.ask_optional(cmd("PTTL").arg(key).take()),
    )?;
    Ok(match found {
        (Some(_), Some(Value::Int(left @ 0..))) => {
            MARK_LIFE.saturating_sub(Duration::from_millis(left.unsigned_abs()))
        }
        _ => Duration::ZERO,
    })
}
