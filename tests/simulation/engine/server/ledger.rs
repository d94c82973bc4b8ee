//! Reads the copies in a server's ledger, for the checks. `src/format/ledger.rs` has the format.

use std::ops::Bound;

use super::number;
use super::sorted_set::SortedSet;
use super::store::{Entry, Value};

pub(crate) const LEDGER: &[u8] = b"{ledger-0}:since";

const EXPIRY_DIGITS: usize = 16;

/// What an evicted lock or marker is after a script that has not put it back for good.
///
/// The script decides only on the shares of the tokens in its `args`. The others stay as they were
/// `before`, whatever the ledger says. So if a script drops another reader's copy, the checks have
/// no excuse for that reader's loss.
pub(super) fn after_script(
    ledger: &SortedSet,
    key: &[u8],
    before: Option<&Entry>,
    args: &[Vec<u8>],
    now: u64,
) -> Option<Entry> {
    let mut shares = match before.map(|entry| &entry.value) {
        Some(Value::Set(shares)) => shares.clone(),
        _ => SortedSet::default(),
    };
    shares.remove_all(&(i64::MIN..=now as i64 - 1));
    for token in args {
        shares.remove(token);
    }
    for (token, ends) in copies(ledger, key, b's', now) {
        if args.iter().any(|arg| arg == token) {
            shares.add(token, ends as i64);
        }
    }
    if let Some((_, last)) = shares.in_order().last() {
        let expires = Some(*last as u64);
        let value = Value::Set(shares);
        return Some(Entry { value, expires });
    }
    let (value, ends) = copies(ledger, key, b'x', now).next()?;
    Some(Entry {
        value: Value::Text(value.to_vec()),
        expires: Some(ends),
    })
}

/// The value and the expiry of each live copy of this key and kind.
fn copies<'a>(
    ledger: &'a SortedSet,
    key: &[u8],
    kind: u8,
    now: u64,
) -> impl Iterator<Item = (&'a [u8], u64)> + use<'a> {
    let stem = [format!("k{}:", key.len()).as_bytes(), key, &[kind]].concat();
    ledger
        .by_name(Bound::Included(&stem))
        .map_while(move |(member, _)| member.strip_prefix(&*stem))
        .map(|rest| rest.split_at(rest.len() - EXPIRY_DIGITS))
        .map(|(value, ends)| (value, number(ends).expect("it is a time") as u64))
        .filter(move |(_, ends)| *ends >= now)
}
