//! Reads keys with `read.lua`, and finds keys with `SCAN`. Each command does a bounded amount of
//! work, so that reading does not delay lock commands on the same server.

use std::sync::Arc;
use std::time::Duration;

use ::redis::{Cmd, FromRedisValue, RedisResult, Value, cmd, from_redis_value};
use futures::future::try_join_all;
use tokio::time::timeout;

use crate::format::{key, ledger, value};
use crate::master::read::{Content, Cursor, KEYS_PER_SCAN, Page, Query, Share};
use crate::master::redis::link::Link;
use crate::master::redis::session::{Cause, Session};
use crate::master::redis::wire::permissions;
use crate::master::redis::wire::protocol;
use crate::master::redis::wire::script::READ;
use crate::master::redis::wire::server_error::ServerError;
use crate::master::{Fault, Need};
use crate::settings::timing::{LONG_TIMEOUT, SINGLE_TRY_TIMEOUT};

const KEYS_PER_CALL: usize = 128;
const MEMBERS_PER_CALL: usize = 512;

/// For so few keys, the script costs less than the round trip that `MGET` may add.
const MOST_KEYS_WITHOUT_MGET: usize = 16;

/// What `read.lua` returns for one key: a code for the kind of content, the remaining TTL in
/// milliseconds, and the string value or the sorted set's members and scores.
type KeyRow = (u8, u64, Vec<Vec<u8>>);

pub(crate) async fn read(link: &Link, query: Query<'_>) -> Result<Vec<Content>, Fault> {
    with_retry(link, || read_once(link, query)).await
}

pub(crate) async fn read_free(link: &Link, query: Query<'_>) -> Result<Vec<Content>, Fault> {
    if query.keys.len() <= MOST_KEYS_WITHOUT_MGET {
        return read(link, query).await;
    }
    with_retry(link, || read_free_once(link, query)).await
}

/// Finds the keys that have a string with one `MGET`, where the script needs three commands for
/// each. The script reads only the other keys, because `MGET` also gives nil for a read lock, for a
/// value of another type, and for an evicted lock.
async fn read_free_once(link: &Link, query: Query<'_>) -> Result<Vec<Content>, Fault> {
    let session = session_for(link, query).await?;
    let has_string = find_strings(&session, query).await?;
    let others = query.keys.iter().zip(&has_string).filter(|(_, has)| !**has);
    let keys = &Vec::from_iter(others.map(|(key, _)| key.clone()));
    let mut others = read_once(link, Query { keys, ..query }).await?.into_iter();
    let content = |has_string| match has_string {
        true => Ok(Content::Data),
        false => others.next().ok_or_else(mismatched_reply),
    };
    has_string.into_iter().map(content).collect()
}

/// For each key, whether it is known to have a string. None is on a server that is sharded or
/// refuses `MGET`.
async fn find_strings(session: &Session, query: Query<'_>) -> Result<Vec<bool>, Fault> {
    let unknown = vec![false; query.keys.len()];
    if session.is_sharded() {
        return Ok(unknown);
    }
    let mut mget = cmd("MGET");
    for key in query.keys {
        mget.arg(with_tag(session, key));
    }
    match receive::<Vec<Value>>(session, query.timeout, session.connection.ask(mget)).await {
        Ok(values) if values.len() != query.keys.len() => Err(mismatched_reply()),
        Ok(values) => Ok(values.iter().map(|value| *value != Value::Nil).collect()),
        Err(Fault::Rejected { .. }) => Ok(unknown),
        Err(fault) => Err(fault),
    }
}

/// Runs a read, and repeats the read once if the connection breaks.
async fn with_retry<T, F>(link: &Link, read: impl Fn() -> F) -> Result<T, Fault>
where
    F: Future<Output = Result<T, Fault>>,
{
    match read().await {
        Err(Fault::Broken { .. }) => read().await,
        Err(late @ Fault::TimedOut { after }) if after >= LONG_TIMEOUT => {
            link.report_overdue(Need::Needed);
            Err(late)
        }
        result => result.inspect(|_| link.report_reply()),
    }
}

/// The session for this query. Fails if the query needs a vote that the master does not have.
async fn session_for(link: &Link, query: Query<'_>) -> Result<Arc<Session>, Fault> {
    let session = usable_session(link, query.timeout).await?;
    let eligibility = &session.master_info.eligibility;
    let server_term = session.server_term();
    let quarantined = |ttl| eligibility.quarantine_fault(ttl, server_term, eligibility.clock.now());
    if let Some(fault) = query.voting_on.and_then(quarantined) {
        return Err(fault);
    }
    Ok(session)
}

