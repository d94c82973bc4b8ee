//! Distinguishes lock values from an application's other data.
//!
//! A key can briefly hold `<uuid>-ticket` with a UUID that belongs to no ticket. This value is a
//! placeholder with two uses. `detach` writes it just before the real ticket. And a client that
//! removes a committed marker first overwrites the marker with it.

use std::time::Duration;

use super::origin::StoredOrigin;

pub(super) const MIN_HOLD_SUFFIX: &str = "-kept";
pub(super) const TICKET_SUFFIX: &str = "-ticket";

/// The last digits of the UUID in an election's token.
pub(super) const LEADER_DIGITS: &str = "1eade2";

/// The longest value, in bytes, that may be a lock of any library. A longer one is application
/// data.
pub(crate) const MAX_VALUE_LEN: usize = 256;

/// The earliest time that a server stamp can hold, in 2001.
pub(crate) const EARLIEST_STAMP: Duration = Duration::from_secs(1_000_000_000);

/// What a lock's value stands for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ValueState {
    Held,
    MinHold,
    Detached,
}

/// Parses a [server stamp](super::key::server_stamp): Unix microseconds, which have 16 digits from
/// 2001 to 2286.
pub(crate) fn parse_stamp(value: &[u8]) -> Option<Duration> {
    let micros: u64 = str::from_utf8(value).ok()?.parse().ok()?;
    // `parse` also accepts a sign and leading zeros.
    let is_stamp = value.len() == 16 && micros.checked_ilog10() == Some(15);
    is_stamp.then(|| Duration::from_micros(micros))
}

/// A parsed lock value: `[[origin]owner:][client name]uuid[-kept|-ticket]`. The owner may contain
/// colons.
pub(crate) struct Value<'a> {
    pub(crate) origin: Option<StoredOrigin<'a>>,
    pub(crate) owner: Option<&'a str>,
    pub(crate) client_name: Option<&'a str>,
    pub(crate) state: ValueState,
}

impl<'a> Value<'a> {
    /// `None` unless some version of this library could have written the text.
    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        let (owner, rest) = match text.rsplit_once(':') {
            Some((owner, rest)) => (Some(owner), rest),
            None => (None, text),
        };
        let (digits, suffix) = rest.split_at(rest.find('-').unwrap_or(rest.len()));
        let state = match suffix {
            _ if text.len() > MAX_VALUE_LEN => return None,
            "" => ValueState::Held,
            MIN_HOLD_SUFFIX => ValueState::MinHold,
            TICKET_SUFFIX => ValueState::Detached,
            _ => return None,
        };
        if !digits
            .bytes()
            .all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
        {
            return None;
        }
        let (client_name, uuid) = match digits.len() {
            32 if owner.is_none() => (None, digits),
            44 => (Some(&digits[..12]), &digits[12..]),
            _ => return None,
        };
        let is_uuid = "48".contains(&uuid[12..13]) && "89ab".contains(&uuid[16..17]);
        let (origin, label) = owner.and_then(StoredOrigin::split).unzip();
        is_uuid.then_some(Self {
            origin,
            owner: label.or(owner),
            client_name,
            state,
        })
    }

    /// Whether this is the value of a committed marker.
    pub(crate) fn is_committed(bytes: &[u8]) -> bool {
        let value = str::from_utf8(bytes).ok().and_then(Value::parse);
        value.is_some_and(|value| value.state == ValueState::MinHold)
    }

    /// Whether the text is the token of an election's leader or candidate.
    pub(crate) fn is_leader(text: &str) -> bool {
        text.ends_with(LEADER_DIGITS) && !Value::is_foreign(text)
    }

    /// Whether another library or an application may have written the text. It must not be
    /// displayed then.
    pub(crate) fn is_foreign(text: &str) -> bool {
        Value::parse(text).is_none_or(|value| value.is_bare_uuid())
    }

    /// Whether it is a bare UUID. That is a valid token, but applications store UUIDs too.
    pub(crate) fn is_bare_uuid(&self) -> bool {
        self.client_name.is_none() && self.state == ValueState::Held
    }
}
