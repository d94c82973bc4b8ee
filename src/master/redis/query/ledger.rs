//! Examines the ledger for a health check: its size, and what it does not protect.

use std::sync::Arc;

use ::redis::{RedisResult, Value, cmd, from_redis_value};
use futures::future::try_join_all;

use super::read;
use crate::format::{ledger, marker};
use crate::master::read::{Content, Cursor, Query};
use crate::master::redis::link::Link;
use crate::master::redis::session::Session;
use crate::master::redis::wire::script::MEASURE_LEDGER;
use crate::master::{Fault, LedgerState};
use crate::settings::timing::SINGLE_TRY_TIMEOUT;

/// How many pages of `SCAN` are searched for markers without a copy.
const MOST_PAGES: usize = 200;

/// Measures the ledger. `None` unless the server needs copies and accepts them.
pub(super) async fn measure(session: &Session) -> RedisResult<Option<LedgerState>> {
    let opened = &session.status.ledger;
    if !opened.writes_copies() {
        return Ok(None);
    }
    let limit = opened.room.limit();
    let params = opened.params(opened.key.clone(), limit);
    let mut call = cmd("EVAL");
    call.arg((&MEASURE_LEDGER.text, 1, &*params.key, params.arguments()));
    let reply = session.connection.ask_optional(call).await?;
    let measured = reply.and_then(|reply| from_redis_value(reply).ok());
    Ok(measured.map(|(size, has_ttl)| LedgerState {
        size: opened.room.total(size),
        limit,
        has_ttl,
        markers_without_copy: 0,
    }))
}

/// Counts the markers that have no copy, among about the first 100 000 keys of the database.
pub(crate) async fn count_markers_without_copy(link: &Link) -> Result<usize, Fault> {
    let session = link.ready(SINGLE_TRY_TIMEOUT).await?;
    let prefix = &session.master_info.eligibility.key_prefix;
    let (mut count, mut cursor) = (0, 0);
    for _ in 0..MOST_PAGES {
        let mut page = read::scan(link, session.without_tag(prefix), Cursor::Keys(cursor)).await?;
        page.keys.retain(|key| marker::job_of(key).is_some());
        let checks = page.keys.iter().map(|key| lacks_copy(&session, key));
        let checked = page.keys.iter().zip(try_join_all(checks).await?);
        let lacking = checked.filter(|(_, lacks)| *lacks);
        let keys = &Vec::from_iter(lacking.map(|(key, _)| key.clone()));
        // A key may have expired since the scan, or may be an application's data.
        let query = Query::new(keys, SINGLE_TRY_TIMEOUT);
        let contents = read::read(link, query).await?;
        let shares = contents.iter().flat_map(Content::shares);
        count += shares.filter(|share| share.is_committed()).count();
        match page.next {
            Some(Cursor::Keys(next)) => cursor = next,
            _ => break,
        }
    }
    Ok(count)
}

async fn lacks_copy(session: &Session, key: &Arc<[u8]>) -> Result<bool, Fault> {
    let Some(params) = session.ledger_for_reading(key) else {
        return Ok(false);
    };
    let (from, to) = ledger::copies_of(&read::with_tag(session, key));
    let reply = session.connection.ask(params.range(&from, &to, 1));
    let copies: Vec<Value> = read::receive(session, SINGLE_TRY_TIMEOUT, reply).await?;
    Ok(copies.is_empty())
}