async fn read_once(link: &Link, query: Query<'_>) -> Result<Vec<Content>, Fault> {
    let session = session_for(link, query).await?;
    let was_sharded = session.is_sharded();
    match read_all(&session, query).await {
        // Some sharded services pass the handshake's probe, and refuse only scripts.
        Err(_) if session.is_sharded() && !was_sharded => read_all(&session, query).await,
        contents => contents,
    }
}

async fn read_all(session: &Session, query: Query<'_>) -> Result<Vec<Content>, Fault> {
    let size = if session.is_sharded() {
        1
    } else {
        KEYS_PER_CALL
    };
    let mut calls = Vec::new();
    for keys in query.keys.chunks(size) {
        calls.push(read_keys(session, Query { keys, ..query }));
    }
    Ok(try_join_all(calls).await?.into_iter().flatten().collect())
}

async fn read_keys(session: &Session, query: Query<'_>) -> Result<Vec<Content>, Fault> {
    let mut contents = Vec::with_capacity(query.keys.len());
    while contents.len() < query.keys.len() {
        let keys = &query.keys[contents.len()..];
        let (now, rows) = call_read_script(session, Query { keys, ..query }, 0).await?;
        for (keys, mut row) in keys.chunks(1).zip(rows) {
            let mut rank = MEMBERS_PER_CALL;
            while row.2.len() == 2 * rank {
                let (_, next) = call_read_script(session, Query { keys, ..query }, rank).await?;
                let same_kind = next.into_iter().find(|next| next.0 == row.0);
                row.2.extend(same_kind.into_iter().flat_map(|next| next.2));
                rank += MEMBERS_PER_CALL;
            }
            contents.push(parse_row(row, now));
        }
    }
    Ok(contents)
}

/// Reads the keys, starting at member `rank`. Returns the server's time, and at least one row.
async fn call_read_script(
    session: &Session,
    query: Query<'_>,
    rank: usize,
) -> Result<(u64, Vec<KeyRow>), Fault> {
    let members = if query.all_members {
        MEMBERS_PER_CALL
    } else {
        1
    };
    let command = |sends_source: bool| -> Cmd {
        let ledger = session.ledger_for_reading(&query.keys[0]);
        let script = if ledger.is_some() {
            READ.with_ledger()
        } else {
            &READ
        };
        let mut call = Cmd::new();
        call.arg(script.call(sends_source));
        call.arg(query.keys.len() + usize::from(ledger.is_some()));
        for key in query.keys {
            call.arg(with_tag(session, key));
        }
        // A read is no vote, so it accepts a ledger with any birth.
        let (key, arguments) = ledger.as_ref().map(|of| (&*of.key, of.arguments())).unzip();
        call.arg((key, rank, rank + members - 1, arguments)).take()
    };
    let reply = async {
        if session.capabilities.has_loaded_scripts {
            let reply = session.connection.ask(command(false)).await;
            let error = ServerError::of_answer(&reply);
            if !matches!(
                error,
                Some(ServerError::NoScript | ServerError::DeniedCommand)
            ) {
                return reply;
            }
        }
        session.connection.ask(command(true)).await
    };
    let (now, rows): (u64, Vec<KeyRow>) = receive(session, query.timeout, reply).await?;
    (!rows.is_empty())
        .then_some((now, rows))
        .ok_or_else(mismatched_reply)
}

fn parse_row((kind, left, words): KeyRow, now: u64) -> Content {
    let text = |word: &Vec<u8>| String::from_utf8_lossy(word).into_owned();
    let is_copy = matches!(kind, 6 | 7);
    let share = |pair: &[Vec<u8>]| {
        let token = text(&pair[0]);
        let ends = text(&pair[1]).parse::<f64>().ok()?;
        let remaining = Duration::from_millis((ends as u64).checked_sub(now)?);
        (!value::Value::is_foreign(&token)).then_some(Share {
            token,
            remaining,
            is_copy,
        })
    };
    match (kind, &*words) {
        (0, _) => Content::Free,
        (2 | 6, [value]) => Content::Exclusive(Share {
            token: text(value),
            remaining: Duration::from_millis(left),
            is_copy,
        }),
        (3 | 7, _) => {
            let mut shares: Vec<Share> = words.chunks_exact(2).filter_map(share).collect();
            // A reader that extends its lock between two pages moves in the sorted set, and may be
            // read twice.
            shares.sort_by(|one, other| one.token.cmp(&other.token));
            shares.dedup_by(|one, other| one.token == other.token);
            Content::Shared(shares)
        }
        (4, _) => Content::Queue(words.iter().step_by(2).map(text).collect()),
        (5, _) => Content::NoExpiry,
        _ => Content::Data,
    }
}

