//! Keeps a [`LimitedPause`] in two marks on the server, so that all clients know of it.

use std::sync::Mutex;
use std::time::Duration;

use ::redis::{RedisResult, Value, cmd};

use super::{Info, mark};
use crate::core::{Age, LimitedPause};
use crate::format::{key, value};
use crate::master::Eligibility;
use crate::master::redis::route::Connection;
use crate::master::redis::wire::protocol::allowed;
use crate::master::redis::wire::server_error::ServerError;
use crate::runtime::mutex::lock;
use crate::timing::{MARK_LIFE, WRITABLE_POLL};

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

    /// When to [advance](Self::advance) next. `None` if the pause is over, or has no limit.
    pub(crate) fn due_in(&self, eligibility: &Eligibility) -> Option<Duration> {
        let limit = eligibility.quarantine.max_pause()?;
        let left = match self.state() {
            LimitedPause::Over => return None,
            LimitedPause::NotBegun => Duration::ZERO,
            running => running.ends_in(limit, eligibility.clock.now()),
        };
        // What is due and not done was refused.
        Some(if left.is_zero() { WRITABLE_POLL } else { left })
    }

    /// Stores the marks that are due, if the server accepts them.
    pub(crate) async fn advance(
        &self,
        connection: &Connection,
        eligibility: &Eligibility,
    ) -> RedisResult<()> {
        let Some(limit) = eligibility.quarantine.max_pause() else {
            return Ok(());
        };
        let mut has_end_mark = false;
        if self.state() == LimitedPause::NotBegun {
            let (is_writable, age, end_mark) = tokio::try_join!(
                biased;
                self.store(connection, &self.began),
                age(connection, &self.began),
                mark::read(connection, &self.ended),
            )?;
            if is_writable {
                let writable = Age::known(age, eligibility.clock.now());
                *lock(&self.state) = LimitedPause::Running(writable);
            }
            has_end_mark = end_mark.is_some();
        }
        let is_due = self
            .state()
            .ends_in(limit, eligibility.clock.now())
            .is_zero();
        if is_due && (has_end_mark || self.store(connection, &self.ended).await?) {
            *lock(&self.state) = LimitedPause::Over;
        }
        Ok(())
    }

    /// The mark of the end, by whichever client. Nil if there is none, or the ACL forbids marks.
    pub(crate) async fn read_end(&self, connection: &Connection) -> RedisResult<Value> {
        let answer = connection.ask(cmd("GET").arg(&self.ended).take()).await;
        if is_forbidden(&answer) {
            return Ok(Value::Nil);
        }
        answer
    }

    /// Returns false if the server refuses writes for now. Where the ACL forbids marks, each
    /// connection counts the pause by itself.
    async fn store(&self, connection: &Connection, key: &[u8]) -> RedisResult<bool> {
        let answer = connection.ask(mark::set(key, self.time)).await;
        Ok(is_forbidden(&answer) || allowed(answer)?.is_some())
    }
}

fn is_forbidden(answer: &RedisResult<Value>) -> bool {
    ServerError::of_answer(answer).is_some_and(ServerError::is_permanent)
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
