//! Answers a [`Survey`] with `SCAN` and `survey.lua`.

use std::time::Duration;

use ::redis::{Cmd, FromRedisValue, cmd, from_redis_value};
use tokio::time::timeout;

use super::link::Link;
use super::session::Session;
use super::{protocol, script};
use crate::master::survey::{Entry, PAGE_TIMEOUT, Page, Survey};
use crate::master::{Fault, Share};

/// Keys per `SCAN`. Locks share the connection, so a page must not keep the server busy for long.
const PAGE: usize = 1_000;

/// An [`Entry`] as the script returns it.
type Row = (Vec<u8>, bool, Vec<(Vec<u8>, u64)>);

pub(super) async fn run(link: &Link, survey: Survey<'_>) -> Result<Page, Fault> {
    link.decided().await;
    let session = link.session()?;
    if let Some(fault) = &session.status.barred {
        return Err(fault.clone());
    }
    let tag = session.tag.as_deref().unwrap_or_default().as_bytes();
    let (cursor, keys): (u64, Vec<Vec<u8>>) = match survey {
        Survey::Keys(keys) => (0, keys.iter().map(|key| [tag, key].concat()).collect()),
        Survey::Scan { prefix, cursor } => {
            let mut scan = cmd("SCAN");
            scan.arg(cursor).arg("COUNT").arg(PAGE);
            scan.arg("MATCH").arg(pattern(&[tag, prefix].concat()));
            query(&session, &scan).await?
        }
    };
    let mut found: Vec<Row> = Vec::new();
    if !keys.is_empty() {
        let mut eval = cmd("EVAL");
        eval.arg(&script::SURVEY.text).arg(keys.len()).arg(keys);
        found = query(&session, &eval).await?;
    }
    let share = |(token, millis)| {
        Some(Share {
            token: String::from_utf8(token).ok()?,
            remaining: Duration::from_millis(millis),
        })
    };
    let entry = |(key, is_set, shares): Row| {
        let shares = shares.into_iter().filter_map(share).collect();
        let key = session.without_tag(&key).to_vec();
        Entry {
            key,
            is_set,
            shares,
        }
    };
    let entries = found.into_iter().map(entry).collect();
    Ok(Page { entries, cursor })
}

async fn query<T: FromRedisValue>(session: &Session, command: &Cmd) -> Result<T, Fault> {
    let after = PAGE_TIMEOUT;
    let answer = timeout(after, protocol::ask(session.connection.clone(), command)).await;
    let answer = answer.map_err(|_| Fault::TimedOut { after })?;
    let parsed = answer.and_then(|value| Ok(from_redis_value(value)?));
    parsed.map_err(|error| {
        let cause = protocol::describe(&error).into();
        match protocol::is_answer(&error) {
            true => Fault::Rejected { cause },
            false => Fault::Broken { cause },
        }
    })
}

/// The glob pattern for keys that start with these bytes.
fn pattern(prefix: &[u8]) -> Vec<u8> {
    let mut pattern = Vec::new();
    for byte in prefix {
        if br"*?[]\".contains(byte) {
            pattern.push(b'\\');
        }
        pattern.push(*byte);
    }
    pattern.push(b'*');
    pattern
}