pub(crate) async fn scan(link: &Link, prefix: &[u8], cursor: Cursor) -> Result<Page, Fault> {
    match cursor {
        Cursor::Keys(cursor) => with_retry(link, || scan_keys(link, prefix, cursor)).await,
        Cursor::Ledger(from) => with_retry(link, || scan_ledger(link, prefix, &from)).await,
    }
}

async fn scan_keys(link: &Link, prefix: &[u8], cursor: u64) -> Result<Page, Fault> {
    let session = usable_session(link, SINGLE_TRY_TIMEOUT).await?;
    let mut scan = cmd("SCAN");
    scan.arg(cursor).arg("COUNT").arg(KEYS_PER_SCAN);
    scan.arg("MATCH")
        .arg(key::glob(&with_tag(&session, prefix)));
    let (cursor, keys): (u64, Vec<Vec<u8>>) =
        receive(&session, SINGLE_TRY_TIMEOUT, session.connection.ask(scan)).await?;
    let keys = keys
        .iter()
        .map(|key| session.without_tag(key).into())
        .collect();
    // A sharded server has too many ledgers to search.
    let has_one_ledger =
        session.status.ledger.heeds_copies && session.status.ledger.sharding.is_none();
    let next = match cursor {
        0 => has_one_ledger.then(|| Cursor::Ledger(ledger::COPIES.0.into())),
        cursor => Some(Cursor::Keys(cursor)),
    };
    Ok(Page { keys, next })
}

/// Finds the keys that have a copy in the ledger, because `SCAN` misses those that were evicted.
async fn scan_ledger(link: &Link, prefix: &[u8], from: &[u8]) -> Result<Page, Fault> {
    let session = usable_session(link, SINGLE_TRY_TIMEOUT).await?;
    let opened = &session.status.ledger;
    let params = opened.params(opened.key.clone(), None);
    let range = params.range(from, ledger::COPIES.1.as_bytes(), KEYS_PER_SCAN);
    let copies: Vec<Vec<u8>> =
        receive(&session, SINGLE_TRY_TIMEOUT, session.connection.ask(range)).await?;
    let keys = copies
        .iter()
        .filter_map(|copy| Some(session.without_tag(ledger::copied_key(copy)?)))
        .filter(|key| key.starts_with(prefix));
    let last = copies.get(KEYS_PER_SCAN - 1);
    Ok(Page {
        keys: keys.map(Into::into).collect(),
        next: last.map(|last| Cursor::Ledger([b"(", &**last].concat())),
    })
}

pub(crate) async fn has_voted_early(link: &Link, limit: Duration) -> Result<bool, Fault> {
    let session = usable_session(link, limit).await?;
    let reply = session.status.pause.read_end_stamp(&session.connection);
    Ok(receive::<Value>(&session, limit, reply).await? != Value::Nil)
}

async fn usable_session(link: &Link, limit: Duration) -> Result<Arc<Session>, Fault> {
    let session = link.ready(limit).await?;
    session.status.disqualified.clone().map_or(Ok(session), Err)
}

pub(super) async fn receive<T: FromRedisValue>(
    session: &Session,
    after: Duration,
    reply: impl Future<Output = RedisResult<Value>>,
) -> Result<T, Fault> {
    let reply = timeout(after, reply)
        .await
        .map_err(|_| Fault::TimedOut { after })?;
    let value = reply.map_err(|error| {
        let cause = protocol::describe(&error);
        let Some(error) = ServerError::of(&error) else {
            session.end(Cause::Broken);
            return Fault::broken(cause);
        };
        session.note_sharding(error);
        let prefix = &session.master_info.eligibility.key_prefix;
        let tag = session.tag.as_deref();
        Fault::rejected(&cause, permissions::remedy_for_reading(error, prefix, tag))
    })?;
    // Drop the parser's error, because it would quote values that may be an application's data.
    from_redis_value(value).map_err(|_| mismatched_reply())
}

fn mismatched_reply() -> Fault {
    Fault::broken("an answer to another command than a read")
}

pub(super) fn with_tag(session: &Session, key: &[u8]) -> Vec<u8> {
    [session.tag.as_deref().unwrap_or_default().as_bytes(), key].concat()
}
